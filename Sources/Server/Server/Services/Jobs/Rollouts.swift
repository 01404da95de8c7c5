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
  init(_ state: StateStore) {
    state.forEachDeployment { note($0.id, $0) }
  }

  var deadline: WallTime? { [progressDeadlines, healthDeadlines, collecting].compactMap { $0.values.min() }.min() }

  mutating func note(_ id: DeploymentID, _ deployment: Deployment?) {
    guard let deployment, !deployment.status.isFinal else {
      return (rollouts[id], progressDeadlines[id], collecting[id]) = (nil, nil, nil)
    }
    if rollouts[id] == nil { rollouts[id] = Rollout() }
    progressDeadlines[id] = rollouts[id]?.watch.deadline(deployment)
    markDue(id)
  }

  mutating func note(_ allocation: Allocation) {
    guard let id = allocation.deploymentID else { return }
    if allocation.job?.type == .system {
      rollouts[id]?.unreported.note(allocation)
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
      var actions = rollout.watch.review(
        deployment, allocations: withHealth, versions: state.revertibleVersions(of: deployment), at: now)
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
