import Archive
import Base
import Crypto
import Foundation
import Testing
import Workload

@testable import Client
@testable import Runner

/// A volume of sources on the disk. An image is a dictionary of texts, in which `->` begins the target of a link.
private final class Sources {
  let parent = NSTemporaryDirectory() + "/trees-\(UUID().uuidString.prefix(8))"
  var directory: String { parent + "/volume" }
  var aside: SetAside { SetAside(in: KeptVolume(directory: directory), for: "/app", at: .init(unixNanoseconds: 0)) }

  init() throws { try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true) }
  deinit { try? FileManager.default.removeItem(atPath: parent) }

  func mount(_ image: String, service: String = "web", kind: KeptPath.Kind = .sources) throws -> TreeMount {
    let allocation = try #require(AllocationID("77777777-2222-4333-8444-555555555555"))
    let place = KeptPlace(kept: KeptPath(volume: "v", path: "/app", kind: kind), directory: directory)
    return TreeMount(place, of: TaskSpecification(id: TaskID(allocation: allocation, task: service)), image: image)
  }

  /// All files of images have one time, so that only their bytes tell them apart.
  func write(_ files: [String: String], to root: String, isImage: Bool = false) throws {
    try FileManager.default.createDirectory(atPath: root, withIntermediateDirectories: true)
    for (name, text) in files {
      let path = "\(root)/\(name)"
      let folder = (path as NSString).deletingLastPathComponent
      try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
      if text.hasPrefix("->") {
        try FileManager.default.createSymbolicLink(atPath: path, withDestinationPath: String(text.dropFirst(2)))
        continue
      }
      try Data(text.utf8).write(to: URL(fileURLWithPath: path))
      let time = Date(timeIntervalSince1970: 1000)
      if isImage { try FileManager.default.setAttributes([.modificationDate: time], ofItemAtPath: path) }
    }
  }

  func read(_ root: String) throws -> [String: String] {
    var files: [String: String] = [:]
    try FileTree.walk(BytePath(root)) { path, status, _ in
      guard let status, !status.isFolder else { return }
      let target = try? FileManager.default.destinationOfSymbolicLink(atPath: path.text)
      files[String(path.text.dropFirst(root.count + 1))] =
        try target.map { "->" + $0 } ?? String(contentsOfFile: path.text, encoding: .utf8)
    }
    return files
  }

  var replaced: [String: String] { get throws { try read(directory + "/replaced-0") } }

  func create(_ number: Int, _ image: [String: String], as mount: TreeMount? = nil) throws -> SourceTree {
    let tree = SourceTree(directory: directory, number: number)
    try tree.create(for: mount ?? self.mount("\(number)"), image: { try write(image, to: $0, isImage: true) })
    return tree
  }

  func update(_ tree: SourceTree, _ image: [String: String], as mount: TreeMount? = nil, points: Set<String> = [])
    throws
  {
    try tree.update(
      for: mount ?? self.mount("next"), image: { try write(image, to: $0, isImage: true) }, mountPoints: points,
      aside: aside)
  }
}

extension SourceTree {
  /// The paths of what costs a service its canary.
  fileprivate func data() throws -> [String] {
    try changes().all.filter { $0.content == .data }.map { Self.path(of: $0.name, at: $0.path, in: "") }
  }
}

/// Each has once decided what becomes of a file.
private let namesWithHistory = [
  "vendor", "tmp", "build", "dist", "node_modules", "__pycache__", ".cache", "log", "data", "uploads", "a.log",
  "a.lock",
  "a.pid", "a.db", "database.js", "db.json",
]

@Suite struct SourceTreeTests {
  @Test func `an update brings the release's changes and leaves the service's`() throws {
    let sources = try Sources()
    let same = ["edited": "1", "deleted/a": "1", "link": "->a"]
    let tree = try sources.create(
      1, same.merging(["code": "1", "both": "1", "gone/a": "1", "ignored": "1", "kind": "1", "other/a": "1"]) { $1 })
    #expect(try tree.data() == [])
    let written = ["edited": "s", "both": "s", "gone/b": "s", "ignored": "s", "n w%\n/é": "s"]
    try sources.write(written, to: tree.root)
    try FileManager.default.removeItem(atPath: tree.root + "/deleted")
    let changed = ["code": "2", "both": "2", "new/a": "2", "kind/a": "2", "other": "->b"]
    try sources.update(tree, same.merging(changed) { $1 })
    #expect(try sources.read(tree.root) == written.merging(changed) { $1 }.merging(["link": "->a"]) { $1 })
    #expect(try sources.replaced == ["both": "s"])
    #expect(try tree.data().sorted() == ["/deleted", "/edited", "/gone", "/ignored", "/n w%\n"])
  }

  @Test func `a database that the service has written to gets neither new content nor a journal`() throws {
    let sources = try Sources()
    let mark = "SQLite format 3\0"
    let tree = try sources.create(1, ["a": mark, "b": mark, "unused": mark, "store.db": "1"])
    let written = ["a": mark + "s", "b-wal": "s", "unused-shm": "s"]
    try sources.write(written.merging(["store.db": "s"]) { $1 }, to: tree.root)
    try sources.update(tree, ["a": mark + "2", "a-wal": "2", "b": mark + "2", "unused": mark + "2", "store.db": "2"])
    let expected = written.merging(["b": mark, "unused": mark + "2", "store.db": "2"]) { $1 }
    #expect(try sources.read(tree.root) == expected && sources.replaced == ["store.db": "s"])
  }

  @Test(arguments: namesWithHistory) func `no name costs what was written, or holds a release back`(name: String) throws
  {
    let sources = try Sources()
    let tree = try sources.create(1, ["file/\(name)": "1", "\(name)/code": "1", "\(name)/edited": "1"])
    let written = ["\(name)/edited": "s", "\(name)/new": "s", "new/\(name)": "s", "newer/\(name)/a": "s"]
    try sources.write(written, to: tree.root)
    #expect(try tree.changes().content != .unwritten)
    let image = ["file/\(name)": "2", "\(name)/code": "2", "\(name)/edited": "1"]
    let canary = try sources.create(2, image)
    try sources.update(tree, image)
    let expected = image.merging(written) { $1 }
    #expect(try sources.read(tree.root) == expected)
    try tree.dissolve(into: canary, mountPoints: [], aside: sources.aside)
    #expect(try sources.read(canary.root) == expected && sources.replaced.isEmpty)
  }

  @Test func `a canary sees the logs of the running instances, and what it makes of them counts`() throws {
    let sources = try Sources()
    let (old, new) = (try sources.create(1, ["code": "1"]), try sources.create(2, ["code": "2"]))
    try sources.write(["a.log": "old", "tmp/renewed": "old", "tmp/late": "old"], to: old.root)
    #expect(try old.changes().content == .transient)
    try TreeMerge.share(from: old, with: new)
    #expect(try sources.read(new.root)["a.log"] == "old")
    for path in [new.root + "/tmp/renewed", old.root + "/tmp/late"] { try FileManager.default.removeItem(atPath: path) }
    try sources.write(["tmp/renewed": "new", "a.log": "both"], to: new.root)
    try sources.write(["tmp/late": "later"], to: old.root)
    try old.dissolve(into: new, mountPoints: [], aside: sources.aside)
    #expect(try sources.read(new.root) == ["code": "2", "a.log": "both", "tmp/renewed": "new", "tmp/late": "old"])
    #expect(try sources.replaced == ["tmp/late": "later"])
  }

  @Test func `a rollback replaces nothing that was written, and a mount's point stays`() throws {
    let sources = try Sources()
    let tree = try sources.create(1, ["code": "2", "both": "2", "mounted": "2"])
    try sources.write(["both": "s"], to: tree.root)
    var mount = try sources.mount("former")
    mount.replacesWrittenFiles = false
    try sources.update(tree, ["code": "1", "both": "1", "mounted": "1"], as: mount, points: ["/root/mounted"])
    #expect(try sources.read(tree.root) == ["code": "1", "both": "s", "mounted": "2"] && sources.replaced.isEmpty)
  }

  @Test(arguments: [("cache", "2"), ("control", "1")])
  func `a replica's own folder follows the image as a whole or not at all`(written: String, table: String) throws {
    let sources = try Sources()
    let mounts = try ["1", "2"].map { try sources.mount($0, kind: .plain) }
    let tree = try sources.create(1, ["control": "1", "table": "1"], as: mounts[0])
    try sources.write([written: "s"], to: tree.root)
    try sources.update(tree, ["control": "2", "table": "2"], as: mounts[1])
    #expect(try sources.read(tree.root) == ["control": "2", "table": table].merging([written: "s"]) { $1 })
    #expect(try tree.editions() == [mounts[1].edition])
  }

  @Test func `a volume of version 0_3_0 becomes a tree that knows what was written`() throws {
    let sources = try Sources()
    let sent = ["/same": "1", "/in side/edited": "1", "/empty": "", "/gone": "1"]
    let lines = sent.map { "\((Digest.sha256.of(Array($1.utf8)) ?? []).hexadecimal) \($0)\n" }
    let files = ["files/same": "1", "files/in side/edited": "s", "files/empty": "", "files/new": "s"]
    try sources.write(files.merging(["sent": lines.joined()]) { $1 }, to: sources.directory)
    for _ in 0..<2 { try SourceTree.migrate(in: sources.directory) }
    let tree = SourceTree.migrated(in: sources.directory)
    #expect(try tree.data().sorted() == ["/gone", "/in side/edited", "/new"])
    try sources.update(tree, ["same": "2", "in side/edited": "1", "empty": "", "gone": "1"])
    #expect(try sources.read(tree.root) == ["same": "2", "in side/edited": "s", "empty": "", "new": "s"])
  }

  @Test func `only a volume without a written byte is unwritten`() throws {
    let sources = try Sources()
    let tree = try sources.create(1, ["code": "1"])
    try sources.write(["point/file": ""], to: tree.root)
    #expect(try tree.volume.content(with: [tree]) == .unwritten)
    try sources.write(["replaced-0/a": "s"], to: sources.directory)
    #expect(try tree.volume.content(with: [tree]) == .transient)
    try sources.write(["code": "s"], to: tree.root)
    #expect(try tree.volume.content(with: [tree]) == .data)
  }

  @Test(arguments: [
    [FilePack.Entry(.file, mode: 0o644, size: 0, path: "/../a")], [.init(.link, mode: 0, size: 2, path: "")],
    [.init(.link, mode: 0, size: 2, path: "/up"), .init(.file, mode: 0o644, size: 0, path: "/up/a")],
    [.init(.file, mode: 0o644, size: 0, path: "/..%2fa")], [.init(.file, mode: 0o644, size: 9, path: "/short")],
  ])
  func `a pack that is damaged or leads out of its tree is refused`(entries: [FilePack.Entry]) throws {
    let sources = try Sources()
    let pack = Array("salt\n".utf8) + entries.flatMap { $0.line + "..".utf8.prefix($0.size) }
    var bundle = PushedImage()
    bundle.blobs = [ImageBlob(), ImageBlob()]
    try Data(pack).write(to: URL(fileURLWithPath: sources.parent + "/" + bundle.files[1]))
    var writer = try TreeWriter(at: sources.directory + "/root", owner: getuid(), isWritable: false)
    #expect(throws: VolumeFailure.self) { try writer.add([bundle], from: BlobDirectory(path: sources.parent)) }
    #expect(FileTree.names(in: sources.directory).allSatisfy { $0 == "root" })
  }

  @Test func `no link and no name in a manifest leads out of the tree`() throws {
    let sources = try Sources()
    let outside = sources.parent + "/outside"
    try sources.write(["a": "1"], to: outside, isImage: true)
    let tree = try sources.create(1, ["folder/a": "1", "dist/a": "1", "file": "1"])
    for name in ["folder", "dist", "file"] { try FileManager.default.removeItem(atPath: "\(tree.root)/\(name)") }
    try sources.write(["folder": "->" + outside, "dist": "->" + outside, "file": "->\(outside)/a"], to: tree.root)
    var manifest = try TreeManifest(reading: tree.open())
    for name in ["../../../outside/a", "..%2f..%2f..%2foutside%2fa"] {
      manifest["/root", name] = manifest["/root", "file"]
    }
    try manifest.write(to: tree.open())
    try sources.update(tree, ["folder/a": "2", "dist/a": "2", "file": "2"])
    #expect(try sources.read(outside) == ["a": "1"])
    #expect(try sources.read(tree.root) == ["folder": "->" + outside, "dist": "->" + outside, "file": "2"])
  }

  @Test(arguments: [["a": "1", "b": "1", "gone": "1"], ["a": "2", "b": "2", "new": "2"], ["a": "3", "new": "3"]])
  func `an interrupted update is completed for any image`(image: [String: String]) throws {
    let sources = try Sources()
    let tree = try sources.create(1, ["a": "1", "b": "1", "gone": "1"])
    let next = try TreeManifest(reading: sources.create(2, ["a": "2", "b": "2", "new": "2"]).open())
    try TreeManifest(reading: tree.open()).during(updateTo: next).write(to: tree.open())
    try sources.write(["a": "2", "new": "2", "data": "s"], to: tree.root)
    try FileManager.default.removeItem(atPath: tree.root + "/gone")
    try sources.update(tree, image)
    #expect(try sources.read(tree.root) == image.merging(["data": "s"]) { $1 })
    #expect(try tree.data() == ["/data"] && sources.replaced.isEmpty)
  }

  @Test func `different images add to one tree, and each removes only its own`() throws {
    let sources = try Sources()
    let tree = try sources.create(1, ["code": "1", "lib/a": "1"], as: sources.mount("1", service: "a", kind: .mixed))
    try sources.update(tree, ["code": "1", "lib/b": "1"], as: sources.mount("2", service: "b", kind: .mixed))
    #expect(try tree.editions().count == 2)
    try sources.update(tree, ["code": "2"], as: sources.mount("3", service: "b", kind: .mixed))
    #expect(try sources.read(tree.root) == ["code": "2", "lib/a": "1"] && tree.data() == [])
    #expect(try tree.editions().count == 1)
  }

  @Test(arguments: [true, false])
  func `a tree that ends gives up its data, and a failed release replaces nothing`(hasSucceeded: Bool) throws {
    let sources = try Sources()
    let trees = try [1, 2].map { try sources.create($0, ["edited": "1", "code": "\($0)"]) }
    let (ended, heir) = hasSucceeded ? (trees[0], trees[1]) : (trees[1], trees[0])
    let database = "SQLite format 3\0"
    try sources.write(["edited": "e", "code": "e", "up/a": "e", "a.db": database, "a.db-wal": "e"], to: ended.root)
    try sources.write(["up/b": "h", "a.db": "h"], to: heir.root)
    let volume = SourceVolume(directory: sources.directory, users: [TreeUser(root: heir.root, mount: nil)])
    try volume.gather(into: heir, aside: sources.aside)
    let kept = ["edited": hasSucceeded ? "e" : "1", "code": "\(heir.number)", "up/a": "e", "up/b": "h", "a.db": "h"]
    #expect(try sources.read(heir.root) == kept && SourceTree.all(in: sources.directory) == [heir])
    #expect(try sources.replaced.keys.sorted() == ["a.db", "a.db-wal", "code"] + (hasSucceeded ? [] : ["edited"]))
  }

  @Test func `a new image gets a tree of its own while the one in use has no data`() throws {
    let sources = try Sources()
    let tree = try sources.create(1, ["code": "1"])
    let volume = SourceVolume(directory: sources.directory, users: [TreeUser(root: tree.root, mount: nil)])
    #expect(try volume.choose(for: sources.mount("1")) == tree && volume.choose(for: sources.mount("2")).number == 2)
    #expect(try SourceVolume(directory: sources.directory, users: []).choose(for: sources.mount("2")) == tree)
    try sources.write(["data": "s"], to: tree.root)
    #expect(try volume.choose(for: sources.mount("2")) == tree)
  }
}
