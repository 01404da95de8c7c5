import Client
import Foundation
import HTTP
import Reactor
import Testing
import Workload

@testable import Runner

/// Nothing that a job names, and no link that a task makes, leads out of the allocation.
@Suite struct PathTests {
  private static let id = RunnerHost.task("t", "").id

  private func request(_ config: NameMap<DriverValue>, driver: String = "docker") throws -> JSONValue? {
    var task = TaskSpecification(id: Self.id)
    (task.driver, task.config, task.memoryMB) = (driver, config, 64)
    if config["image"] == nil { task.config["image"] = .text("busybox:1") }
    return try ContainerRequest(
      specification: task, config: try DockerConfig(of: task), settings: DockerSettings(),
      directory: TaskDirectory("/data", Self.id), readFile: { _ in nil }
    ).body()["HostConfig"]
  }

  @Test(arguments: ["extra_hosts", "network_aliases", "dns_search_domains", "dns_options"])
  func `a name cannot add a line to a file of the container`(key: String) throws {
    _ = try request([key: .list([.text("a:192.0.2.1")])])
    #expect(throws: TaskFailure.self) { try request([key: .list([.text("a\nb:192.0.2.1")])]) }
  }

  @Test func `the paths in a config have limits`() {
    let path = String(repeating: "/a", count: 70_000)
    #expect(throws: TaskFailure.self) { try request(["volumes": .list([.text("local:" + path)])]) }
    #expect(throws: TaskFailure.self) { try ExecConfig(["command": .text(path)]) }
  }

  @Test func `slashes and colons are bytes, whatever stands beside them`() throws {
    #expect(AllocationPath.root.appending("a/\u{301}b/..")?.parts == ["a"])
    #expect(AllocationPath.root.appending("../\u{301}") == nil)
    #expect(AllocationPath(task: "a/\u{301}") == nil)
    #expect(throws: TaskFailure.self) { try request(["volumes": .list([.text("../../\u{301}x:/h")])]) }
    let bind = try request(["volumes": .list([.text("local:\u{301}x")])])?["Binds"]?.array?.last?.string
    #expect(bind?.fields(separatedBy: ":") == ["/data/\(Self.id.allocation)/t/local", "\u{301}x"])
  }

  @Test(arguments: ["alloc", "alloc/logs", "t", "t/local", "t/secrets"])
  func `a link in place of a standard directory is neither mounted nor written through`(path: String) throws {
    let host = try RunnerHost()
    defer { host.end() }
    let directory = TaskDirectory(host.directory + "/alloc", Self.id)
    try directory.build([])
    let outside = host.directory + "/outside"
    try FileManager.default.createDirectory(atPath: outside, withIntermediateDirectories: false)
    try FileManager.default.removeItem(atPath: host.path(path))
    try FileManager.default.createSymbolicLink(atPath: host.path(path), withDestinationPath: outside)
    #expect(throws: TaskFailure.self) { try directory.build([]) }
    let pins = PinnedMounts(host.directory + "/alloc", Self.id, pins: false)
    #expect(throws: TaskFailure.self) { try pins.pin(host.path(path), creates: true, allowsVolumes: true) }
    #expect(FileTree.names(in: outside).isEmpty)
  }

  @Test func `links are followed as far as they stay inside`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let directory = TaskDirectory(host.directory + "/alloc", Self.id)
    try directory.build([.init(path: "../alloc/data/f", bytes: [])])
    let links = [
      ("relative", "../../alloc/data"), ("absolute", host.path("alloc/data")), ("up", "../../.."), ("out", "/etc"),
      ("loop", "loop"),
    ]
    for (name, target) in links { try #require(unsafe symlink(target, host.path("t/local/" + name)) == 0) }
    let results = try links.map { name, _ in
      let path = try directory.path("local/\(name)/f")
      return Result { () throws(AllocationTree.Failure) in "\(try directory.tree.resolve(path, links: .followed).path)"
      }
    }
    let inside = Result<String, AllocationTree.Failure>.success("alloc/data/f")
    #expect(results == [inside, inside, .failure(.escapes), .failure(.escapes), .failure(.system(ELOOP))])
  }

  @Test(arguments: [
    ("t/local/l", "../../db/secrets", false), ("t/local/l", "../../db/local/new", false), ("t/local/l", "..", false),
    ("t/local/l", "../private", false), ("alloc/l", "../t/secrets", false), ("alloc/l", "../t/local", false),
    ("t/local/l", "../../alloc/data", true), ("t/local/l", "../new", true), ("t/secrets/l", "new", true),
  ])
  func `a link gives a task no files of another task`(link: String, target: String, isAllowed: Bool) throws {
    let host = try RunnerHost()
    defer { host.end() }
    let root = host.directory + "/alloc"
    for name in ["t", "db"] { try TaskDirectory(root, RunnerHost.task(name, "").id).build([]) }
    try #require(unsafe symlink(target, host.path(link)) == 0)
    let pinned = try? PinnedMounts(root, Self.id, pins: false).pin(host.path(link), creates: true)
    #expect((pinned != nil) == isAllowed)
    #expect(FileTree.names(in: host.path("db/local")).isEmpty)
  }

  @Test func `logs are not read through a link`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let root = host.directory + "/alloc"
    try TaskDirectory(root, Self.id).build([.init(path: "local/t.stdout.0", bytes: [1])])
    try #require(unsafe rmdir(host.path("alloc/logs")) == 0)
    try #require(unsafe symlink("../t/local", host.path("alloc/logs")) == 0)
    var reader = FileReader(FileRequest(Self.id.allocation, .log(task: "t", stream: "stdout")), in: root)
    if case .content = reader.next() { Issue.record("the file was read") }
  }

  @Test(arguments: [("/v", true), ("/dev/log", true), ("/dev", false), ("/dev/pts", false), ("", false)])
  func `a mount that has landed on a path of the runtime is noticed`(place: String, isIntact: Bool) {
    let places = ["", "", "/secrets", "/proc", "/dev", "/dev/pts", "/dev/shm", "/sys", "/alloc", place]
    let mounts = places.map { MountPoint(path: "/task" + $0, type: "", options: []) }
    #expect(RuntimePaths.areIntact(in: mounts, root: "/task", offered: []) == isIntact)
    #expect(RuntimePaths.areIntact(in: mounts, root: "/task", offered: ["/dev"]) == !place.isEmpty)
  }

  @Test func `a name with a NUL is no user`() {
    var task = RunnerHost.task("t", "")
    task.user = "root\0x"
    #expect(HostUser(of: task) == nil && HostUser(named: task.user) == nil)
  }

  @Test func `a disk is neither moved nor archived through a link`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    let (root, next) = (host.directory + "/alloc", AllocationID(high: 1, low: 2))
    let name = #"a~\1"#
    try TaskDirectory(root, RunnerHost.task(name, "").id).build([.init(path: "local/own", bytes: [])])
    try FileManager.default.moveItem(atPath: host.path("alloc"), toPath: host.directory + "/outside")
    try #require(unsafe symlink(host.directory + "/outside", host.path("alloc")) == 0)
    var settings = RunnerSettings(allocations: root, records: host.directory + "/tasks")
    settings.supervisor = [try RunnerHost.program, "task-supervisor"]
    var (archive, hasEnded) = ([UInt8](), false)
    let snapshot = try DiskSnapshot(of: Self.id.allocation, tasks: [name], number: 1, settings, on: host.loop) {
      archive += $0
      return true
    } ended: {
      hasEnded = $0 == nil
    }
    #expect(host.wait { hasEnded })
    snapshot.close()
    let listing = ProgramCall(["bsdtar", "-tf", "-"], input: archive).output
    #expect(String(decoding: listing, as: UTF8.self) == #"a~\\1/local/"# + "\n" + #"a~\\1/local/own"# + "\n")
    try DiskMove.perform(in: root, from: Self.id.allocation, to: next, tasks: [name])
    #expect(FileTree.isDirectory(host.directory + "/outside/data"))
    #expect(FileTree.status("\(root)/\(next)/\(name)/local/own") != nil)
  }

  @Test func `only regular files are read`() throws {
    let host = try RunnerHost()
    defer { host.end() }
    try #require(unsafe mkfifo(host.directory + "/pipe", 0o600) == 0)
    writeFile(host.directory + "/file", with: Array("text".utf8))
    let texts = [host.directory + "/pipe", "/dev/null", host.directory + "/file"].map {
      OpenedFile(onHost: $0)?.text(maximum: 4)
    }
    #expect(texts == [nil, nil, "text"])
  }

  @Test func `the keys of Podman's driver are understood`() throws {
    let host = try request(
      [
        "memory_reservation": .text("16m"), "shm_size": .text("1g"), "selinux_opts": .list([.text("disable")]),
        "logging": .map(["driver": .text("nomad")]), "image": .text("docker-archive:/x.tar"),
      ], driver: "podman")
    #expect(host?["MemoryReservation"]?.integer == 16 << 20)
    #expect(host?["ShmSize"]?.integer == 1 << 30)
    #expect(host?["SecurityOpt"]?.array?.first?.string == "label=disable")
    #expect(host?["LogConfig"]?["Type"]?.string == "json-file")
    #expect(throws: TaskFailure.self) { try request(["memory_swap": .text("much")], driver: "podman") }
  }
}
