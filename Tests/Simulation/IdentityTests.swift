import Base
import Raft
import Server
import Simulator
import Testing
import Wire

/// A server is identified by its ID wherever it runs, and a cluster by its ID whatever its members.
@Suite struct IdentityTests {
  private func configuration(_ story: Story, at agent: VirtualAgent) -> [String: String] {
    var result: [String: String] = [:]
    for server in agent.server?.region.raft.configuration.servers ?? [] where server.isVoter {
      result[server.id] = server.address
    }
    return result
  }

  private func expected(_ story: Story) -> [String: String] {
    var result: [String: String] = [:]
    for server in story.servers { result[server.serverID] = "\(server.plan.rpcAddress)" }
    return result
  }

  @Test func `a server that moves keeps its vote and is back in seconds`() throws {
    let story = Story()
    try story.form()
    let mover = try #require(story.followers.first)
    story.simulation.crash(mover)
    story.run(.seconds(1))
    story.simulation.move(mover, to: AgentPlan.host(50))
    story.simulation.start(mover)
    let started = story.simulation.now
    try story.wait("the new address in every configuration", within: .seconds(40)) {
      story.servers.allSatisfy { configuration(story, at: $0) == expected(story) }
    }
    #expect(story.simulation.now - started < .seconds(25), "\((story.simulation.now - started).seconds) s")
    try story.wait("everybody agrees on the leader") { story.leader != nil }
    #expect(story.logs("removed server with duplicate").isEmpty)
    #expect(story.logs("as non-voter").isEmpty)
  }

  @Test func `a single server survives a new address`() throws {
    let story = Story(servers: 1)
    try story.form()
    let server = story.servers[0]
    let cluster = server.server?.state.cluster?.clusterID
    story.simulation.crash(server)
    story.simulation.move(server, to: AgentPlan.host(50))
    story.simulation.start(server)
    try story.wait("its own new address in Raft") { configuration(story, at: server) == expected(story) }
    #expect(server.server?.region.raft.role == .leader)
    #expect(server.server?.state.cluster?.clusterID == cluster)
  }

  @Test func `a cluster that moves as a whole heals through gossip`() throws {
    let story = Story()
    try story.form()
    let cluster = story.servers[0].server?.state.cluster?.clusterID
    for server in story.servers { story.simulation.crash(server) }
    let known = SocketAddress(AgentPlan.host(60), port: AgentPlan.gossipPort)
    for (number, server) in story.servers.enumerated() {
      story.simulation.move(server, to: AgentPlan.host(60 + number), joining: [known])
    }
    for server in story.servers { story.simulation.start(server) }
    let started = story.simulation.now
    try story.wait("a leader and the new addresses") {
      story.leader != nil && story.servers.allSatisfy { configuration(story, at: $0) == expected(story) }
    }
    #expect(story.simulation.now - started < .seconds(15), "\((story.simulation.now - started).seconds) s")
    #expect(story.servers.allSatisfy { $0.server?.state.cluster?.clusterID == cluster })
  }

  @Test func `a wiped server is a new server and replaces the old one`() throws {
    let story = Story()
    try story.form()
    let server = try #require(story.followers.first)
    let old = server.serverID
    story.simulation.crash(server)
    story.simulation.wipe(server)
    story.simulation.start(server)
    try story.wait("the new id votes, the old one is gone", within: .seconds(60)) {
      story.servers.allSatisfy { configuration(story, at: $0) == expected(story) }
    }
    #expect(configuration(story, at: server)[old] == nil)
    #expect(server.server?.state.cluster != nil)
  }

  // MARK: Clusters

  @Test func `two established clusters of one region refuse each other`() throws {
    let story = Story(servers: 1)
    let other = story.addServer("other", expect: 1)
    // Two clusters are expected here.
    story.simulation.checker.ignoresViolations = true
    for server in story.servers { story.simulation.start(server) }
    try story.wait("two clusters") { story.servers.allSatisfy { $0.server?.state.cluster != nil } }
    let call = story.simulation.join(story.servers[0], to: [other.plan.gossipAddress])
    try story.wait("an answer") { story.servers[0].joinAnswer(call) != nil }
    let answer = try #require(story.servers[0].joinAnswer(call))
    #expect(answer.joined == 0)
    #expect(answer.failures.joined().contains("two established clusters of one region cannot be joined"))
    story.run(.seconds(5))
    for server in story.servers {
      #expect(server.server?.region.raft.configuration.servers.count == 1)
      #expect(server.server?.region.directory.localAlive.count == 1)
    }
  }

  /// It would end up in both, as it does with Nomad. Gossip alone never stops a process: the message may be forged, or
  /// an operator may fix the problem.
  @Test func `a new server that finds two clusters in its region waits until there is one`() throws {
    let story = Story(servers: 1)
    let other = story.addServer("other", expect: 1)
    story.simulation.checker.ignoresViolations = true
    for server in story.servers { story.simulation.start(server) }
    try story.wait("two clusters") { story.servers.allSatisfy { $0.server?.state.cluster != nil } }
    let third = story.addServer("third", join: [story.servers[0], other])
    story.simulation.start(third)
    try story.wait("it says why it waits") {
      !story.logs("region \"global\" has more than one established cluster").isEmpty
    }
    story.run(.seconds(20))
    #expect(third.fatal == nil && third.server?.state.cluster == nil)
    story.simulation.crash(other)
    try story.wait("it belongs to the one that is left", within: .minutes(3)) {
      third.server?.state.cluster == story.servers[0].server?.state.cluster
    }
  }

  @Test func `the leader leaves a copied identity alone`() throws {
    let story = Story()
    try story.form()
    let original = try #require(story.followers.first)
    let copy = story.addServer("copy", join: [story.servers[0]])
    story.simulation.copyIdentity(of: original, to: copy)
    let before = configuration(story, at: story.servers[0])
    story.simulation.start(copy)
    story.run(.seconds(5))
    #expect(configuration(story, at: story.servers[0]) == before)
    #expect(!story.logs("two servers have the node ID \(original.serverID)").isEmpty)
  }
}
