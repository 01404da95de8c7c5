import Base
import Testing
import Wire
import Workload

@testable import Client

/// When restarts are answered, which delays stops keep, and what the events say.
@Suite struct RestartRequestTests {
  private let world = World(World.configuration([1]))
  private let server: FakeServer
  private let main = TaskID(allocation: AllocationID(TestAllocation.id) ?? AllocationID(high: 0, low: 0), task: "main")

  init() {
    server = world.addServer(1, list: [1])
    server.allocations = [TestAllocation(group: [("ShutdownDelay", .seconds(30))])]
    server.allocationIndex = 10
    world.run(.seconds(2))
    report(.started)
  }

  private func report(_ report: TaskReport) {
    world.client.handleTask(main, report, at: world.now, effects: &world.clientEffects)
    world.run(.milliseconds(100))
  }

  private func restart(_ member: (String, Tree)) {
    server.call(.allocationsRestart, .map([("AllocID", .text(TestAllocation.id)), member]), at: world.now)
    world.run(.milliseconds(100))
  }

  private var stops: Int { world.events.count { if case .task(.stop) = $0 { true } else { false } } }

  @Test(arguments: [("TaskName", Tree.text("main"), 1), ("TaskName", .text(""), 0), ("AllTasks", .flag(true), 0)])
  func `a restart is answered when the task is back`(name: String, value: Tree, stopsAtOnce: Int) {
    restart((name, value))
    restart((name, value))
    #expect(stops == stopsAtOnce)
    world.run(.seconds(31))
    #expect(stops == 1 && server.answers == [])
    report(.exited(TaskExit(code: 0)))
    #expect(server.answers == [])
    report(.started)
    #expect(server.answers == ["", ""])
  }

  @Test func `a slow start does not hold the answer for long`() {
    restart(("TaskName", "main"))
    report(.exited(TaskExit(code: 0)))
    world.run(PendingRestart.grace)
    #expect(server.answers == [""])
  }

  @Test func `callers that wait are limited, and forgotten when they go away`() {
    for _ in 0...PendingRestart.countOfAllocationMax { restart(("TaskName", "main")) }
    #expect(server.answers.map { $0.hasPrefix("RPC Error:: 429") } == [true])
    world.kill(1)
    world.run(.seconds(1))
    #expect(world.client.restarts.pending.isEmpty)
  }

  @Test func `the group's delay is kept when its leader ends`() throws {
    let tasks: [(String, [(String, Tree)])] = [("lead", [("Leader", true)]), ("other", [])]
    var player = try AllocationPlayer(
      TestAllocation(type: "batch", tasks: tasks, group: [("ShutdownDelay", .seconds(3))]))
    for task in ["lead", "other"] { player.report(task, .started) }
    player.exit("lead", 0)
    #expect(player.take() == ["start lead", "start other"])
    player.wait(.seconds(3))
    #expect(player.take() == ["stop other 5s"])
  }

  @Test func `a stop without delay cuts short the delay of an earlier one`() throws {
    var allocation = TestAllocation(tasks: [("main", [("ShutdownDelay", .seconds(60))])])
    var player = try AllocationPlayer(allocation)
    player.report("main", .started)
    allocation.desiredStatus = "stop"
    try player.update(allocation)
    #expect(player.take() == ["start main"])
    player.machine.allocation.transition.skipsShutdownDelay = true
    player.advance()
    #expect(player.take() == ["stop main 5s"])
  }

  @Test func `events have times of their own, and each has a line in the log`() throws {
    var player = try AllocationPlayer(TestAllocation())
    player.exit("main", 1)
    let times = player.machine.tasks[0].state.decodedEvents().map(\.time)
    #expect(times.count == 4 && zip(times, times.dropFirst()).allSatisfy { $0 < $1 })
    let logged = player.effects.log.lines.compactMap { $0.fields.first { $0.key == "type" }?.value }
    #expect(logged == player.events("main"))
  }

  @Test func `tasks note that their node is back`() throws {
    var player = try AllocationPlayer(TestAllocation())
    player.report("main", .started)
    var fresh = player.machine.allocation
    fresh.statusChanges = [StatusChange(.unknown, at: player.now.wall)]
    for _ in 0..<2 { player.machine.handleUpdate(fresh, at: player.now) }
    #expect(player.events("main").suffix(2) == ["Started", "Reconnected"])
  }
}
