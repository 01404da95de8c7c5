import Base
import Testing
import Wire
import Workload

@testable import Client

/// A client and a scripted server that gives it work.
@Suite struct AllocationTableTests {
  private let world = World(World.configuration([1]))
  private let server: FakeServer

  init() {
    server = world.addServer(1, list: [1])
    server.allocations = [TestAllocation()]
    server.allocationIndex = 10
  }

  private var directives: [TaskDirective] {
    world.events.compactMap { if case .task(let directive) = $0 { directive } else { nil } }
  }

  private var main: TaskID {
    TaskID(allocation: AllocationID(TestAllocation.id) ?? AllocationID(high: 0, low: 0), task: "main")
  }

  private var isStarted: Bool { directives.contains { if case .start = $0 { true } else { false } } }
  private var isStopped: Bool { directives.contains { if case .stop = $0 { true } else { false } } }

  private func start() {
    world.run(.seconds(2))
    world.client.handleTask(main, .started, at: world.now, effects: &world.clientEffects)
    world.run(.seconds(2))
  }

  /// The contents of the last report.
  private func reported() throws -> String {
    let body = try #require(server.requests.last { $0.method == .nodeUpdateAllocation }).body
    var reader = MessagePackReader(body.bytes)
    for _ in 0..<(try reader.readMapHeader()) {
      guard try reader.readRaw().equals("Alloc") else {
        try reader.skip()
        continue
      }
      #expect(try reader.readArrayHeader() == 1)
      return try Allocation(&reader).clientStatus.rawValue
    }
    return ""
  }

  @Test func `an allocation is fetched, started and reported`() throws {
    start()
    #expect(isStarted)
    #expect(try reported() == "running")
    world.client.handleTask(
      main, .failed(TaskFailure(.driver, "no")), at: world.now, effects: &world.clientEffects)
    world.run(.seconds(1))
    #expect(try reported() == "failed")
  }

  @Test func `a task waits for the port of a purged job that is still shutting down`() {
    var starts: Int { directives.count { if case .start = $0 { true } else { false } } }
    let ports: [Tree] = [["Label": "http", "Value": 8080, "HostIP": "10.0.0.1"]]
    server.allocations = [TestAllocation(ports: ports)]
    start()
    server.allocations = [TestAllocation(id: "58f37e7b-474b-6b28-1f65-17cab3dfe365", index: 11, ports: ports)]
    server.allocationIndex = 11
    world.run(.minutes(6))
    #expect(isStopped && starts == 1)
    world.client.handleTask(main, .failed(TaskFailure(.driver, "no")), at: world.now, effects: &world.clientEffects)
    world.run(.seconds(1))
    #expect(starts == 2)
  }

  @Test(arguments: [
    ("data", "writer", true), ("alias", "single-writer", true), ("other", "writer", false),
    ("data", "reader-only", false), ("data", "multi-writer", false),
  ])
  func `a writer waits for a stopping writer of the same directory`(source: String, mode: String, waits: Bool) {
    func group(_ source: String, _ mode: String) -> [(String, Tree)] {
      let volume: Tree = [
        "Name": "v", "Type": "host", "Source": .text(source), "AccessMode": .text("single-node-" + mode),
        "ReadOnly": mode == "reader-only" ? true : false,
      ]
      return [("Volumes", ["v": volume])]
    }
    var configuration = World.configuration([1])
    configuration.node.volumes = [("alias", "/data/"), ("data", "/data"), ("other", "/other")].map {
      NodeVolume(name: $0, path: $1, isReadOnly: false)
    }
    let world = World(configuration)
    let server = world.addServer(1, list: [1])
    var starts: Int { world.events.count { if case .task(.start) = $0 { true } else { false } } }
    server.allocations = [TestAllocation(group: group("data", "writer"))]
    server.allocationIndex = 10
    world.run(.seconds(2))
    world.client.handleTask(main, .started, at: world.now, effects: &world.clientEffects)
    server.allocations?[0].id = "58f37e7b-474b-6b28-1f65-17cab3dfe365"
    server.allocations?[0].index = 11
    server.allocationIndex = 11
    server.allocations?[0].group = group(source, mode)
    world.run(.minutes(6))
    #expect(starts == (waits ? 1 : 2))
    world.client.handleTask(main, .failed(TaskFailure(.driver, "no")), at: world.now, effects: &world.clientEffects)
    world.run(.seconds(1))
    #expect(starts == 2)
  }

  @Test func `the record is stored before the task starts`() {
    world.run(.seconds(2))
    let kinds = world.events.compactMap { event -> String? in
      switch event {
      case .storeAllocation: "store"
      case .task: "task"
      default: nil
      }
    }
    #expect(kinds.prefix(2) == ["store", "task"])
  }

  @Test func `server errors never stop a task`() {
    start()
    server.errors[.nodeGetClientAllocations] = "No cluster leader"
    world.kill(1)
    server.isUp = true
    world.run(.minutes(10))
    #expect(!isStopped)
  }

  @Test func `a stale empty list stops no task, but a newer one does`() {
    start()
    server.allocations = []
    server.allocationIndex = 5
    world.kill(1)
    server.isUp = true
    server.knowsNode = false
    world.run(.minutes(3))
    #expect(!isStopped)
    server.allocationIndex = 50
    world.kill(1)
    server.isUp = true
    world.run(.minutes(3))
    #expect(isStopped)
    world.client.handleTask(main, .exited(TaskExit(code: 0)), at: world.now, effects: &world.clientEffects)
    world.run(.seconds(1))
    #expect(directives.last == .removeDirectory(main.allocation))
    #expect(world.events.contains(.storeAllocation(main.allocation, nil)))
  }

  @Test func `servers that lost their data get time to restore it, unless they send new work`() {
    start()
    (server.allocations, server.allocationIndex) = ([], 5)
    world.kill(1)
    server.isUp = true
    world.run(.minutes(9))
    #expect(!isStopped)
    server.allocations = [TestAllocation(id: "58f37e7b-474b-6b28-1f65-17cab3dfe365", index: 6)]
    server.allocationIndex = 6
    world.kill(1)
    server.isUp = true
    world.run(.seconds(30))
    #expect(isStopped)
    #expect(directives.count { if case .start = $0 { true } else { false } } == 2)
  }

  @Test func `only the leader is trusted to report that an allocation is gone`() throws {
    start()
    server.allocations = []
    server.allocationIndex = 50
    world.kill(1)
    server.isUp = true
    world.run(.minutes(1))
    let staleness = try server.requests.filter { $0.method == .nodeGetClientAllocations }.map { request in
      var reader = MessagePackReader(request.body.bytes)
      return try QueryOptions(&reader).allowStale
    }
    #expect(staleness.suffix(3) == [true, false, true])
  }

  @Test func `applied metadata is registered and kept`() throws {
    world.run(.seconds(2))
    server.call(.nodeMetaApply, ["Meta": ["rack": "r1"]], at: world.now)
    world.run(.seconds(2))
    #expect(server.count(.nodeRegister) == 2)
    let stored = world.client.persisted.packed
    let next = World(World.configuration([1]), restoring: try ClientPersistedState(decoding: stored.bytes))
    #expect(next.client.core.allocations.host.meta == ["rack": "r1"])
  }

  @Test func `collecting a failed allocation keeps its logs`() {
    start()
    server.call(.allocationsCollectAll, at: world.now)
    world.run(.seconds(1))
    #expect(!directives.contains(.removeDirectory(main.allocation)))
    world.client.handleTask(main, .failed(TaskFailure(.driver, "no")), at: world.now, effects: &world.clientEffects)
    world.run(.seconds(1))
    server.call(.allocationsCollectAll, at: world.now)
    world.run(.seconds(1))
    #expect(directives.last == .removeDirectory(main.allocation))
    guard case .hook(_, .keepLogs(let kept))? = directives.dropLast().last else {
      Issue.record("the logs are not kept")
      return
    }
    #expect(kept.id == main.allocation && kept.job.namespace == "default")
  }

  @Test func `a response without a list changes nothing`() {
    start()
    server.allocations = nil
    server.allocationIndex = 60
    world.kill(1)
    server.isUp = true
    world.run(.minutes(3))
    #expect(!isStopped)
  }

  @Test func `a failed report is retried`() throws {
    server.errors[.nodeUpdateAllocation] = "No cluster leader"
    start()
    let count = server.count(.nodeUpdateAllocation)
    #expect((1...3).contains(count))
    world.run(.minutes(1))
    #expect((5...14).contains(server.count(.nodeUpdateAllocation) - count))
    server.errors = [:]
    world.run(.seconds(11))
    #expect(try reported() == "running")
    let end = server.count(.nodeUpdateAllocation)
    world.run(.minutes(1))
    #expect(server.count(.nodeUpdateAllocation) - end <= 1)
  }

  @Test func `a restarted agent recovers its allocations`() throws {
    start()
    let stored = world.events.reversed().lazy.compactMap { event -> [UInt8]? in
      if case .storeAllocation(_, let record) = event { record } else { nil }
    }.first
    let record = try #require(stored)
    let next = World(World.configuration([1]))
    next.client.restore(
      allocations: [record, [1, 2, 3]], at: Moment(instant: next.now, wall: WallTime(unixNanoseconds: 0)),
      effects: &next.clientEffects)
    next.run(.seconds(1))
    let recovered = next.events.contains { if case .task(.recover(let task)) = $0 { task.id == main } else { false } }
    #expect(recovered)
  }

  @Test func `a newly detected driver is registered`() {
    world.run(.seconds(2))
    #expect(server.count(.nodeRegister) == 1)
    world.client.setDrivers([NodeDriver("docker")], at: world.now, effects: &world.clientEffects)
    world.run(.seconds(1))
    #expect(server.count(.nodeRegister) == 2)
    world.run(.minutes(1))
    #expect(server.count(.nodeRegister) == 2)
  }

  @Test(arguments: ["running", "complete"])
  func `tasks are stopped if the servers hold their allocation to have ended`(status: String) {
    start()
    server.allocations = [TestAllocation(index: 20, clientStatus: status)]
    server.allocationIndex = 20
    world.kill(1)
    server.isUp = true
    world.run(.seconds(30))
    #expect(isStopped == (status == "complete"))
  }
}
