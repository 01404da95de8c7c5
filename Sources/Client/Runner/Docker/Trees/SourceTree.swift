import Base
import Client
import Glibc
import Reactor

/// The entry `[FAMILY]tree-NUMBER` of a volume (docs/internals/mounts.md). It has the files that containers mount,
/// their `TreeManifest`, and the list of editions. Its methods block.
struct SourceTree: Equatable, Sendable {
  /// Creates the files of a source or a container at its argument, which no task can reach.
  typealias Unpack = (String) throws -> Void

  let directory: String
  /// See `TreeMount.family`.
  var family: String = ""
  /// A tree that has served earlier has a lower one.
  let number: Int

  /// The entry that containers mount.
  static let rootName: String = "root"
  private static let infix: String = "tree-"
  private static let editionsName: String = "editions"

  /// The oldest first. Without a `family`, those of all.
  static func all(in directory: String, family: String? = nil) throws -> [SourceTree] {
    let top: TreeFolder = try TreeFolder(trusted: directory)
    let trees: [SourceTree] = try top.names().compactMap { name in
      guard let range = name.ranges(of: infix).last, let number: Int32 = Int32(name[range.upperBound...]),
        try top.folder(name) != nil
      else { return nil }
      let tree = SourceTree(directory: directory, family: String(name[..<range.lowerBound]), number: Int(number))
      return tree.name == name && (family ?? tree.family) == tree.family ? tree : nil
    }
    return trees.sorted { $0.number < $1.number }
  }

  /// The path in a container that mounts the tree at `destination`, given the folder's path in the manifest.
  static func path(of name: String, at folder: String, in destination: String) -> String {
    let rest: Substring = "\(folder)/\(name)".dropFirst(rootName.count + 1)
    return destination + String(decoding: TreeFolder.unescaped(path: String(rest)), as: UTF8.self)
  }

  /// The source for a mount.
  var root: String { "\(directory)/\(name)/\(Self.rootName)" }
  var name: String { family + Self.infix + "\(number)" }
  var volume: KeptVolume { KeptVolume(directory: directory) }

  func open() throws -> TreeFolder {
    guard let top: TreeFolder = try TreeFolder(trusted: directory).folder(name) else {
      throw VolumeFailure("\(name) has just been moved or replaced")
    }
    return top
  }

  /// The `TreeMount.edition`s whose files it has completely.
  func editions() throws -> [String] {
    let bytes: [UInt8] = try open().read(Self.editionsName, bytesMax: 1 << 20) ?? []
    return String(decoding: bytes, as: UTF8.self).split(separator: "\n").map(String.init)
  }

  func changes() throws -> TreeChanges { try TreeChanges(of: open()) }

  /// Makes the tree of a source. With `content`, it has those files instead, so that all differences count as data.
  func create(for mount: TreeMount, image: Unpack, content: Unpack? = nil) throws {
    try volume.fill(name) { place in
      guard unsafe mkdir(place, 0o755) == 0 else { throw VolumeFailure(cannot: "create \(place)") }
      let top: TreeFolder = try TreeFolder(trusted: place)
      try image("\(place)/\(Self.rootName)")
      try TreeManifest(scanning: top, provider: mount.provider).write(to: top)
      guard let content else { return try top.write(mount.edition, to: Self.editionsName) }
      HostSystem.removeTree("\(place)/\(Self.rootName)")
      try content("\(place)/\(Self.rootName)")
    }
  }

  /// See `TreeUpdate`.
  func update(for mount: TreeMount, image: Unpack, mountPoints: Set<String>, aside: SetAside) throws {
    try volume.staged { staging in
      defer { volume.discard(staging) }
      let staged: TreeFolder = try TreeFolder(trusted: staging)
      try image("\(staging)/\(Self.rootName)")
      let top: TreeFolder = try open()
      let others: [String] = try editions().filter { !mount.supersedes(edition: $0) }
      var update: TreeUpdate = TreeUpdate(
        from: try TreeManifest(reading: top), to: try TreeManifest(scanning: staged, provider: mount.provider),
        for: mount, mountPoints: mountPoints, aside: aside)
      // Nobody is asked about a replica's own folder, and half of an update would corrupt a database in there.
      if mount.place.isOwn, let change: TreeChanges.Change = try update.conflict(in: top) {
        aside.noteKept(change.name, at: change.path)
        return try top.write(mount.edition, to: Self.editionsName)
      }
      // After a power cut, no file may have its name without its bytes, and no manifest be ahead of the files.
      try volume.synchronize()
      try top.write("", to: Self.editionsName)
      try update.interim.write(to: top)
      try update.run(on: top, from: staged)
      try volume.synchronize()
      try update.next.write(to: top)
      try top.write(
        ((update.hasReplaced ? [] : others) + [mount.edition]).joined(separator: "\n"), to: Self.editionsName)
    }
  }

  /// Gives its data to another tree, and deletes it.
  func dissolve(into heir: SourceTree, mountPoints: Set<String>, aside: SetAside) throws {
    try volume.staged { staging in
      try TreeMerge.run(from: self, into: heir, mountPoints: mountPoints, aside: aside)
      // Half of a tree would look as if the service had deleted the rest.
      try TreeFolder(trusted: directory).move(name, to: TreeFolder(trusted: staging))
      volume.discard(staging)
    }
  }
}
