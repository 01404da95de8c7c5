import Base
import Diagnostics
import Testing
import Wire
import Workload

@Suite struct ClusterDiagnosticTests {
  private var scene: Scene

  init() throws { scene = try Scene() }

  /// The servers s1, s2 and so on, of which the first `present` can be reached.
  private mutating func servers(_ state: Overview.Cluster.State, _ present: Int, of count: Int) {
    let known = state == .forming ? present : count
    scene.cluster.servers = (1...known).map { number in
      var server = Overview.Cluster.Server()
      (server.name, server.address) = ("s\(number)", "10.0.0.\(number):4647")
      (server.isVoter, server.isReachable) = (state != .forming, number <= present)
      return server
    }
    (scene.cluster.state, scene.cluster.expected, scene.cluster.present) = (state, count, present)
    guard state != .forming else { return }
    (scene.cluster.voters, scene.cluster.reachableVoters, scene.cluster.quorumSize) = (count, present, count / 2 + 1)
  }

  @Test mutating func `without a quorum it says who is missing`() {
    servers(.leaderless, 1, of: 3)
    #expect(scene.diagnostic.summary == "There is no leader: 1 of 3 servers can be reached, and 2 are needed.")
    #expect(scene.diagnostic.cause.hasPrefix("Missing: s2 (10.0.0.2:4647) and s3 (10.0.0.3:4647). Tasks keep running"))
    #expect(scene.diagnostic.remedy.hasPrefix("Start s2 or s3, or repair the network."))
    scene.cluster = scene.cluster.redacted
    #expect(
      scene.diagnostic.cause.hasPrefix("Missing: 10.0.0.2:4647 and")
        && !"\(scene.overview().diagnostics)".contains("s2"))
  }

  @Test mutating func `with a quorum it is an election`() {
    servers(.leaderless, 2, of: 3)
    #expect(scene.diagnostic.summary == "The servers are electing a leader." && scene.diagnostic.severity == .warning)
  }

  @Test mutating func `without a leader, hung disks are no election`() {
    servers(.leaderless, 3, of: 3)
    for position in 1...2 { scene.cluster.servers[position].isStalled = true }
    scene.cluster.stalledVoters = 2
    #expect(scene.diagnostic.summary == "Only 1 of 3 servers store writes, and 2 are needed.")
    #expect(
      scene.diagnostic.severity == .error && scene.diagnostic.cause.hasPrefix("Running, but storing nothing: s2 and s3")
    )
  }

  @Test mutating func `a server that never gets its vote is named`() {
    servers(.ready, 3, of: 3)
    scene.cluster.stuckNonvoters = ["s4"]
    #expect(scene.diagnostic.summary == "The leader's log does not reach s4." && scene.diagnostic.severity == .warning)
  }

  @Test mutating func `a server that has lost its data does not say that the cluster is new`() {
    servers(.forming, 3, of: 3)
    scene.cluster.hasFormed = true
    #expect(scene.diagnostic.summary == "This server has neither a leader nor the cluster's data.")
  }

  @Test mutating func `a missing server is told with what it costs`() {
    servers(.ready, 3, of: 3)
    #expect(scene.said == [])
    servers(.ready, 2, of: 3)
    #expect(scene.diagnostic.cause == "Missing: s3 (10.0.0.3:4647). If one more fails, there will be no leader.")
    servers(.ready, 4, of: 5)
    #expect(scene.diagnostic.cause == "Missing: s5 (10.0.0.5:4647). The cluster can lose 1 more.")
  }

  @Test mutating func `a cluster that forms counts its servers, and does not miss nodes yet`() {
    scene.nodes = []
    servers(.forming, 2, of: 3)
    #expect(
      scene.said == ["warning Cluster: The cluster is forming: 2 of 3 servers are here. s1 and s2 wait for 1 more."])
    scene.cluster.remarks = " Joining fails."
    #expect(scene.diagnostic.cause == "s1 and s2 wait for 1 more. Joining fails.")
    scene.cluster.cause = "bootstrap_expect is 3 here but not on s2"
    #expect(scene.diagnostic.cause == "bootstrap_expect is 3 here but not on s2. Joining fails.")
    servers(.ready, 3, of: 3)
    #expect(scene.said == ["warning Cluster: There is no host yet, so no job can run."])
  }

  @Test mutating func `a later word about the servers replaces the earlier one`() {
    servers(.leaderless, 1, of: 3)
    var overview = scene.overview()
    scene.cluster.state = .unreachable
    overview.set(scene.cluster)
    #expect(
      overview.diagnostics.map(\.summary) == ["No server answers this agent."] && overview.totals.diagnostics == 1)
  }

  @Test mutating func `a node that is down counts what was lost with it`() throws {
    try scene.node("pi2") { $0.status = Node.down }
    try scene.job("web")
    scene.allocation(.lost)
    #expect(
      scene.said == [
        "error pi2: The host is down. Its agent has stopped sending heartbeats. 1 instance was lost with it."
      ])
    #expect(scene.diagnostic.remedy.contains("10.0.0.2"))
    try scene.node("pi2") { $0.httpAddress = "10.0.0.2:4646" }
    #expect(scene.said == [])
  }

  @Test mutating func `a draining node and an ineligible one have their commands`() throws {
    try scene.node("pi3") { $0.eligibility = Node.ineligible }
    try scene.node("pi2") { $0.drainStrategy = Encoded(DrainStrategy(deadline: .hours(1)).started(at: Scene.now)) }
    try scene.job("web")
    scene.allocation(.running)
    #expect(
      scene.said == [
        "notice pi2: The host is draining. 1 instance is still on it.",
        "notice pi3: The host takes no new work. It is marked as ineligible.",
      ])
    #expect(
      scene.overview().diagnostics.map(\.commands[0]) == [
        "nomad node drain -disable 00000003", "nomad node eligibility -enable 00000002",
      ])
    #expect(scene.diagnostic.nextAt == Scene.ago(-3600).unixMilliseconds)
  }

  @Test mutating func `many nodes that are down are one verdict`() throws {
    for number in 1...8 { try scene.node("n\(number)") { $0.status = Node.down } }
    #expect(scene.said == ["warning Hosts: 8 of 9 hosts are down. They are n1, n2, n3, n4, n5 and 3 more."])
  }

  @Test mutating func `a node's row sums what has not ended`() throws {
    try scene.job("web", count: 2)
    for status in [ClientStatus.running, .pending, .complete] { scene.allocation(status, [.started(1)]) }
    let row = scene.overview().nodes[0]
    #expect((row.allocations, row.reserved.memoryMB, row.total.memoryMB) == (2, 512, 1024))
    let packed = scene.overview().packed
    #expect(try Overview(decoding: packed.bytes) == scene.overview())
  }
}
