import Base
import Scheduler
import State
import Wire
import Workload

/// The deployments that the leader watches. The cost of a review depends on what changed, not on the job's size.
struct Rollouts {
  private struct Rollout {
    var watch = DeploymentWatch()
    /// Allocations whose health the next review must see.
    var withHealth: Set<AllocationID> = []
    var unreported = UnreportedHealth()
    var isDue = false
    /// By group.
    var progress: [String: ProgressDeadline] = [:]
    /// No deadline passes before this time, until which the clients of a rebuilt cluster may be unable to report.
    var heldUntil: WallTime?

    /// The deployment with the progress deadlines that this leader goes by.
    func corrected(_ deployment: Deployment) -> Deployment {
      var deployment = deployment
      for (name, deadline) in progress {
        deployment.groups[name]?.requireProgressBy = GoTime(max(deadline.due, heldUntil ?? deadline.due))
      }
      return deployment
    }
  }

  private var rollouts: [DeploymentID: Rollout] = [:]
  private var progressDeadlines: [DeploymentID: WallTime] = [:]
  /// When the window for batching health reports into one evaluation ends.
  private var collecting: [DeploymentID: WallTime] = [:]
  private static let collectingTime = Interval.milliseconds(500)
  private var healthDeadlines: [DeploymentID: WallTime] = [:]
  private var due: ArraySlice<DeploymentID> = []

  init() {}

  /// Knows the deployments only: `note` their allocations before the first review.
  init(_ state: StateStore, at now: WallTime, awaitingClientsFor wait: Interval) {
    state.forEachDeployment { deployment in
      if wait > .zero { rollouts[deployment.id] = Rollout(heldUntil: now + wait + ProgressDeadline.reportingTime) }
      note(deployment.id, deployment, at: now, isInherited: true)
    }
  }

  /// The clock has been set by this much, which must neither shorten nor lengthen any wait.
  mutating func followClock(step: Interval) {
    for (id, var rollout) in rollouts {
      for name in rollout.progress.keys { rollout.progress[name]?.shift(by: step) }
      rollout.unreported.shift(by: step)
      rollout.heldUntil = rollout.heldUntil.map { $0 + step }
      rollouts[id] = rollout
    }
    progressDeadlines = progressDeadlines.mapValues { $0 + step }
    collecting = collecting.mapValues { $0 + step }
    healthDeadlines = healthDeadlines.mapValues { $0 + step }
  }

  var deadline: WallTime? { [progressDeadlines, healthDeadlines, collecting].compactMap { $0.values.min() }.min() }

  mutating func note(_ id: DeploymentID, _ deployment: Deployment?, at now: WallTime, isInherited: Bool = false) {
    guard let deployment, !deployment.status.isFinal else {
      return (rollouts[id], progressDeadlines[id], collecting[id]) = (nil, nil, nil)
    }
    if rollouts[id] == nil { rollouts[id] = Rollout() }
    for (name, group) in deployment.groups where !group.requireProgressBy.isZero {
      guard rollouts[id]?.progress[name]?.isCurrent(for: group) != true else { continue }
      rollouts[id]?.progress[name] = ProgressDeadline(group, at: now, isInherited: isInherited)
    }
    progressDeadlines[id] = rollouts[id].flatMap { $0.watch.deadline($0.corrected(deployment)) }
    markDue(id)
  }

  mutating func note(_ allocation: Allocation, at now: WallTime) {
    guard let id = allocation.deploymentID else { return }
    if allocation.job?.type == .system {
      rollouts[id]?.unreported.note(allocation, at: now)
      healthDeadlines[id] = rollouts[id]?.unreported.deadline
    }
    guard allocation.health?.isHealthy != nil else { return }
    rollouts[id]?.withHealth.insert(allocation.id)
    markDue(id)
  }

  mutating func expire(at now: WallTime) {
    for id in progressDeadlines.filter({ $0.value <= now }).keys.sorted() { markDue(id) }
    for id in collecting.filter({ $0.value <= now }).keys.sorted() { markDue(id) }
  }

  /// The next allocations that the leader must mark healthy; nil if none are due.
  mutating func takeHealthy(_ state: StateStore, at now: WallTime) -> DeploymentChange? {
    for id in healthDeadlines.filter({ $0.value <= now }).keys.sorted() {
      var order = DeploymentChange(id)
      order.healthy = rollouts[id]?.unreported.takeHealthy(state, at: now) ?? []
      order.time = GoTime(now)
      healthDeadlines[id] = rollouts[id]?.unreported.deadline
      if !order.healthy.isEmpty { return order }
    }
    return nil
  }

  private mutating func markDue(_ id: DeploymentID) {
    guard rollouts[id]?.isDue == false else { return }
    rollouts[id]?.isDue = true
    due.append(id)
  }

  /// Reviews the deployment that has waited longest, of those whose job is not being changed; nil if none is due.
  mutating func review(
    _ state: StateStore, at now: WallTime, isChanging: (JobKey) -> Bool
  ) -> (Deployment, [DeploymentWatch.Action])? {
    var deferred: [DeploymentID] = []
    defer { due += deferred }
    while let id = due.popFirst() {
      guard var rollout = rollouts[id], let deployment = state.deployment(id) else { continue }
      guard !isChanging(deployment.jobKey) else {
        deferred.append(id)
        continue
      }
      let withHealth = rollout.withHealth.sorted().compactMap { state.allocation($0) }.filter { $0.deploymentID == id }
      let before = rollout.watch
      let corrected = rollout.corrected(deployment)
      var actions = rollout.watch.review(
        corrected, allocations: withHealth, versions: state.revertibleVersions(of: deployment), at: now)
      // The canary's next report brings another review.
      if actions == [.promote], deployment.relapsedCanary(in: nil, allocation: state.allocation) != nil { actions = [] }
      let end = collecting.removeValue(forKey: id) ?? now + Self.collectingTime
      if actions == [.evaluate], now < end, deployment.onlyAwaitsHealth {
        (rollout.watch, actions, collecting[id]) = (before, [], end)
      }
      // Unhealthy ones count until they are replaced. The latest healthy one stands for all of them.
      let latest = withHealth.filter { $0.health?.isHealthy == true }.max {
        ($0.health?.modifyIndex ?? 0) < ($1.health?.modifyIndex ?? 0)
      }
      rollout.withHealth = Set(withHealth.filter { $0.health?.isHealthy == false || $0.id == latest?.id }.map(\.id))
      rollout.isDue = false
      rollouts[id] = rollout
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
/// earlier leader, or from a backup, so it counts only as far as it agrees with what this leader has seen.
private struct ProgressDeadline {
  private let stored: GoTime
  private let healthy: Int64
  private(set) var due: WallTime

  /// Clients have this long to report to a new leader what has become healthy meanwhile.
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
