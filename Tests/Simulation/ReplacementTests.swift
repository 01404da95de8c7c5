import Base
import Raft
import Server
import Simulator
import Testing

/// A machine is replaced and the new one has the old address. The configuration changes once and then settles.
@Suite struct ReplacementTests {
  private func voters(at agent: VirtualAgent?) -> [String] {
    (agent?.server?.region.raft.configuration.servers ?? []).filter(\.isVoter).map(\.id).sorted()
  }

  private func expectQuiet(_ story: Story, newcomer: String) throws {
    let running = story.servers.filter(\.isRunning)
    let expected = running.map(\.serverID).sorted()
    try story.wait("the new server votes, the old one is gone", within: .seconds(60)) {
      running.allSatisfy { voters(at: $0) == expected }
    }
    let changes = story.logs("updating configuration").count
    story.run(.minutes(2))
    #expect(story.logs("updating configuration").count == changes)
    #expect(running.allSatisfy { voters(at: $0) == expected })
    // Remove, add, promote.
    #expect(changes <= 4, "\(changes) changes for \(newcomer)")
  }

  /// A cluster in which a server with a new name has just started at the address of a follower that has crashed.
  private func replacement(plantedBug: PlantedBug?) throws -> Story {
    let adjust: @Sendable (inout ServerConfiguration) -> Void = { $0.region.testOverrides.plantedBug = plantedBug }
    let story = Story { $0.adjust = adjust }
    try story.form()
    let old = try #require(story.followers.first)
    story.simulation.crash(old)
    let host = old.plan.host
    story.simulation.move(old, to: AgentPlan.host(90))
    let new = story.addServer("new", expect: 3, join: story.servers.filter { $0 !== old }, adjust: adjust)
    story.simulation.move(new, to: host)
    story.simulation.start(new)
    return story
  }

  @Test func `a new name at an old address is admitted once`() throws {
    try expectQuiet(replacement(plantedBug: nil), newcomer: "new")
  }

  @Test func `a leader that takes addresses for identities is found out`() throws {
    let story = try replacement(plantedBug: .replacedServerFlaps)
    try story.wait("changes without end") { story.logs("updating configuration").count > 20 }
  }

  @Test func `a restarted server stops looking for one that was replaced`() throws {
    let story = Story()
    try story.form()
    story.run(.seconds(5))
    let (old, restarted) = (story.followers[0], story.followers[1])
    for server in [old, restarted] { story.simulation.crash(server) }
    let host = old.plan.host
    story.simulation.move(old, to: AgentPlan.host(90))
    let new = story.addServer("new", expect: 3, join: story.servers.filter { $0 !== old })
    story.simulation.move(new, to: host)
    // Until the third server no longer reports the old one as alive.
    story.run(.minutes(2))
    for server in [new, restarted] { story.simulation.start(server) }
    story.run(.minutes(1))
    #expect((1...2).contains(story.logs("Re-joined to previously known node: \(new.plan.gossipAddress)").count))
  }

  /// A write is on the leader and one follower. The leader is wiped, and that follower is slow to answer.
  @Test func `a server with an empty disk does not vote in place of its predecessor`() throws {
    let story = Story()
    try story.form()
    let (leader, behind, current) = (try #require(story.leader), story.followers[0], story.followers[1])
    story.simulation.crash(behind)
    try story.register(1)
    story.simulation.crash(current)
    story.simulation.crash(leader)
    story.simulation.wipe(leader)
    for server in [leader, behind] { story.simulation.start(server) }
    story.run(.seconds(30))
    #expect(story.leader == nil)
    #expect(behind.server?.region.quorumReport.remedy.contains("lost its data") == true)
    story.simulation.start(current)
    try expectQuiet(story, newcomer: "wiped")
    #expect(story.servers.allSatisfy { $0.server?.state.nodeCount == 1 })
  }

  @Test func `an empty disk under an old name is admitted once`() throws {
    let story = Story()
    try story.form()
    let old = try #require(story.followers.first)
    story.simulation.crash(old)
    story.simulation.wipe(old)
    story.simulation.start(old)
    try expectQuiet(story, newcomer: "wiped")
  }
}
