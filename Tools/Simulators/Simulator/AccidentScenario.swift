import Base
import Joining
import Raft
import Region
import Server
import Workload

/// Checks the promise of docs/guide/form.md against ordinary accidents. The seed draws the join lists, the retry
/// settings, whether `nomadd init` or a secret makes the cluster, and whether a stranger knocks from a public address.
/// Then hosts are cut off, restart and change addresses.
///
/// If a majority runs and a chain of addresses links the servers, they must have a leader, be members, and be listed
/// by every client within `recoveryTime`. The operator joins by hand only what no chain links. All the while no voter
/// may be removed, no member may exit, and no two clusters may mix. Half of the runs end with nobody in attendance.
public final class AccidentScenario: Scenario {
  public let simulation: Simulation
  public internal(set) var configuration: String
  let plantedBug: PlantedBug?
  let list: JoinList
  let limit: JoinLimit
  let isSecure: Bool
  /// Whether a secret makes the secure cluster, instead of `nomadd init`.
  let usesSecret: Bool
  let hasPassersBy: Bool
  /// A server and a client with public addresses, which nobody has named.
  var passersBy: [VirtualAgent] = []
  var servers: [VirtualAgent] = []
  var clients: [VirtualAgent] = []
  /// The only server of another region, which was joined once by hand.
  var remote: VirtualAgent?
  /// The only server of another cluster in the same region, at an address that has become free.
  var stranger: VirtualAgent?
  /// By agent: where the servers were when it last saw a healthy region, which is the least that it can remember.
  var remembered: [Int: [IPAddress]] = [:]
  /// The server that had each of those addresses then.
  var formerHolders: [IPAddress: VirtualAgent] = [:]
  /// The IDs that must stay voters.
  var voters: Set<String> = []
  /// The ID of the first cluster that the servers have had.
  var clusterID: String?
  /// What the user data of a new server holds, if `usesSecret`.
  var secret: ClusterSecret?
  /// Whether the run ends with `leaveAlone`.
  private let isLeftAlone: Bool
  private var hostCount = 30

  /// What each server has in `retry_join` or `start_join`.
  enum JoinList: CaseIterable {
    case oneAddress, all, allButItself, name, balancer
    /// None, or only its own address. The operator joins them.
    case byHand, itself
  }

  enum JoinLimit {
    case unlimited, startJoin
    case retryMax(interval: Interval)
  }

  static let name = "servers.example"
  static let balancer = AgentPlan.host(90)
  /// Shorter than the slowest name takes.
  static let formingTime = Interval.seconds(30)
  /// The bound that the guide states. Without a majority in sight, gossip needs up to three minutes to give up an
  /// address, and a round of joins follows within `retry_interval`.
  static let recoveryTime = Interval.minutes(5)

  public convenience init(seed: UInt64) { self.init(seed: seed, plantedBug: nil) }

  package init(seed: UInt64, plantedBug: PlantedBug?) {
    let simulation = Simulation(seed: seed)
    self.simulation = simulation
    self.plantedBug = plantedBug
    simulation.checker.allowsSeveralClusters = true
    simulation.waitsForSlowestEntry = plantedBug == .slowEntryHoldsUpAll
    let count = simulation.draw(from: [1, 3, 3, 3, 3, 5])
    isSecure = simulation.random.chance(0.3)
    // A source of their own, so that the other planted bugs keep the seeds that find them.
    var outsiders = RandomSource(seed: ~seed)
    usesSecret = outsiders.chance(0.6) && isSecure && plantedBug == nil
    hasPassersBy = plantedBug.map { $0 == .strangersAreAdmitted } ?? outsiders.chance(0.5)
    let needsNobody: [PlantedBug] = [.leaderNeverDoubts, .metClusterIsForgotten, .healthyWithoutVote]
    isLeftAlone = plantedBug.map(needsNobody.contains) ?? outsiders.chance(0.5)
    list = simulation.draw(from: JoinList.allCases)
    let retryMax = JoinLimit.retryMax(interval: simulation.draw(from: [.seconds(2), .seconds(15)]))
    // With `start_join`, some server has to be in its own list, or each exits before the next has started.
    limit = simulation.draw(from: [.unlimited, retryMax, list == .allButItself || isSecure ? retryMax : .startJoin])
    configuration = "accidents: \(count) servers, list \(list), \(limit)"
    if isSecure { configuration += usesSecret ? ", made by a secret" : ", made by init" }
    if hasPassersBy { configuration += ", a public stranger" }
    addServers(count)
    addClients()
  }

  public func play() {
    // A new CA is dated back by an hour.
    simulation.sleep(.hours(48))
    if hasPassersBy { addPassersBy() }
    supervise()
    guard form() else { return }
    if !isSecure, happens("another region", 0.35) { guard addRegion() else { return } }
    for _ in 0..<3 {
      guard simulation.random.chance(0.15) ? replaceServer() : disturb() else { return }
    }
    for server in servers { simulation.start(server) }
    guard demandRecovery("all servers are back") else { return }
    guard !isLeftAlone else { return leaveAlone() }
    if !isSecure, happens("rebuilt", plantedBug == .idleClientStays ? 1 : 0.3) { rebuild() }
  }

  func happens(_ what: String, _ chance: Double) -> Bool {
    guard simulation.random.chance(chance) else { return false }
    configuration += ", " + what
    return true
  }

  /// An address that no host has had.
  func newHost() -> IPAddress {
    hostCount += 1
    return AgentPlan.host(hostCount)
  }

  /// Points the name and the balancer at these servers, wherever they are now.
  func publish(_ backends: [VirtualAgent]) {
    simulation.names[Self.name, default: VirtualName()].hosts = backends.map(\.plan.host)
    simulation.balancers[Self.balancer]?.backends = backends
  }

  // MARK: Setting up

  private func addServers(_ count: Int) {
    func gossip(_ number: Int) -> SocketAddress { SocketAddress(AgentPlan.host(number), port: AgentPlan.gossipPort) }
    var wrong: [SocketAddress] = []
    var names = list == .name ? [Self.name] : []
    if list != .byHand {
      let future = simulation.add(AgentPlan(name: "future", host: AgentPlan.host(20)))
      if happens("a future server", 0.3) { wrong.append(future.plan.gossipAddress) }
      // A server that expects to be alone founds no cluster while an entry may hide one.
      if count > 1, happens("a silent address", 0.2) { wrong.append(gossip(21)) }
      if count > 1, happens("a wrong name", 0.2) { names.append("wrong.example") }
      if count > 1, happens("a name without an answer", 0.2) { names.append("slow.example") }
    }
    simulation.names["slow.example"] = VirtualName(delay: .seconds(90))
    // A server with a limit and only a wrong entry would rightly exit.
    var misled: Int?
    if case .unlimited = limit, count > 1, happens("one wrong list", 0.3) { misled = simulation.random.below(count) }
    for number in 0..<count {
      let addresses: [SocketAddress] =
        switch list {
        case .oneAddress: [gossip(0)]
        case .all: (0..<count).map(gossip)
        case .allButItself: (0..<count).filter { $0 != number }.map(gossip)
        case .itself: [gossip(number)]
        case .balancer: [SocketAddress(Self.balancer, port: AgentPlan.gossipPort)]
        case .name, .byHand: []
        }
      var plan = AgentPlan.ServerPlan(bootstrapExpect: count, join: addresses + wrong)
      plan.joinNames = names
      if number == misled { (plan.join, plan.joinNames) = ([gossip(22)], []) }
      plan.adjust = adjustment
      servers.append(simulation.add(AgentPlan(name: "server-\(number)", host: AgentPlan.host(number), server: plan)))
    }
    simulation.checker.mayExit = Set(servers.map(\.number))
    simulation.balancers[Self.balancer] = VirtualBalancer(backends: [], checksHealth: simulation.random.chance(0.7))
    simulation.names[Self.name] = VirtualName(delay: simulation.draw(from: [.zero, .zero, .seconds(5)]))
    publish(servers)
  }

  var adjustment: @Sendable (inout ServerConfiguration) -> Void {
    { [limit, plantedBug] server in
      server.region.testOverrides.plantedBug = plantedBug
      switch limit {
      case .unlimited: break
      case .startJoin: server.region.join.firstRoundIsFatal = true
      case .retryMax(let interval):
        server.region.join.retryMax = 3
        server.region.join.retryInterval = interval
      }
    }
  }

  private func addClients() {
    for number in 0..<2 {
      var plan = AgentPlan.ClientPlan(servers: [])
      switch simulation.random.below(4) {
      case 0: plan.servers = servers.map(\.plan.rpcAddress)
      case 1: plan.servers = [SocketAddress(Self.balancer, port: AgentPlan.rpcPort)]
      default: plan.names[Self.name] = []
      }
      if plantedBug == .idleClientStays { plan.flaws = [.staysWithoutTasks] }
      clients.append(simulation.add(AgentPlan(name: "client-\(number)", host: newHost(), client: plan)))
    }
  }

  private func form() -> Bool {
    if isSecure { return initialise() && demandRecovery("a cluster") }
    let spread = simulation.draw(from: [Interval.zero, .seconds(4), .seconds(40)])
    for agent in (servers + clients).shuffled(using: &simulation.random) {
      simulation.wait(upTo: spread / servers.count / 2)
      simulation.start(agent)
    }
    joinWhatNoChainLinks()
    return simulation.demand("a first leader", within: Self.formingTime) { leader == nil ? "there is none" : nil }
      && demandRecovery("a cluster")
  }

  private func initialise() -> Bool {
    let commands = SetUpCommands(simulation)
    do {
      if usesSecret { return try formWithSecret() }
      try commands.initialise(servers[0], expecting: servers.count)
      for agent in servers.dropFirst() + clients {
        let role: PeerIdentity.Role = agent.plan.server == nil ? .client : .server
        simulation.run(until: simulation.now + .milliseconds(500))
        try commands.join(agent, with: commands.token(from: servers[0], for: role, uses: 1))
      }
      return true
    } catch {
      if simulation.checker.violations.isEmpty { simulation.checker.violation("setting up has failed: \(error)") }
      return false
    }
  }

  private func addRegion() -> Bool {
    let plan = AgentPlan.ServerPlan(bootstrapExpect: 1, join: [])
    let remote = simulation.add(AgentPlan(name: "remote", region: "west", host: AgentPlan.host(80), server: plan))
    self.remote = remote
    simulation.start(remote)
    return demandRecovery("two regions")
  }

  // MARK: Accidents

  /// Cuts hosts off, stops some or all, hands their addresses out anew, and starts a majority of the servers again.
  private func disturb() -> Bool {
    let everybody = servers + clients + (remote.map { [$0] } ?? [])
    if simulation.random.chance(0.5) {
      let inside = remote.flatMap { simulation.random.chance(0.6) ? [$0] : nil } ?? some(of: everybody, 0.4)
      simulation.isolate(Set(inside.map(\.number)))
      simulation.wait(upTo: .seconds(150))
    }
    for agent in some(of: everybody, simulation.draw(from: [0.3, 0.7, 1, 1])) {
      simulation.crash(agent, agent !== remote && simulation.random.chance(0.3) ? .power : .kill)
    }
    reassignAddresses(of: (servers + clients).filter { !$0.isRunning })
    simulation.wait(upTo: simulation.draw(from: [.seconds(1), .seconds(90)]))
    let stopped = servers.filter { !$0.isRunning }.shuffled(using: &simulation.random)
    let off = stopped.prefix(simulation.random.below(servers.count / 2 + 1))
    let gap = simulation.draw(from: [Interval.zero, .seconds(2), .seconds(30)])
    for agent in everybody.shuffled(using: &simulation.random) where !off.contains(where: { $0 === agent }) {
      guard !agent.isRunning else { continue }
      if plantedBug == .restartForgetsFailed { agent.disk.forgetFailedMembers() }
      forgetIfLeftBehind(agent.plan.host)
      simulation.start(agent)
      simulation.wait(upTo: gap)
    }
    simulation.heal()
    return demandRecovery("a majority is back")
  }

  private func some(of agents: [VirtualAgent], _ chance: Double) -> [VirtualAgent] {
    agents.filter { _ in simulation.random.chance(chance) }
  }

  /// As DHCP does. An address that becomes free may go to the server of another cluster.
  private func reassignAddresses(of agents: [VirtualAgent]) {
    let moving = simulation.random.chance(0.7) ? agents.filter { $0.plan.server != nil } : agents
    guard simulation.random.chance(0.7) else { return }
    let before = moving.map(\.plan.host)
    let after = before.shuffled(using: &simulation.random).map { simulation.random.chance(0.15) ? newHost() : $0 }
    for (agent, host) in zip(moving, after) { simulation.move(agent, to: host) }
    publish(servers)
    guard stranger == nil, !isSecure, servers.count > 1, let free = before.first(where: { !after.contains($0) }),
      happens("a stranger", 0.4)
    else { return }
    let plan = AgentPlan.ServerPlan(bootstrapExpect: 1, join: [])
    let stranger = simulation.add(AgentPlan(name: "stranger", host: newHost(), server: plan))
    self.stranger = stranger
    // It founds its cluster out of everybody's reach.
    simulation.start(stranger)
    simulation.run(until: simulation.now + .seconds(2))
    simulation.crash(stranger)
    simulation.move(stranger, to: free)
    simulation.start(stranger)
  }

  /// An autoscaling group replaces a server by an empty one, which has only its list to go by.
  private func replaceServer() -> Bool {
    guard !isSecure, stranger == nil, servers.count > 1, servers.allSatisfy(followsServers) else { return disturb() }
    for server in servers { simulation.start(server) }
    guard demandRecovery("all servers are back") else { return false }
    let victim = simulation.draw(from: servers)
    voters.remove(victim.serverID)
    remembered[victim.number] = nil
    simulation.crash(victim, .power)
    simulation.wipe(victim)
    if simulation.random.chance(0.7) { simulation.move(victim, to: newHost()) }
    publish(servers)
    simulation.wait(upTo: .seconds(60))
    simulation.start(victim)
    return demandRecovery("the replacement is a voter")
  }

  /// All servers are lost, and the name and the balancer lead to an empty one. Only a client without tasks follows.
  private func rebuild() {
    let job = #"{"Job": {"ID": "j", "TaskGroups": [{"Name": "g", "Tasks": [\#(JobShape.task(.main))]}]}}"#
    simulation.demandSuccess("PUT", "/v1/jobs", Array(job.utf8), at: servers[0])
    simulation.demand("a task", within: .seconds(30)) { clients.contains { $0.taskCount == 1 } ? nil : "none runs" }
    for server in servers { simulation.crash(server, .power) }
    let plan = AgentPlan.ServerPlan(bootstrapExpect: 1, join: [])
    let successor = simulation.add(AgentPlan(name: "successor", host: newHost(), server: plan))
    publish([successor])
    simulation.start(successor)
    for client in some(of: clients, 0.5) { simulation.restart(client, within: .seconds(5)) }
    let expected = clients.map { $0.taskCount == 0 && followsServers($0) }
    simulation.run(until: simulation.now + .minutes(2))
    let found = clients.map { successor.status(ofNode: $0.nodeID) == Node.ready }
    guard found != expected || !clients.contains(where: { $0.taskCount == 1 }) else { return }
    simulation.checker.violation("the clients that have moved are \(found) and not \(expected), or the task has ended")
  }
}
