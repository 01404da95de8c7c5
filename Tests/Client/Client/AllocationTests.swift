import Base
import Testing
import Wire
import Workload

@testable import Client

@Suite struct AllocationTests {
  private static let lifecycle: [(String, [(String, Tree)])] = [
    ("side", [("Lifecycle", ["Hook": "prestart", "Sidecar": true])]), ("main", []),
    ("post", [("Lifecycle", ["Hook": "poststart"])]), ("stop", [("Lifecycle", ["Hook": "poststop"])]),
    ("pre", [("Lifecycle", ["Hook": "prestart"])]),
  ]

  @Test(arguments: [true, false])
  func `a batch task that exits with 0 fails if a process was killed for memory`(isOutOfMemory: Bool) throws {
    var player = try AllocationPlayer(TestAllocation(type: "batch", restart: ["Attempts": 0, "Mode": "fail"]))
    player.report("main", .started)
    player.report("main", .exited(TaskExit(code: 0, isOutOfMemory: isOutOfMemory)))
    #expect(player.status.hasPrefix(isOutOfMemory ? "failed" : "complete"))
  }

  @Test func `tasks start and stop in lifecycle order`() throws {
    var player = try AllocationPlayer(TestAllocation(type: "batch", tasks: Self.lifecycle))
    #expect(player.take() == ["start side", "start pre"])
    player.report("side", .started)
    player.report("pre", .started)
    #expect(player.take() == [])
    player.exit("pre", 0)
    #expect(player.take() == ["start main"])
    player.report("main", .started)
    #expect(player.take() == ["start post"])
    player.report("post", .started)
    player.exit("post", 0)
    player.exit("main", 0)
    #expect(player.take() == ["stop side 5s"])
    #expect(player.status == "running: Tasks are running")
    player.exit("side", 137, signal: 9)
    #expect(player.take() == ["start stop"])
    player.report("stop", .started)
    player.exit("stop", 0)
    #expect(player.status == "complete: All tasks have completed")
    #expect(player.machine.hasEnded)
    #expect(
      player.events("side") == [
        "Received", "Task Setup", "Started", "Main Tasks Dead", "Killing", "Terminated", "Killed",
      ])
  }

  @Test(arguments: [(20, "10s"), (600, "1s")])
  func `neither a delay nor kill_timeout begins again with the agent`(downtime: Int64, left: String) throws {
    var allocation = TestAllocation(tasks: [("main", [("KillTimeout", .seconds(30)), ("ShutdownDelay", .seconds(2))])])
    allocation.group = [("ShutdownDelay", .seconds(1))]
    var player = try AllocationPlayer(allocation)
    player.report("main", .started)
    (allocation.desiredStatus, allocation.index) = ("stop", 11)
    try player.update(allocation)
    player.wait(.seconds(3 + downtime))
    #expect(player.take() == ["start main", "stop main 30s"])
    player = try AllocationPlayer(restoring: player.machine.encoded(), at: player.now)
    #expect(player.take() == ["recover main", "stop main \(left)"])
  }

  @Test func `a poststop task does not wait for a variable for ever once its allocation is stopped`() throws {
    let template: Tree = ["DestPath": "f", "EmbeddedTmpl": "{{(nomadVar `a`).x}}"]
    var allocation = TestAllocation(tasks: [
      ("main", []), ("stop", [("Lifecycle", ["Hook": "poststop"]), ("Templates", [template])]),
    ])
    var player = try AllocationPlayer(allocation)
    player.report("main", .started)
    (allocation.desiredStatus, allocation.index) = ("stop", 11)
    try player.update(allocation)
    player.exit("main", 0)
    player.wait(.seconds(59))
    #expect(!player.machine.hasEnded)
    player.wait(.seconds(1))
    #expect(player.machine.hasEnded && player.lastMessage("stop")?.contains("still missing: nomad.var") == true)
  }

  @Test func `a prestart task that fails keeps the main task from starting, and poststop tasks run`() throws {
    var allocation = TestAllocation(type: "batch", tasks: Self.lifecycle)
    allocation.restart = ["Attempts": 0]
    var player = try AllocationPlayer(allocation)
    player.report("side", .started)
    player.report("pre", .started)
    _ = player.take()
    player.exit("pre", 1)
    #expect(player.take() == ["stop side 5s"])
    #expect(player.events("main") == ["Received", "Sibling Task Failed", "Killing"])
    player.exit("side", 130, signal: 2)
    #expect(player.take() == ["start stop"])
    #expect(player.status == "failed: Failed tasks")
  }

  @Test func `two attempts mean three runs`() throws {
    var player = try AllocationPlayer(TestAllocation())
    for run in 1...3 {
      #expect(player.take() == ["start main"], "run \(run)")
      player.report("main", .started)
      player.exit("main", 3)
      if run < 3 { #expect(player.status == "pending: No tasks have started") }
      player.wait(.milliseconds(2600))
    }
    #expect(player.take() == [])
    #expect(player.status == "failed: Failed tasks")
    #expect(
      player.messages("main").contains("Exceeded allowed attempts 2 in interval 1m0s and mode is \"fail\""))
    #expect(player.machine.tasks[0].state.restarts == 2)
  }

  @Test func `in delay mode a task waits until its interval ends`() throws {
    var allocation = TestAllocation()
    allocation.restart = ["Attempts": 1, "Interval": .seconds(20), "Delay": .seconds(1), "Mode": "delay"]
    var player = try AllocationPlayer(allocation)
    player.exit("main", 0)
    player.wait(.seconds(2))
    player.exit("main", 0)
    _ = player.take()
    player.wait(.seconds(17))
    #expect(player.take() == [])
    player.wait(.seconds(2))
    #expect(player.take() == ["start main"])
  }

  @Test func `a successful batch task is done, but a service restarts`() throws {
    var batch = try AllocationPlayer(TestAllocation(type: "batch"))
    batch.exit("main", 0)
    #expect(batch.machine.hasEnded)
    var service = try AllocationPlayer(TestAllocation())
    service.exit("main", 0)
    #expect(!service.machine.hasEnded)
  }

  @Test(arguments: [(24, true), (23, false)])
  func `a task may name exit codes that count as success`(code: Int, isSuccess: Bool) throws {
    var batch = try AllocationPlayer(TestAllocation(type: "batch", tasks: [("main", [("SuccessExitCodes", [24])])]))
    batch.exit("main", code)
    #expect(batch.status.hasPrefix("complete") == isSuccess)
  }

  @Test func `an unrecoverable error is not retried`() throws {
    var player = try AllocationPlayer(TestAllocation())
    player.report("main", .failed(TaskFailure(.driver, "binary \"x\" could not be found")))
    #expect(player.events("main").suffix(3) == ["Driver Failure", "Not Restarting", "Alloc Unhealthy"])
    #expect(player.messages("main").contains("Error was unrecoverable"))
    #expect(player.status == "failed: Failed tasks")
  }

  @Test func `the leader stops first and alone, sidecars last`() throws {
    var allocation = TestAllocation(tasks: [
      ("lead", [("Leader", true), ("KillTimeout", .seconds(3)), ("ShutdownDelay", .seconds(2))]), ("other", []),
      ("side", [("Lifecycle", ["Hook": "prestart", "Sidecar": true])]),
    ])
    allocation.group = [("ShutdownDelay", .seconds(1))]
    var player = try AllocationPlayer(allocation)
    for task in ["side", "lead", "other"] { player.report(task, .started) }
    _ = player.take()
    allocation.desiredStatus = "stop"
    allocation.index = 11
    try player.update(allocation)
    #expect(player.take() == [])
    player.wait(.seconds(1))
    #expect(player.lastMessage("lead") == "Waiting for shutdown_delay of 2s before killing the task.")
    player.wait(.seconds(2))
    #expect(player.take() == ["stop lead 3s"])
    player.exit("lead", 137, signal: 9)
    #expect(player.take() == ["stop other 5s"])
    player.exit("other", 7)
    #expect(player.take() == ["stop side 5s"])
    player.exit("side", 0)
    #expect(player.status == "complete: All tasks have completed")
  }

  @Test func `a stopped task is not restarted`() throws {
    var allocation = TestAllocation()
    var player = try AllocationPlayer(allocation)
    allocation.desiredStatus = "stop"
    try player.update(allocation)
    #expect(player.take() == ["start main", "stop main 5s"])
    player.exit("main", 1)
    player.wait(.minutes(5))
    #expect(player.take() == [])
    #expect(player.machine.hasEnded)
  }

  @Test func `a group can stop itself when no server is reachable`() throws {
    var allocation = TestAllocation()
    allocation.group = [("Disconnect", ["StopOnClientAfter": .seconds(30)])]
    var player = try AllocationPlayer(allocation)
    player.report("main", .started)
    _ = player.take()
    player.wait(.seconds(20))
    player.context.lastContact = player.now.instant
    player.wait(.seconds(29))
    #expect(player.take() == [])
    player.wait(.seconds(2))
    #expect(player.take() == ["stop main 5s"])
  }

  @Test func `the gap between two heartbeats does not count as a disconnect`() throws {
    var player = try AllocationPlayer(TestAllocation(group: [("Disconnect", ["StopOnClientAfter": .seconds(5)])]))
    player.context.nextContact = player.now.instant + .seconds(20)
    player.report("main", .started)
    player.wait(.seconds(19))
    #expect(player.take() == ["start main"])
    player.wait(.seconds(2))
    #expect(player.take() == ["stop main 5s"])
  }

  @Test func `health is reported after the minimum time, and after a crash only once that run is outlasted`() throws {
    var allocation = TestAllocation(deployment: "746e58aa-8f0b-f9e7-9e81-696b32c35526")
    allocation.group = [
      ("Update", ["HealthCheck": "checks", "MinHealthyTime": .seconds(10), "HealthyDeadline": .seconds(300)])
    ]
    var player = try AllocationPlayer(allocation)
    player.report("main", .started)
    player.wait(.seconds(8))
    player.exit("main", 1)
    player.wait(.seconds(3))
    player.report("main", .started)
    player.wait(.seconds(16))
    #expect(player.machine.allocation.health?.isHealthy == nil)
    player.wait(.seconds(3))
    #expect(player.machine.allocation.health?.isHealthy == true)
  }

  @Test func `a failed task makes a deployment's allocation unhealthy immediately`() throws {
    var allocation = TestAllocation(deployment: "746e58aa-8f0b-f9e7-9e81-696b32c35526")
    allocation.restart = ["Attempts": 0]
    var player = try AllocationPlayer(allocation)
    player.exit("main", 1)
    #expect(player.machine.allocation.health?.isHealthy == false)
    #expect(player.lastMessage("main") == "Unhealthy because of failed task")
  }

  @Test func `a running task is recovered without a new event`() throws {
    var player = try AllocationPlayer(TestAllocation())
    player.report("main", .started)
    let events = player.events("main")
    var next = try AllocationPlayer(restoring: player.machine.encoded(), at: player.now)
    #expect(next.take() == ["recover main"])
    next.report("main", .recovered)
    #expect(next.events("main") == events)
    #expect(next.status == "running: Tasks are running")
  }

  @Test func `a task that exited while the agent was down follows its restart policy`() throws {
    var player = try AllocationPlayer(TestAllocation())
    player.report("main", .started)
    var next = try AllocationPlayer(restoring: player.machine.encoded(), at: player.now)
    next.exit("main", 143, signal: 15)
    #expect(next.events("main").suffix(2) == ["Terminated", "Restarting"])
  }

  /// A batch allocation whose agent has restarted while its task was stopping for a restart.
  private func interruptedRestart(isUnhealthy: Bool = false) throws -> AllocationPlayer {
    var player = try AllocationPlayer(TestAllocation(type: "batch", restart: ["Attempts": 0, "Mode": "fail"]))
    player.report("main", .started)
    var directives: [TaskDirective] = []
    _ = player.machine.restart("main", reason: "", at: player.now, into: &directives)
    player.machine.tasks[0].isUnhealthy = isUnhealthy
    var next = try AllocationPlayer(restoring: player.machine.encoded(), at: player.now, hasServerAnswered: true)
    _ = next.take()
    return next
  }

  @Test(arguments: ["running", "exited", "lost"])
  func `a restarted agent completes an interrupted restart once`(state: String) throws {
    var player = try interruptedRestart()
    if state == "running" {
      player.report("main", .recovered)
      #expect(player.take() == ["stop main 5s"])
    }
    if state == "lost" { player.report("main", .lost) } else { player.exit("main", 0) }
    player.report("main", .started)
    #expect(player.take() == ["start main"])
    player.exit("main", 0)
    #expect(player.status.hasPrefix("complete"))
  }

  @Test func `an interrupted restart for a failing check counts as a failure`() throws {
    var player = try interruptedRestart(isUnhealthy: true)
    player.exit("main", 0)
    #expect(player.status.hasPrefix("failed"))
  }

  @Test func `a stop cancels an interrupted restart`() throws {
    var player = try interruptedRestart()
    player.machine.allocation.desiredStatus = .stop
    player.report("main", .recovered)
    player.exit("main", 0)
    #expect(player.events("main").last == "Killed")
  }

  @Test func `a lost task restarts once a server has answered`() throws {
    var player = try AllocationPlayer(TestAllocation())
    player.report("main", .started)
    var next = try AllocationPlayer(restoring: player.machine.encoded(), at: player.now)
    next.report("main", .lost)
    #expect(next.take() == ["recover main"])
    next.context.hasServerAnswered = true
    next.advance()
    #expect(next.take() == ["start main"])
  }

  @Test func `a requested restart happens immediately and does not count as an attempt`() throws {
    var allocation = TestAllocation()
    allocation.restart = ["Attempts": 0]
    var player = try AllocationPlayer(allocation)
    player.report("main", .started)
    _ = player.take()
    var directives: [TaskDirective] = []
    #expect(player.machine.restart("main", reason: "User requested restart", at: player.now, into: &directives))
    player.exit("main", 130, signal: 2)
    #expect(player.take() == ["start main"])
    #expect(player.lastMessage("main") == "Task restarting in 0s")
  }
}
