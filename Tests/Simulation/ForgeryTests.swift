import Base
import Gossip
import Membership
import Raft
import Server
import Testing
import Wire

@testable import Simulator

/// Gossip without a key: any host can forge a member's datagram. That must not move a vote.
@Suite struct ForgeryTests {
  private struct Scene {
    let story: Story
    let leader: VirtualAgent
    let victim: VirtualAgent
    let configuration: [RaftServer]

    init() throws {
      story = Story()
      try story.form()
      story.run(.seconds(20))
      leader = try #require(story.leader)
      victim = try #require(story.followers.first)
      configuration = leader.server?.region.raft.configuration.servers ?? []
    }

    /// An alive message about a server, with the victim's tags unless overridden.
    func forge(
      _ name: String? = nil, at host: IPAddress? = nil, incarnation: (UInt32) -> UInt32,
      _ change: (inout SerfTags) -> Void
    ) throws {
      let own = Array(victim.server?.configuration.region.gossipName.utf8 ?? "".utf8)
      let gossip = try #require(leader.server?.region.membership.gossip)
      let id = gossip.nodes.find(own.bytes)
      let node = gossip.nodes[try #require(id)]
      var tags = SerfTags(metadata: node.metadata.bytes)
      change(&tags)
      var message: [UInt8] = []
      AliveMessage.encode(
        incarnation: incarnation(node.incarnation), node: name.map { Array($0.utf8) } ?? own,
        address: SocketAddress(host ?? victim.plan.host, port: AgentPlan.gossipPort), metadata: tags.metadata,
        versions: .nomad, into: &message)
      sendToAll(message)
    }

    func sendToAll(_ message: [UInt8]) {
      for server in story.servers where server.isRunning {
        story.simulation.deliver(message, to: server.plan.gossipAddress, from: victim.plan.gossipAddress)
      }
    }

    func expectNothing(after time: Interval) {
      let end = story.simulation.now + time
      while story.simulation.now < end {
        story.run(.milliseconds(100))
        for server in story.servers where server.isRunning {
          let servers = server.server?.region.raft.configuration.servers ?? []
          guard servers.filter(\.isVoter) == configuration else {
            return #expect(servers.filter(\.isVoter) == configuration)
          }
        }
      }
      let alive = leader.server?.region.directory.localAlive ?? []
      #expect(Set(configuration.map(\.address)).isSubset(of: Set(alive.map { "\($0.address)" })))
    }
  }

  @Test(arguments: [UInt32(1), 1000, .max]) func `gossip with a forged address moves no vote`(leap: UInt32) throws {
    let scene = try Scene()
    for _ in 0..<2 {
      try scene.forge(incarnation: { leap == .max ? leap : $0 + leap }) { $0["port"] = "666" }
      scene.expectNothing(after: .seconds(40))
    }
  }

  @Test func `the gossip key gives no vote by a forged death and a forged successor`() throws {
    let scene = try Scene()
    var death: [UInt8] = []
    let name = Array((scene.victim.server?.configuration.region.gossipName ?? "").utf8)
    for from in ["s9.global", scene.victim.server?.configuration.region.gossipName ?? ""] {
      AccusationMessage.encode(.dead, incarnation: 1000, node: name, from: Array(from.utf8), into: &death)
      scene.sendToAll(death)
      try scene.forge("evil.global", at: AgentPlan.host(66), incarnation: { _ in 1 }) { _ in }
      scene.expectNothing(after: .seconds(60))
      death = []
    }
  }
}
