import Base
import Server
import State
import Testing
import Wire
import Workload

@testable import Simulator

/// Wall-clock jumps must only affect displayed times.
@Suite struct ClockTests {
  private static let jumps: [Interval] = [.hours(24), .hours(-24), .hours(24 * 3650), .hours(-24 * 3650)]

  @Test(arguments: jumps) func `a jump of the leader's clock changes nothing`(jump: Interval) throws {
    try expectNothing(after: jump) { story in [try #require(story.leader)] }
  }

  @Test(arguments: jumps) func `a jump of all clocks changes nothing`(jump: Interval) throws {
    try expectNothing(after: jump) { story in story.servers + story.clients }
  }

  @Test(arguments: jumps) func `a jump of the client's clock changes nothing`(jump: Interval) throws {
    try expectNothing(after: jump) { story in story.clients }
  }

  private func expectNothing(after jump: Interval, of agents: (Story) throws -> [VirtualAgent]) throws {
    let story = Story()
    for number in 0..<3 { story.addClient("c\(number)", of: number) }
    try story.form()
    story.run(.seconds(20))
    let leader = try #require(story.leader)
    let term = leader.server?.region.raft.term
    let lines = story.lines.count
    for agent in try agents(story) { story.simulation.jumpClock(of: agent, by: jump) }
    for _ in 0..<60 {
      story.run(.seconds(2))
      try #require(story.leader === leader && leader.server?.region.raft.term == term)
      for server in story.servers { #expect(server.server?.region.directory.localAlive.count == 3) }
      for client in story.clients {
        #expect(client.client?.status.isRegistered == true)
        #expect(leader.server?.state.node(try NodeID(client.nodeID))?.status == Node.ready)
      }
    }
    let complaints = story.lines[lines...].filter { $0.contains("[warn]") || $0.contains("[error]") }
    #expect(complaints.isEmpty, "\(complaints)")
  }

  /// A clock that is a day ahead for some minutes must not clear the node table.
  @Test func `a temporary clock jump does not get a down node collected`() throws {
    let story = Story(servers: 1)
    let client = story.addClient()
    try story.form()
    story.simulation.crash(client)
    story.run(.seconds(120))
    let id = try NodeID(client.nodeID)
    for _ in 0..<6 {
      let leader = try #require(story.leader)
      story.simulation.jumpClock(of: leader, by: .hours(48))
      story.run(.seconds(250))
      story.simulation.jumpClock(of: leader, by: .hours(-48))
      // The leader checks every five minutes, and must find the node twice in a row.
      story.run(.seconds(350))
    }
    #expect(story.leader?.server?.state.node(id)?.status == Node.down)
  }

  @Test func `a cluster forms even if no two clocks agree`() throws {
    let story = Story()
    for number in 0..<2 { story.addClient("c\(number)", of: number) }
    for (number, agent) in (story.servers + story.clients).enumerated() {
      story.simulation.jumpClock(of: agent, by: .hours(Int64(number) * 400 - 900))
    }
    try story.form()
    let leader = try #require(story.leader)
    story.simulation.crash(leader)
    try story.wait("the next leader") { story.leader != nil && story.leader !== leader }
    story.run(.seconds(90))
    for client in story.clients {
      #expect(story.leader?.server?.state.node(try NodeID(client.nodeID))?.status == Node.ready)
    }
  }

  /// Machines that sleep, or a cluster left alone for a long time: all monotonic clocks jump ahead by a year, and
  /// everything that was due in between is due now.
  @Test func `a cluster keeps working after a year`() throws {
    let story = Story()
    story.addClient()
    try story.form()
    story.run(.seconds(60))
    for _ in 0..<2 {
      story.simulation.now += .hours(24 * 365)
      story.run(.seconds(60))
      try story.wait("a whole cluster") {
        story.leader != nil && story.servers.allSatisfy { $0.server?.region.directory.localAlive.count == 3 }
      }
      let leader = try #require(story.leader)
      let client = try NodeID(story.clients[0].nodeID)
      try story.wait("the client is well") { leader.server?.state.node(client)?.status == Node.ready }
      // Back after a long repair: it dials all others at once.
      let follower = try #require(story.followers.first)
      story.simulation.crash(follower)
      story.simulation.now += .hours(24 * 13)
      story.simulation.start(follower)
      try story.wait("it is back") {
        story.leader != nil && story.servers.allSatisfy { $0.server?.region.directory.localAlive.count == 3 }
      }
    }
  }
}
