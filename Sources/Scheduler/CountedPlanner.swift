import Base
import Workload

/// Plans service and batch jobs: a number of allocations for each group, wherever they fit.
struct CountedPlanner<Snapshot: SchedulerSnapshot> {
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
    var deployments = DeploymentPlan(job, draft.snapshot.latestDeployment(of: job.key), isStopped: isStopped)
    let classifier = AllocationClassifier(job, allocations, deployments.current, draft)
    let groups = isStopped ? [] : job.groups
    for allocation in allocations { draft.recordExisting(allocation) }
    let reconcilers = allGroups(groups).map { group in
      let requirements = Requirements(group, of: job)
      return GroupReconciler(group, allocations.filter { $0.groupName == group.name }, classifier) { allocation in
        draft.slot(of: allocation).map {
          requirements.fits($0, in: draft.fleet.fleet, allocation: allocation.index ?? 0)
        } ?? false
      }
    }
    draft.deploymentID = deployments.start(
      reconcilers.map {
        DeploymentPlan.GroupTarget(group: $0.group, total: $0.wantedTotal, canaries: $0.wantedCanaries)
      },
      priority: evaluation.priority, at: draft.now, using: &draft.random,
      isFirst: !allocations.contains(where: classifier.runsCurrentVersion))
    // Stops come first, so that all groups can use the freed capacity.
    for reconciler in reconcilers {
      for (allocation, action) in reconciler.actions { apply(action, allocation) }
      updates[reconciler.group.name] = reconciler.updates
    }
    for reconciler in reconcilers { place(reconciler) }
    deployments.finish(isIdle: draft.plan.placed.isEmpty && !reconcilers.contains(where: \.isDeferring))
    draft.plan.deployment = deployments.created
    draft.plan.deploymentUpdates = deployments.updates
    draft.finish(updates, queued, groups: groups)
  }

  /// The job's groups, plus removed groups that still have allocations, with a count of 0.
  private func allGroups(_ groups: [JobGroup]) -> [JobGroup] {
    let names = Set(allocations.map(\.groupName)).subtracting(groups.map(\.name))
    return groups + names.sorted().map { JobGroup(name: $0, count: 0) }
  }

  private mutating func apply(_ action: GroupReconciler.Action, _ allocation: Allocation) {
    switch action {
    case .stop(let reason): draft.stop(allocation, reason)
    case .lose(let time):
      let followUp = time.map { draft.followUp(Trigger.allocationFailure, Reason.rescheduling, at: $0) }
      draft.stop(allocation, Reason.lost, clientStatus: .lost, followUp: followUp)
    case .update: draft.update(allocation)
    case .retry(let time):
      // An earlier pass already created a follow-up.
      if let id = allocation.followUpEvaluation, id != evaluation.id,
        draft.snapshot.evaluation(id)?.status == .pending
      {
        return
      }
      let followUp = draft.followUp(Trigger.allocationReschedule, Reason.rescheduling, at: time)
      draft.revise(allocation) { $0.followUpEvaluation = followUp }
    case .disconnect(let end, let replacement): draft.disconnect(allocation, until: end, replacement: replacement)
    case .reconnect: draft.reconnect(allocation)
    }
  }

  private mutating func place(_ reconciler: GroupReconciler) {
    var missing = 0
    let evicted = draft.plan.evicted.count
    if draft.plan.placed.isEmpty { draft.plan.placed.reserveCapacity(reconciler.requests.count) }
    for request in reconciler.requests {
      // An older version may define the group differently.
      guard let group = request.job.specification.group(reconciler.group.name) else { continue }
      if !draft.place(request, of: group) { missing += 1 }
    }
    draft.finishGroup()
    queued[reconciler.group.name] = missing
    updates[reconciler.group.name]?.preemptions = draft.plan.evicted.count - evicted
  }
}
