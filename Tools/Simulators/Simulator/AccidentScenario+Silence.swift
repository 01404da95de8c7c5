import Base
import Client
import State
import Wire
import Workload

/// A cluster that nobody attends to: its clients fall silent, and a group replaces its servers. No task may stop unless
/// another has replaced it.
extension AccidentScenario {
  private enum Silence: CaseIterable {
    /// All clients are cut off for less than the leader's patience, perhaps while the servers restart.
    case short
    /// All clients are cut off for so long that they count as down.
    case long
    /// One client is cut off until it counts as down.
    case single
    /// A firewall drops what arrives at the leader.
    case deafLeader
  }

  func leaveAlone() {
    simulation.runJob("everywhere", type: "system", tasks: [.main], at: simulation.draw(from: servers))
    simulation.runJob("anywhere", type: "service", tasks: [.main], group: #""Count": 2,"#, at: leader)
    guard demandInstances() else { return }
    let silence: Silence = plantedBug == .leaderNeverDoubts ? .short : simulation.draw(from: Silence.allCases)
    configuration += ", silence \(silence)"
    var before: [Set<TaskID>] = clients.map(\.tasks)
    guard endure(silence), demandRecovery("the silence has ended"), demandInstances() else { return }
    if silence == .single {
      // The other client has room for the service, but not for the system job.
      before[0] = before[0].filter { leader?.server?.state.allocation($0.allocation)?.jobKey.id == "everywhere" }
    }
    if silence == .long {
      // The client that returns first may get the successors of the other's instances.
      before = before.map { $0.filter { !hasSuccessorElsewhere($0.allocation) } }
    }
    // A group needs servers that can spare one, and user data that lets a new one in.
    if servers.count > 1, stranger == nil, !isSecure || usesSecret { runGroup() }
    guard !zip(before, clients).allSatisfy({ $0.isSubset(of: $1.tasks) }) else { return }
    simulation.checker.violation("an instance was stopped without a replacement or an order")
  }

  private func hasSuccessorElsewhere(_ id: AllocationID) -> Bool {
    guard let state = leader?.server?.state, let former = state.allocation(id) else { return false }
    return state.allocations(of: former.jobKey).contains {
      $0.name == former.name && $0.createIndex > former.createIndex && $0.nodeID != former.nodeID
        && $0.clientStatus == .running && former.job?.type == .service
    }
  }

  /// Demands that each client runs the system job, and that the service has its two instances.
  private func demandInstances() -> Bool {
    simulation.demand("all instances run", within: .seconds(90), step: .milliseconds(250)) {
      guard let state = leader?.server?.state else { return "no leader" }
      var running = 0
      state.forEachAllocation { if $0.clientStatus == .running, $0.desiredStatus == .run { running += 1 } }
      let tasks: Int = clients.map(\.taskCount).reduce(0, +)
      return running == clients.count + 2 && tasks == running ? nil : "\(running) are reported, and \(tasks) run"
    }
  }

  private func endure(_ silence: Silence) -> Bool {
    func statuses() -> [String?] { clients.map { leader?.status(ofNode: $0.nodeID) } }
    func pass(upTo limit: Interval) -> Bool {
      let isHarmed = simulation.run(for: simulation.random.interval(limit / 2, limit), step: .seconds(1)) {
        statuses().contains(Node.down)
      }
      if isHarmed { simulation.checker.violation("a client counts as down, although all fell silent together") }
      return simulation.checker.violations.isEmpty
    }
    defer { simulation.heal() }
    switch silence {
    case .short:
      simulation.isolate(Set(clients.map(\.number)))
      if happens("restarting servers", 0.5) {
        for server in servers { simulation.restart(server, within: .seconds(2)) }
      }
      return pass(upTo: .minutes(4))
    case .long:
      simulation.isolate(Set(clients.map(\.number)))
      return simulation.demand("all clients count as down", within: .minutes(7), step: .seconds(1)) {
        statuses().allSatisfy { $0 == Node.down } ? nil : "they are \(statuses())"
      } && linger()
    case .single:
      simulation.isolate([clients[0].number])
      return simulation.demand("the client counts as down", within: .seconds(90), step: .seconds(1)) {
        statuses() == [Node.down, Node.ready] ? nil : "they are \(statuses())"
      } && linger()
    case .deafLeader:
      guard let deaf = leader else { return false }
      deaf.dropsIncoming = true
      defer { deaf.dropsIncoming = false }
      guard let other = servers.first(where: { $0 !== deaf }) else { return pass(upTo: .minutes(2)) }
      return simulation.demand("another server leads", within: .seconds(25), step: .milliseconds(500)) {
        other.server?.region.raft.leader.map { $0.address != "\(deaf.plan.rpcAddress)" } == true ? nil : "none does"
      } && pass(upTo: .minutes(2))
    }
  }

  /// Gives the scheduler time to mark the allocations of a client that is down as lost.
  private func linger() -> Bool {
    simulation.run(until: simulation.now + .seconds(5))
    return simulation.checker.violations.isEmpty
  }
}
