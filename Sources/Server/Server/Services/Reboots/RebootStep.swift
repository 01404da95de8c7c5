import Base
import State
import Wire
import Workload

/// Decides the next step of a run from its record and the state. It changes nothing, and may be repeated.
struct RebootStep {
  /// What only the current leader knows. A new one begins its waits anew.
  struct Observed {
    /// Since the run last made progress.
    var waited = Interval.zero
    /// For how long `isSteady` has been true.
    var steady = Interval.zero
    /// Why the current host has refused to reboot.
    var refusal: String?
    var volumeActivities: [VolumeActivity] = []
  }

  /// The record as it should be now.
  private(set) var run: RebootRun
  private(set) var migrations: [Allocation] = []
  /// The host is back, and everything on it is healthy.
  private(set) var isSteady = false
  /// The stored record says that the host reboots, and the servers can still do without it.
  private(set) var mayOrder = false

  private let snapshot: PlannerSnapshot
  private let servers: RebootServers
  private let observed: Observed
  private var state: StateStore { snapshot.state }

  /// Precondition: the run's status is `running`.
  init(_ run: RebootRun, _ snapshot: PlannerSnapshot, _ servers: RebootServers, _ observed: Observed, at now: WallTime)
  {
    self.run = run
    self.snapshot = snapshot
    self.servers = servers
    self.observed = observed
    // No wait is this long, so the record comes from a backup, or the cluster was down. Nobody expects a reboot now.
    if now > run.updatedAt + run.timeout + .hours(1) {
      stop("The servers have not worked on it for more than an hour")
    } else if let turn = run.turn {
      continueTurn(turn)
    } else if let next = nextHost {
      beginTurn(next, at: now)
    } else {
      spread(at: now)
    }
  }

  /// The node whose eligibility must change, and whether it becomes eligible. It is closed only while the run moves
  /// work away from it or waits for its boot.
  static func eligibility(for run: RebootRun, in state: StateStore) -> (node: Node, isEligible: Bool)? {
    guard let host = run.turn.map({ run.hosts[$0] }), let node = (try? NodeID(host.id)).flatMap(state.node) else {
      return nil
    }
    // A drain before the boot is the operator's.
    if node.isDraining, host.phase != .returning { return nil }
    let isEligible = host.wasEligible && (run.status != .running || host.phase == .returning)
    guard isEligible != (node.eligibility != Node.ineligible), host.wasEligible || run.status == .running else {
      return nil
    }
    return (node, isEligible)
  }

  private func node(_ position: Int) -> Node? { (try? NodeID(run.hosts[position].id)).flatMap(state.node) }

  /// The leader's host comes last, whichever that is by now.
  private var nextHost: Int? {
    let waiting = run.hosts.indices.filter { run.hosts[$0].phase == .waiting }
    return waiting.first { node($0).map(servers.on)?.contains(where: \.isLeader) != true } ?? waiting.first
  }

  private mutating func stop(_ reason: String) {
    run.status = .stopped
    run.text = reason + "."
  }

  private mutating func wait(_ text: String, orStop reason: String) {
    guard observed.waited >= run.timeout else { return run.text = text + "." }
    stop("After \(GoDuration.text(run.timeout)), \(reason)")
  }

  // MARK: One host

  private mutating func beginTurn(_ turn: Int, at now: WallTime) {
    let name = run.hosts[turn].name
    guard let node = node(turn) else { return stop("\(name) is no longer a host of the cluster") }
    if let reason = RebootPlan.inability(of: node).map({ "\(name) \($0)" }) ?? servers.obstacle(toRebooting: node) {
      return wait("Waiting, because \(reason)", orStop: reason)
    }
    if let work = Turns(state, observed.volumeActivities).awaited(byRebootOf: node.id) {
      return wait("Waiting for \(work)", orStop: "\(work) has not ended, so \(name) was not rebooted")
    }
    let mirrors = MirrorSet.all(in: state).filter { $0.primary == node.id || $0.second == node.id }
    if let job = mirrors.first(where: \.isCatchingUp)?.job.label {
      return wait(
        "Waiting for the mirror of \(job) to catch up",
        orStop: "the mirror of \(job) has not caught up, so \(name) was not rebooted")
    }
    run.hosts[turn].mirrors = mirrors.filter(\.mirror.isEqual).map(\.id)
    run.hosts[turn].phase = .moving
    run.hosts[turn].beganAt = now
    run.hosts[turn].bootID = node.bootID
    run.hosts[turn].wasEligible = node.eligibility != Node.ineligible
    run.hosts[turn].voters = servers.on(node).filter(\.isVoter).map(\.name)
    run.affected = []
    run.text = "\(name) takes no new work."
    noteGroups(on: node, turn)
  }

  private mutating func continueTurn(_ turn: Int) {
    let host = run.hosts[turn]
    guard let node = node(turn) else { return stop("\(host.name) is no longer a host of the cluster") }
    if host.phase == .returning { return awaitHealth(of: node, turn) }
    if node.bootID != host.bootID, !node.bootID.isEmpty {
      run.hosts[turn].phase = .returning
      run.text = "\(host.name) has booted."
    } else if host.phase == .moving {
      evacuate(node, turn)
    } else if let refusal = observed.refusal {
      stop("\(host.name) could not reboot: \(refusal)")
    } else if let reason = servers.obstacle(toOrdering: node) {
      // A server has failed since the decision, which may have been another leader's.
      wait("Waiting, because \(reason)", orStop: reason)
    } else {
      mayOrder = true
      wait("Rebooting \(host.name)", orStop: "\(host.name) has not come back from its reboot")
    }
  }

  /// Remembers what must serve again before the next host has its turn. What was broken before holds nothing up.
  private mutating func noteGroups(on node: Node, _ turn: Int) {
    for allocation in state.allocations(on: node.id).sorted(by: { $0.id < $1.id }) where !allocation.isTerminal {
      for (_, task) in allocation.taskStates() where !task.startedAt.isZero {
        run.hosts[turn].lastStart = max(run.hosts[turn].lastStart, task.startedAt.wall)
      }
      guard !allocation.runsToEnd, !run.affected.contains(where: { $0.has(allocation) }) else { continue }
      var group = RebootRun.Group(job: allocation.jobKey, name: allocation.groupName)
      group.count = members(of: group, node).count { $0.isExpectedToServe || $0.isDone }
      run.affected.append(group)
    }
  }

  private mutating func evacuate(_ node: Node, _ turn: Int) {
    guard node.status == Node.ready else {
      return wait("Waiting for \(node.name), which is \(node.status)", orStop: "\(node.name) is still \(node.status)")
    }
    guard node.eligibility == Node.ineligible else { return }
    noteGroups(on: node, turn)
    if let job = firstLacking(node, startedAfter: nil) {
      return wait(
        "Waiting for \(job) to be healthy",
        orStop: "\(job) has fewer healthy instances than before, so \(node.name) was not rebooted")
    }
    if let set = MirrorSet.all(in: state).first(where: { $0.primary == node.id && $0.isProtected(in: state) }) {
      return wait("Switching \(set.job.label) to its mirror", orStop: "\(set.job.label) has not switched to its mirror")
    }
    let groups = Evacuation(of: node.id, snapshot).groups
    let moving = groups.filter { !$0.movable.isEmpty }
    if !moving.isEmpty {
      migrations = moving.flatMap(\.nextBatch)
      for first in moving.map(\.first) where !run.moved.contains(where: { $0.has(first) }) {
        run.moved.append(RebootRun.Group(job: first.jobKey, name: first.groupName, count: first.group?.count ?? 0))
      }
      run.text = "Moving \(moving.map(\.first.label).prefix(20).joined(separator: ", ")) away from \(node.name)."
    } else if let work = groups.first(where: \.first.runsToEnd), observed.waited < run.timeout {
      run.text = "Waiting for \(work.first.label) to finish on \(node.name)."
    } else if let reason = servers.obstacle(toRebooting: node) {
      wait("Waiting, because \(reason)", orStop: reason)
    } else {
      run.hosts[turn].phase = .rebooting
      run.text = "Rebooting \(node.name)."
    }
  }

  private mutating func awaitHealth(of node: Node, _ turn: Int) {
    let host = run.hosts[turn]
    let missing: String? =
      if node.status != Node.ready || node.isDraining || Self.eligibility(for: run, in: state) != nil {
        "the host"
      } else if let name = host.voters.first(where: { name in
        !servers.all.contains { $0.name == name && $0.isVoter && $0.isHealthy }
      }) {
        "the server \(name)"
      } else if let set = MirrorSet.all(in: state).first(where: {
        host.mirrors.contains($0.id) && $0.mirror.isWanted && !$0.mirror.isEqual
      }) {
        "the mirror of \(set.job.label)"
      } else {
        firstLacking(node, startedAfter: host.lastStart)
      }
    if let missing {
      return wait(
        "\(host.name) is back; waiting for \(missing) to be healthy",
        orStop: "\(host.name) is back, but \(missing) is not healthy")
    }
    // Clients judge an allocation's health only once, so after a boot the leader keeps `min_healthy_time` itself.
    isSteady = true
    let times = state.allocations(on: node.id).filter { !$0.isTerminal && !$0.runsToEnd }.map {
      $0.group?.migrate?.minHealthyTime ?? .seconds(10)
    }
    guard observed.steady >= min(times.max() ?? .zero, run.timeout) else { return }
    run.hosts[turn].phase = .done
    run.affected = []
    run.text = "\(host.name) is rebooted and healthy."
  }

  /// For a system job, only the instances on the node count.
  private func members(of group: RebootRun.Group, _ node: Node) -> [Allocation] {
    let isLocal = state.job(group.job)?.type.runsEverywhere == true
    return (isLocal ? state.allocations(on: node.id) : state.allocations(of: group.job)).filter(group.has)
  }

  /// The first job that has an instance on its way out, or fewer serving ones than before. Until a rebooted node
  /// reports, its allocations read as running, so there only those count that have a task which started after `start`.
  private func firstLacking(_ node: Node, startedAfter start: WallTime?) -> String? {
    func isCurrent(_ allocation: Allocation) -> Bool {
      guard let start, allocation.nodeID == node.id.record else { return true }
      return allocation.taskStates().values.contains { $0.state == .running && $0.startedAt.wall > start }
    }
    return run.affected.first { group in
      guard let job = state.job(group.job), !job.isStopped, let now = job.specification.group(group.name) else {
        return false
      }
      let all = members(of: group, node)
      let serving = all.count { $0.isDone || ($0.isServing && isCurrent($0)) }
      return serving < min(group.count, now.count) || all.contains { $0.nodeID == node.id.record && $0.isOnItsWayOut }
    }?.job.label
  }

  // MARK: The end

  private mutating func spread(at now: WallTime) {
    while let group = run.moved.first {
      guard let job = state.job(group.job), let definition = job.specification.group(group.name) else {
        run.moved.removeFirst()
        continue
      }
      switch SpreadPlan(definition, of: job, snapshot) {
      case .move(let allocation, _) where group.count > 0:
        migrations = [allocation]
        run.moved[0].count -= 1
        return run.text = "Spreading \(allocation.label)."
      case .wait where observed.waited < run.timeout: return run.text = "Spreading \(group.job.label)."
      case .spread: break
      case .move, .wait: remark("\(group.job.label) has not come to rest; 'nomad status' says why.")
      case .refused(let reason): remark(reason)
      }
      run.moved.removeFirst()
    }
    let names = run.hosts.count > 5 ? "\(run.hosts.count) hosts" : run.hosts.map(\.name).joined(separator: ", ")
    run.end(as: .complete, "Rebooted \(names).", at: now)
  }

  private mutating func remark(_ text: String) {
    if run.remarks.count < 20 { run.remarks.append(text) }
  }
}
