import Base
import RPC
import Testing
import Wire
import Workload

@testable import Client

/// What servers ask a client about its allocations.
@Suite struct FileTests {
  private static let allocation = AllocationID(TestAllocation.id)

  /// A client with a single running task.
  private static func world(_ given: TestAllocation = TestAllocation()) throws -> (World, FakeServer, AllocationID) {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    server.allocations = [given]
    server.allocationIndex = 10
    world.run(.seconds(5))
    let id = try #require(allocation)
    let task = TaskID(allocation: id, task: "main")
    world.client.handleTask(task, .started, at: world.now, effects: &world.clientEffects)
    world.run(.seconds(1))
    world.events = []
    return (world, server, id)
  }

  private static func ask(
    _ world: World, _ server: FakeServer, _ method: RPCMethod, _ fields: Tree
  ) -> [FileDirective] {
    server.call(method, fields, at: world.now)
    world.run(.seconds(1))
    return directives(world)
  }

  private static func directives(_ world: World) -> [FileDirective] {
    world.events.compactMap { if case .files(let directive) = $0 { directive } else { nil } }
  }

  @Test func `file requests for local allocations go to the shell`() throws {
    let (world, server, id) = try Self.world()
    let asked = Self.ask(world, server, .fileSystemList, ["AllocID": .text(TestAllocation.id), "Path": "/alloc"])
    guard case .ask(let question, .list(id, path: "/alloc"))? = asked.first else {
      Issue.record("\(asked)")
      return
    }
    world.client.answerFiles(
      question, .failure(FileFailure(404, "no such file")), at: world.now, effects: &world.clientEffects)
    world.run(.seconds(1))
    #expect(server.answers == ["RPC Error:: 404,no such file"])
  }

  @Test func `an allocation of another node is unknown`() throws {
    let (world, server, _) = try Self.world()
    let other = "00000000-474b-6b28-1f65-17cab3dfe365"
    #expect(Self.ask(world, server, .fileSystemStat, ["AllocID": .text(other), "Path": "/"]).isEmpty)
    #expect(server.answers == ["RPC Error:: 404,Unknown allocation \"\(other)\""])
  }

  @Test func `signals and restarts reach a task`() throws {
    let (world, server, id) = try Self.world()
    let task = TaskID(allocation: id, task: "main")
    _ = Self.ask(world, server, .allocationsSignal, ["AllocID": .text(TestAllocation.id), "Signal": "SIGHUP"])
    #expect(world.events.contains(.task(.signal(task, "SIGHUP"))))
    _ = Self.ask(world, server, .allocationsSignal, ["AllocID": .text(TestAllocation.id), "Signal": "cont"])
    #expect(world.events.contains(.task(.signal(task, "SIGCONT"))))
    _ = Self.ask(world, server, .allocationsRestart, ["AllocID": .text(TestAllocation.id), "TaskName": "main"])
    #expect(world.events.contains(.task(.stop(task, signal: "", within: .seconds(5)))))
    _ = Self.ask(world, server, .allocationsRestart, ["AllocID": .text(TestAllocation.id), "TaskName": "nope"])
    #expect(server.answers == ["", "", "RPC Error:: 500,Could not find task runner for task: nope"])
  }

  @Test(arguments: [(RPCMethod.fileSystemLogs, false), (.fileSystemStream, true)])
  func `no offset from the end means all of a log, but nothing of a file`(method: RPCMethod, isFromEnd: Bool) throws {
    let (world, server, _) = try Self.world()
    let handle = try #require(server.openStream(method, at: world.now))
    world.run(.seconds(1))
    let request: Tree = [
      "AllocID": .text(TestAllocation.id), "Task": "main", "LogType": "stdout", "Path": "a", "Origin": "end",
    ]
    server.send(handle, request, at: world.now)
    world.run(.seconds(1))
    let opened = Self.directives(world).compactMap { if case .open(_, let file) = $0 { file.isFromEnd } else { nil } }
    #expect(opened == [isFromEnd])
  }

  @Test func `a log is streamed in chunks until its reader disconnects`() throws {
    let (world, server, id) = try Self.world()
    let request: Tree = [
      "AllocID": .text(TestAllocation.id), "Task": "main", "LogType": "stdout", "Origin": "end", "Offset": 20,
      "Follow": true, "PlainText": true,
    ]
    let handle = try #require(server.openStream(.fileSystemLogs, at: world.now))
    world.run(.seconds(1))
    server.send(handle, request, at: world.now)
    world.run(.seconds(1))
    var wanted = FileRequest(id, .log(task: "main", stream: "stdout"), offset: 20, isFromEnd: true)
    wanted.follows = true
    guard case .open(let reader, wanted)? = Self.directives(world).first else {
      Issue.record("\(world.events)")
      return
    }
    #expect(world.client.sendFile(reader, Array("line\n".utf8), at: world.now, effects: &world.clientEffects))
    world.run(.seconds(1))
    var expected: [UInt8] = []
    StreamChunk(payload: Array("line\n".utf8)).pack(into: &expected)
    #expect(server.streamBytes == expected)
    server.close(handle, at: world.now)
    world.run(.seconds(1))
    #expect(Self.directives(world).last == .close(reader))
  }

  @Test(arguments: [("docker", "its allocation was stopped"), ("raw_exec", "it is not a container")])
  func `only a container is copied, and only until its allocation is stopped`(driver: String, reason: String) throws {
    var allocation = TestAllocation()
    allocation.tasks = [("main", [("Driver", .text(driver))])]
    let (world, server, _) = try Self.world(allocation)
    let handle = try #require(server.openStream(.allocationsExec, at: world.now))
    world.run(.seconds(1))
    server.send(
      handle, ["AllocID": .text(allocation.id), "Task": "main", "Action": "nomadd exec -new", "Cmd": .list(["cat"])],
      at: world.now)
    world.run(.seconds(3))
    #expect(Self.directives(world).count == (driver == "docker" ? 1 : 0))
    server.allocations?[0].desiredStatus = "stop"
    server.allocations?[0].index = 20
    server.allocationIndex = 20
    // The fake server answers only a new poll.
    world.run(.minutes(7))
    #expect(String(decoding: server.streamBytes, as: UTF8.self).contains(reason))
  }

  @Test func `a server can send no more input than a program reads`() throws {
    let (world, server, _) = try Self.world()
    let handle = try #require(server.openStream(.allocationsExec, at: world.now))
    world.run(.seconds(1))
    server.send(handle, ["AllocID": .text(TestAllocation.id), "Task": "main", "Cmd": .list(["cat"])], at: world.now)
    let piece = String(repeating: "x", count: 64 << 10)
    for _ in 0..<24 { server.send(handle, ["Stdin": ["Data": .text(piece)]], at: world.now) }
    var given: [Int] = []
    for _ in 0..<10 {
      world.run(.seconds(1))
      let inputs = Self.directives(world).compactMap { if case .input(let id, _) = $0 { id } else { nil } }
      world.events = []
      given.append(inputs.count)
      for id in inputs {
        world.client.recordRead(piece.utf8.count, by: id, at: world.now, effects: &world.clientEffects)
      }
    }
    #expect(given.allSatisfy { $0 <= 10 } && given.reduce(0, +) == 24)
  }
}
