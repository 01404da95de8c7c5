import Base
import JSON
import Scheduler
import Testing
import Wire
import Workload

/// When the scheduler can choose which allocation stops, it keeps the one that serves.
@Suite struct AvailabilityTests {
  private let player: Player
  private var live: [Allocation] { player.cluster.allocations.values.filter { !$0.isTerminal } }
  private var oldNames: [String] { live.filter { $0.job?.version == 0 }.map(\.name).sorted() }

  init() throws { player = try Player(["nodes": ["A": [:]]]) }

  private func run(_ settings: JSONValue, memory: JSONValue = 10) throws {
    var group = settings
    group[member: "Name"] = "g"
    group[member: "Tasks"] = [["Name": "t", "Driver": "exec", "Resources": ["CPU": 10, "MemoryMB": memory]]]
    try player.play(["run": ["ID": "j", "Type": "service", "TaskGroups": [group]]])
  }

  private func reportHealthy(_ name: JSONValue = "j") throws {
    try player.play(["of": name, "status": "running", "healthy": true])
  }

  @Test(arguments: [false, true])
  func `a lower count stops a pending allocation first, unless its disk is sticky`(isSticky: Bool) throws {
    try run(["Count": 2, "EphemeralDisk": ["Sticky": .bool(isSticky)]])
    try reportHealthy()
    try player.play(["of": "j.g[0]", "status": "pending"])
    try player.play(["scale": "j", "count": 1])
    #expect(live.map(\.name) == [isSticky ? "j.g[0]" : "j.g[1]"])
  }

  @Test(arguments: ["pending", "failed"])
  func `an update begins with the allocation that does not run`(status: String) throws {
    let group: JSONValue = ["Count": 2, "Update": ["MaxParallel": 1]]
    try run(group)
    try reportHealthy()
    try player.play(["of": "j.g[1]", "status": .string(status)])
    try run(group, memory: 20)
    #expect(oldNames == ["j.g[0]"])
  }

  @Test(arguments: [false, true])
  func `an update waits until an allocation that was healthy has recovered`(hasCrashed: Bool) throws {
    let group: JSONValue = ["Count": 3, "Update": ["MaxParallel": 1]]
    try run(group)
    try reportHealthy()
    try run(group, memory: 20)
    try reportHealthy("j.g[0]")
    let first = try #require(live.first { $0.name == "j.g[0]" })
    var task = TaskState(.pending)
    task.restarts = 1
    var broken = first
    if hasCrashed {
      broken.clientStatus = .pending
      broken.encodedTaskStates = Encoded(["t": task])
    } else {
      broken.failingChecks = [FailingCheck()]
    }
    player.cluster.store(broken)
    try reportHealthy("j.g[1]")
    #expect(oldNames == ["j.g[2]"])
    player.cluster.store(first)
    player.cluster.wait(1)
    #expect(oldNames.isEmpty)
  }

  @Test func `canaries do not stand in for the allocations of a draining node`() throws {
    let group: JSONValue = ["Count": 2, "Update": ["MaxParallel": 1, "Canary": 2]]
    try run(group)
    try reportHealthy()
    try player.play(["join": ["B": [:]]])
    try player.play(["node": "A", "eligible": false])
    try run(group, memory: 20)
    try reportHealthy()
    try player.play(["node": "A", "drain": ["Deadline": 3_600_000_000_000]])
    #expect(live.filter { $0.nodeName == "A" }.count == 1)
    try reportHealthy()
    #expect(live.allSatisfy { $0.nodeName == "B" })
  }

  @Test(arguments: ["A", "B"])
  func `after a reconnect, passing checks count for more than the score`(failingNode: String) throws {
    try run(["Count": 1, "Disconnect": ["LostAfter": 3_600_000_000_000, "Replace": true]])
    try reportHealthy()
    try player.play(["join": ["B": [:]]])
    try player.play(["node": "A", "status": "disconnected", "wait": 60])
    try reportHealthy()
    var failing = try #require(live.first { $0.nodeName == failingNode })
    failing.failingChecks = [FailingCheck()]
    player.cluster.store(failing)
    try player.play(["node": "A", "status": "ready"])
    #expect(live.map(\.nodeName) == [failingNode == "A" ? "B" : "A"])
  }
}
