import Base
import Workload

/// Plans service and batch jobs: a number of allocations for each group, wherever they fit.
struct ServiceBatchPlanner<Snapshot: SchedulerSnapshot> {
  var draft: PlanDraft<Snapshot>
  private let evaluation: Evaluation
  private let allocations: [Allocation]
  private var updates: NameMap<DesiredUpdates> = [:]
  private var queued: NameMap<Int> = [:]

  init(_ draft: PlanDraft<Snapshot>) {
    self.draft = draft
    evaluation = draft.plan.evaluation
    allocations = draft.snapshot.allocations(of: evaluation.jobKey)
  }

  mutating func run() {
    guard let job = draft.plan.job ?? allocations.first?.job else { return draft.finish([:], [:], groups: []) }
    let isStopped = draft.plan.job == nil || job.isStopped
    let latest = draft.snapshot.latestDeployment(of: job.key).flatMap { $0.isRetried(by: evaluation) ? nil : $0 }
    var deployments = DeploymentPlan(job, latest, isStopped: isStopped)
    let classifier = AllocationClassifier(job, allocations, deployments.current, draft)
    let groups = isStopped ? [] : job.groups
    for allocation in allocations { draft.recordExisting(allocation) }
    let byGroup = Dictionary(grouping: allocations, by: \.groupName)
    var budget = PlacementBudget()
    lazy var updated = classifier.tallyOfUpdated(allocations, in: draft.fleet.fleet)
    let isFirst = !allocations.contains { $0.job?.version == job.version && $0.job?.createIndex == job.createIndex }
    var shape = ReleaseShape(allocations, classifier)
    let preparation = isFirst && !isStopped ? ReleasePreparation(allocations, classifier, draft, shape: &shape) : nil
    let isFrozen = preparation != nil
    var order = ReleaseOrder(classifier, isFirstPass: isFirst && !isStopped)
    let (ordered, cyclic) = classifier.order.sorted(groups)
    var reconcilers: [GroupReconciler] = []
    for group in allGroups(ordered + cyclic) {
      var own = byGroup[group.name] ?? []
      let awaitsFormerRun = !isStopped && own.contains(where: order.isFinishing)
      if awaitsFormerRun { own.removeAll(where: order.isFinishing) }
      let stopsLast = !isStopped && shape.keeps(group.name, besides: reconcilers)
      let isHeld = !draft.snapshot.isDryRun && (awaitsFormerRun || stopsLast || order.holds(group.name))
      lazy var requirements = FeasibilityChecker(group, of: job)
      // The closure tells whether an allocation's node still meets the group's constraints.
      let reconciler = GroupReconciler(
        group, own, classifier, budget: budget, isHeld: isHeld, isFrozen: isFrozen, canaries: shape.canaries[group.name]
      ) { allocation in
        // Once the work budget is exceeded the allocation keeps running, because no replacement is placed either.
        guard let slot = draft.slot(of: allocation), draft.work.admit(requirements.totalCost) else { return false }
        let lengthCost = requirements.lengthCost(at: [slot], in: draft.fleet.fleet)
        guard draft.work.admit(lengthCost) else { return false }
        let fleet = draft.fleet.fleet
        guard requirements.fits(slot, in: fleet, allocation: allocation.index ?? 0) else { return false }
        guard classifier.staysOnNode(allocation) else { return true }
        return updated.keeps(allocation.id, of: group, at: slot, in: fleet, within: &draft.work) == true
      }
      budget = reconciler.budget
      order.record(reconciler, own)
      reconcilers.append(reconciler)
    }
    draft.deploymentID = deployments.start(
      reconcilers.map {
        DeploymentPlan.GroupTarget(
          group: $0.group, total: $0.desiredTotal, canaries: $0.desiredCanaries,
          isUpdating: $0.desiredCanaries > 0 || $0.isRolling, waitsFor: order.waitsFor($0.group.name))
      },
      priority: evaluation.priority, at: draft.now, using: &draft.random, isFirst: isFirst)
    draft.preparedNodes = draft.deploymentID.flatMap { draft.snapshot.releaseNeeds?.preparedNodes(of: $0) } ?? [:]
    // Stops come first, so that all groups can use the freed capacity.
    for reconciler in reconcilers {
      for (allocation, action) in reconciler.actions { apply(action, allocation, classifier) }
      updates[reconciler.group.name] = reconciler.updates
    }
    for reconciler in reconcilers { place(reconciler) }
    for reconciler in reconcilers where reconciler.hasPendingUpdates && reconciler.isRolling {
      draft.continueUpdate(of: reconciler.group, after: deployments.current)
    }
    if shape.awaitsLeavers { _ = draft.followUp(Trigger.deploymentWatcher, "", at: draft.now + .seconds(1)) }
    deployments.finish(isIdle: draft.plan.placed.isEmpty && !reconcilers.contains(where: \.hasPendingUpdates))
    draft.plan.deployment = deployments.created
    if draft.deploymentID != nil { draft.plan.preparation = preparation }
    if let awaited = preparation?.awaited {
      draft.plan.deployment?.statusDescription = DeploymentPhase.awaitingTurn(work: awaited).description
    } else if preparation?.images.isEmpty == false {
      draft.plan.deployment?.statusDescription = DeploymentPhase.preparing.description
    }
    draft.plan.deploymentUpdates = deployments.updates
    draft.finish(updates, queued, groups: groups)
  }

  /// The job's groups, plus removed groups that still have allocations, with a count of 0.
  private func allGroups(_ groups: [JobGroup]) -> [JobGroup] {
    let names = Set(allocations.map(\.groupName)).subtracting(groups.map { $0.name })
    return groups + names.sorted().map { name in JobGroup { $0.name = name } }
  }

  private mutating func apply(
    _ action: GroupReconciler.Action, _ allocation: Allocation, _ classifier: AllocationClassifier
  ) {
    switch action {
    case .stop(let reason, let time):
      let followUp = time.map { draft.followUp(Trigger.allocationReschedule, Reason.rescheduling, at: $0) }
      draft.stop(allocation, reason, followUp: followUp)
    case .lose(let time):
      let followUp = time.map { draft.followUp(Trigger.allocationFailure, Reason.rescheduling, at: $0) }
      draft.stop(allocation, Reason.lost, clientStatus: .lost, followUp: followUp)
    case .update: draft.update(allocation)
    case .retry(let time):
      // Nothing to do if an earlier evaluation has created a follow-up for the reschedule that is still to run.
      if let id = allocation.followUpEvaluation, classifier.isFollowUpPending(id),
        draft.snapshot.evaluation(id)?.triggeredBy != Trigger.disconnectTimeout
      {
        return
      }
      // If a shared follow-up runs too early for this allocation, that pass creates another follow-up.
      let followUp = draft.followUp(Trigger.allocationReschedule, Reason.rescheduling, at: time, early: .seconds(5))
      draft.modifyAllocation(allocation) { $0.followUpEvaluation = followUp }
    case .disconnect(let end, let replacement): draft.disconnect(allocation, until: end, replacement: replacement)
    case .reconnect: draft.reconnect(allocation)
    }
  }

  private mutating func place(_ reconciler: GroupReconciler) {
    var unplacedCount = reconciler.overBudgetCount
    draft.beginGroup(placing: reconciler.requests.count)
    let evicted = draft.plan.evicted.count
    if draft.plan.placed.isEmpty { draft.plan.placed.reserveCapacity(reconciler.requests.count) }
    // An older version may define the group differently.
    var cachedGroup: (version: UInt64, group: JobGroup?)?
    for var request in reconciler.requests {
      if cachedGroup?.version != request.job.version {
        cachedGroup = (request.job.version, request.job.specification.group(reconciler.group.name))
      }
      guard let group = cachedGroup?.group else { continue }
      request.slot = draft.publishedSlot(of: request, group)
      if !draft.place(request, of: group) { unplacedCount += 1 }
    }
    if reconciler.overBudgetCount > 0 { draft.refuse(reconciler.overBudgetCount, of: reconciler.group) }
    queued[reconciler.group.name] = unplacedCount
    updates[reconciler.group.name]?.preemptions = draft.plan.evicted.count - evicted
  }
}

extension PlanDraft {
  /// The node to which an update is bound, because DNS records name it for a public port. If it has no room, the old
  /// allocation keeps running. Only a version that rules the node out moves the port.
  mutating func publishedSlot(of request: PlacementRequest, _ group: JobGroup) -> Int? {
    guard case .replaces(Reason.updating) = request.replacementKind, group.hasPublicPort, let old = request.previous,
      old.group?.hasPublicPort == true, let slot = slot(of: old), self.fleet.fleet.statuses[slot] == .ready
    else { return nil }
    let requirements = FeasibilityChecker(group, of: request.job)
    let fleet = self.fleet.fleet
    guard work.admit(requirements.totalCost), work.admit(requirements.lengthCost(at: [slot], in: fleet))
    else { return nil }
    return requirements.fits(slot, in: fleet, allocation: old.index ?? 0) ? slot : nil
  }
}

extension JobGroup {
  /// Whether the group has a static port on the host network `public`.
  var hasPublicPort: Bool {
    self.networks.contains { $0.reservedPorts.contains { $0.hostNetwork == PrivateNetwork.publicHostNetwork } }
  }
}
