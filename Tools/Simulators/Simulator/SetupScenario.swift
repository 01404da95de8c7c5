import Base
import Raft
import Region
import Server
import Wire

/// Clusters as people set them up. Join lists have names with several addresses, machines that run no server and wrong
/// ports; interfaces come late; a machine is renamed; and then a newcomer arrives with the wrong `bootstrap_expect`.
///
/// The cluster must form. No server may apply an entry of another cluster, and the newcomer must end up either as a
/// member, or in no Raft configuration and no client's list.
public final class SetupScenario: Scenario {
  public let simulation: Simulation
  public private(set) var configuration: String
  private let plantedBug: PlantedBug?
  private var servers: [VirtualAgent] = []
  private var join: [SocketAddress] = []
  private var names: [[SocketAddress]] = []

  public convenience init(seed: UInt64) { self.init(seed: seed, plantedBug: nil) }

  package init(seed: UInt64, plantedBug: PlantedBug?) {
    simulation = Simulation(seed: seed)
    simulation.checker.allowsSeveralClusters = true
    self.plantedBug = plantedBug
    let count = simulation.random.chance(0.8) ? 3 : 5
    configuration = "setup: \(count) servers"
    drawJoinList(servers: count)
    servers = (0..<count).map { addServer("server-\($0)", host: $0, expect: count) }
  }

  private func happens(_ what: String, _ chance: Double) -> Bool {
    guard simulation.random.chance(chance) else { return false }
    configuration += ", " + what
    return true
  }

  private func drawJoinList(servers count: Int) {
    func gossip(_ host: IPAddress) -> SocketAddress { SocketAddress(host, port: AgentPlan.gossipPort) }
    var hosts = Array(0..<(happens("all listed", 0.7) ? count : 1))
    if happens("machines without a server", 0.3) {
      for number in 20..<26 { simulation.add(AgentPlan(name: "idle-\(number)", host: AgentPlan.host(number))) }
      hosts += 20..<26
    }
    // Nothing answers at the further addresses.
    let hasIPv6 = happens("IPv6 addresses", 0.4)
    let hasSecond = happens("second addresses", 0.3)
    for number in hosts {
      var name = [gossip(AgentPlan.host(number))]
      if hasSecond { name.append(gossip(AgentPlan.host(200 + number))) }
      if hasIPv6, let host = IPAddress("fd00::\(number + 1)") { name.insert(gossip(host), at: 0) }
      names.append(name)
    }
    join = names.flatMap { $0 }
    if happens("wrong ports", 0.2) {
      join += (0..<count).map { SocketAddress(AgentPlan.host($0), port: AgentPlan.rpcPort) }
    }
  }

  private func addServer(_ name: String, host: Int, expect: Int) -> VirtualAgent {
    var plan = AgentPlan.ServerPlan(bootstrapExpect: expect, join: join)
    plan.names = names
    plan.adjust = { [plantedBug] in $0.region.testOverrides.plantedBug = plantedBug }
    return simulation.add(AgentPlan(name: name, host: AgentPlan.host(host), server: plan))
  }

  public func play() {
    if happens("a late interface", 0.3) {
      simulation.isolate([servers[simulation.random.below(servers.count)].number])
      simulation.after(simulation.random.interval(.zero, .seconds(20))) { [simulation] in simulation.heal() }
    }
    for server in servers {
      simulation.after(simulation.random.interval(.zero, .seconds(1))) { [simulation] in simulation.start(server) }
    }
    simulation.run(until: .start + .seconds(1))
    guard demandHealth("a cluster") else { return }
    if happens("a new name", 0.3) {
      let server = servers[simulation.random.below(servers.count)]
      simulation.crash(server)
      simulation.rename(server, to: "renamed")
      simulation.start(server)
      guard demandHealth("the cluster with the new name") else { return }
    }
    admitNewcomer()
  }

  private func demandHealth(_ what: String) -> Bool {
    simulation.demand(what, within: .seconds(75), step: .milliseconds(100)) { simulation.defect(of: "global") }
  }

  private func admitNewcomer() {
    let expect = [1, 1, 1, 2, 0][simulation.random.below(5)]
    configuration += ", a newcomer that expects \(expect)"
    let newcomer = addServer("newcomer", host: 10, expect: expect)
    // Only a newcomer that finds all servers stopped for a while may found a cluster.
    let isOutage = happens("during an outage", 0.4)
    if isOutage {
      for server in servers {
        simulation.crash(server)
        simulation.after(simulation.random.interval(.seconds(4), .seconds(7))) { [simulation] in
          simulation.start(server)
        }
      }
    } else if happens("whose interface is late", 0.3) {
      simulation.isolate([newcomer.number])
      simulation.after(simulation.random.interval(.zero, .seconds(20))) { [simulation] in simulation.heal() }
    }
    simulation.start(newcomer)
    for round in 0..<25 {
      simulation.run(until: simulation.now + .seconds(1))
      write(round, through: round % 5 == 0 ? servers[0] : newcomer)
    }
    guard isOutage, let cluster = newcomer.server?.region.cluster, cluster != servers[0].server?.region.cluster else {
      _ = demandHealth("the newcomer as a member")
      return
    }
    simulation.demand("the newcomer outside", within: .seconds(60), step: .milliseconds(100)) {
      overlap(servers, [newcomer]) ?? overlap([newcomer], servers)
    }
  }

  private func write(_ number: Int, through agent: VirtualAgent) {
    _ = simulation.request(agent, "PUT", "/v1/namespace/n\(number)", #"{"Name":"n\#(number)"}"#)
  }

  /// What is wrong with a cluster that must have a leader, and nothing to do with the `others`.
  private func overlap(_ cluster: [VirtualAgent], _ others: [VirtualAgent]) -> String? {
    let addresses = Set(others.map { "\($0.plan.rpcAddress)" })
    for agent in cluster {
      guard let region = agent.server?.region, let leader = region.raft.leader else {
        return "\(agent.plan.name) has no leader"
      }
      let listed =
        [leader.address] + region.raft.configuration.servers.map(\.address)
        + region.serversForClients.map(\.rpcAdvertiseAddress)
      if let other = listed.first(where: addresses.contains) { return "\(agent.plan.name) lists \(other)" }
    }
    return nil
  }
}
