import Base
import Raft
import Server
import Wire

/// A region in operation: clients write all the time, and machines are killed, frozen, cut off, replaced and put to
/// sleep. Every limit is drawn at random, from 1 upwards, so that what is rare in production is common here. Afterwards
/// nothing acknowledged is missing anywhere, the leader serves, and the cluster becomes quiet.
public final class OperationScenario: Scenario {
  public let simulation: Simulation
  public let configuration: String
  private let load: Load
  private let jobs: JobLoad
  private let writers: Int
  private let plan: AgentPlan.ServerPlan
  private let steps: [Step]
  private var servers: [VirtualAgent] = []
  private var clients: [VirtualAgent] = []
  /// Machines that have been replaced.
  private var retired: [VirtualAgent] = []
  private var lostClients: [VirtualAgent] = []
  private var nextHost = 20

  enum Step: String, CaseIterable {
    case kill, killLeader, killAll, powerCut, freeze, freezeLeader, cut, cutOneWay, jumpClock, sleep
    /// Another machine with a new name, or with the same name and an empty disk, takes an address.
    case renew, wipe
    /// A machine that was replaced comes back elsewhere, with its old disk.
    case comeBack
    /// A copy of a running machine, disk and all, runs elsewhere until it is detected.
    case clone
    case leave, grow, transferLeadership
    /// A client is killed or loses power, and returns.
    case restartClient
    /// A client is lost for good, and the leader may die just as it detects this.
    case loseClient
  }

  static let convergenceTime = Interval.seconds(150)
  /// A client may wait a whole blocking query for a server that has vanished.
  static let jobTime = Interval.minutes(7)
  /// After a cut, TCP may wait 13 s to retransmit, and a writer waits 12 s for a server that has died.
  static let serviceTime = Interval.seconds(30)

  public convenience init(seed: UInt64) { self.init(seed: seed, plantedBug: nil) }

  /// `plantedBug`: a bug planted in all servers, which the checks must find.
  package init(seed: UInt64, plantedBug: PlantedBug?) {
    simulation = Simulation(seed: seed)
    let count = [1, 3, 3, 3, 5][simulation.random.below(5)]
    if simulation.random.chance(0.5) {
      simulation.conditions.latencyMin = .milliseconds(1)
      simulation.conditions.latencyMax = .milliseconds(20)
    }
    if simulation.random.chance(0.3) { simulation.conditions.loss = simulation.random.fraction() * 0.05 }
    let addresses = (0..<count).map { SocketAddress(AgentPlan.host($0), port: AgentPlan.gossipPort) }
    var plan = AgentPlan.ServerPlan(bootstrapExpect: count, join: addresses)
    plan.limits = RaftLimits.drawn(from: &simulation.random)
    plan.heartbeatFailoverTTL = .seconds(20)
    let stateCheckInterval = simulation.random.interval(.milliseconds(200), .seconds(20))
    let collectionInterval = simulation.random.interval(.milliseconds(500), .seconds(10))
    let keepsHistory = simulation.random.chance(0.5)
    let allocationsPerWrite = 1 << simulation.random.below(6)
    plan.adjust = {
      $0.allocationsPerWrite = allocationsPerWrite
      if !keepsHistory { $0.retention = .nothing }
      // The writers' nodes are down and must stay, however far the clocks jump.
      $0.nodeGCThreshold = .hours(1_000_000)
      $0.retention.interval = collectionInterval
      $0.region.testOverrides = TestOverrides(plantedBug: plantedBug)
      $0.stateCheckInterval = stateCheckInterval
    }
    self.plan = plan
    for number in 0..<count {
      servers.append(
        simulation.add(AgentPlan(name: "server-\(number)", host: AgentPlan.host(number), server: plan)))
    }
    for number in 0..<simulation.random.below(4) {
      let given = addresses.map { SocketAddress($0.host, port: AgentPlan.rpcPort) }
      clients.append(
        simulation.add(
          AgentPlan(name: "client-\(number)", host: AgentPlan.host(100 + number), client: .init(servers: given))))
    }
    writers = 1 + simulation.random.below(4)
    // Between the bursts, the writers together write every 50 to 400 ms.
    let pause = simulation.random.interval(.milliseconds(50), .milliseconds(400)) * writers
    load = Load(simulation, pause: pause)
    jobs = JobLoad(simulation)
    var steps: [Step] = []
    for _ in 0..<(1 + simulation.random.below(5)) {
      steps.append(Step.allCases[simulation.random.below(Step.allCases.count)])
    }
    self.steps = steps
    simulation.requestsPerTurn = 1 << simulation.random.below(6)
    configuration = """
      operation: \(count) servers, \(clients.count) clients, \(writers) writers every \(pause.milliseconds) ms
        steps \(steps.map(\.rawValue).joined(separator: ", "))
        network \(simulation.conditions)
        \(plan.limits)
      """
  }

  public func play() {
    for agent in simulation.agents {
      simulation.after(simulation.random.interval(.zero, .seconds(1))) { [simulation] in simulation.start(agent) }
    }
    simulation.run(until: .start + .seconds(1))
    demandHealthy()
    load.begin(writers: writers)
    if !clients.isEmpty { jobs.begin() }
    for (number, step) in steps.enumerated() {
      // Later changes would repair what the last fault has broken.
      if number == steps.count - 1 {
        simulation.after(simulation.random.interval(.zero, .seconds(8))) { [jobs] in jobs.end() }
      }
      simulation.run(until: simulation.now + simulation.random.interval(.milliseconds(100), .seconds(5)))
      guard simulation.checker.violations.isEmpty else { return }
      load.burst(simulation.random.below(128), writers: 1 + simulation.random.below(12))
      simulation.note("step \(step.rawValue)")
      take(step)
    }
    simulation.run(until: simulation.now + simulation.random.interval(.milliseconds(100), .seconds(5)))
    simulation.heal()
    simulation.run(until: simulation.lastThaw)
    simulation.conditions = simulation.conditions.calmed
    demandHealthy()
    demandService()
    load.end()
    jobs.end()
    demandNothingLost()
    simulation.demand("every job runs as it should", within: Self.jobTime, step: .seconds(1)) {
      jobs.defect(clients: clients)
    }
    // The nodes of the load send no heartbeats. They are most of the nodes, so the leader doubts for five minutes.
    simulation.demand(
      "silent nodes are down", within: .minutes(6) + .milliseconds(50) * load.nodeCount, step: .seconds(1)
    ) {
      load.areNodesDown && lostClients.allSatisfy { servers[0].status(ofNode: $0.nodeID) ?? "down" == "down" }
        ? nil : "some are not"
    }
    // One comes back permanently. A last garbage collection (10 s) and state check (20 s) may follow.
    load.beat(until: simulation.now + .seconds(35) + Silence.length)
    simulation.run(until: simulation.now + .seconds(35))
    simulation.demandSilence()
  }

  // MARK: Steps

  private func take(_ step: Step) {
    let victim = servers[simulation.random.below(servers.count)]
    let leader = simulation.agreedLeader(of: "global") ?? victim
    switch step {
    case .kill: strike([victim], .kill)
    case .killLeader: strike([leader], .kill)
    case .killAll: strike(servers, .kill)
    case .powerCut: strike(simulation.random.chance(0.5) ? servers : [leader], .power)
    case .freeze: simulation.freeze(victim, for: simulation.random.interval(.milliseconds(100), .seconds(20)))
    case .freezeLeader: simulation.freeze(leader, for: simulation.random.interval(.milliseconds(100), .seconds(5)))
    case .cut, .cutOneWay:
      simulation.isolate([simulation.random.chance(0.5) ? leader.number : victim.number], oneWay: step == .cutOneWay)
      simulation.run(until: simulation.now + simulation.random.interval(.milliseconds(100), .seconds(15)))
      simulation.heal()
    case .renew, .wipe: replace(simulation.random.chance(0.5) ? leader : victim, isRenamed: step == .renew)
    case .comeBack: comeBack()
    case .clone: clone(victim)
    case .leave: leave(victim)
    case .grow: grow()
    case .transferLeadership:
      // A frozen target makes the transfer fail.
      if simulation.random.chance(0.5) { simulation.freeze(victim, for: .seconds(3)) }
      _ = simulation.request(leader, "PUT", "/v1/operator/raft/transfer-leadership?id=\(victim.serverID)")
    case .restartClient: strike(Array(clients.prefix(1)), simulation.random.chance(0.5) ? .kill : .power)
    case .loseClient: loseClient(leader)
    case .jumpClock:
      let jump = simulation.random.interval(.zero, .hours(24 * 700))
      simulation.jumpClock(of: victim, by: simulation.random.chance(0.5) ? jump : .zero - jump)
    case .sleep: simulation.sleep(simulation.random.interval(.seconds(1), .hours(24 * 60)))
    }
  }

  private func strike(_ victims: [VirtualAgent], _ death: Simulation.Death) {
    for agent in victims { simulation.crash(agent, death) }
    for agent in victims {
      simulation.after(simulation.random.interval(.zero, .seconds(8))) { [simulation] in simulation.start(agent) }
    }
    simulation.run(until: simulation.now + .seconds(8))
  }

  /// A machine is lost with its disk, and another one takes its address, with the old name or a new one. Only done to a
  /// healthy cluster.
  private func replace(_ agent: VirtualAgent, isRenamed: Bool) {
    // With two voters, neither can be spared.
    guard servers.count > 2 else { return }
    demandHealthy()
    simulation.crash(agent, .power)
    // A replacement that is there before the next election is asked for its vote.
    let longest = Interval.seconds(simulation.random.chance(0.5) ? 1 : 30)
    simulation.run(until: simulation.now + simulation.random.interval(.milliseconds(10), longest))
    if isRenamed { retired.append(agent) }
    var successor = newcomer
    // With `bootstrap_expect` 1 it would form its own cluster.
    if plan.bootstrapExpect > 1, simulation.random.chance(0.5) { successor.bootstrapExpect = plan.bootstrapExpect }
    let name = isRenamed ? "renewed-\(simulation.agents.count)" : agent.plan.name
    let fresh = simulation.add(AgentPlan(name: name, host: agent.plan.host, server: successor))
    servers = servers.map { $0 === agent ? fresh : $0 }
    simulation.start(fresh)
    demandHealthy()
    guard isRenamed, simulation.random.chance(0.5) else { return }
    // The operator tidies up, so that a member who has left shares its address with a voter.
    _ = simulation.request(fresh, "PUT", "/v1/agent/force-leave?node=\(agent.plan.name).global")
    simulation.run(until: simulation.now + .seconds(5))
    demandHealthy()
  }

  /// Join addresses for a server added later.
  private var newcomer: AgentPlan.ServerPlan {
    var result = plan
    result.bootstrapExpect = 0
    result.join = servers.filter(\.isRunning).map(\.plan.gossipAddress)
    return result
  }

  private func takeHost() -> IPAddress {
    nextHost += 1
    return AgentPlan.host(nextHost)
  }

  private func comeBack() {
    guard !retired.isEmpty else { return }
    demandHealthy()
    let agent = retired.removeFirst()
    simulation.restorePower(agent)
    simulation.move(agent, to: takeHost(), joining: newcomer.join)
    simulation.start(agent)
    servers.append(agent)
    demandHealthy()
  }

  private func clone(_ original: VirtualAgent) {
    // A clone of a lone server has its own majority and is indistinguishable from its source.
    guard servers.count > 1 else { return }
    demandHealthy()
    let copy = simulation.add(AgentPlan(name: original.plan.name, host: takeHost(), server: newcomer))
    simulation.copyDisk(of: original, to: copy)
    // It may exit by itself when it learns that it is a clone.
    simulation.checker.mayExit.insert(copy.number)
    simulation.start(copy)
    simulation.run(until: simulation.now + simulation.random.interval(.milliseconds(100), .seconds(20)))
    simulation.crash(copy)
  }

  private func leave(_ agent: VirtualAgent) {
    guard servers.count > 1 else { return }
    demandHealthy()
    simulation.leave(agent)
    simulation.demand("\(agent.plan.name) has left", within: .seconds(30)) { agent.isRunning ? "it is there" : nil }
    simulation.run(until: simulation.now + simulation.random.interval(.zero, .seconds(20)))
    simulation.start(agent)
    demandHealthy()
  }

  private func loseClient(_ leader: VirtualAgent) {
    guard clients.count > 1, let client = clients.popLast() else { return }
    simulation.crash(client, .power)
    lostClients.append(client)
    guard simulation.random.chance(0.5) else { return }
    // A power cut between two entries: the node is down, and the follow-up entry is not written yet.
    simulation.beforeSending = { [unowned simulation] agent in
      guard agent === leader, agent.status(ofNode: client.nodeID) == "down" else { return }
      simulation.beforeSending = nil
      simulation.isolate([leader.number])
    }
    _ = simulation.run(for: .seconds(60)) { simulation.beforeSending == nil }
    simulation.beforeSending = nil
    strike([leader], .power)
    simulation.heal()
  }

  private func grow() {
    guard servers.count < 7 else { return }
    let fresh = simulation.add(AgentPlan(name: "late-\(nextHost)", host: takeHost(), server: newcomer))
    servers.append(fresh)
    simulation.start(fresh)
    demandHealthy()
  }

  // MARK: Assertions

  private func demandHealthy() {
    simulation.demand("one healthy region", within: Self.convergenceTime, step: .milliseconds(100)) {
      simulation.defect(of: "global") ?? simulation.registrationDefect(of: clients, region: "global")
    }
  }

  /// Having a leader is not enough.
  private func demandService() {
    for server in servers {
      var answer: Result<[UInt8], RPCErrorMessage>?
      let request = simulation.request(server, "GET", "/v1/nodes")
      simulation.call(server, .operatorSchedulerGetConfiguration) {
        QueryOptions(region: "global").pack(into: &$0)
      } then: {
        answer = $0
      }
      simulation.demand("a consistent read through \(server.plan.name)", within: Self.serviceTime) {
        let response = request.flatMap { server.responses[$0] }
        if case .success? = answer, response?.status == 200 { return nil }
        let text = response.map { "\($0.status) " + String(decoding: $0.body, as: UTF8.self) }
        return "RPC: \(answer.map { "\($0)" } ?? "no answer"), HTTP: \(text ?? "no answer")"
      }
    }
    let count = load.acknowledgedCount
    simulation.demand("further writes", within: Self.serviceTime) {
      load.acknowledgedCount > count ? nil : "none is acknowledged"
    }
  }

  private func demandNothingLost() {
    simulation.demand("every acknowledged write on every server", within: Self.serviceTime) { load.defect() }
  }
}

extension RaftLimits {
  /// Small ones, mostly.
  static func drawn(from random: inout RandomSource) -> RaftLimits {
    func size(_ largest: Int) -> Int {
      var bound = 1
      while bound < largest, random.chance(0.8) { bound *= 2 }
      return 1 + random.below(bound)
    }
    var limits = RaftLimits()
    limits.entriesPerRequest = size(64)
    limits.inFlightMax = size(16)
    limits.trailingEntries = size(1024) - 1
    limits.snapshotThreshold = size(1024)
    limits.uncommittedEntries = size(1024)
    limits.entriesPerDelivery = size(1024)
    limits.cachedEntries = size(512)
    return limits
  }
}

extension RaftLimits: CustomStringConvertible {
  public var description: String {
    "entries: \(entriesPerRequest) a request, \(inFlightMax) requests in flight, snapshot every \(snapshotThreshold), "
      + "\(trailingEntries) kept behind it, \(uncommittedEntries) uncommitted, \(entriesPerDelivery) a delivery, "
      + "\(cachedEntries) cached"
  }
}
