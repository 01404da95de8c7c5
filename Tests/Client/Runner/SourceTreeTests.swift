import Base
import Foundation
import Testing
import Workload

@testable import Client
@testable import Runner

/// A volume of sources on the disk. An image is a dictionary of texts, in which `->` begins the target of a link.
private final class Sources {
  let parent = NSTemporaryDirectory() + "/trees-\(UUID().uuidString.prefix(8))"
  var directory: String { parent + "/volume" }
  var aside: SetAside { SetAside(in: KeptVolume(directory: directory), at: WallTime(unixNanoseconds: 0)) }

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
    let tree = try sources.create(1, ["a.db": "1", "b.sqlite3": "1", "unused.db": "1", "store": "1"])
    let written = ["a.db": "s", "b.sqlite3-wal": "s", "store": "SQLite format 3\0s"]
    try sources.write(written, to: tree.root)
    try sources.update(tree, ["a.db": "2", "a.db-wal": "2", "b.sqlite3": "2", "unused.db": "2", "store": "2"])
    #expect(try sources.read(tree.root) == written.merging(["b.sqlite3": "1", "unused.db": "2"]) { $1 })
  }

  @Test func `throw-away folders are the image's, but not among uploads or under a mount`() throws {
    let sources = try Sources()
    let tree = try sources.create(1, ["dist/a": "1", "media/a": "1", "mounted": "1"])
    try sources.write(["dist/a": "s", "dist/b": "s", "__pycache__/a": "s", "a.log": "s", "empty": ""], to: tree.root)
    try sources.write([:], to: tree.root + "/tmp/point")
    #expect(try tree.data() == [])
    try sources.write(["media/vendor/a": "s"], to: tree.root)
    let points: Set = ["/root/tmp", "/root/tmp/point", "/root/mounted"]
    try sources.update(tree, ["dist/a": "1", "media/a": "1", "mounted": "2"], points: points)
    let expected = ["dist/a": "1", "media/a": "1", "media/vendor/a": "s", "a.log": "s", "empty": "", "mounted": "1"]
    #expect(try sources.read(tree.root) == expected && FileTree.isDirectory(tree.root + "/tmp/point"))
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
    #expect(try sources.read(tree.root) == ["folder": "->" + outside, "dist/a": "2", "file": "2"])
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
    try sources.write(["edited": "e", "code": "e", "up/a": "e", "a.db": "e", "a.db-wal": "e"], to: ended.root)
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
