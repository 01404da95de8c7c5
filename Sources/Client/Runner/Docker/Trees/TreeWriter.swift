import Archive
import Client
import Glibc
import Workload

/// Creates the files of bundles or of templates at a place that no task can reach. Its methods block.
struct TreeWriter {
  private let top: TreeFolder
  private let rootName: String
  private let owner: uid_t
  private let folderMode: mode_t
  /// The folder of the last entry, which the next one usually shares.
  private var last: (names: [String], folder: TreeFolder)?

  /// In a writable tree, any user of a container can create files, as in a volume.
  init(at place: String, owner: uid_t, isWritable: Bool) throws {
    rootName = place.pathParts.last ?? ""
    top = try TreeFolder(trusted: String(place.dropLast(rootName.count)))
    self.owner = owner
    folderMode = isWritable ? 0o777 : 0o755
  }

  /// The owner for a container's `USER`. An account that the image knows by name stands for the first user of a laptop.
  static func owner(for user: String) -> uid_t {
    let name = user.prefix { $0 != ":" }
    return uid_t(name) ?? (["", "root"].contains(name) ? 0 : 1000)
  }

  mutating func add(_ bundles: [PushedImage], from blobs: BlobDirectory) throws {
    for name in bundles.flatMap({ $0.files.dropFirst() }) {
      guard let pack = blobs.open(name) else { throw VolumeFailure("a part of its files has just been removed") }
      try add(pack)
    }
  }

  /// Adds those of a task's files that are at or below `place` in its directory.
  mutating func add(_ files: [TaskSpecification.File], at place: String) throws {
    for file in files where (file.path + "/").hasPrefix(place + "/") {
      // An empty file is there to be written, by whichever user the image has.
      let entry = FilePack.Entry(
        .file, mode: file.bytes.isEmpty ? 0o666 : file.permissions, size: file.bytes.count,
        path: FilePack.escaped(Array(file.path.utf8.dropFirst(place.utf8.count))))
      try add(entry) { Array(file.bytes[$0]) }
    }
    if try top.status(rootName) == nil { try add(FilePack.Entry(.folder, mode: 0, size: 0, path: "")) { _ in [] } }
  }

  private mutating func add(_ pack: OpenedFile) throws {
    let (size, damaged) = (Int(pack.size), VolumeFailure("its files are damaged; deploy again"))
    var offset = 0
    func nextLine() throws -> ArraySlice<UInt8> {
      for count in [256, FilePack.lineBytesMax] {
        let bytes = pack.read(at: Int64(offset), count)
        guard let end = bytes.firstIndex(of: UInt8(ascii: "\n")) else { continue }
        offset += end + 1
        return bytes[..<end]
      }
      throw damaged
    }
    _ = try nextLine()
    while offset < size {
      guard let entry = FilePack.Entry(line: try nextLine()), entry.size <= size - offset else { throw damaged }
      try add(entry) { [offset] in pack.read(at: Int64(offset + $0.lowerBound), $0.count) }
      offset += entry.size
    }
  }

  private mutating func add(_ entry: FilePack.Entry, read: (Range<Int>) -> [UInt8]) throws {
    let names = [rootName] + entry.path.split(separator: "/").map(String.init)
    // The engine would follow a link that is mounted itself.
    guard names.count < TreeManifest.depthMax, entry.kind != .link || names.count > 1 else {
      throw VolumeFailure("it is a link, or has more than \(TreeManifest.depthMax) nested folders")
    }
    let parent = try folder(entry.kind == .folder ? names : names.dropLast())
    guard entry.kind != .folder, let name = names.last else { return }
    try parent.removeFile(name)
    if entry.kind == .link { return try parent.makeLink(name, to: read(0..<min(entry.size, Int(PATH_MAX)))) }
    try parent.makeFile(name, TreeItem.Access(mode: entry.mode & 0o777, user: owner), size: entry.size, read: read)
  }

  private mutating func folder(_ names: [String]) throws -> TreeFolder {
    if let last, last.names == names { return last.folder }
    var current = top
    for name in names {
      try current.makeFolder(name, TreeItem.Access(mode: folderMode, user: owner))
      guard let inner = try current.folder(name) else { throw VolumeFailure("\(name) is both a file and a folder") }
      current = inner
    }
    last = (names, current)
    return current
  }
}
