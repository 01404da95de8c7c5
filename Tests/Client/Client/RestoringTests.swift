import Base
import JSON
import Testing
import Wire
import Workload

@testable import Client

/// An agent starts with records that are out of date, damaged or missing.
@Suite struct RestoringTests {
  private let world = World(World.configuration([1]))
  private let server: FakeServer
  private let main: TaskID

  init() throws {
    server = world.addServer(1, list: [1])
    server.allocationIndex = 10
    main = TaskID(allocation: try #require(AllocationID(TestAllocation.id)), task: "main")
  }

  private func restore(_ records: [[UInt8]]) {
    world.client.restore(
      allocations: records, traces: [main.allocation],
      at: Moment(instant: world.now, wall: WallTime(unixNanoseconds: 1 << 60)), effects: &world.clientEffects)
  }

  private func report(_ report: TaskReport) {
    world.client.handleTask(main, report, at: world.now, effects: &world.clientEffects)
  }

  private var directives: [String] {
    world.events.compactMap { if case .task(let task) = $0 { String("\(task)".prefix { $0 != "(" }) } else { nil } }
      .filter { ["start", "recover", "stop", "connect", "removeDirectory"].contains($0) }
  }

  private func reported() throws -> [String] {
    try world.sent("Alloc", in: .nodeUpdateAllocation).flatMap(\.elements).map { $0["ClientStatus"].string }
  }

  private var status: ClientStatus? { world.client.core.allocations.machines[main.allocation]?.status.0 }

  @Test func `a task that was adopted with the largest restart count can restart`() throws {
    let player = try AllocationPlayer(TestAllocation())
    var machine = player.machine
    var state = TaskState(.running)
    state.restarts = .max
    machine.adopt(["main": state], at: player.now)
    var run = machine.tasks[0]
    run.restart(after: .zero, reason: "", at: player.now)
    #expect(run.state.restarts == 0)
  }

  @Test(arguments: [false, true])
  func `an allocation that the servers know to have ended never starts again`(wasRunning: Bool) throws {
    var player = try AllocationPlayer(TestAllocation(type: "batch"))
    player.report("main", .started)
    if !wasRunning { player.exit("main", 1) }
    server.allocations = [TestAllocation(type: "batch", clientStatus: "failed")]
    restore([player.machine.encoded()])
    if wasRunning { report(.lost) }
    world.run(.minutes(1))
    #expect(!directives.contains("start"))
    #expect(status == .failed)
  }

  @Test func `without servers, a restart that was due happens after a short wait`() throws {
    var player = try AllocationPlayer(TestAllocation())
    player.report("main", .started)
    player.exit("main", 1)
    server.isUp = false
    restore([player.machine.encoded()])
    world.run(.seconds(10))
    #expect(directives == ["start"])
    #expect(world.turns < 100)
  }

  @Test func `nobody hears of an end before it is on the disk`() throws {
    server.allocations = [TestAllocation(type: "batch")]
    world.isDiskStalled = true
    world.run(.seconds(2))
    report(.started)
    report(.exited(TaskExit(code: 0)))
    world.run(.minutes(1))
    #expect(try !reported().contains("complete") && world.turns < 200)
    world.client.handleTask(
      TaskID(allocation: main.allocation, task: ""), .hook(.synchronised), at: world.now, effects: &world.clientEffects)
    world.run(.seconds(2))
    #expect(try reported().last == "complete")
  }

  @Test(arguments: [false, true])
  func `after a reboot batch work waits for a server`(wasRunning: Bool) throws {
    var player = try AllocationPlayer(TestAllocation(type: "batch"))
    player.report("main", .started)
    if !wasRunning { player.exit("main", 1) }
    player.machine.bootID = "the one before"
    (server.allocations, server.isUp) = ([TestAllocation(type: "batch", clientStatus: "running")], false)
    restore([player.machine.encoded()])
    if wasRunning { report(.lost) }
    world.run(.minutes(1))
    #expect(!directives.contains("start") && world.turns < 200)
    server.isUp = true
    world.run(.minutes(1))
    #expect(directives.last == "start")
  }

  @Test func `the format of a record stays readable`() throws {
    var player = try AllocationPlayer(TestAllocation())
    player.report("main", .started)
    var record: [UInt8] = []
    let fields: JSONObject = [
      "Network": [
        "Group": ["Path": "/ns", "Address": "172.26.64.2", "Hostname": "h"],
        "Containers": ["main": ["Host": "10.0.0.2", "IsAdvertised": true]],
      ],
      "Held": ["main"], "SignalledAt": ["main": 5], "IsDataMoved": true, "BootID": "b",
      "Rendered": ["main": ["2": "text"]],
    ]
    fields.packJob(into: &record)
    var allocation = player.machine.allocation
    allocation.encodedTaskStates = Encoded(["main": player.machine.tasks[0].state])
    record[0] += 1
    let machine = try AllocationMachine(
      decoding: record + "Allocation".packed + allocation.packed, rules: AllocationRules(), at: player.now)
    #expect(machine.network.group?.address == "172.26.64.2" && machine.network.containers["main"]?.isAdvertised == true)
    #expect(machine.tasks[0].phase == .recovering && machine.tasks[0].rendered == [2: "text"])
    #expect(machine.tasks[0].signalledAt?.unixNanoseconds == 5 && machine.disk.phase == .done && machine.bootID == "b")
  }

  @Test func `the tasks of a damaged record are recovered, not started again`() {
    server.allocations = [TestAllocation(type: "batch", clientStatus: "running")]
    restore([[1, 2, 3]])
    world.run(.seconds(2))
    report(.exited(TaskExit(code: 0)))
    world.run(.minutes(1))
    #expect(directives == ["recover"])
    #expect(status == .complete)
  }

  @Test func `the address of a damaged record is asked for again`() {
    server.allocations = [TestAllocation(clientStatus: "running", group: [("Networks", [["Mode": "bridge"]])])]
    restore([[1, 2, 3]])
    world.run(.seconds(2))
    #expect(directives == ["connect", "recover"])
  }

  @Test func `a restored allocation that cannot be fetched is reported all the same`() throws {
    var allocationTable = AllocationTable()
    var player = try AllocationPlayer(TestAllocation())
    _ = try allocationTable.restore(player.machine.encoded(), at: player.now)
    _ = allocationTable.take(list: [main.allocation: 10], index: 10)
    #expect(allocationTable.missing.ids == [main.allocation])
    allocationTable.refuse(main.allocation, "too large", &player.effects)
    #expect(allocationTable.missing.ids.isEmpty && allocationTable.unreported == [main.allocation])
  }

  @Test func `a stopped allocation with a damaged record is complete only when its task has exited`() {
    server.allocations = [TestAllocation(desiredStatus: "stop", clientStatus: "running")]
    restore([[1, 2, 3]])
    world.run(.seconds(2))
    #expect(directives == ["recover", "stop"])
    #expect(status?.hasEnded == false)
    report(.exited(TaskExit(code: 130)))
    #expect(status == .complete)
  }

  @Test(arguments: [true, false])
  func `what has no record and must not run is removed, once a server says so`(isListed: Bool) {
    server.allocations = isListed ? [TestAllocation(clientStatus: "complete")] : []
    restore([])
    #expect(directives.isEmpty)
    world.run(.seconds(5))
    #expect(directives == ["removeDirectory"])
  }
}
