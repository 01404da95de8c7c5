import Client
import Foundation
import HTTP
import Testing

@testable import Runner

@Suite struct PinnedMountTests {
  @Test func `a source replaced by a link stays pinned to what was checked, and is refused afterwards`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let id = RunnerHost.task("web", "").id
    let directory = TaskDirectory(host.directory + "/alloc", id)
    let pins = PinnedMounts(host.directory + "/alloc", id, pins: true)
    defer { pins.release() }
    try directory.build([.init(path: "../alloc/data/inside", bytes: [])])
    let source = directory.allocation + "/alloc/data"
    let body: JSONValue = ["HostConfig": ["Binds": [.string(source + ":/data")]]]
    let bind = try pins.pinSources(in: body)["HostConfig"]?["Binds"]?.array?.first?.string ?? ""
    let pinned = String(bind.prefix { $0 != ":" })
    try FileManager.default.moveItem(atPath: source, toPath: source + ".moved")
    try FileManager.default.createSymbolicLink(atPath: source, withDestinationPath: host.directory)
    // Without the right to mount, the source stays as it is.
    #expect(pinned == source || FileManager.default.fileExists(atPath: pinned + "/inside"))
    #expect(pinned == source || FileTree.status(String(pinned.dropLast(2))).map { $0.st_mode & 0o777 } == 0o700)
    #expect(throws: TaskFailure.self) { try pins.pinSources(in: body) }
  }

  @Test(arguments: [false, true]) func `the allocation's own directory is not mounted`(isPinned: Bool) throws {
    let host = try RunnerHost()
    defer { host.end() }
    let id = RunnerHost.task("web", "").id
    let directory = TaskDirectory(host.directory + "/alloc", id)
    let pins = PinnedMounts(host.directory + "/alloc", id, pins: isPinned)
    defer { pins.release() }
    try directory.build([])
    try FileManager.default.createSymbolicLink(atPath: directory.task + "/local/up", withDestinationPath: "../..")
    for (source, reason) in [(directory.allocation, "volumes.enabled"), (directory.task + "/local/up", "a link")] {
      let failure = #expect(throws: TaskFailure.self) { try pins.pin(source) }
      #expect(failure?.text.contains(reason) == true)
      #expect(try pins.pin(source, allowsVolumes: true) == source)
    }
  }

  @Test func `a file system in a read-only volume is not reached through a link`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let pins = PinnedMounts(host.directory + "/alloc", RunnerHost.task("web", "").id, pins: false)
    defer { pins.release() }
    let volume = host.directory + "/volume"
    try FileManager.default.createDirectory(atPath: volume + "/disks", withIntermediateDirectories: true)
    try FileManager.default.createSymbolicLink(atPath: volume + "/disks/one", withDestinationPath: host.directory)
    let mount: JSONValue = ["Source": .string(volume + "/disks/one"), "BindOptions": ["NonRecursive": true]]
    let failure = #expect(throws: TaskFailure.self) {
      try pins.pinSources(in: ["HostConfig": ["Mounts": [mount]]], hostVolumes: [volume])
    }
    #expect(failure?.text.contains("moved or replaced") == true)
  }

  @Test func `the table of mounts is read with its escapes`() {
    let points = MountPoint.parse(#"tmpfs /mnt/a\040b\134c tmpfs rw,nosuid 0 0"# + "\n")
    #expect(points == [MountPoint(path: #"/mnt/a b\c"#, type: "tmpfs", options: ["rw", "nosuid"])])
  }
}
