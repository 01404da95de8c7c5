import Base
import Testing
import Wire
import Workload

@testable import Client

@Suite struct AllocationReleaseRulesTests {
  private static let update: Tree = [
    "MaxParallel": 1, "HealthCheck": "checks", "MinHealthyTime": .seconds(5), "HealthyDeadline": .seconds(100),
  ]

  private func allocation(_ meta: [(String, Tree)] = [], job: [(String, Tree)] = []) -> TestAllocation {
    let group: [(String, Tree)] = [("Update", Self.update), ("Meta", .map([("nomadd_ready", "true")] + meta))]
    var allocation = TestAllocation(group: group, job: job)
    allocation.deployment = "22222222-474b-6b28-1f65-17cab3dfe365"
    return allocation
  }

  private func running(_ allocation: TestAllocation) throws -> AllocationPlayer {
    var player = try AllocationPlayer(allocation)
    player.report("main", .started)
    _ = player.take()
    return player
  }

  @Test func `only a new instance of a new version is watched for a crash`() throws {
    var player = try running(allocation())
    player.wait(.seconds(4))
    #expect(player.machine.allocation.health?.isHealthy == nil && player.machine.isReady)
    player.wait(.seconds(1))
    #expect(player.machine.allocation.health?.isHealthy == true && !player.machine.isReady)
    var inPlace = allocation()
    inPlace.deployment = "33333333-474b-6b28-1f65-17cab3dfe365"
    try player.update(inPlace)
    #expect(player.machine.allocation.health?.isHealthy == true)
    player = try running(allocation(job: [("Origin", "revert")]))
    #expect(player.machine.allocation.health?.isHealthy == nil)
    player.wait(.seconds(1))
    #expect(player.machine.allocation.health?.isHealthy == true)
  }

  @Test(arguments: [0, 1]) func `a worker that repeats uses up attempts only by failures`(code: Int) throws {
    var player = try running(allocation([("nomadd_repeats", "true")]))
    for _ in 0..<10 where !player.machine.hasEnded {
      player.wait(.seconds(1))
      player.exit("main", code)
      #expect((player.machine.status.0 == .running) == (code == 0))
      player.wait(.seconds(3))
      if player.take() == ["start main"] { player.report("main", .started) }
    }
    #expect(player.machine.allocation.health?.isHealthy == (code == 0) && player.machine.hasEnded == (code != 0))
  }

  @Test(arguments: 1...10) func `a check fails after its retries in a row, and passes at the first success`(
    retries: Int
  ) {
    let now = Moment(instant: .start, wall: WallTime(unixNanoseconds: 1))
    var history = CheckHistory()
    history.retries = retries
    for length in [retries - 1, retries - 1, retries, retries] {
      for _ in 0..<length { history.recordFailure(as: .unhealthy, at: now) { FailingCheck() } }
      #expect((history.failure != nil) == (length == retries))
      history.recordSuccess(at: now.instant)
      #expect(history.failure == nil)
    }
  }

  /// The group `worker` waits for `g`, which is told to stop.
  private func stoppingStore() throws -> (player: AllocationPlayer, worker: Allocation) {
    var store = allocation()
    let task: Tree = ["Name": "main", "KillTimeout": .seconds(25)]
    store.otherGroups = [["Name": "worker", "Meta": ["nomadd_after": "g:started"], "Tasks": [task]]]
    var player = try running(store)
    store.desiredStatus = "stop"
    try player.update(store)
    var worker = player.machine.allocation
    worker.groupName = "worker"
    worker.clientStatus = .running
    return (player, worker)
  }

  private func show(_ sibling: Allocation, to player: inout AllocationPlayer) {
    let now = player.now.instant
    player.machine.ending?.dependants?.take(siblings: [sibling], at: now)
    player.advance()
  }

  @Test func `a group stops after those that wait for it, if they are stopping too`() throws {
    var (player, worker) = try stoppingStore()
    var untouched = player
    show(worker, to: &player)
    player.wait(.seconds(20))
    #expect(player.take() == [] && player.machine.peerSubject != nil)
    worker.clientStatus = .complete
    show(worker, to: &player)
    #expect(player.take() == ["stop main 5s"] && player.machine.peerSubject == nil)
    (worker.clientStatus, worker.desiredStatus) = (.running, .run)
    show(worker, to: &untouched)
    #expect(untouched.take() == ["stop main 5s"])
  }

  @Test(arguments: [(false, 2), (true, 30)])
  func `neither silent servers nor a silent dependant keep a group from stopping`(isAnswered: Bool, seconds: Int64)
    throws
  {
    var (player, worker) = try stoppingStore()
    if isAnswered { show(worker, to: &player) }
    player.wait(.seconds(seconds - 1))
    #expect(player.take() == [])
    player.wait(.seconds(1))
    #expect(player.take() == ["stop main 5s"])
  }
}
