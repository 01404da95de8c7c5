import ACL
import Base
import Scheduler
import State
import Wire
import Workload

/// The next step in spreading a group's instances over the hosts. An instance moves only while all are healthy, and
/// only if a trial shows that the scheduler would put it on a host which then has fewer than its own had.
enum SpreadPlan {
  case move(Allocation, String)
  /// An instance is starting or stopping.
  case wait(String)
  /// Nothing is left to do; the text says where the instances are.
  case spread(String)
  case refused(String)

  init(_ group: JobGroup, of job: Job, _ snapshot: PlannerSnapshot) {
    let state = snapshot.state
    let all = state.allocations(of: job.key).filter { $0.groupName == group.name }
    let live = all.filter { !$0.isTerminal }.sorted { ($0.name, $0.id) < ($1.name, $1.id) }
    let label = all.first?.label ?? job.key.label
    let byHost = Dictionary(grouping: live, by: \.nodeID)
    let hosts = Set(live.map(\.nodeName)).sorted().joined(separator: ", ")
    if job.isStopped || group.count < 2 || all.contains(where: \.mayEnd) {
      self = .spread("\(label) has nothing to spread.")
    } else if live.contains(where: { $0.isOnItsWayOut || ($0.isExpectedToServe && !$0.isServing) }) {
      self = .wait("Waiting for \(label) to be healthy.")
    } else if state.latestDeployment(of: job.key)?.status.isFinal == false {
      self = .refused("\(label) is not spread, because a deployment is under way.")
    } else if live.count(where: \.isServing) < group.count {
      let healthy = live.count(where: \.isServing)
      self = .refused("\(label) is not spread, because only \(healthy) of \(group.count) instances are healthy.")
    } else if let (allocation, node) = Self.move(among: live, of: job, snapshot) {
      let name = state.node(NodeID(node))?.name ?? "another host"
      self = .move(allocation, "Moving \(allocation.name) from \(allocation.nodeName) to \(name).")
    } else if byHost.count > 1 {
      self = .spread("\(label) runs on \(hosts).")
    } else {
      self = .refused("\(label) stays on \(hosts): \(Self.obstacle(to: live[0], of: job, snapshot)).")
    }
  }

  /// An instance of the fullest host, and the emptier host to which it would go.
  private static func move(among live: [Allocation], of job: Job, _ snapshot: PlannerSnapshot) -> (
    Allocation, RecordID<NodeProfile>
  )? {
    let counts = Dictionary(grouping: live, by: \.nodeID).mapValues(\.count)
    guard let most = counts.values.max(), most > 1, let allocation = live.last(where: { counts[$0.nodeID] == most }),
      allocation.group?.tieToHost == nil
    else { return nil }
    var trial = MoveTrial(snapshot)
    guard case .placed(let node) = trial.move(allocation, of: job), counts[node, default: 0] + 1 < most else {
      return nil
    }
    return (allocation, node)
  }

  private static func obstacle(to allocation: Allocation, of job: Job, _ snapshot: PlannerSnapshot) -> String {
    if let tie = allocation.group?.tieToHost { return "\(tie) is there" }
    var trial = MoveTrial(snapshot, without: allocation.nodeID)
    if case .unplaced(let reason) = trial.move(allocation, of: job) { return reason }
    return "its affinity, spread or sticky disk prefers that host"
  }
}

extension SpreadPlan {
  private struct Reply: Record {
    /// `moving`, `waiting`, `spread` or `refused`.
    var status = ""
    var lines: [String] = []

    mutating func declare(_ field: inout Fields) {
      field("Status", &status)
      field("Lines", &lines, .neverNil)
    }
  }

  /// `Nomadd.SpreadJob`: takes one step. The caller repeats it while the reply's status is `moving` or `waiting`.
  static func serve(_ server: inout ServerMachine, _ request: borrowing AuthorizedRequest, _ effects: inout Effects)
    throws
  {
    let query = StateQuery(request, server.core)
    let key = try query.jobKey()
    try query.require(.allocations)
    if server.core.deferIfWritePending(request, until: [.job(key)], &effects) { return }
    guard let job = query.state.job(key) else { throw RequestError.coded(404, "job not found") }
    guard job.type == .service else { throw RequestError.invalid("only the instances of a service job can be spread") }
    let snapshot = PlannerSnapshot(query.state, server.planning.currentFleet(query.state))
    var reply = Reply(status: "spread")
    for group in job.groups {
      switch SpreadPlan(group, of: job, snapshot) {
      case .move(let allocation, let text):
        Evacuation.migrate([allocation], Trigger.allocationStop, &server.core, &effects)
        return server.core.respond(request.caller, &effects, with: Reply(status: "moving", lines: [text]))
      case .wait(let text):
        return server.core.respond(request.caller, &effects, with: Reply(status: "waiting", lines: [text]))
      case .spread(let text): reply.lines.append(text)
      case .refused(let text): reply = Reply(status: "refused", lines: reply.lines + [text])
      }
    }
    server.core.respond(request.caller, &effects, with: reply)
  }

  /// The overview's notes on jobs that one host's failure would take down, and that `nomad job spread` can help. To
  /// bound the work, it tries only the first jobs, on the first nodes.
  static func notes(in state: StateStore, rights: Rights) -> [String] {
    guard state.nodeCount > 1 else { return [] }
    var crowded: [(job: Job, group: JobGroup, node: RecordID<NodeProfile>)] = []
    state.forEachJob { job in
      guard crowded.count < 32, job.type == .service, !job.isStopped,
        rights.allows(.readJob, in: job.key.namespace)
      else { return }
      for group in job.groups where group.count > 1 && group.tieToHost == nil {
        var nodes: Set<RecordID<NodeProfile>?> = []
        state.forEachAllocation(of: job.key) {
          if !$0.isTerminal, $0.groupName == group.name { nodes.insert($0.nodeID) }
        }
        if nodes.count == 1, case let node?? = nodes.first { crowded.append((job, group, node)) }
      }
    }
    guard !crowded.isEmpty else { return [] }
    var fleet = Fleet()
    state.forEachNode {
      if fleet.count < 32, $0.status == Node.ready, $0.eligibility != Node.ineligible {
        fleet.refresh($0.id, from: state)
      }
    }
    for one in crowded { fleet.refresh(NodeID(one.node), from: state) }
    let snapshot = PlannerSnapshot(state, fleet)
    let notes: [String] = crowded.compactMap { job, group, _ in
      guard case .move(let allocation, _) = SpreadPlan(group, of: job, snapshot) else { return nil }
      let scope = job.key.namespace == "default" ? "" : "-namespace=\(job.key.namespace) "
      return "\(allocation.label): all \(group.count) instances run on \(allocation.nodeName), although another host "
        + "has room. Run 'nomad job spread \(scope)\(job.key.id.forShell)'."
    }
    return Array(notes.prefix(5))
  }
}
