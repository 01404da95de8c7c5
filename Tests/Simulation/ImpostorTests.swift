import Base
import Simulator
import Testing

/// Clusters with TLS, and agents whose certificates do not say what they claim to be.
@Suite struct ImpostorTests {
  private let story = Story()

  private func certifyAll() {
    for agent in story.servers + story.clients {
      let role: PeerIdentity.Role = agent.plan.server == nil ? .client : .server
      story.simulation.certify(agent, with: VirtualCertificate(role, of: agent.plan.region))
    }
  }

  @Test(arguments: [
    (VirtualCertificate(.client), "not for server.global.nomad"),
    (VirtualCertificate(.server, of: "west"), "not for server.global.nomad"),
    (VirtualCertificate(.server, authority: "theirs"), "unknown CA"), (nil, "hung up on the TLS handshake"),
  ])
  func `a false server gets neither a vote nor the log`(certificate: VirtualCertificate?, sentence: String) throws {
    certifyAll()
    try story.form()
    let leader = try #require(story.leader)
    let impostor = story.addServer("x", join: [leader])
    story.simulation.certify(impostor, with: certificate)
    story.simulation.start(impostor)
    story.run(.minutes(2))
    #expect(leader.server?.region.raft.role == .leader && !impostor.hasRaftState)
    #expect(leader.server?.region.raft.configuration.servers.count { $0.isVoter } == 3)
    // Each of the three servers asks the impostor who it is, and logs the failure sparingly.
    #expect((1...27).contains(story.logs(sentence).count))
  }

  @Test func `a false server does not count for the first quorum`() throws {
    certifyAll()
    story.simulation.certify(story.servers[2], with: VirtualCertificate(.client))
    for agent in story.servers { story.simulation.start(agent) }
    story.run(.minutes(2))
    #expect(!story.servers[2].hasRaftState && story.servers[2].server?.region.raft.leader == nil)
  }

  @Test(arguments: [
    (VirtualCertificate(.client, of: "west"), "it refused our certificate"),
    (VirtualCertificate(.cli), "it refused our certificate"),
    (VirtualCertificate(.client, authority: "theirs"), "unknown CA"),
  ])
  func `a client with a wrong certificate is told so`(certificate: VirtualCertificate, sentence: String) throws {
    certifyAll()
    try story.form()
    let client = story.addClient()
    story.simulation.certify(client, with: certificate)
    story.simulation.start(client)
    story.run(.seconds(50))
    #expect(client.client?.status.isRegistered == false && story.leader?.server?.state.nodeCount == 0)
    #expect(story.logs(sentence).contains { $0.contains("remedy") } && story.logs("failed TLS handshake").count == 1)
  }

  @Test func `another region is asked under its own name`() throws {
    let west = story.addServer("w0", region: "west", expect: 1, join: [story.servers[0]])
    certifyAll()
    for agent in story.servers { story.simulation.start(agent) }
    try story.wait("one pool") { story.servers.allSatisfy { $0.server?.region.directory.all.count == 4 } }
    try story.wait("leaders") { ["global", "west"].allSatisfy { story.simulation.agreedLeader(of: $0) != nil } }
    #expect(try story.request(story.servers[0], "GET", "/v1/jobs?region=west").status == 200)
    #expect(try story.request(west, "GET", "/v1/jobs?region=global").status == 200)
  }

  /// The leader is restarted first, which is the order in which Nomad's servers fail.
  @Test func `servers change to TLS one at a time`() throws {
    let client = story.addClient()
    try story.form()
    let order = [try #require(story.leader), client] + story.followers
    for isUpgrading in [true, false] {
      for agent in order {
        story.simulation.crash(agent)
        story.simulation.certify(
          agent, with: VirtualCertificate(agent === client ? .client : .server), isUpgrading: isUpgrading)
        story.simulation.start(agent)
        try story.wait("a leader of all") { story.leader != nil && client.client?.status.isRegistered == true }
        for asked in order { #expect(try story.request(asked, "GET", "/v1/jobs").status == 200) }
      }
    }
    #expect(story.logs("failed TLS") == [])
  }
}
