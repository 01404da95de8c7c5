import Base
import Server
import Testing
import Wire
import Workload

@testable import Simulator

/// Servers that come into a cluster after it has formed.
@Suite struct LateServerTests {
  private static let secret = "11111111-1111-1111-1111-111111111111"

  /// One server founds the cluster, or the founders name its size. A late server that names none leads while another
  /// is off for long enough to be removed.
  @Test(arguments: [(1, 3), (3, 3), (5, 5)])
  func `the voters stay as many while a server without bootstrap_expect leads`(expect: Int, size: Int) throws {
    let story = Story(servers: expect)
    try story.form()
    let late = (0..<max(1, size - expect)).map { story.addServer("late\($0)", join: [story.servers[0]]) }
    for server in late { story.simulation.start(server) }
    func voters() -> Int? { story.leader?.server?.region.raft.configuration.voterCount }
    try story.wait("all vote", within: .seconds(60)) { voters() == story.servers.count }
    _ = try story.ask(late[0], .operatorTransferLeadershipToPeer, ("ID", late[0].serverID))
    try story.wait("the late one leads") { story.leader === late[0] }
    for server in story.followers.prefix(story.servers.count - size + 1) {
      story.simulation.crash(server)
      story.run(.minutes(2))
    }
    #expect(voters() == size)
  }

  /// The time is counted from the simulation's start. One that lies too far ahead is from a wrong clock.
  @Test(arguments: [(10, true), (0, false), (24 * 60, false)])
  func `a leader waits for the clients of a rebuilt cluster`(minutes: Int64, waits: Bool) throws {
    let until = WallTime(unixNanoseconds: Simulation.epoch + Interval.minutes(minutes).nanoseconds)
    let story = Story(servers: 1) { $0.adjust = { $0.clientsAwaitedUntil = until } }
    let client = story.addClient()
    try story.form()
    let node = try NodeID(client.nodeID)
    story.simulation.crash(client)
    story.simulation.crash(story.servers[0])
    story.simulation.start(story.servers[0])
    func isDown() -> Bool { story.leader?.server?.state.status(ofNode: node) == Node.down }
    story.run(.minutes(5))
    #expect(isDown() == !waits)
    try story.wait("the node is down", within: .minutes(6), isDown)
  }

  @Test(arguments: [false, true])
  func `servers without a log found no cluster and know no first token once theirs has formed`(hasFormed: Bool) throws {
    let story = Story {
      $0.adjust = {
        $0.acl.isEnabled = true
        $0.initialManagementSecret = Self.secret
        $0.region.hasFormed = hasFormed
      }
    }
    func isAccepted() throws -> Bool {
      var options = QueryOptions(region: "global", allowStale: true)
      options.authToken = Self.secret
      let id = story.simulation.call(story.servers[0], .operatorRaftGetConfiguration) { options.pack(into: &$0) }
      try story.wait("an answer") { story.servers[0].answers[id] != nil }
      return story.servers[0].answers[id]?.errorText?.contains("denied") != true
    }
    story.simulation.start(story.servers[0])
    #expect(try isAccepted() == !hasFormed)
    for server in story.servers.dropFirst() { story.simulation.start(server) }
    story.run(.minutes(1))
    #expect((story.leader == nil) == hasFormed)
  }
}
