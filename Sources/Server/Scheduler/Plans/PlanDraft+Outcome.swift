import Base
import Wire
import Workload

extension PlanDraft {
  /// Creates a follow-up evaluation for `time`, or reuses one of this plan that is due at most `early` before then.
  mutating func followUp(_ trigger: String, _ text: String, at time: WallTime, early: Interval = .zero) -> EvaluationID
  {
    let known = plan.followUps.first {
      $0.triggeredBy == trigger && $0.waitUntil.wall <= time && time <= $0.waitUntil.wall + early
    }
    if let known { return known.id }
    var next = successor(trigger, text)
    next.waitUntil = GoTime(time)
    if plan.evaluation.nextEvaluation == nil { plan.evaluation.nextEvaluation = next.id }
    plan.followUps.append(next)
    return next.id
  }

  /// Schedules the next batch of a rolling update that has outlived its deployment. This happens when nodes that were
  /// unreachable during the deployment reconnect. No deployment watches their health, so batches are paced by time.
  mutating func continueUpdate(of group: JobGroup, after deployment: Deployment?) {
    guard deployment?.status == .successful, let update = group.update, failures[group.name] == nil else { return }
    _ = followUp(Trigger.deploymentWatcher, "", at: now + max(update.minHealthyTime, .seconds(1)))
  }

  private mutating func successor(_ trigger: String, _ text: String) -> Evaluation {
    let cause = plan.evaluation
    var next = Evaluation(id: EvaluationID(using: &random), jobKey: cause.jobKey, triggeredBy: trigger)
    next.type = plan.job?.type ?? cause.type
    next.priority = cause.priority
    next.statusDescription = text
    next.jobModifyIndex = plan.job?.modifyIndex ?? cause.jobModifyIndex
    next.previousEvaluation = cause.id
    next.snapshotIndex = snapshot.index
    next.createTime = now
    next.modifyTime = now
    return next
  }

  /// Records the evaluation's outcome. `blockedNodes`: the nodes that lack capacity, for system jobs.
  mutating func finish(
    _ updates: NameMap<DesiredUpdates>, _ queued: NameMap<Int>, groups: [JobGroup],
    blockedNodes: [RecordID<NodeProfile>]? = nil
  ) {
    for (_, job) in preemptedJobs.sorted(by: { $0.key < $1.key }) {
      let evaluation = EvaluationTriggers.evaluation(of: job, Trigger.preemption, at: now, using: &random)
      plan.preemptionEvaluations.append(evaluation)
    }
    cancelNeedlessFollowUps()
    if plan.isPartial {
      let next = successor(plan.evaluation.triggeredBy, Reason.placementContinued)
      plan.evaluation.nextEvaluation = next.id
      plan.followUps.append(next)
      plan.stopped.removeAll { [postponed] in postponed.contains($0.id) }
    }
    defer { plan.work = work.progress + work.overhead }
    var failed = failedGroups(groups)
    let wasBlocked = plan.evaluation.status == .blocked
    plan.evaluation.deploymentID = plan.deployment?.id ?? snapshot.latestDeployment(of: plan.evaluation.jobKey)?.id
    plan.evaluation.annotations = PlanAnnotations(desiredUpdates: updates)
    plan.evaluation.queuedAllocations = queued
    plan.evaluation.snapshotIndex = snapshot.index
    plan.evaluation.modifyTime = now
    if wasBlocked, !failed.isEmpty {
      // The evaluation stays blocked, and is only written if something changed.
      plan.isNoOp = !plan.hasChanges && plan.followUps.isEmpty
      if !plan.isNoOp { explainFailure(groups, queued, &failed) }
      plan.evaluation.failedGroups = failed
      return
    }
    explainFailure(groups, queued, &failed)
    plan.evaluation.status = .complete
    // `nomad eval status` prints this description.
    plan.evaluation.statusDescription = plan.placementFailures.map { "\($0.group): \($0)" }.joined(separator: "\n")
    plan.evaluation.failedGroups = failed
    guard !failed.isEmpty else { return }
    // A system job gets one blocked evaluation for each full node. Other jobs get a single one, without a node.
    for node in blockedNodes?.map(Optional.some) ?? [nil] {
      var blocked = successor(Trigger.queuedAllocations, Reason.blocked)
      blocked.status = .blocked
      blocked.nodeID = node
      blocked.failedGroups = failed
      if node == nil { plan.evaluation.blockedEvaluation = blocked.id }
      plan.followUps.append(blocked)
    }
  }

  /// Cancels delayed evaluations that no allocation waits for any more. While one is pending, a finished or stopped job
  /// does not become `dead` and is not garbage collected.
  private mutating func cancelNeedlessFollowUps() {
    for id in followUpWaiters.filter(\.value.isEmpty).keys.sorted() {
      guard var evaluation = snapshot.evaluation(id), evaluation.status == .pending, evaluation.waitUntil.wall > now
      else { continue }
      if plan.job?.isStopped == true, evaluation.triggeredBy != Trigger.allocationFailure {
        evaluation.statusDescription = "canceled because job is stopped"
      } else if evaluation.triggeredBy == Trigger.disconnectTimeout {
        evaluation.statusDescription = "allocs reconnected"
      } else {
        continue
      }
      evaluation.status = .canceled
      evaluation.modifyTime = now
      plan.followUps.append(evaluation)
    }
  }

  private mutating func explainFailure(
    _ groups: [JobGroup], _ queued: NameMap<Int>, _ failed: inout NameMap<PlacementMetric>
  ) {
    for group in groups where failed[group.name] != nil {
      explainFailure(group, queued[group.name] ?? 0)
      if let failure = plan.placementFailures.last { failed[group.name]?.record(failure) }
    }
  }

  private mutating func explainFailure(_ group: JobGroup, _ missing: Int) {
    guard let job = plan.job else { return }
    let wanted = job.type.runsEverywhere ? missing + plan.placed.count { $0.groupName == group.name } : group.count
    let reason: PlacementFailure.Reason
    if overBudgetGroups.contains(group.name) {
      reason = work.isExceeded ? .tooSlow : .tooLarge(allocations: missing)
    } else {
      var fleet = self.fleet
      var allocationCounts = self.allocationCounts
      // The allocation that was to be replaced must not be reported as a port or `distinct_hosts` conflict.
      if let old = unreplaced[group.name], !old.clientStatus.hasEnded, let slot = slot(of: old) {
        fleet.free(old.claim, at: slot)
        allocationCounts.remove(group.name, at: slot)
      }
      // The failure is explained by the node that comes closest to fitting the group.
      let nearest = NearestNode(group, of: job, in: fleet, snapshot.settings)
      let volumes = failedVolumeRequirements[group.name] ?? VolumeRequirement()
      reason =
        work.admit(nearest.cost) && work.admit(nearest.lengthCost)
        ? nearest.reason(allocationCounts, volumes, on: boundSlots[group.name]) : .tooSlow
    }
    plan.placementFailures.append(
      PlacementFailure(group: group.name, wanted: wanted, placed: max(0, wanted - missing), reason: reason))
  }

  // MARK: Failures

  /// Repeated failures of a group are coalesced into the first; failures on specific nodes are summed.
  mutating func recordFailure(_ search: PlacementSearch, _ group: JobGroup, at slot: Int?) {
    if let slot {
      failures[group.name] = search.failure(at: slot, after: failures[group.name], in: fleet.fleet)
    } else if failures[group.name] == nil {
      failures[group.name] = search.metric
    } else {
      failures[group.name]?.coalescedFailures += 1
    }
  }

  /// No node is feasible for a system job: report why.
  mutating func recordInfeasible(of group: JobGroup, _ job: Job) {
    guard !plan.isPartial, failures[group.name] == nil, plan.placed.last?.groupName != group.name,
      let search = PlacementSearch(group, of: job, in: fleet, allocationCounts, snapshot.settings, within: &work),
      search.slots.isEmpty, search.metric.nodesEvaluated > 0
    else { return }
    var metric = search.metric
    metric.nodesInPool = 0
    metric.nodesAvailable = [:]
    failures[group.name] = metric
  }

  /// The failure metrics, with the total resources that each group's unplaced allocations requested.
  private func failedGroups(_ groups: [JobGroup]) -> NameMap<PlacementMetric> {
    var result = failures
    for group in groups {
      guard var metric = result[group.name], metric.nodesExhausted > 0 else { continue }
      let allocations = metric.coalescedFailures + 1
      for task in group.tasks {
        metric.resourcesExhausted[task.name] = LegacyResources(
          cpu: metric.dimensionExhausted["cpu"] == nil ? 0 : Int64(task.resources.cpu &* allocations),
          memoryMB: metric.dimensionExhausted["memory"] == nil
            ? 0 : Int64(task.resources.reservedMemoryMB &* allocations))
      }
      result[group.name] = metric
    }
    return result
  }
}
