import Base
import Workload

/// Plans service and batch jobs: a number of allocations for each group, wherever they fit.
struct CountedPlanner<Snapshot: SchedulerSnapshot> {
  var draft: PlanDraft<Snapshot>
  private let evaluation: Evaluation
  private let copies: [Allocation]
  private var updates: NameMap<DesiredUpdates> = [:]
  private var queued: NameMap<Int> = [:]

  init(_ draft: PlanDraft<Snapshot>) {
    self.draft = draft
    evaluation = draft.plan.evaluation
    copies = draft.snapshot.allocations(of: evaluation.jobKey)
  }

  mutating func run() {
    guard let job = draft.plan.job ?? copies.first?.job else { return draft.finish([:], [:], groups: []) }
    let isStopped = draft.plan.job == nil || job.isStopped
    var deployments = DeploymentPlan(job, draft.snapshot.latestDeployment(of: job.key), isStopped: isStopped)
    let fates = FateFinder(job, copies, deployments.current, draft)
    let groups = isStopped ? [] : job.groups
    for copy in copies { draft.notePresent(copy) }
    let reviews = allGroups(groups).map { group in
      let requirements = Requirements(group, of: job)
      return GroupReview(group, copies.filter { $0.groupName == group.name }, fates) { copy in
        draft.place(of: copy).map { requirements.fits($0, in: draft.fleet.fleet, copy: copy.index ?? 0) } ?? false
      }
    }
    draft.deploymentID = deployments.start(
      reviews.map { DeploymentPlan.Wish(group: $0.group, total: $0.wantedTotal, canaries: $0.wantedCanaries) },
      priority: evaluation.priority, at: draft.now, using: &draft.random,
      isFirst: !copies.contains(where: fates.runsCurrentVersion))
    // Stops come first, so that all groups can use the freed capacity.
    for review in reviews {
      for (copy, order) in review.orders { carryOut(order, copy) }
      updates[review.group.name] = review.updates
    }
    for review in reviews { place(review) }
    deployments.finish(isIdle: draft.plan.placed.isEmpty && !reviews.contains(where: \.isDeferring))
    draft.plan.deployment = deployments.created
    draft.plan.deploymentUpdates = deployments.updates
    draft.finish(updates, queued, groups: groups)
  }

  /// The job's groups, plus removed groups that still have allocations, with a count of 0.
  private func allGroups(_ groups: [JobGroup]) -> [JobGroup] {
    let names = Set(copies.map(\.groupName)).subtracting(groups.map(\.name))
    return groups + names.sorted().map { JobGroup(name: $0, count: 0) }
  }

  private mutating func carryOut(_ order: GroupReview.Order, _ copy: Allocation) {
    switch order {
    case .stop(let reason): draft.stop(copy, reason)
    case .lose(let time):
      let followUp = time.map { draft.followUp(Trigger.allocationFailure, Reason.rescheduling, at: $0) }
      draft.stop(copy, Reason.lost, clientStatus: .lost, followUp: followUp)
    case .update: draft.update(copy)
    case .retry(let time):
      // Another pass has made one already.
      if let id = copy.followUpEvaluation, id != evaluation.id,
        draft.snapshot.evaluation(id)?.status == .pending
      {
        return
      }
      let followUp = draft.followUp(Trigger.allocationReschedule, Reason.rescheduling, at: time)
      draft.revise(copy) { $0.followUpEvaluation = followUp }
    case .disconnect(let end, let replacement): draft.disconnect(copy, until: end, replacement: replacement)
    case .welcomeBack: draft.welcomeBack(copy)
    }
  }

  private mutating func place(_ review: GroupReview) {
    var missing = 0
    let evicted = draft.plan.evicted.count
    for request in review.requests {
      // An older version may define the group differently.
      guard let group = request.job.specification.group(review.group.name) else { continue }
      if !draft.place(request, of: group) { missing += 1 }
    }
    draft.finishGroup()
    queued[review.group.name] = missing
    updates[review.group.name]?.preemptions = draft.plan.evicted.count - evicted
  }
}
