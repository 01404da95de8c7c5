import Base
import Workload

/// The classification of an allocation, before counts and updates are considered. An allocation that keeps its name,
/// such as `job.group[0]`, counts towards the group's `count`.
enum AllocationState {
  /// No longer relevant: stopped, or finished and due to be recreated.
  case gone
  /// An allocation of a batch job, or of a group that ends, that has completed; its name stays taken.
  case done
  /// Running or pending.
  case live
  /// Marked for migration.
  case migrating
  /// Marked to stop without a replacement; its name stays taken.
  case stopping
  /// A batch allocation that is marked to stop, and to be rescheduled at that time.
  case stoppingUntil(WallTime)
  /// Lost along with its node.
  case lost
  /// Lost after it was told to stop.
  case lostWhileStopping
  /// Lost, but its client may still be running it. It is replaced once the client must have stopped it.
  case lostReplaceLater(WallTime)
  /// The allocation's node has just disconnected and may reconnect.
  case disconnecting
  /// Disconnected since that time.
  case disconnected(since: WallTime)
  /// The allocation's client has reconnected.
  case reconnected
  /// Failed and not rescheduled; its name stays taken.
  case failed
  /// Failed; reschedule now.
  case rescheduleNow(delay: Interval)
  /// Failed; reschedule at that time.
  case rescheduleLater(WallTime)
}

/// Classifies a job's allocations.
struct AllocationClassifier {
  let job: Job
  /// The job's stored versions, in any order.
  let versions: [Job]
  let now: WallTime
  let evaluation: Evaluation
  /// The job's deployment, if it is for this version.
  let deployment: Deployment?
  /// The status of the allocation's node; nil if the node no longer exists.
  let status: (Allocation) -> NodeProfile.Status?
  /// Whether a follow-up evaluation is still to come. A follow-up that is due is covered by this pass, and may be
  /// canceled.
  let isFollowUpPending: (EvaluationID) -> Bool
  /// Allocations that have a live replacement.
  let replacedIDs: Set<AllocationID>
  let changes: VersionChanges
  let order: GroupOrder
  /// The allocations of a service job that have ended well. They count as the current version, whichever they ran.
  let doneIDs: Set<AllocationID>

  /// Attempts due within this window are made immediately.
  static let rescheduleWindow = Interval.seconds(1)
  /// The minimum time that a client needs to stop an allocation.
  static let killTimeoutMin = Interval.seconds(5)

  init<Snapshot: SchedulerSnapshot>(
    _ job: Job, _ allocations: [Allocation], _ deployment: Deployment?, _ draft: PlanDraft<Snapshot>
  ) {
    self.job = job
    self.deployment = deployment
    now = draft.now
    evaluation = draft.plan.evaluation
    let snapshot = draft.snapshot
    versions = snapshot.versions(of: job.key)
    let fleet = draft.fleet.fleet
    status = { allocation in allocation.nodeID.flatMap(fleet.slot(of:)).map { fleet.statuses[$0] } }
    isFollowUpPending = { [now, current = evaluation.id] id in
      id != current && snapshot.evaluation(id).map { $0.status == .pending && $0.waitUntil.wall > now } ?? false
    }
    replacedIDs = Set(allocations.filter { !$0.isTerminal }.compactMap(\.previousAllocation))
    changes = VersionChanges(to: job, from: allocations)
    order = job.specification.order
    doneIDs = Self.done(among: allocations, for: job, deployment)
  }

  var activeDeployment: Deployment? { deployment?.status.isFinal == false ? deployment : nil }

  func state(of allocation: Allocation) -> AllocationState {
    if doneIDs.contains(allocation.id) { return .done }
    let status = status(allocation)
    let isUnreachable = status == nil || status == .down || status == .disconnected
    if allocation.desiredStatus != .run {
      let isLost = (status == nil || status == .down) && !allocation.clientStatus.hasEnded
      return isLost ? .lostWhileStopping : state(ofStopped: allocation)
    }
    switch allocation.clientStatus {
    case .unknown where allocation.clientDescription == Reason.kept: break
    // An operator can stop an `unknown` allocation that is not replaced automatically, so the stop mark comes first.
    case .unknown: return state(ofMarked: allocation) ?? state(ofUnknown: allocation)
    case .complete: return job.type.runsToCompletion ? (runsCurrentVersion(allocation) ? .done : .gone) : .gone
    case .failed: return state(ofFailed: allocation)
    case .lost: return .gone
    case .pending, .running: break
    }
    if isUnreachable {
      let state = state(ofUnreachable: allocation, isDown: status != .disconnected)
      if case .disconnecting = state { return self.state(ofMarked: allocation) ?? state }
      return state
    }
    return state(ofMarked: allocation) ?? (allocation.wasUnknown ? .reconnected : .live)
  }

  func runsCurrentVersion(_ allocation: Allocation) -> Bool {
    (allocation.job?.version == job.version && allocation.job?.createIndex == job.createIndex)
      || doneIDs.contains(allocation.id)
  }

  /// Nil unless a drain or an operator has asked for the allocation to stop.
  private func state(ofMarked allocation: Allocation) -> AllocationState? {
    guard allocation.transition.migrates == true else { return nil }
    if allocation.transition.isNotReplaced == true { return .stopping }
    guard followsReschedulePolicy(allocation) else { return .migrating }
    return allocation.nextAttempt(at: now).map { .stoppingUntil($0.due) } ?? .stopping
  }

  /// Whether the allocation is stopped with `reschedule=true`, which for a batch job counts as a failure.
  private func followsReschedulePolicy(_ allocation: Allocation) -> Bool {
    job.type == .batch && allocation.transition.reschedules == true && runsCurrentVersion(allocation)
  }

  /// Whether an allocation that was told to stop still holds its name.
  func state(ofStopped allocation: Allocation) -> AllocationState {
    guard allocation.nextAllocation == nil else { return .gone }
    if followsReschedulePolicy(allocation) {
      guard let followUp = allocation.followUpEvaluation, let attempt = allocation.nextAttempt(at: now) else {
        return .done
      }
      // Here and below, `.failed` only keeps the name taken until the follow-up evaluation is due.
      return isFollowUpPending(followUp) ? .failed : .rescheduleNow(delay: attempt.delay)
    }
    if allocation.clientStatus == .lost, allocation.group?.disconnect?.stopOnClientAfter != nil,
      let followUp = allocation.followUpEvaluation
    {
      // The follow-up evaluation places the replacement.
      return followUp == evaluation.id ? .rescheduleNow(delay: .zero) : isFollowUpPending(followUp) ? .failed : .gone
    }
    // An allocation that was stopped at a drain deadline is not replaced.
    return allocation.transition.isNotReplaced == true && runsCurrentVersion(allocation) ? .done : .gone
  }

  private func state(ofUnreachable allocation: Allocation, isDown: Bool) -> AllocationState {
    guard let strategy = allocation.group?.disconnect else { return .lost }
    if let time = strategy.stopOnClientAfter {
      return .lostReplaceLater(now + time + max(allocation.group?.longestKillTimeout ?? .zero, Self.killTimeoutMin))
    }
    let mayReconnect =
      strategy.lostAfter > .zero && allocation.clientStatus == .running && !(isDown && strategy.replaces)
    return mayReconnect ? .disconnecting : .lost
  }

  private func state(ofUnknown allocation: Allocation) -> AllocationState {
    guard let strategy = allocation.group?.disconnect, let since = allocation.statusChanges.last?.time.wall else {
      return .lost
    }
    // If clock skew dated the disconnection in the future, only the follow-up evaluation signals the timeout.
    let isOver =
      since.isAhead(of: now) ? evaluation.triggeredBy == Trigger.disconnectTimeout : now >= since + strategy.lostAfter
    return strategy.replaces && isOver ? .lost : .disconnected(since: since)
  }

  /// Whether a failed allocation must wait for its deployment to mark it for rescheduling. An allocation that was
  /// healthy in a complete deployment does not wait: it would never be marked, and no progress deadline applies.
  /// The same holds while other groups take their turns, which a step can make arbitrarily long.
  func awaitsDeployment(_ allocation: Allocation) -> Bool {
    guard let deployment = activeDeployment, allocation.deploymentID == deployment.id else { return false }
    return allocation.health?.isHealthy != true || !(deployment.isComplete || deployment.hasHeldGroups)
  }

  private func state(ofFailed allocation: Allocation) -> AllocationState {
    if allocation.nextAllocation != nil || replacedIDs.contains(allocation.id) { return .gone }
    if !runsCurrentVersion(allocation), job.type.runsToCompletion { return .gone }
    guard let policy = allocation.group?.reschedulePolicy, policy.isEnabled, !allocation.isStep else { return .failed }
    if allocation.transition.forcesReschedule == true { return .rescheduleNow(delay: .zero) }
    if awaitsDeployment(allocation), allocation.transition.reschedules != true { return .failed }
    // The deployment failed, so its unhealthy allocations are not rescheduled.
    if let deployment, deployment.status == .failed, deployment.id == allocation.deploymentID,
      allocation.health?.isHealthy == false
    {
      return .failed
    }
    // If clock skew dated the failure in the future, the delay counts from the first pass that sees it.
    let isMisdated = allocation.endedAt.isAhead(of: now)
    let rules = RescheduleRules(policy: policy)
    guard let attempt = rules.next(after: allocation, at: isMisdated ? now : nil, now: now) else { return .failed }
    if isMisdated, let followUp = allocation.followUpEvaluation {
      return isFollowUpPending(followUp) ? .failed : .rescheduleNow(delay: attempt.delay)
    }
    return attempt.due <= now + Self.rescheduleWindow
      ? .rescheduleNow(delay: attempt.delay) : .rescheduleLater(attempt.due)
  }
}

extension AllocationClassifier {
  /// How many allocations of a group may be replaced now. `present` are the live ones and the failed ones without a
  /// replacement, and `placing` is the number that this pass adds.
  func updateLimit(of group: JobGroup, _ present: [Allocation], placing: Int) -> Int {
    guard !job.type.runsToCompletion, var limit = group.update?.maxParallel, limit > 0 else { return .max }
    // A rolling restart keeps at least one allocation running, if the group has more than one.
    if job.type == .service, job.isRestart { limit = min(limit, max(1, group.count - 1)) }
    guard let deployment, deployment.status != .successful else { return max(0, limit - placing) }
    guard deployment.status == .running else { return 0 }
    // Otherwise a version that crashes would replace the healthy allocations one after the other.
    if present.contains(where: { $0.deploymentID == deployment.id && $0.clientStatus == .failed }) { return 0 }
    let deployed = present.filter { $0.deploymentID == deployment.id && !$0.isTerminal }
    if deployed.contains(where: { $0.health?.isHealthy == false }) { return 0 }
    return max(0, limit - placing - deployed.count { $0.health?.isHealthy != true || $0.hasRegressed })
  }
}

extension [Allocation] {
  /// The order of an update: allocations that are out of service come first, and the order is otherwise unchanged.
  var failingFirst: [Allocation] {
    contains(where: \.isOutOfService) ? filter(\.isOutOfService) + filter { !$0.isOutOfService } : self
  }

  /// The order of a rolling restart, which must not stop the last instance that works while others are broken.
  var brokenFirst: [Allocation] {
    func works(_ allocation: Allocation) -> Bool {
      allocation.clientStatus == .running && allocation.health?.isHealthy != false && allocation.failingChecks.isEmpty
    }
    return filter { !works($0) } + filter(works)
  }
}

extension Allocation {
  /// Whether stopping the allocation costs no availability: its checks fail, or it belongs to a service job and runs no
  /// task.
  var isOutOfService: Bool {
    failsChecks || ((clientStatus == .pending || clientStatus == .failed) && job?.type == .service)
  }

  /// Whether the allocation was found healthy, which is decided only once, and now waits for a restart or fails the
  /// checks that its `update` block relies on.
  var hasRegressed: Bool {
    guard health?.isHealthy == true, clientStatus == .pending || failsChecks, !isTerminal,
      let rule = group?.update?.healthCheck, rule != "manual"
    else { return false }
    if failsChecks, rule != "task_states" { return true }
    return clientStatus == .pending && taskStates().values.contains { $0.restarts > 0 }
  }

  /// The reschedule attempt that the group's policy allows if the allocation ends at `time`.
  func nextAttempt(at time: WallTime) -> RescheduleRules.Attempt? {
    group?.reschedulePolicy.flatMap { RescheduleRules(policy: $0).next(after: self, at: time) }
  }

  /// Whether the servers marked the allocation `unknown`, and the client has reported since.
  var wasUnknown: Bool { clientStatus != .unknown && statusChanges.last?.value == ClientStatus.unknown.rawValue }
}
