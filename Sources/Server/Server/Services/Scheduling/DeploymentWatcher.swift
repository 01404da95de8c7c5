import Base
import Scheduler
import State
import Wire
import Workload

/// Advances, promotes, fails and reverts the deployments that are not finished.
///
/// The cost of a review depends on what changed, not on the job's size.
struct DeploymentWatcher {
  private struct Entry {
    var watch = DeploymentWatch()
    /// Allocations whose health the next review must see.
    var withHealth: Set<AllocationID> = []
    var unreported = UnreportedHealth()
    var isDue = false
    /// The progress deadlines by group name.
    var progress: [String: ProgressDeadline] = [:]
    /// No deadline passes before this time, until which the clients of a rebuilt cluster may be unable to report.
    var heldUntil: WallTime?

    /// The deployment with the progress deadlines that this leader enforces.
    func corrected(_ deployment: Deployment) -> Deployment {
      var deployment = deployment
      for (name, deadline) in progress {
        deployment.groups[name]?.requireProgressBy = GoTime(max(deadline.due, heldUntil ?? deadline.due))
      }
      return deployment
    }
  }

  private var entries: [DeploymentID: Entry] = [:]
  private var progressDeadlines: [DeploymentID: WallTime] = [:]
  /// When the window for batching health reports into one evaluation ends.
  private var batchDeadlines: [DeploymentID: WallTime] = [:]
  private static let batchingTime = Interval.milliseconds(500)
  private var healthDeadlines: [DeploymentID: WallTime] = [:]
  private var due: ArraySlice<DeploymentID> = []

  init() {}

  /// Reads the deployments only. Pass their allocations to `allocationChanged` before the first review.
  init(_ state: StateStore, at now: WallTime, awaitingClientsFor wait: Interval) {
    state.forEachDeployment { deployment in
      if wait > .zero { entries[deployment.id] = Entry(heldUntil: now + wait + ProgressDeadline.reportingTime) }
      deploymentChanged(deployment.id, deployment, at: now, isInherited: true)
    }
  }

  /// Shifts all deadlines after the wall clock has jumped by `step`, so that no wait changes its length.
  mutating func adjustForClockJump(step: Interval) {
    for (id, var entry) in entries {
      for name in entry.progress.keys { entry.progress[name]?.shift(by: step) }
      entry.unreported.shift(by: step)
      entry.heldUntil = entry.heldUntil.map { $0 + step }
      entries[id] = entry
    }
    progressDeadlines = progressDeadlines.mapValues { $0 + step }
    batchDeadlines = batchDeadlines.mapValues { $0 + step }
    healthDeadlines = healthDeadlines.mapValues { $0 + step }
  }

  var deadline: WallTime? { [progressDeadlines, healthDeadlines, batchDeadlines].compactMap { $0.values.min() }.min() }

  mutating func deploymentChanged(
    _ id: DeploymentID, _ deployment: Deployment?, at now: WallTime, isInherited: Bool = false
  ) {
    guard let deployment, !deployment.status.isFinal else {
      entries[id] = nil
      progressDeadlines[id] = nil
      batchDeadlines[id] = nil
      return
    }
    if entries[id] == nil { entries[id] = Entry() }
    for (name, group) in deployment.groups where !group.requireProgressBy.isZero {
      guard entries[id]?.progress[name]?.isCurrent(for: group) != true else { continue }
      entries[id]?.progress[name] = ProgressDeadline(group, at: now, isInherited: isInherited)
    }
    progressDeadlines[id] = entries[id].flatMap { $0.watch.deadline($0.corrected(deployment)) }
    markDue(id)
  }

  mutating func allocationChanged(_ allocation: Allocation, at now: WallTime) {
    guard let id = allocation.deploymentID else { return }
    if allocation.job?.type == .system {
      entries[id]?.unreported.track(allocation, at: now)
      healthDeadlines[id] = entries[id]?.unreported.deadline
    }
    guard allocation.health?.isHealthy != nil else { return }
    entries[id]?.withHealth.insert(allocation.id)
    markDue(id)
  }

  mutating func expire(at now: WallTime) {
    for id in progressDeadlines.filter({ $0.value <= now }).keys.sorted() { markDue(id) }
    for id in batchDeadlines.filter({ $0.value <= now }).keys.sorted() { markDue(id) }
  }

  /// Writes the health that old clients do not report, or else reviews one deployment.
  mutating func step(_ core: inout ServerCore, _ effects: inout Effects) -> DutyOutcome {
    if let change = takeHealthUpdate(core.replica.state, at: core.now.wall) {
      core.writeInternal(.deploymentHealth, change, &effects)
      return .awaitsWrites
    }
    let reviewed = review(core.replica.state, at: core.now.wall) { core.isChanging($0) }
    guard let (deployment, actions) = reviewed else { return .notDue }
    let versions = core.replica.state.versions(of: deployment.jobKey)
    for action in actions { carryOut(action, deployment, versions, &core, &effects) }
    if actions.isEmpty { return .done }
    core.recordChange(to: [.job(deployment.jobKey)])
    return .awaitsWrites
  }

  private func carryOut(
    _ action: DeploymentWatch.Action, _ deployment: Deployment, _ versions: [Job], _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    guard let job = core.replica.state.job(deployment.jobKey) else { return }
    let now = core.now.wall
    var evaluation = EvaluationTriggers.evaluation(of: job, Trigger.deploymentWatcher, at: now, using: &effects.random)
    evaluation.deploymentID = deployment.id
    evaluation.jobModifyIndex = 0
    switch action {
    case .evaluate:
      // The evaluation is written in an empty transition entry, because the entry type determines the type of its
      // event.
      core.writeInternal(.allocationTransition, TransitionUpdate([], [evaluation]), &effects)
    case .reschedule(let allocations):
      var transition = DesiredTransition()
      transition.reschedules = true
      core.writeInternal(
        .allocationTransition, TransitionUpdate(allocations.map { ($0, transition) }, [evaluation]), &effects)
    case .promote:
      var change = DeploymentChange(deployment.id)
      change.promotedGroups = deployment.promotableGroups ?? []
      change.time = GoTime(now)
      change.evaluation = evaluation
      core.writeInternal(.deploymentPromotion, change, &effects)
    case .fail(let description, _, _):
      var change = DeploymentChange(deployment.id)
      change.update = DeploymentUpdate(deployment.id, .failed, description)
      change.time = GoTime(now)
      change.job = action.revertedJob(after: deployment, among: versions)
      change.job?.submitTime = now
      change.evaluation = evaluation
      core.writeInternal(.deploymentStatus, change, &effects)
    }
  }

  /// The next allocations that the leader must mark healthy; nil if none are due.
  private mutating func takeHealthUpdate(_ state: StateStore, at now: WallTime) -> DeploymentChange? {
    for id in healthDeadlines.filter({ $0.value <= now }).keys.sorted() {
      var change = DeploymentChange(id)
      change.healthy = entries[id]?.unreported.takeHealthy(state, at: now) ?? []
      change.time = GoTime(now)
      healthDeadlines[id] = entries[id]?.unreported.deadline
      if !change.healthy.isEmpty { return change }
    }
    return nil
  }

  private mutating func markDue(_ id: DeploymentID) {
    guard entries[id]?.isDue == false else { return }
    entries[id]?.isDue = true
    due.append(id)
  }

  /// Reviews the deployment that has waited longest, of those whose job is not being changed; nil if none is due.
  private mutating func review(
    _ state: StateStore, at now: WallTime, isChanging: (JobKey) -> Bool
  ) -> (Deployment, [DeploymentWatch.Action])? {
    var deferred: [DeploymentID] = []
    defer { due += deferred }
    while let id = due.popFirst() {
      guard var entry = entries[id], let deployment = state.deployment(id) else { continue }
      guard !isChanging(deployment.jobKey) else {
        deferred.append(id)
        continue
      }
      let withHealth = entry.withHealth.sorted().compactMap { state.allocation($0) }.filter { $0.deploymentID == id }
      let before = entry.watch
      let corrected = entry.corrected(deployment)
      var actions = entry.watch.review(
        corrected, allocations: withHealth, versions: state.revertibleVersions(of: deployment), at: now,
        isAllowed: state.isAllowedByNamespace)
      // Do not promote while a canary has regressed. Its next report triggers another review.
      if actions == [.promote], deployment.regressedCanary(in: nil, allocation: state.allocation) != nil {
        actions = []
      }
      let end = batchDeadlines.removeValue(forKey: id) ?? now + Self.batchingTime
      // Delay the evaluation until the batching window ends. Restoring the watch makes the next review ask for it
      // again.
      if actions == [.evaluate], now < end, deployment.onlyAwaitsHealth {
        entry.watch = before
        actions = []
        batchDeadlines[id] = end
      }
      // Unhealthy allocations count until they are replaced. The latest healthy one stands for all healthy ones.
      let latest = withHealth.filter { $0.health?.isHealthy == true }.max {
        ($0.health?.modifyIndex ?? 0) < ($1.health?.modifyIndex ?? 0)
      }
      entry.withHealth = Set(withHealth.filter { $0.health?.isHealthy == false || $0.id == latest?.id }.map(\.id))
      entry.isDue = false
      entries[id] = entry
      return (deployment, actions)
    }
    return nil
  }
}

extension Deployment {
  /// Everything is placed but not yet healthy, so an evaluation is not urgent.
  fileprivate var onlyAwaitsHealth: Bool {
    !isComplete
      && groups.values.allSatisfy { $0.placed == $0.desiredTotal && $0.desiredCanaries == 0 && $0.unhealthy == 0 }
  }
}

/// When a group of a deployment must have made progress. The stored time comes from the clock of a client or of an
/// earlier leader, or from a backup, so it is corrected if it is implausible by this leader's clock.
private struct ProgressDeadline {
  private let stored: GoTime
  private let healthy: Int64
  private(set) var due: WallTime

  /// How long clients have to report to a new leader the allocations that became healthy during the failover.
  static let reportingTime = Interval.seconds(30)

  /// `isInherited`: the last progress was made before this server led. Otherwise it is being made now.
  init(_ group: DeploymentGroup, at now: WallTime, isInherited: Bool) {
    stored = group.requireProgressBy
    healthy = Int64(group.healthy)
    let latest = now + group.progressDeadline
    if isInherited {
      due = min(max(stored.wall, now + Self.reportingTime), latest)
    } else {
      due = stored.wall.isAhead(of: latest) || latest.isAhead(of: stored.wall) ? latest : stored.wall
    }
  }

  func isCurrent(for group: DeploymentGroup) -> Bool { group.requireProgressBy == stored && group.healthy <= healthy }

  mutating func shift(by step: Interval) { due = due + step }
}
