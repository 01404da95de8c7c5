import Base
import Cloud
import Simulator
import Testing

/// Whole agents that know only a cloud, whose API is slow, fails and lies.
@Suite struct CloudJoinTests {
  private final class Account {
    var tagged: [IPAddress] = []
    /// While there are any, answers fail, omit machines and add these.
    var lies: [IPAddress] = []
    private(set) var lookupCount = 0
    private var answers: [String: CloudAnswer] = [:]
    private var random: RandomSource

    init(for agents: [VirtualAgent], in simulation: Simulation, seed: UInt64) throws {
      random = RandomSource(seed: seed)
      let provider = try #require(CloudProvider.all.first { $0.name == "hcloud" })
      let query = try CloudQuery(provider, options: ["label_selector": "server", "api_token": "t"])
      let access = CloudAccess(variable: { _ in "" }, file: { _ in "" }, now: WallTime(unixNanoseconds: 0)) { _ in
        self.respond()
      }
      for agent in agents {
        agent.joinSource = { [self, unowned simulation, plan = agent.plan] in
          var answer = answers[plan.name] ?? CloudAnswer()
          var delay = Interval.zero
          if !answer.isFresh(at: simulation.now) {
            delay = random.interval(.zero, lies.isEmpty ? .milliseconds(300) : .seconds(8))
            answer.record(Result { () throws(CloudFailure) in try query.addresses(access) }, at: simulation.now + delay)
            answers[plan.name] = answer
          }
          let port = plan.server == nil ? AgentPlan.rpcPort : AgentPlan.gossipPort
          return (answer.addresses.map { SocketAddress($0, port: port) }, answer.failure?.description, delay)
        }
      }
    }

    private func respond() -> (status: Int, body: [UInt8]) {
      lookupCount += 1
      let listed = lies.isEmpty ? tagged : (tagged + lies).filter { _ in random.chance(0.4) }
      let servers = listed.map { #"{"private_net":[{"ip":"\#($0)"}]}"# }.joined(separator: ",")
      let body = Array(#"{"servers":[\#(servers)]}"#.utf8)
      if lies.isEmpty || random.chance(0.5) { return (200, body) }
      return random.chance(0.5) ? (429, []) : (200, body.dropLast(3))
    }
  }

  @Test(arguments: UInt64(1)...3)
  func `one cluster forms, asks no more, and never mixes with another that has the tag`(seed: UInt64) throws {
    let story = Story(seed: seed)
    let simulation = story.simulation
    let servers = story.servers
    var plan = AgentPlan.ClientPlan(servers: [])
    plan.names["provider=hcloud"] = []
    let client = simulation.add(AgentPlan(name: "c", host: AgentPlan.host(100), client: plan))
    let agents = servers + [client]
    let account = try Account(for: agents, in: simulation, seed: seed)
    func awaitCluster() throws {
      story.run(.seconds(40))
      account.lies = []
      try story.wait("the cluster", within: .seconds(120)) {
        client.client?.status.isRegistered == true
          && servers.allSatisfy { $0.server?.region.raft.leader != nil && $0.server?.state.cluster != nil }
          && servers.allSatisfy { $0.server?.region.directory.localAlive.count == 3 }
      }
    }

    for agent in agents { simulation.start(agent) }
    story.run(.seconds(5))
    #expect(story.leader == nil && !story.logs("no running machine matches").isEmpty)
    account.tagged = servers.map(\.plan.host)
    account.lies = [client.plan.host, .any4] + (50..<54).map(AgentPlan.host)
    try awaitCluster()
    story.run(.seconds(60))
    let count = account.lookupCount
    story.run(.seconds(90))
    #expect(account.lookupCount == count)

    simulation.checker.allowsSeveralClusters = true
    let other = story.addServer("other", expect: 1)
    simulation.start(other)
    try story.wait("another cluster") { other.server?.state.cluster != nil }
    let cluster = servers[0].server?.state.cluster?.clusterID
    for agent in agents { simulation.crash(agent) }
    account.tagged.insert(other.plan.host, at: 0)
    account.lies = [AgentPlan.host(50)]
    simulation.start(client)
    for server in servers {
      story.run(.seconds(20))
      simulation.start(server)
    }
    try awaitCluster()
    #expect(servers.allSatisfy { $0.server?.state.cluster?.clusterID == cluster })
    #expect(other.server?.region.raft.configuration.servers.count == 1)
    other.server?.state.forEachNode { Issue.record("\($0.name) has registered with the other cluster") }
  }

  @Test func `a group's token admits hundreds, and nobody once it is revoked`() {
    #expect(ScenarioResult.run(SecureScenario(seed: 1, accidents: [.groupToken])).violations == [])
  }
}
