import Base
import Server
import Testing
import Wire

@testable import Simulator

/// Requests that a client answers over the connection that it opened.
@Suite struct ClientCallTests {
  @Test func `every server relays statistics over the connection that the client opened`() throws {
    let story = Story()
    let client = story.addClient()
    try story.form()
    var expected: [UInt8] = []
    expected.packMapHeader(1)
    expected.pack("HostStats")
    expected.pack("c0")
    for server in story.servers {
      let answer = try story.ask(server, .clientStatsStats, ("NodeID", client.nodeID))
      #expect(answer.bytes == expected, "\(server.plan.name)")
    }
  }

  @Test(arguments: [false, true])
  func `a new client can be called at once over a follower that lags behind its registration`(hasACLs: Bool) throws {
    let story = Story { $0.adjust = { $0.acl.isEnabled = hasACLs } }
    try story.form()
    let position = try #require(story.servers.firstIndex { $0 !== story.leader })
    let follower = story.servers[position]
    follower.diskHangsUntil = story.simulation.now + .milliseconds(500)
    let client = story.addClient(of: position)
    story.simulation.start(client)
    try story.wait("the registration") { client.client?.status.isRegistered ?? false }
    let node = try NodeID(client.nodeID)
    try #require(follower.server?.state.node(node) == nil)
    #expect(follower.hasSession(of: node))
  }

  @Test func `a client without a connection is reported as having no path`() throws {
    let story = Story()
    let client = story.addClient()
    try story.form()
    story.simulation.crash(client)
    story.run(.seconds(1))
    for server in story.servers {
      #expect(try story.ask(server, .clientStatsStats, ("NodeID", client.nodeID)).errorText == "No path to node")
    }
  }

  @Test func `unknown nodes and missing names are refused with Nomad's messages`() throws {
    let story = Story()
    try story.form()
    let id = "00000000-1111-2222-3333-444444444444"
    #expect(try story.ask(story.servers[0], .clientStatsStats, ("NodeID", id)).errorText == "Unknown node \(id)")
    #expect(
      try story.ask(story.servers[0], .clientStatsStats, ("NodeID", "x")).errorText
        == "node lookup failed: index error: UUID must be 36 characters")
    #expect(try story.ask(story.servers[0], .clientStatsStats).errorText == "Must provide the NodeID")
  }
}
