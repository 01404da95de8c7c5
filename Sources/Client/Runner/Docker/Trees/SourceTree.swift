import Base
import Client
import Glibc
import Reactor

/// The entry `tree-NUMBER` of a volume of sources (docs/internals/volume-data.md). It has the files that containers
/// mount, their `TreeManifest`, and the list of editions. Its methods block.
struct SourceTree: Equatable, Sendable {
  /// Creates the files of an image or a container at its argument, which no task can reach.
  typealias Unpack = (String) throws -> Void

  let directory: String
  /// A tree that has served earlier has a lower one.
  let number: Int

  /// The entry that containers mount.
  static let rootName: String = "root"
  private static let prefix: String = "tree-"
  private static let editionsName: String = "editions"

  /// The oldest first.
  static func all(in directory: String) throws -> [SourceTree] {
    let top: TreeFolder = try TreeFolder(trusted: directory)
    let trees: [SourceTree] = try top.names().compactMap { name in
      guard let number: Int32 = Int32(name.dropFirst(prefix.count)), try top.folder(name) != nil else { return nil }
      let tree: SourceTree = SourceTree(directory: directory, number: Int(number))
      return tree.name == name ? tree : nil
    }
    return trees.sorted { $0.number < $1.number }
  }

  /// The source for a mount.
  var root: String { "\(directory)/\(name)/\(Self.rootName)" }
  private var name: String { Self.prefix + "\(number)" }
  private var volume: KeptVolume { KeptVolume(directory: directory) }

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

  /// The paths of its data, from its root.
  func data() throws -> [String] {
    try TreeChanges(of: open()).all.filter(\.isData).map { change in
      let path: String = String("\(change.path)/\(change.name)".dropFirst(Self.rootName.count + 1))
      return String(decoding: TreeFolder.unescaped(path: path), as: UTF8.self)
    }
  }

  /// Makes the tree of an image. With `content`, it has those files instead, so that all differences count as data.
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
        provider: mount.provider, mountPoints: mountPoints, aside: aside, trash: staged)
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
