import Base
import Raft
import Simulator
import Testing

/// Servers find each other after ordinary accidents, or say why they cannot.
@Suite struct AccidentTests {
  @Test(arguments: UInt64(1)...3)
  func `the promise holds for any list, limit and accident`(seed: UInt64) {
    let result = ScenarioResult.run(AccidentScenario.self, seed: seed)
    #expect(result.violations == [], "\(result.configuration)\n\(result.standing)")
  }

  /// After a change to the scenario, `make sim-flaws` finds other seeds.
  @Test(arguments: [
    (PlantedBug.joinLimitEndsMembers, UInt64(2)), (.movedVoterEvictsAnother, 26), (.ownAddressIsFinal, 155),
    (.restartForgetsFailed, 146), (.slowEntryHoldsUpAll, 10), (.idleClientStays, 1), (.strangersAreAdmitted, 1),
    (.leaderNeverDoubts, 1), (.metClusterIsForgotten, 1), (.healthyWithoutVote, 1),
  ])
  func `the scenario finds each fault that was once there`(plantedBug: PlantedBug, seed: UInt64) {
    #expect(!ScenarioResult.run(AccidentScenario(seed: seed, plantedBug: plantedBug)).violations.isEmpty)
  }

  /// Few seeds of the scenario leave a server's own former address as the only link.
  @Test(arguments: [nil, PlantedBug.formerAddressNotDialled])
  func `a server that has moved finds another at its former address`(plantedBug: PlantedBug?) throws {
    let story = Story { plan in
      plan.join = []
      plan.adjust = { $0.region.testOverrides.plantedBug = plantedBug }
    }
    let (first, second) = (story.servers[0], story.servers[1])
    for server in story.servers { story.simulation.start(server) }
    _ = story.simulation.join(first, to: story.servers.dropFirst().map(\.plan.gossipAddress))
    try story.wait("a cluster") { story.servers.allSatisfy { $0.server?.state.cluster != nil } }
    story.run(.seconds(5))
    for server in story.servers { story.simulation.crash(server) }
    story.simulation.move(first, to: AgentPlan.host(50))
    story.simulation.move(second, to: AgentPlan.host(0))
    for server in [first, second] { story.simulation.start(server) }
    let hasLeader = story.simulation.run(for: .minutes(5), step: .seconds(1)) { story.leader != nil }
    #expect(hasLeader == (plantedBug == nil))
  }

  @Test func `servers that differ in their region say so`() throws {
    let story = Story(servers: 1, expect: 3)
    story.addServer("other", region: "west", expect: 3, join: story.servers)
    for server in story.servers { story.simulation.start(server) }
    story.run(.seconds(2))
    let report = try #require(story.servers[0].server?.region.quorumReport)
    #expect(report.summary.contains(#"do not count for "global": 10.0.0.12 in region "west""#))
    #expect(report.remedy.contains("the same region"))
  }

  @Test func `a region that was lost before a restart is still reported, until it is given up`() throws {
    let story = Story(servers: 1)
    let own = story.servers[0]
    let west = story.addServer("far", region: "west", expect: 1)
    for server in story.servers { story.simulation.start(server) }
    _ = story.simulation.join(own, to: [west.plan.gossipAddress])
    try story.wait("both regions") { own.server?.region.directory.regions == ["global", "west"] }
    story.simulation.crash(west, .power)
    func statusAfterRestart() -> String? {
      story.simulation.crash(own)
      story.simulation.start(own)
      story.run(.seconds(5))
      return own.server?.region.directory["far.west"]?.status.rawValue
    }
    #expect(statusAfterRestart() == "failed")
    #expect(statusAfterRestart() == "failed")
    #expect(try story.request(own, "PUT", "/v1/agent/force-leave?node=far.west").status == 200)
    #expect(statusAfterRestart() == nil)
  }

  @Test func `a wrong list of servers is reported, and the client keeps its own`() throws {
    let story = Story()
    let client = story.addClient()
    try story.form()
    let wrong = try story.request(client, "PUT", "/v1/agent/servers?address=10.0.0.77:4647")
    #expect(wrong.status == 500 && wrong.text.contains("10.0.0.77:4647") && wrong.text.contains("it goes on with"))
    #expect(Set(client.client?.status.servers ?? []) == Set(story.servers.map(\.plan.rpcAddress)))
    let right = "/v1/agent/servers?address=\(story.servers[2].plan.rpcAddress)"
    #expect(try story.request(client, "PUT", right).status == 200)
  }
}
