import Base
import Workload

/// Decides the leader's next step for a running deployment as allocations change and time passes.
public struct DeploymentWatch: Sendable {
  /// A step that the leader must take for the deployment.
  public enum Action: Hashable, Sendable {
    /// Re-evaluate the job: an allocation became healthy, so the rollout can continue.
    case evaluate
    /// These allocations are unhealthy and may be replaced: mark them, and evaluate.
    case reschedule([AllocationID])
    /// All canaries are healthy, and promotion is automatic.
    case promote
    /// Fail the deployment. `revertTo` is the job version to roll back to, apart from the groups `keeping`.
    case fail(description: String, revertTo: UInt64?, keeping: [String] = [])

    /// The version that a failure stores, without its time; nil if it reverts nothing.
    public func revertedJob(after deployment: Deployment, among versions: [Job]) -> Job? {
      guard case .fail(_, let number, let names) = self else { return nil }
      let kept = versions.first { $0.version == deployment.jobVersion }?.groups.filter { names.contains($0.name) }
      let failed: Job? = versions.first { $0.version == deployment.jobVersion }
      return versions.first { $0.version == number }?.automaticallyReverted(from: failed, keeping: kept ?? [])
    }
  }

  /// The log index up to which health reports have triggered an evaluation.
  private var evaluatedIndex: UInt64 = 0
  /// The allocations that had regressed at the last review. They hold up the rollout until they recover.
  private var regressed: Set<AllocationID> = []
  /// How many groups had been released from waiting at the last review.
  private var releasedCount = 0

  public init() {}

  /// The actions to take now. `allocations` are the deployment's; `versions` are the job's stored versions.
  /// `isAllowed` says whether the job's namespace still allows a version.
  public mutating func review(
    _ deployment: Deployment, allocations: [Allocation], versions: [Job], at now: WallTime,
    isAllowed: (Job) -> Bool = { _ in true }
  ) -> [Action] {
    guard !deployment.status.isFinal else { return [] }
    let unhealthy = allocations.filter { $0.health?.isHealthy == false && $0.desiredStatus == .run }
    if let failure = failure(deployment, unhealthy, at: now) {
      return [Self.fail(failure, deployment, versions, isAllowed: isAllowed)]
    }
    guard deployment.status == .running else { return [] }
    if deployment.canAutoPromote, !deployment.awaitsOthers(among: versions) { return [.promote] }
    var actions: [Action] = []
    let unmarked = unhealthy.filter { $0.transition.reschedules != true }.map(\.id)
    if !unmarked.isEmpty { actions.append(.reschedule(unmarked)) }
    let newest = allocations.compactMap { $0.health?.isHealthy == nil ? nil : $0.health?.modifyIndex }.max() ?? 0
    if newest > evaluatedIndex, allocations.contains(where: { $0.health?.isHealthy == true }) {
      if unmarked.isEmpty { actions.append(.evaluate) }
      evaluatedIndex = newest
    }
    let stillRegressed = Set(allocations.filter(\.hasRegressed).map(\.id))
    if actions.isEmpty, !regressed.isSubset(of: stillRegressed) { actions.append(.evaluate) }
    regressed = stillRegressed
    let released = deployment.groups.values.count(where: \.isReleased)
    if actions.isEmpty, released > releasedCount { actions.append(.evaluate) }
    releasedCount = released
    return actions
  }

  /// When to check again if nothing happens.
  public func deadline(_ deployment: Deployment) -> WallTime? {
    guard deployment.status == .running else { return nil }
    return deployment.groups.values.filter { !$0.isComplete && !$0.isHeld && !$0.requireProgressBy.isZero }
      .map(\.requireProgressBy.wall).min()
  }

  private func failure(_ deployment: Deployment, _ unhealthy: [Allocation], at now: WallTime) -> String? {
    for allocation in unhealthy {
      if allocation.isStep { return "Failed due to unhealthy allocations of step \(allocation.groupName.quoted)" }
      let group = deployment.groups[allocation.groupName]
      let policy = allocation.group?.reschedulePolicy.map(RescheduleRules.init)
      if group?.progressDeadline == .zero || policy?.next(after: allocation) == nil {
        return "Failed due to unhealthy allocations"
      }
    }
    guard let deadline = deadline(deployment), deadline <= now else { return nil }
    return Deployment.FailureCode.progressDeadline.rawValue
  }

  /// Fails a deployment, reverting to `Job.revertTarget` if a group asks for that and `isAllowed` accepts it.
  public static func fail(
    _ description: String, _ deployment: Deployment, _ versions: [Job], isAllowed: (Job) -> Bool = { _ in true }
  ) -> Action {
    guard deployment.groups.values.contains(where: \.autoRevert) else {
      return .fail(description: description, revertTo: nil)
    }
    let current = versions.first { $0.version == deployment.jobVersion }
    let others = versions.filter { $0.version != deployment.jobVersion }
    guard let current, let stable = current.revertTarget(among: others) else {
      return .fail(description: description + " - no stable job version to auto revert to", revertTo: nil)
    }
    if current.specification.isSame(as: stable.specification) {
      let text = " - not rolling back to stable job version \(stable.version) as current job has same specification"
      return .fail(description: description + text, revertTo: nil)
    }
    guard isAllowed(stable) else {
      let text = " - not rolling back to stable job version \(stable.version) as the namespace no longer allows it"
      return .fail(description: description + text, revertTo: nil)
    }
    let ahead = current.groups.ahead(of: stable.groups).map(\.newer).filter {
      deployment.groups[$0.name]?.hasTakenOver == true
    }
    let names = ahead.map { $0.name }
    guard ahead.isEmpty || stable.mayKeep(ahead, of: current) else {
      return .fail(description: description + Deployment.remark(keptImagesOf: names, reverts: false), revertTo: nil)
    }
    let remark: String = ahead.isEmpty ? "" : Deployment.remark(keptImagesOf: names, reverts: true)
    let text = remark + " - rolling back to job version \(stable.version)"
    return .fail(description: description + text, revertTo: stable.version, keeping: names)
  }
}

extension Job {
  /// Whether going back to this version, but with these groups of the `failed` one, is both safe and a change.
  /// A group that has another name here would get its former image.
  fileprivate func mayKeep(_ groups: [JobGroup], of failed: Job) -> Bool {
    groups.allSatisfy { specification.group($0.name) != nil }
      && !automaticallyReverted(from: failed, keeping: groups).specification.isSame(as: failed.specification)
  }
}

extension Deployment {
  /// Every group with canaries has `auto_promote`, and all canaries are healthy. Held groups get their turn later.
  var canAutoPromote: Bool {
    let waiting = groups.values.filter { $0.desiredCanaries > 0 && !$0.isPromoted && !$0.isHeld }
    return !waiting.isEmpty
      && waiting.allSatisfy {
        $0.autoPromote && $0.placedCanaries.count >= $0.desiredCanaries && $0.healthy >= $0.desiredCanaries
      }
  }

  /// Whether canaries under `ReleaseRules` wait for a group without canaries, such as a worker, of which no new
  /// instance is healthy yet. If that fails the release, visitors never get to see it.
  ///
  /// A rollback does not wait. Neither does anything wait for a group that comes after the canaries, or that is not
  /// placed, since it may need their promotion.
  fileprivate func awaitsOthers(among versions: [Job]) -> Bool {
    guard let job = versions.first(where: { $0.version == jobVersion }), !job.isRollback else { return false }
    let waiting = groups.filter { $0.value.desiredCanaries > 0 && !$0.value.isPromoted }.map(\.name)
    guard waiting.allSatisfy({ job.specification.group($0)?.releaseRules != nil }) else { return false }
    let order = job.specification.order
    let later = Set(waiting.flatMap(order.allDependants))
    return groups.contains { name, group in
      group.desiredCanaries == 0 && !group.isHeld && group.placed > 0 && group.healthy == 0 && !later.contains(name)
        && !order.isStep(name)
    }
  }

  /// A canary that was found healthy, and whose checks or tasks fail now. An allocation's deployment health is set only
  /// once, so a promotion would replace working allocations with broken ones. A nil `names` means all groups.
  public func regressedCanary(in names: [String]?, allocation: (AllocationID) -> Allocation?) -> Allocation? {
    let waiting = groups.filter { names?.contains($0.name) != false && !$0.value.isPromoted }
    return waiting.flatMap { $0.value.placedCanaries }.compactMap(allocation).first { canary in
      guard canary.desiredStatus == .run, canary.nextAllocation == nil, canary.health?.isHealthy == true else {
        return false
      }
      return canary.failsChecks || canary.clientStatus == .failed
        || canary.reportedProblem?.affectsService == true
        || canary.taskStates().values.contains { $0.state == .pending && $0.restarts > 0 }
    }
  }

  /// Why the canaries cannot be promoted yet; nil if they can. A nil `names` means all groups.
  public func promotionError(for names: [String]?) -> String? {
    let objections = groups.compactMap { name, group -> String? in
      guard names?.contains(name) ?? true, group.desiredCanaries > 0, !group.isPromoted,
        group.healthy < group.desiredCanaries
      else { return nil }
      return "Task group \"\(name)\" has \(group.healthy)/\(group.desiredCanaries) healthy allocations"
    }
    guard !objections.isEmpty else { return nil }
    let count = objections.count == 1 ? "1 error" : "\(objections.count) errors"
    return "\(count) occurred:\n" + objections.map { "\t* \($0)\n" }.joined() + "\n"
  }
}

extension DeploymentGroup {
  /// Whether a healthy instance of the new version has taken the place of an old one.
  fileprivate var hasTakenOver: Bool { healthy > 0 && (desiredCanaries == 0 || isPromoted) }

  var isComplete: Bool {
    healthy >= (desiredCanaries > 0 && !isPromoted ? desiredCanaries : desiredTotal)
  }
}
