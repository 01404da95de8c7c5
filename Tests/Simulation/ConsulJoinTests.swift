import Base
import Client
import Raft
import Region
import Server
import Simulator
import Testing

/// Agents that look for servers in a Consul that may fail or lie.
@Suite struct ConsulJoinTests {
  private let consul = VirtualConsul()

  @discardableResult
  private func start(
    _ numbers: Range<Int>, in story: Story, asClients: Bool = false, region: String = "global",
    datacenter: String = "dc1", using other: VirtualConsul? = nil, knowing known: Range<Int> = 0..<0
  ) -> [VirtualAgent] {
    numbers.map { number in
      var plan = AgentPlan(name: "a\(number)", region: region, datacenter: datacenter, host: AgentPlan.host(number))
      func addresses(_ port: UInt16) -> [SocketAddress] { known.map { SocketAddress(AgentPlan.host($0), port: port) } }
      if asClients {
        plan.client = .init(servers: addresses(AgentPlan.rpcPort))
      } else {
        plan.server = .init(bootstrapExpect: 3, join: addresses(AgentPlan.gossipPort))
      }
      let agent = story.simulation.add(plan)
      agent.consul = other ?? consul
      story.simulation.start(agent)
      return agent
    }
  }

  private func awaitCluster(
    _ story: Story, _ clients: [VirtualAgent] = [], region: String = "global",
    at place: SourceLocation = #_sourceLocation
  ) throws {
    try story.wait("a whole cluster", within: .seconds(120), at: place) {
      story.simulation.defect(of: region) == nil && clients.allSatisfy { $0.client?.needsServers == false }
    }
  }

  @Test func `the last server completes the cluster at once, and then nobody asks any more`() throws {
    let story = Story(servers: 0)
    start(0..<2, in: story)
    let clients = start(9..<10, in: story, asClients: true)
    story.run(.seconds(5))
    start(2..<3, in: story)
    try story.wait("a leader", within: .seconds(1)) { story.simulation.agreedLeader(of: "global") != nil }
    try awaitCluster(story, clients)
    story.run(.seconds(1))
    let before = (consul.queryCount, story.logs("Consul").count)
    story.run(.seconds(30))
    #expect((consul.queryCount, story.logs("Consul").count) == before)
    consul.loseData()
    try story.wait("all services again", within: .seconds(11)) { consul.serviceIDs.count == 10 }
  }

  @Test(arguments: 1...2 as ClosedRange<UInt64>)
  func `one cluster forms although Consul fails and keeps inventing servers`(seed: UInt64) throws {
    let story = Story(servers: 0, seed: seed)
    var invented = 1000
    consul.lies = {
      invented += 4
      return (invented..<invented + 4).map(AgentPlan.host) + [AgentPlan.host(9)]
    }
    consul.failureRate = 1
    start(0..<(seed.isMultiple(of: 2) ? 3 : 6), in: story)
    let clients = start(9..<10, in: story, asClients: true)
    story.run(.seconds(10))
    #expect(story.simulation.checker.firstSets(ofRegion: "global").isEmpty)
    consul.failureRate = 0.4
    try awaitCluster(story, clients)
    #expect(story.simulation.checker.firstSets(ofRegion: "global").count == 1)
  }

  @Test func `new servers wait for slow old ones, and a client that missed the exchange finds them`() throws {
    let story = Story(servers: 0)
    let old = start(0..<3, in: story)
    let clients = start(9..<10, in: story, asClients: true)
    try awaitCluster(story, clients)
    story.simulation.crash(clients[0])
    for server in old { story.simulation.freeze(server, for: .seconds(2)) }
    start(3..<6, in: story)
    for server in old {
      try awaitCluster(story)
      story.simulation.leave(server)
      try story.wait("its end") { !server.isRunning }
    }
    #expect(consul.serviceIDs.count == 10)
    story.simulation.start(clients[0])
    try awaitCluster(story, clients)
  }

  @Test(arguments: ["dc1", "dc2"]) func `written addresses decide the cluster of a new agent`(site: String) throws {
    let story = Story(servers: 0)
    story.simulation.checker.allowsSeveralClusters = true
    let first = start(0..<3, in: story, knowing: 0..<3)
    try awaitCluster(story)
    let client = start(9..<10, in: story, asClients: true, datacenter: site, knowing: 3..<6)[0]
    var second: [VirtualAgent] = []
    for number in 3..<6 {
      story.run(.seconds(15))
      second += start(number..<number + 1, in: story, datacenter: site, knowing: 3..<6)
    }
    try story.wait("the client in the second cluster", within: .seconds(60)) {
      Set(client.client?.persisted.servers ?? []) == Set(second.map(\.plan.rpcAddress))
    }
    #expect((first + second).allSatisfy { $0.server?.region.raft.configuration.servers.count == 3 })
    #expect(!story.logs("waiting for the configured servers").isEmpty)
  }

  @Test func `a server with written addresses and no leader draws in nobody from another datacenter`() throws {
    let story = Story(servers: 0)
    let first = start(0..<3, in: story, knowing: 0..<3)
    try awaitCluster(story)
    for server in first.dropFirst() { story.simulation.crash(server) }
    let newcomer = start(3..<4, in: story, datacenter: "dc2", knowing: 3..<6)[0]
    story.run(.seconds(40))
    #expect(newcomer.server?.region.directory.all.count == 1)
  }

  @Test(arguments: [0..<0, 0..<3])
  func `servers that all return at new addresses find each other`(known: Range<Int>) throws {
    let story = Story(servers: 0)
    let servers = start(0..<3, in: story, knowing: known)
    let clients = start(9..<10, in: story, asClients: true, knowing: known)
    try awaitCluster(story, clients)
    for server in servers { story.simulation.crash(server, .power) }
    story.run(.seconds(40))
    for (number, server) in servers.enumerated() {
      story.simulation.move(server, to: AgentPlan.host(20 + number))
      story.simulation.start(server)
    }
    try awaitCluster(story, clients)
  }

  @Test(arguments: ["dc1", "dc2"]) func `regions federate, and a client finds its own`(datacenter: String) throws {
    let story = Story(servers: 0)
    let first = start(0..<3, in: story)
    let second = start(3..<6, in: story, region: "east", datacenter: datacenter)
    let clients = start(9..<10, in: story, asClients: true, region: "east", datacenter: "dc3")
    try awaitCluster(story)
    try awaitCluster(story, clients, region: "east")
    try story.wait("one pool") { first[0].server?.region.directory.all.count == 6 }
    #expect(Set(clients[0].client?.status.servers ?? []) == Set(second.map(\.plan.rpcAddress)))
  }

  @Test func `a Consul that names another cluster moves neither a server nor a client`() throws {
    let story = Story(servers: 0)
    story.simulation.checker.allowsSeveralClusters = true
    let ours = start(0..<3, in: story)
    let client = start(9..<10, in: story, asClients: true)[0]
    try awaitCluster(story, [client])
    let theirs = start(3..<6, in: story, using: VirtualConsul())
    story.run(.seconds(5))
    consul.lies = { theirs.map(\.plan.host) }
    for server in ours.dropFirst() { story.simulation.crash(server) }
    story.run(.seconds(60))
    #expect(!story.logs("two established clusters of one region cannot be joined").isEmpty)
    #expect(!story.logs("it is a server of another cluster").isEmpty)
    #expect(client.client?.needsServers == true && ours[0].server?.region.raft.leader == nil)
    for server in ours { story.simulation.start(server) }
    try story.wait("the client's return", within: .seconds(60)) { client.client?.needsServers == false }
    #expect(client.client?.persisted.cluster == ours[0].server?.region.cluster)
    #expect((ours + theirs).allSatisfy { $0.server?.region.raft.configuration.servers.count == 3 })
  }

  @Test(arguments: 1...8 as ClosedRange<UInt64>) func `a failing Consul does not hold up a stop`(seed: UInt64) throws {
    let story = Story(servers: 0, seed: seed)
    let client = start(0..<1, in: story, asClients: true)[0]
    try story.wait("its service") { consul.serviceIDs == ["_nomad-client-a0.global-4646"] }
    consul.failureRate = 1
    story.simulation.terminate(client)
    try story.wait("its end", within: .milliseconds(2100)) { !client.isRunning }
  }
}
