import Base
import Raft
import State
import Workload

/// Clients reach their servers as in real networks: through NAT or tunnels, by names with several addresses, and with
/// wrong entries in their lists. Jobs change and agents restart meanwhile. A node that is `ready` must get its work.
public final class ReachScenario: Scenario {
  public let simulation: Simulation
  public let configuration: String
  private let jobs: JobLoad
  private var servers: [VirtualAgent] = []
  private var clients: [VirtualAgent] = []
  /// Since when each allocation has been pending on a ready node.
  private var pending: [AllocationID: Instant] = [:]

  /// What becomes of a connection to an address that a server advertises.
  enum Network: CaseIterable {
    case direct, silent, refusing
  }

  /// The longest pause between two rounds of a client, silent addresses, and a repeated report.
  static let workTime = Interval.seconds(60)

  public convenience init(seed: UInt64) { self.init(seed: seed, plantedBug: nil) }

  package init(seed: UInt64, plantedBug: PlantedBug?) {
    let simulation = Simulation(seed: seed)
    self.simulation = simulation
    jobs = JobLoad(simulation)
    let count = simulation.random.chance(0.5) ? 1 : 3
    let addresses = (0..<count).map { SocketAddress(AgentPlan.host($0), port: AgentPlan.gossipPort) }
    for number in 0..<count {
      let plan = AgentPlan.ServerPlan(bootstrapExpect: count, join: addresses)
      servers.append(simulation.add(AgentPlan(name: "server-\(number)", host: AgentPlan.host(number), server: plan)))
    }
    var lines = ["reach: \(count) servers"]
    for number in 0...simulation.random.below(3) {
      let host = AgentPlan.host(100 + number)
      let network = Network.allCases[simulation.random.below(Network.allCases.count)]
      var plan = Self.plan(for: host, in: network, servers: servers.map(\.plan), &simulation.random)
      if plantedBug == .detourForgotten { plan.flaws.insert(.ignoresUnlistedServer) }
      clients.append(simulation.add(AgentPlan(name: "client-\(number)", host: host, client: plan)))
      lines.append("  client-\(number): \(network), given \(plan.servers), by name \(plan.names["servers"] ?? [])")
    }
    configuration = lines.joined(separator: "\n")
  }

  private static func plan(
    for host: IPAddress, in network: Network, servers: [AgentPlan], _ random: inout RandomSource
  ) -> AgentPlan.ClientPlan {
    let nowhere = SocketAddress(AgentPlan.host(250), port: AgentPlan.rpcPort)
    let closed = SocketAddress(host, port: AgentPlan.rpcPort)
    var plan = AgentPlan.ClientPlan(servers: [])
    var given: [SocketAddress] = []
    for (number, server) in servers.enumerated() {
      let tunnel = SocketAddress(AgentPlan.host(200), port: 14_647 + UInt16(number))
      if network != .direct {
        plan.routes[server.rpcAddress] = network == .silent ? nowhere : closed
        plan.routes[tunnel] = server.rpcAddress
      }
      if given.isEmpty || random.chance(0.5) { given.append(network == .direct ? server.rpcAddress : tunnel) }
    }
    let wrong = [nowhere, closed, servers[0].gossipAddress, SocketAddress(servers[0].host, port: 4646)]
    given = (given + wrong.filter { _ in random.chance(0.3) }).shuffled(using: &random)
    if random.chance(0.5) { plan.servers = given } else { plan.names = ["servers": given] }
    return plan
  }

  public func play() {
    for agent in servers + clients { simulation.start(agent) }
    demandHealthy()
    checkWork()
    jobs.begin()
    for _ in 0..<4 {
      simulation.run(until: simulation.now + simulation.random.interval(.seconds(1), .seconds(40)))
      let agents = simulation.random.chance(0.5) ? servers : clients
      let agent = agents[simulation.random.below(agents.count)]
      simulation.crash(agent)
      simulation.run(until: simulation.now + simulation.random.interval(.zero, .seconds(3)))
      simulation.start(agent)
      demandHealthy()
    }
    jobs.end()
    // Long enough for clients to try the advertised addresses again.
    if simulation.random.chance(0.3) { simulation.run(until: simulation.now + .minutes(11)) }
    simulation.demand("every job runs as it should", within: .minutes(3), step: .seconds(1)) {
      jobs.defect(clients: clients) ?? simulation.registrationDefect(of: clients, region: "global")
    }
  }

  /// Looks once a second for work that a ready node has not taken up.
  private func checkWork() {
    simulation.after(.seconds(1)) { [weak self] in self?.checkWork() }
    guard let state = simulation.agreedLeader(of: "global")?.server?.state else { return }
    var waiting: [AllocationID: Instant] = [:]
    state.forEachNode { node in
      guard node.status == Node.ready else { return }
      for allocation in state.allocations(on: node.id) where allocation.clientStatus == .pending {
        let since = pending[allocation.id] ?? simulation.now
        waiting[allocation.id] = since
        if simulation.now - since > Self.workTime {
          simulation.checker.violation("\(node.name) is ready, but has not taken up allocation \(allocation.id)")
        }
      }
    }
    pending = waiting
  }

  private func demandHealthy() {
    simulation.demand("one healthy region", within: .seconds(60), step: .milliseconds(100)) {
      simulation.defect(of: "global") ?? simulation.registrationDefect(of: clients, region: "global")
    }
  }
}
