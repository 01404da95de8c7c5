import Base
import Workload

/// The classification of an allocation, before counts and updates are considered.
enum AllocationFate {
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
    _ job: Job, _ allocations: [Allocation], _ deployment: Deployment?, _ draft: PlanDraft<Snapshot>
  ) {
    self.job = job
    self.deployment = deployment
    now = draft.now
    evaluation = draft.plan.evaluation
    let snapshot = draft.snapshot
    let fleet = draft.fleet.fleet
    status = { allocation in allocation.nodeID.flatMap(fleet.place(of:)).map { fleet.statuses[$0] } }
    isPending = { id in snapshot.evaluation(id)?.status == .pending }
    succeeded = Set(allocations.filter { !$0.isTerminal }.compactMap(\.previousAllocation))
    changes = VersionChanges(to: job, from: allocations)
  }

  var activeDeployment: Deployment? { deployment?.status.isFinal == false ? deployment : nil }

  func fate(of allocation: Allocation) -> AllocationFate {
    let status = status(allocation)
    let isAway = status == nil || status == .down || status == .disconnected
    if allocation.desiredStatus != .run { return fate(ofStopped: allocation, isLost: status == nil || status == .down) }
    switch allocation.clientStatus {
    case .unknown: return fate(ofUnknown: allocation)
    case .complete: return job.type.ends ? (runsCurrentVersion(allocation) ? .done : .gone) : .gone
    case .failed: return fate(ofFailed: allocation)
    case .lost: return .gone
    case .pending, .running: break
    }
    if isAway { return fate(ofAway: allocation, isDown: status != .disconnected) }
    if allocation.wasUnknown { return .returned }
    guard allocation.transition.migrates == true else { return .steady }
    return allocation.transition.isNotReplaced == true ? .ends : .moves
  }

  func runsCurrentVersion(_ allocation: Allocation) -> Bool {
    allocation.job?.version == job.version && allocation.job?.createIndex == job.createIndex
  }

  private func fate(ofStopped allocation: Allocation, isLost: Bool) -> AllocationFate {
    if isLost, !allocation.clientStatus.hasEnded { return .lostWhileStopping }
    if allocation.clientStatus == .lost, let followUp = allocation.followUpEvaluation,
      !succeeded.contains(allocation.id)
    {
      // Its replacement comes with the evaluation that was made for it.
      return followUp == evaluation.id ? .due(delay: .zero) : isPending(followUp) ? .failed : .gone
    }
    return isDone(allocation) ? .done : .gone
  }

  /// It was ended for good at the deadline of a drain.
  func isDone(_ allocation: Allocation) -> Bool {
    allocation.transition.isNotReplaced == true && runsCurrentVersion(allocation)
  }

  private func fate(ofAway allocation: Allocation, isDown: Bool) -> AllocationFate {
    guard let strategy = allocation.group?.disconnect else { return .lost }
    if let time = strategy.stopOnClientAfter {
      return .lostForLater(now + time + max(allocation.group?.longestKillTimeout ?? .zero, Self.shortestKill))
    }
    let mayReturn = strategy.lostAfter > .zero && allocation.clientStatus == .running && !(isDown && strategy.replaces)
    return mayReturn ? .disconnects : .lost
  }

  private func fate(ofUnknown allocation: Allocation) -> AllocationFate {
    guard let strategy = allocation.group?.disconnect, let since = allocation.statusChanges.last?.time.wall else {
      return .lost
    }
    return strategy.replaces && now >= since + strategy.lostAfter ? .lost : .away(since: since)
  }

  private func fate(ofFailed allocation: Allocation) -> AllocationFate {
    if succeeded.contains(allocation.id) { return .gone }
    if !runsCurrentVersion(allocation), job.type.ends { return .gone }
    guard let policy = allocation.group?.reschedulePolicy else { return .failed }
    if allocation.transition.forcesReschedule == true { return .due(delay: .zero) }
    if let deployment = activeDeployment, allocation.deploymentID == deployment.id,
      allocation.transition.reschedules != true
    {
      return .failed
    }
    // The version was given up, so its failures are not repeated.
    if let deployment, deployment.status == .failed, deployment.id == allocation.deploymentID,
      allocation.health?.isHealthy == false
    {
      return .failed
    }
    guard let attempt = RescheduleRules(policy: policy).next(after: allocation) else { return .failed }
    return attempt.due <= now + Self.patience ? .due(delay: attempt.delay) : .dueLater(attempt.due)
  }
}

extension FateFinder {
  /// How many allocations of a group may be replaced now. `present` are the live ones and the failed ones without a
  /// replacement, `placing` those that this pass adds.
  func pace(of group: JobGroup, _ present: [Allocation], placing: Int) -> Int {
    guard !job.type.ends, let limit = group.update?.maxParallel, limit > 0 else { return .max }
    guard let deployment, deployment.status != .successful else { return max(0, limit - placing) }
    guard deployment.status == .running else { return 0 }
    // Otherwise a version that crashes would replace the healthy allocations one after the other.
    if present.contains(where: { $0.deploymentID == deployment.id && $0.clientStatus == .failed }) { return 0 }
    let part = present.filter { $0.deploymentID == deployment.id && !$0.isTerminal }
    if part.contains(where: { $0.health?.isHealthy == false }) { return 0 }
    return max(0, limit - placing - part.count { $0.health?.isHealthy != true })
  }
}

extension Allocation {
  /// The servers said `unknown`, and the client has reported since.
  var wasUnknown: Bool { clientStatus != .unknown && statusChanges.last?.value == ClientStatus.unknown.rawValue }
}
