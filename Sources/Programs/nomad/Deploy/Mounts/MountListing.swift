import Archive
import Base
import Compose
import HTTP

/// The files of a mounted path, by what Git says about them. No name decides anything here, except that Git's own
/// folder stays behind.
struct MountListing {
  typealias File = (entry: FilePack.Entry, path: String)

  /// Every clone has these.
  private(set) var committed: [File] = []
  /// Only this checkout has these.
  private(set) var uncommitted: [File] = []
  /// The names of the files with content among those that Git ignores.
  private(set) var ignored: [String] = []
  /// The folders that have been left out because they may hold this machine's own data, from the mounted path.
  private(set) var dataFolders: [String] = []

  private let mount: ComposeBundle
  private let disk: any LocalFiles
  /// By path from the mounted folder, whether Git's index has the file. It lacks those that Git ignores. Nil outside
  /// Git.
  private let known: [String: Bool]?
  /// The folders with content that Git does not ignore.
  private var sourceFolders: Set<String> = []
  private let withheld: Set<String>
  private let takesData: Bool

  /// `path` has no links. `withheld` has paths from there, each beginning with a slash.
  init(
    of mount: ComposeBundle, at path: String, known: [String: Bool]?, withheld: Set<String>, takesData: Bool,
    on disk: any LocalFiles
  ) throws {
    self.mount = mount
    self.disk = disk
    self.known = known
    self.takesData = takesData
    self.withheld = withheld.union(mount.covered)
    for name in (known ?? [:]).keys where Self.isContent(path + name, disk) {
      var parts = name.split(separator: "/").dropLast()
      while sourceFolders.insert(parts.map { "/" + $0 }.joined()).inserted, !parts.isEmpty { parts.removeLast() }
    }
    try add("", at: path, isCommitted: known == nil)
  }

  /// Whether it has more than the placeholders that make Git keep an empty folder.
  var hasFiles: Bool {
    (committed + uncommitted).contains { $0.entry.size > 0 && $0.entry.path != "/.gitignore" }
  }

  private static func isContent(_ path: String, _ disk: any LocalFiles) -> Bool {
    !path.hasSuffix("/.gitignore") && disk.examine(path).map { $0.kind != .file || $0.size > 0 } == true
  }

  /// `isCommitted` holds for all below a submodule, and outside Git.
  private mutating func add(_ name: String, at path: String, isCommitted: Bool, isData: Bool = false) throws {
    guard !withheld.contains(name) else { return }
    guard var entry = disk.examine(path) else {
      guard name.unicodeScalars.contains("\u{FFFD}") else { return }
      throw ClientError(text: "the name of \(path) is no UTF-8; rename it".withoutControls())
    }
    let isCommitted = isCommitted || known?[name] == true
    entry.path = FilePack.escaped(Array(name.utf8))
    guard entry.kind == .folder else {
      guard !isData || known?[name] != nil else {
        if entry.size > 0 { dataFolders.append(String(name.prefix(upTo: name.lastIndex(of: "/") ?? name.endIndex))) }
        return
      }
      guard !disk.isClusterSecret(entry, at: path) else { return }
      if !isCommitted, known?[name] == nil, entry.size > 0 { ignored.append(name) }
      // The other bits depend on each clone's umask. An empty file is there to be written, by whichever user.
      let isOpen = entry.mode & 0o002 != 0 || entry.size == 0
      if entry.kind == .file { entry.mode = (entry.mode & 0o100 == 0 ? 0o644 : 0o755) | (isOpen ? 0o022 : 0) }
      return isCommitted ? committed.append((entry, path)) : uncommitted.append((entry, path))
    }
    guard let names = disk.names(in: path)?.filter({ $0 != ".git" }) else {
      guard takesData else { return dataFolders.append(name) }
      throw ClientError(text: "\(path) cannot be read; make it readable for you".withoutControls())
    }
    // What a service may write to, or what lies outside the project, may be data of a run on this machine.
    let mayBeData = !takesData && (mount.isWritable || mount.source.first != ".")
    // Outside Git, only its owner tells a folder of data from the project's own.
    if mayBeData, known == nil, !names.isEmpty, mount.source + name != "./.", disk.hasOtherOwner(path) {
      return dataFolders.append(name)
    }
    let isOwn = isCommitted || sourceFolders.contains(name) || known?[name + "/"] != nil
    let isData = mayBeData && !isOwn
    if names.isEmpty, !name.isEmpty, !isData {
      isCommitted ? committed.append((entry, "")) : uncommitted.append((entry, ""))
    }
    for inner in names.sorted() {
      // One file shows that a folder holds data, unless Git has something in it.
      if isData, dataFolders.last.map({ ($0 + "/").hasPrefix(name + "/") }) == true, !hasKnownFiles(in: name) { break }
      try add(name + "/" + inner, at: path + "/" + inner, isCommitted: isCommitted, isData: isData)
    }
  }

  private func hasKnownFiles(in folder: String) -> Bool { known?.keys.contains { $0.hasPrefix(folder + "/") } == true }
}
