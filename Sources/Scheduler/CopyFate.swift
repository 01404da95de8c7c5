import Base
import Workload

/// The classification of an allocation, before counts and updates are considered.
enum CopyFate {
  /// No longer relevant: stopped, or finished and due to be recreated.
  case gone
  /// A batch allocation that has done its work; its name stays taken.
  case done
  /// It runs, or will soon.
  case steady
  /// Marked for migration.
  case moves
  /// It was marked to end; its name stays taken.
  case ends
  /// Its node is gone, and the allocation with it.
  case lost
  /// The same, but told to stop before.
  case lostWhileStopping
  /// Its client may still run it, and will end it by itself; a replacement comes after that.
  case lostForLater(WallTime)
  /// Its node is disconnected; it may come back.
  case disconnects
  /// Disconnected since that time.
  case away(since: WallTime)
  /// Its client has reconnected.
  case returned
  /// It has failed; the name stays taken, nothing else happens.
  case failed
  /// It has failed and gets another attempt now.
  case due(delay: Interval)
  /// It gets another attempt at that time.
  case dueLater(WallTime)
}

/// Finds the fate of each allocation of a job that has a fixed number of allocations.
struct FateFinder {
  let job: Job
  let now: WallTime
  let evaluation: Evaluation
  /// The job's deployment, if it is about this version.
  let deployment: Deployment?
  let status: (Allocation) -> NodeProfile.Status?
  let isPending: (EvaluationID) -> Bool
  /// Allocations that have a live replacement.
  let succeeded: Set<AllocationID>
  let changes: VersionChanges

  /// Attempts due within this window are made immediately.
  static let patience = Interval.seconds(1)
  /// Clients need at least that long to end an allocation.
  static let shortestKill = Interval.seconds(5)

  init<Snapshot: SchedulerSnapshot>(
    _ job: Job, _ copies: [Allocation], _ deployment: Deployment?, _ draft: PlanDraft<Snapshot>
  ) {
    self.job = job
    self.deployment = deployment
    now = draft.now
    evaluation = draft.plan.evaluation
    let snapshot = draft.snapshot
    let fleet = draft.fleet.fleet
    status = { copy in copy.nodeID.flatMap(fleet.place(of:)).map { fleet.statuses[$0] } }
    isPending = { id in snapshot.evaluation(id)?.status == .pending }
    succeeded = Set(copies.filter { !$0.isTerminal }.compactMap(\.previousAllocation))
    changes = VersionChanges(to: job, from: copies)
  }

  var activeDeployment: Deployment? { deployment?.status.isFinal == false ? deployment : nil }

  func fate(of copy: Allocation) -> CopyFate {
    let status = status(copy)
    let isAway = status == nil || status == .down || status == .disconnected
    if copy.desiredStatus != .run { return fate(ofStopped: copy, isLost: status == nil || status == .down) }
    switch copy.clientStatus {
    case .unknown: return fate(ofUnknown: copy)
    case .complete: return job.type.ends ? (runsCurrentVersion(copy) ? .done : .gone) : .gone
    case .failed: return fate(ofFailed: copy)
    case .lost: return .gone
    case .pending, .running: break
    }
    if isAway { return fate(ofAway: copy, isDown: status != .disconnected) }
    if copy.wasUnknown { return .returned }
    guard copy.transition.migrates == true else { return .steady }
    return copy.transition.isNotReplaced == true ? .ends : .moves
  }

  func runsCurrentVersion(_ copy: Allocation) -> Bool {
    copy.job?.version == job.version && copy.job?.createIndex == job.createIndex
  }

  private func fate(ofStopped copy: Allocation, isLost: Bool) -> CopyFate {
    if isLost, !copy.clientStatus.hasEnded { return .lostWhileStopping }
    if copy.clientStatus == .lost, let followUp = copy.followUpEvaluation, !succeeded.contains(copy.id) {
      // Its replacement comes with the evaluation that was made for it.
      return followUp == evaluation.id ? .due(delay: .zero) : isPending(followUp) ? .failed : .gone
    }
    return isDone(copy) ? .done : .gone
  }

  /// It was ended for good at the deadline of a drain.
  func isDone(_ copy: Allocation) -> Bool { copy.transition.isNotReplaced == true && runsCurrentVersion(copy) }

  private func fate(ofAway copy: Allocation, isDown: Bool) -> CopyFate {
    guard let strategy = copy.group?.disconnect else { return .lost }
    if let time = strategy.stopOnClientAfter {
      return .lostForLater(now + time + max(copy.group?.longestKillTimeout ?? .zero, Self.shortestKill))
    }
    let mayReturn = strategy.lostAfter > .zero && copy.clientStatus == .running && !(isDown && strategy.replaces)
    return mayReturn ? .disconnects : .lost
  }

  private func fate(ofUnknown copy: Allocation) -> CopyFate {
    guard let strategy = copy.group?.disconnect, let since = copy.statusChanges.last?.time.wall else { return .lost }
    return strategy.replaces && now >= since + strategy.lostAfter ? .lost : .away(since: since)
  }

  private func fate(ofFailed copy: Allocation) -> CopyFate {
    if succeeded.contains(copy.id) { return .gone }
    if !runsCurrentVersion(copy), job.type.ends { return .gone }
    guard let policy = copy.group?.reschedulePolicy else { return .failed }
    if copy.transition.forcesReschedule == true { return .due(delay: .zero) }
    if let deployment = activeDeployment, copy.deploymentID == deployment.id, copy.transition.reschedules != true {
      return .failed
    }
    guard let attempt = RescheduleRules(policy: policy).next(after: copy) else { return .failed }
    return attempt.due <= now + Self.patience ? .due(delay: attempt.delay) : .dueLater(attempt.due)
  }
}

extension FateFinder {
  /// How many allocations of a group may be replaced now. `present` are the live ones, `placing` those that this pass
  /// adds.
  func pace(of group: JobGroup, _ present: [Allocation], placing: Int) -> Int {
    guard !job.type.ends, let limit = group.update?.maxParallel, limit > 0 else { return .max }
    guard let deployment, deployment.status != .successful else { return max(0, limit - placing) }
    guard deployment.status == .running else { return 0 }
    let part = present.filter { $0.deploymentID == deployment.id && !$0.isTerminal }
    if part.contains(where: { $0.health?.isHealthy == false }) { return 0 }
    return max(0, limit - placing - part.count { $0.health?.isHealthy != true })
  }
}

extension Allocation {
  /// The servers said `unknown`, and the client has reported since.
  var wasUnknown: Bool { clientStatus != .unknown && statusChanges.last?.value == ClientStatus.unknown.rawValue }
}
