import Base
import Client
import HTTP
import Raft
import State
import Workload

/// Jobs with random combinations of features are changed by several callers, while their tasks fail in every way, disks
/// fill, and clients die between any two of their effects. No work may be repeated or left behind, and a job that
/// nobody touches must go on running.
public final class TaskScenario: Scenario {
  public let simulation: Simulation
  public let configuration: String
  private let clients: [VirtualAgent]
  private let ledger: TaskLedger
  private let callers: JobCallers
  private let faults: TaskFaults
  private let duration: Interval
  /// Machines are cut off or without power for longer than a heartbeat.
  private let hasOutages: Bool
  private let fillsDisks: Bool
  private let damagesRecords: Bool
  private var isFaulty = false

  private static let bystander = JobKey(id: "bystander")
  private static let convergenceTime = Interval.minutes(4)

  public convenience init(seed: UInt64) { self.init(seed: seed, plantedBug: nil) }

  package init(seed: UInt64, plantedBug: PlantedBug?, skipsSynchronising: Bool = false) {
    let simulation = Simulation(seed: seed)
    self.simulation = simulation
    let servers = (0..<(simulation.random.chance(0.7) ? 1 : 3)).map { AgentPlan.host($0) }
    for (number, host) in servers.enumerated() {
      var plan = AgentPlan.ServerPlan(
        bootstrapExpect: servers.count, join: [SocketAddress(servers[0], port: AgentPlan.gossipPort)])
      // Servers restart from snapshots that hold jobs.
      plan.limits.snapshotThreshold = 64
      plan.limits.trailingEntries = 16
      plan.adjust = { $0.region.testOverrides.plantedBug = plantedBug }
      simulation.add(AgentPlan(name: "server-\(number)", host: host, server: plan))
    }
    let ledger = TaskLedger(simulation)
    self.ledger = ledger
    clients = (0..<(1 + simulation.random.below(3))).map { number in
      var plan = AgentPlan.ClientPlan(servers: servers.map { SocketAddress($0, port: AgentPlan.rpcPort) })
      if plantedBug == .restartsDoNotPause { plan.flaws.insert(.skipsRestartPauses) }
      if plantedBug == .restartAnsweredEarly { plan.flaws.insert(.answersRestartsEarly) }
      let agent = simulation.add(AgentPlan(name: "client-\(number)", host: AgentPlan.host(20 + number), client: plan))
      agent.runner = VirtualRunner(agent, ledger, in: simulation)
      agent.runner?.forgetsExits = plantedBug == .exitForgotten
      agent.runner?.skipsSynchronising = skipsSynchronising
      return agent
    }
    callers = JobCallers(ledger, in: simulation)
    faults = TaskFaults.drawn(from: &simulation.random)
    duration = simulation.random.interval(.seconds(20), .seconds(70))
    hasOutages = simulation.random.chance(0.5)
    fillsDisks = simulation.random.chance(0.3)
    damagesRecords = seed % 4 == 0
    configuration = """
      tasks: \(servers.count) servers, \(clients.count) clients, jobs \(callers.shapes.map(\.key.id))
        for \(Int(duration.seconds)) s: \(faults)\(hasOutages ? ", outages" : "")\(fillsDisks ? ", full disks" : "")\
      \(damagesRecords ? ", damaged records" : "")
      """
  }

  public func play() {
    for agent in simulation.agents { simulation.start(agent) }
    guard demand("a cluster", clusterDefect) else { return }
    callers.send("PUT", "/v1/jobs", bystanderJob)
    guard demand("the bystander runs", { defect(of: Self.bystander) }) else { return }
    if simulation.random.chance(0.2), !restartWaits() { return }
    watch()
    suffer()
    guard demand("every job runs as it should", { clusterDefect() ?? workDefect() }), everythingIsReadable() else {
      return
    }
    guard demand("stopped jobs leave nothing", step: .seconds(2), { stopAll(purges: false) ?? workDefect() }) else {
      return
    }
    guard demand("purged jobs leave nothing", step: .seconds(2), { stopAll(purges: true) ?? leftover() }) else {
      return
    }
    _ = everythingIsReadable()
  }

  private func demand(_ what: String, step: Interval = .milliseconds(500), _ defect: () -> String?) -> Bool {
    simulation.demand(what, within: Self.convergenceTime, step: step, defect)
  }

  private var bystanderJob: String {
    """
    {"Job": {"ID": "\(Self.bystander.id)", "TaskGroups": [{"Name": "g", "Count": \(clients.count),
      "Update": {"MaxParallel": 0}, \(JobShape.rescheduling), "ShutdownDelay": \(JobShape.seconds(1)),
      "Services": [{"Name": "bystander", "Provider": "nomad"}], "Tasks": [\(JobShape.task(.bystander))]}]}}
    """
  }

  /// Fails at once, and asks to be restarted at once and without end.
  private var brokenJob: String {
    """
    {"Job": {"ID": "broken", "TaskGroups": [{"Name": "g", "Update": {"MaxParallel": 0}, \(JobShape.rescheduling),
      "RestartPolicy": {"Attempts": 1000000000, "Delay": 0, "Interval": \(JobShape.seconds(60)), "Mode": "delay"},
      "Tasks": [\(JobShape.task(.broken))]}]}}
    """
  }

  // MARK: Faults

  private func suffer() {
    isFaulty = true
    ledger.protectsBystanders = !hasOutages && faults.deaths == 0
    for agent in clients { agent.runner?.faults = faults }
    for agent in clients where hasOutages {
      // The worst moment for a power cut, which chance alone would hardly find.
      agent.runner?.exited = { [unowned self, unowned agent] in
        guard simulation.random.chance(0.15) else { return }
        simulation.after(simulation.random.interval(.zero, .milliseconds(600))) { [self] in
          if isFaulty { strike(agent, .power, for: .seconds(3)) }
        }
      }
    }
    simulation.diesBeforeEffect = { [unowned self] agent in
      guard isFaulty, simulation.random.chance(faults.deaths) else { return false }
      strike(agent, .kill, for: .seconds(2))
      return true
    }
    callers.begin()
    if simulation.random.chance(0.2) {
      callers.send("PUT", "/v1/jobs", brokenJob)
      simulation.after(.seconds(5)) { [self] in callers.send("DELETE", "/v1/job/broken") }
    }
    planAccident()
    simulation.run(until: simulation.now + duration)
    simulation.note("faults are over")
    isFaulty = false
    callers.end()
    simulation.heal()
    for agent in clients { agent.runner?.heal() }
    for agent in simulation.agents { simulation.start(agent) }
    // Requests that are still on their way must not be taken for later ones.
    simulation.run(until: simulation.now + .seconds(10))
    callers.send("DELETE", "/v1/job/broken")
  }

  private func planAccident() {
    simulation.after(simulation.random.interval(.zero, .seconds(12))) { [self] in
      guard isFaulty else { return }
      planAccident()
      let client = clients[simulation.random.below(clients.count)]
      let time = simulation.random.interval(.zero, .seconds(45))
      switch simulation.random.below(6) {
      case 0 where hasOutages: strike(client, simulation.random.chance(0.5) ? .power : .kill, for: time)
      case 1 where hasOutages:
        simulation.isolate([client.number])
        simulation.after(time) { [simulation] in simulation.heal() }
      case 2 where hasOutages:
        if let leader = simulation.agreedLeader(of: "global") { strike(leader, .kill, for: .seconds(5)) }
      case 3...4 where fillsDisks:
        simulation.note("the disk of \(client.plan.name) is full")
        client.runner?.isDiskFull = true
        simulation.after(time / 3) { [simulation] in
          simulation.note("the disk of \(client.plan.name) has room")
          client.runner?.isDiskFull = false
        }
      default:
        strike(client, .kill, for: .seconds(1))
        if damagesRecords { client.runner?.damageRecord() }
      }
    }
  }

  private func strike(_ agent: VirtualAgent, _ death: Simulation.Death, for most: Interval) {
    guard agent.isRunning else { return }
    simulation.crash(agent, death)
    simulation.after(simulation.random.interval(.zero, most)) { [simulation] in simulation.start(agent) }
  }

  // MARK: Checks at any time

  private func watch() {
    simulation.after(.milliseconds(250)) { [self] in
      watch()
      guard let state = simulation.leaderState else { return }
      ledger.observe(state)
      for shape in callers.shapes where shape.isParameterized && !callers.dispatched.contains(shape.key) {
        guard let child = state.children(of: shape.key).first else { continue }
        simulation.checker.violation("\(child.key.id) was launched without a dispatch")
      }
    }
  }

  /// Operators restart the allocations of a service one after the other, so the answer must wait for the restart.
  private func restartWaits() -> Bool {
    guard let id = clients.flatMap({ $0.tasks.sorted() }).first else { return false }
    let asked = simulation.now
    return answers("PUT", "/v1/client/allocation/\(id.allocation)/restart") { [ledger] in
      ledger.wasStopped(id, since: asked) ? nil : "before the task is told to stop"
    } && demand("the bystander runs again", { defect(of: Self.bystander) })
  }

  /// Whether the request gets status 200 at a moment without a `defect`.
  private func answers(_ method: String, _ target: String, _ defect: @escaping () -> String? = { nil }) -> Bool {
    var isAnswered = false
    callers.send(method, target) { [simulation] response in
      isAnswered = true
      let text = response.map { "with \($0.status) \(String(decoding: $0.body, as: UTF8.self))" } ?? "never"
      guard let wrong = response?.status == 200 ? defect() : text else { return }
      simulation.checker.violation("\(method) \(target) is answered \(wrong)")
    }
    return demand("an answer", step: .milliseconds(50)) { isAnswered ? nil : "none to \(target)" }
  }

  /// What was accepted survives a snapshot, and no record fails a list.
  private func everythingIsReadable() -> Bool {
    guard let state = simulation.leaderState else { return true }
    do throws(SnapshotError) {
      let snapshot = state.encodedSnapshot()
      if try StateStore(snapshot: snapshot.bytes, index: state.lastIndex).encodedSnapshot() != snapshot {
        simulation.checker.violation("the state changes when it is saved and restored")
      }
    } catch {
      simulation.checker.violation("the snapshot of the state cannot be restored: \(error)")
    }
    var paths = ["jobs", "jobs/statuses", "allocations", "evaluations", "deployments", "services"]
    state.forEachJob { if $0.specification.parentID.isEmpty { paths.append("job/\($0.key.id)/scale") } }
    return paths.allSatisfy { answers("GET", "/v1/" + $0) }
  }

  // MARK: Checks at the end

  private func clusterDefect() -> String? {
    simulation.defect(of: "global") ?? simulation.registrationDefect(of: clients, region: "global")
  }

  /// Nil when the machines run what the servers want, and the servers want what the jobs say.
  private func workDefect() -> String? {
    guard let state = simulation.leaderState else { return "no leader" }
    for agent in clients {
      for id in agent.tasks.sorted() where state.allocation(id.allocation)?.clientStatus != .running {
        return
          "\(agent.plan.name) runs \(id), which is \(state.allocation(id.allocation)?.clientStatus.rawValue ?? "gone")"
      }
      for id in agent.tasks.sorted() where state.allocation(id.allocation)?.isTerminal == true {
        return "\(agent.plan.name) still runs \(id)"
      }
    }
    var keys: [JobKey] = []
    state.forEachJob { keys.append($0.key) }
    return keys.lazy.compactMap(defect).first
  }

  private func defect(of key: JobKey) -> String? {
    guard let state = simulation.leaderState, let job = state.job(key) else { return "\(key.id) is unknown" }
    let live = state.allocations(of: key).filter { !$0.isTerminal }
    if job.isStopped { return live.first.map { "\(key.id) is stopped, but \($0.id) is not" } }
    // A periodic job has a child under way at most times.
    if job.type.runsToCompletion {
      let isLate = { (one: Allocation) in self.simulation.moment(self.clients[0]).wall - one.createTime > .seconds(30) }
      return live.first(where: isLate).map { "\(key.id) does not finish \($0.id), which is \($0.clientStatus)" }
    }
    for one in live {
      let main = one.group?.tasks.first?.name ?? ""
      guard one.clientStatus == .running,
        clients.contains(where: { $0.tasks.contains(TaskID(allocation: one.id, task: main)) })
      else { return "\(key.id) has \(one.id) \(one.clientStatus) without its task" }
    }
    if let deployment = state.latestDeployment(of: key), deployment.jobVersion == job.version,
      deployment.jobCreateIndex == job.createIndex, deployment.status != .successful, deployment.status != .cancelled
    {
      // These wait for an operator, with any mix of versions.
      return deployment.status == .failed || deployment.waitsForPromotion ? nil : "\(key.id) is still being deployed"
    }
    // What has failed on a node is not replaced there.
    if job.type.runsEverywhere {
      return Set(live.map(\.nodeID)).count == live.count ? nil : "\(key.id) runs twice on one node"
    }
    let wanted = job.specification.groups.reduce(0) { $0 + $1.count }
    let names = live.map(\.name).sorted()
    return names.count == wanted && Set(names).count == wanted ? nil : "\(key.id) runs \(names) instead of \(wanted)"
  }

  /// Stops all jobs but the bystander. Nil when none is left to stop.
  private func stopAll(purges: Bool) -> String? {
    guard let state = simulation.leaderState else { return "no leader" }
    var left: [String] = []
    state.forEachJob { if $0.key != Self.bystander, purges || !$0.isStopped { left.append($0.key.id) } }
    for id in left { callers.send("DELETE", "/v1/job/\(id)?purge=\(purges)") }
    return left.first.map { "\($0) is still there" }
  }

  /// What a machine or the catalogue still has of any job but the bystander.
  private func leftover() -> String? {
    guard let state = simulation.leaderState else { return "no leader" }
    let kept = Set(state.allocations(of: Self.bystander).map(\.id))
    for agent in clients {
      let held = agent.tasks.map(\.allocation) + agent.disk.allocations.keys
      if let id = held.filter({ !kept.contains($0) }).min() { return "\(agent.plan.name) still has \(id)" }
    }
    var listed: [AllocationID] = []
    state.forEachAllocation { listed.append($0.id) }
    if let id = listed.first(where: { !kept.contains($0) }) { return "the servers still have \(id)" }
    if let service = state.services.first(where: { $0.jobID != Self.bystander.id }) {
      return "the catalogue still has \(service.key)"
    }
    return defect(of: Self.bystander)
  }
}
