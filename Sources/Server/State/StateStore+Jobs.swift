import Base
import Wire
import Workload

/// Effects of the messages about jobs, evaluations and allocations.
extension StateStore {
  mutating func registerJob(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let message = try JobRegistration(entry: body)
    guard let wanted = message.job else { throw .undecodable(.malformed) }
    let job = storeVersion(of: wanted, file: message.submission, &change)
    if var evaluation = message.evaluation {
      evaluation.jobModifyIndex = job.jobModifyIndex
      store(evaluation, &change)
    }
  }

  /// Stores the job as a new version. Its status is updated at the end of the entry.
  @discardableResult
  mutating func storeVersion(of wanted: Job, file: JobSubmission? = nil, _ change: inout Change) -> Job {
    let old = work.jobs[wanted.key]
    var job = wanted
    if let old {
      let (next, overflow) = old.version.addingReportingOverflow(1)
      job.version = max(overflow ? old.version : next, job.version)
    }
    job.createIndex = old?.createIndex ?? change.index
    job.modifyIndex = change.index
    job.jobModifyIndex = change.index
    job.isStable = false
    job.status = old?.status ?? ""
    work.store(job)
    var history = work.histories[job.key] ?? JobHistory(job.key)
    let earlier = history.versions
    history.add(job, keeping: change.historyLength)
    work.store(history: history)
    // A stopped, scaled or reverted job still has the number of the version it was copied from.
    keep(file ?? submission(of: job.key, version: wanted.version), for: job, earlier: earlier)
    var summary = work.summaries[job.key] ?? JobSummary(of: job, at: change.index)
    for group in job.groups where summary.groups[group.name] == nil {
      summary.groups[group.name] = JobSummary.Counts()
      summary.modifyIndex = change.index
    }
    work.summaries.store(summary)
    indexes[TableIndexes.jobs] = change.index
    recordLaunch(of: job, change.index)
    change.touch(job.key)
    return job
  }

  /// A child's ID contains the time its periodic parent launched it.
  private mutating func recordLaunch(of job: Job, _ index: UInt64) {
    // A Nomad server cannot become leader while a periodic job lacks this record.
    if job.isPeriodic, work.launches[job.key] == nil {
      work.launches.store(
        PeriodicLaunch(key: job.key, time: GoTime(job.submitTime), createIndex: index, modifyIndex: index))
      indexes[TableIndexes.launches] = index
    }
    guard let parent = job.parentLaunchKey, let last = job.key.id.split(separator: "/").last,
      last.hasPrefix("periodic-"), let time = Int64(last.dropFirst("periodic-".count))
    else { return }
    let old = work.launches[parent]
    work.launches.store(
      PeriodicLaunch(
        key: parent, time: GoTime(unixSeconds: time), createIndex: old?.createIndex ?? index, modifyIndex: index))
    indexes[TableIndexes.launches] = index
  }

  mutating func deregister(_ jobs: [JobDeregistration], _ evaluations: [Evaluation], _ change: inout Change) {
    for message in jobs {
      guard let job = work.jobs[message.key] else { continue }
      if message.skipsShutdownDelay {
        let index = change.index
        for one in work.allocations(of: message.key) {
          changeAllocation(one.id, &change) {
            $0.transition.skipsShutdownDelay = true
            // No plan follows for an allocation that is already stopping, so its client must be told here.
            if $0.desiredStatus != .run, !$0.clientStatus.hasEnded { $0.allocModifyIndex = index }
          }
        }
      }
      if message.purges {
        purge(job, &change)
      } else if var stopped = (message.author.isEmpty ? job : job.written(by: message.author)).stopped {
        if message.submitTime.unixNanoseconds != 0 { stopped.submitTime = message.submitTime }
        storeVersion(of: stopped, &change)
      }
    }
    for var evaluation in evaluations {
      evaluation.jobModifyIndex = change.index
      store(evaluation, &change)
    }
  }

  private mutating func purge(_ job: Job, _ change: inout Change) {
    let key = job.key
    for allocation in work.allocations(of: key) { delete(allocation, &change) }
    for deployment in work.deployments(of: key) {
      work.removeDeployment(deployment.id)
      change.touch(deployment, of: key)
    }
    for var evaluation in work.evaluations(of: key) where evaluation.status == .pending {
      evaluation.status = .complete
      evaluation.statusDescription = "job \(key.id) deleted"
      store(evaluation, &change)
    }
    work.removeJob(key)
    removeSubmissions(of: key)
    removeClaims(volumeClaims(of: key), &change)
    change.addEvent(.job(job, isDeleted: true))
    work.histories.remove(key)
    work.summaries.remove(key)
    work.launches.remove(key)
    catalog.scalingEvents.remove(key)
    recordChild(job, from: JobStatus(rawValue: job.status), to: nil, change.index)
    indexes[TableIndexes.jobs] = change.index
    indexes[TableIndexes.jobSummary] = change.index
    change.touch(key)
  }

  mutating func setStability(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let message = try JobStability(entry: body)
    markStable(message.key, version: message.version, message.isStable, &change)
  }

  private mutating func markStable(_ key: JobKey, version: UInt64, _ isStable: Bool, _ change: inout Change) {
    guard var history = work.histories[key], var job = history.versions.first(where: { $0.version == version }),
      job.isStable != isStable
    else { return }
    job.isStable = isStable
    job.modifyIndex = change.index
    history.replace(job)
    work.store(history: history)
    if var current = work.jobs[key], current.version == version {
      current.isStable = isStable
      current.modifyIndex = change.index
      work.store(current)
    }
    change.touch(key)
  }

  // MARK: Evaluations

  mutating func store(_ evaluation: Evaluation, _ change: inout Change) {
    var evaluation = evaluation
    evaluation.createIndex = work.evaluations[evaluation.id]?.createIndex ?? change.index
    evaluation.modifyIndex = change.index
    put(evaluation, &change)
    if !evaluation.queuedAllocations.isEmpty, var summary = work.summaries[evaluation.jobKey] {
      summary.setQueued(evaluation.queuedAllocations, at: change.index)
      work.summaries.store(summary)
      indexes[TableIndexes.jobSummary] = change.index
    }
    // Everything is placed, so nothing is blocked.
    guard evaluation.status == .complete, evaluation.failedGroups.isEmpty else { return }
    for var other in work.evaluations(of: evaluation.jobKey)
    where other.status == .blocked && (evaluation.nodeID == nil || other.nodeID == evaluation.nodeID) {
      other.status = .canceled
      other.statusDescription = "evaluation \"\(evaluation.id)\" successful"
      other.modifyIndex = change.index
      put(other, &change)
    }
  }

  private mutating func put(_ evaluation: Evaluation, _ change: inout Change) {
    work.store(evaluation)
    indexes[TableIndexes.evaluations] = change.index
    change.touch(evaluation)
  }

  mutating func deleteEvaluationsAndAllocations(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let message = try WorkDeletion(entry: body)
    for id in message.evaluations {
      guard let evaluation = work.removeEvaluation(id) else { continue }
      indexes[TableIndexes.evaluations] = change.index
      change.touchDeleted(evaluation)
    }
    for id in message.allocations { if let allocation = work.allocations[id] { delete(allocation, &change) } }
  }

  // MARK: Allocations

  /// The records that count allocations, while an entry changes them. Most allocations of an entry belong to the same
  /// deployment and job, whose records are then stored once. Their tables must not be used until `store(_:at:)`.
  private struct PendingCounts {
    var deployment: Deployment?
    var summary: JobSummary?
  }

  private mutating func store(_ counts: PendingCounts, at index: UInt64) {
    if let deployment = counts.deployment, deployment.modifyIndex == index {
      work.store(deployment)
      indexes[TableIndexes.deployments] = index
    }
    if let summary = counts.summary {
      work.summaries.store(summary)
      indexes[TableIndexes.jobSummary] = index
    }
  }

  private mutating func count(
    _ new: Allocation, replacing old: Allocation?, in counts: inout PendingCounts, _ change: inout Change
  ) {
    let index = change.index
    if let id = new.deploymentID {
      if counts.deployment?.id != id {
        store(PendingCounts(deployment: counts.deployment), at: index)
        counts.deployment = work.deployments[id]
      }
      counts.deployment?.accountFor(new, replacing: old, at: index)
      if let deployment = counts.deployment, deployment.modifyIndex == index {
        change.touch(deployment, of: deployment.jobKey)
      }
    }
    let job = new.jobKey
    // Allocations of an earlier, purged job with the same ID do not count in the summary.
    guard new.job?.createIndex == work.jobs.read(job, { $0.createIndex }) else { return }
    if counts.summary?.jobKey != job {
      store(PendingCounts(summary: counts.summary), at: index)
      counts.summary = work.summaries[job]
    }
    counts.summary?.accountFor(new, replacing: old, at: index)
  }

  mutating func store(_ new: Allocation, replacing old: Allocation?, _ change: inout Change) {
    var counts = PendingCounts()
    store(new, replacing: old, countingIn: &counts, &change)
    store(counts, at: change.index)
  }

  private mutating func store(
    _ new: Allocation, replacing old: Allocation?, countingIn counts: inout PendingCounts, _ change: inout Change
  ) {
    let new = work.store(new)
    if new.clientStatus.hasEnded { removeServices(of: new.id, &change) }
    if let old { touchServices(ifHealthOf: new, differsFrom: old, &change) }
    indexes[TableIndexes.allocations] = change.index
    count(new, replacing: old, in: &counts, &change)
    if old == nil { claimVolumes(for: new, &change) }
    if old == nil, let id = new.previousAllocation, var previous = work.allocations[id] {
      previous.nextAllocation = new.id
      previous.modifyIndex = change.index
      work.store(previous)
    }
    change.touch(new, replacing: old)
  }

  private mutating func delete(_ allocation: Allocation, _ change: inout Change) {
    work.removeAllocation(allocation.id)
    removeServices(of: allocation.id, &change)
    indexes[TableIndexes.allocations] = change.index
    indexes[TableIndexes.deletedAllocations] = change.index
    change.touch(nil, replacing: allocation)
  }

  mutating func applyClientUpdates(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let message = try ClientReport(entry: body)
    for report in message.allocations {
      guard let old = work.allocations[report.id] else { continue }
      var new = old
      new.applyClientUpdate(report: report, at: change.index)
      store(new, replacing: old, &change)
    }
    for evaluation in message.evaluations { store(evaluation, &change) }
  }

  mutating func applyTransitions(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let message = try TransitionUpdate(entry: body)
    for (id, transition) in message.transitions.list {
      guard let old = work.allocations[id] else { continue }
      var new = old
      new.transition.merge(transition)
      new.modifyIndex = change.index
      new.allocModifyIndex = change.index
      store(new, replacing: old, &change)
    }
    for evaluation in message.evaluations { store(evaluation, &change) }
  }

  mutating func applyPlan(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    var plan = try PlanResult(entry: body)
    // Take the job's key from an allocation, because reading it from `plan.job` would decode that job.
    if let key = plan.updated.first?.jobKey { plan.job?.shareSpecification(with: work.jobs[key]) }
    if var deployment = plan.deployment, work.jobs[deployment.jobKey] != nil,
      work.deployments[deployment.id]?.status.isFinal != true
    {
      deployment.createIndex = work.deployments[deployment.id]?.createIndex ?? change.index
      deployment.modifyIndex = change.index
      store(deployment, &change)
    }
    for update in plan.deploymentUpdates { apply(update, at: plan.updatedAt, &change) }
    if let id = plan.evaluationID, var evaluation = work.evaluations[id] {
      evaluation.modifyIndex = change.index
      work.store(evaluation)
      change.addEvent(.evaluation(evaluation))
    }
    var counts = PendingCounts()
    var previous: Allocation?
    for (endings, status) in [(plan.stopped, DesiredStatus.stop), (plan.preempted, .evict)] {
      for ending in endings {
        guard let old = work.allocations[ending.id] else { continue }
        var new = old
        let text = ending.preemptedBy.map { "Preempted by alloc ID \($0)" } ?? ending.description
        new.stop(
          status, text, clientStatus: ending.clientStatus, followUp: ending.followUpEvaluation,
          modifyTime: ending.modifyTime, at: change.index)
        new.preemptedBy = ending.preemptedBy ?? new.preemptedBy
        if let previous { new.shareStorage(with: previous) }
        store(new, replacing: old, countingIn: &counts, &change)
        previous = new
      }
    }
    var wantedJob: JobKey?
    for allocation in plan.updated {
      let old = work.allocations[allocation.id]
      // The job was stopped or deleted while the plan was being computed.
      if old == nil, allocation.jobKey != wantedJob {
        guard work.jobs[allocation.jobKey]?.isStopped == false else { continue }
        wantedJob = allocation.jobKey
      }
      var new = allocation.planned(over: old, job: plan.job, at: change.index)
      if previous.map({ new.shareStorage(with: $0) }) != true, allocation.job != nil {
        // Save memory by sharing the first equal job specification; `contains` only stops the search there.
        _ = ([old?.job] + versions(of: new.jobKey)).contains { new.job?.shareSpecification(with: $0) == true }
      }
      store(new, replacing: old, countingIn: &counts, &change)
      previous = new
    }
    store(counts, at: change.index)
    for evaluation in plan.preemptionEvaluations { store(evaluation, &change) }
  }

  // MARK: Deployments

  private mutating func store(_ deployment: Deployment, _ change: inout Change) {
    work.store(deployment)
    indexes[TableIndexes.deployments] = change.index
    change.touch(deployment, of: deployment.jobKey)
  }

  private mutating func apply(_ update: DeploymentUpdate, at time: WallTime, _ change: inout Change) {
    // A plan is made from a copy of the state, and the deployment may have been failed since.
    guard var deployment = work.deployments[update.id], !deployment.status.isFinal else { return }
    deployment.status = update.status
    deployment.statusDescription = update.description
    deployment.modifyIndex = change.index
    if time.unixNanoseconds > 0 { deployment.modifyTime = time }
    store(deployment, &change)
    if update.status == .successful {
      markStable(deployment.jobKey, version: deployment.jobVersion, true, &change)
    }
  }

  /// `promotes` is true for an entry of the type `deploymentPromotion`.
  mutating func changeDeployment(_ body: RawSpan, promotes: Bool, _ change: inout Change) throws(ApplyError) {
    let message = try DeploymentChange(entry: body)
    // A plan may have ended the deployment while this entry was being committed, and a revert would then undo a
    // success.
    if let id = message.id, let deployment = work.deployments[id], deployment.status.isFinal {
      throw .refused("deployment \"\(id)\" has terminal status \"\(deployment.status.rawValue)\"")
    }
    if promotes, let groups = message.promotedGroups, let id = message.id, var deployment = work.deployments[id] {
      let names = groups.isEmpty ? nil : groups
      deployment.promote(names, at: message.time.wall, index: change.index)
      store(deployment, &change)
      for (name, group) in deployment.groups where names?.contains(name) ?? true {
        for id in group.placedCanaries {
          changeAllocation(id, &change) { [index = change.index] in
            $0.health?.isCanary = false
            $0.health?.modifyIndex = index
            // The client must fetch the allocation again, to replace the canary tags of its services.
            $0.allocModifyIndex = index
          }
        }
      }
    }
    for (ids, isHealthy) in [(message.healthy, true), (message.unhealthy, false)] {
      for id in ids {
        let index = change.index
        changeAllocation(id, &change) { $0.setHealth(isHealthy, timestamp: message.time, at: index) }
      }
    }
    if let update = message.update { apply(update, at: message.time.wall, &change) }
    if let job = message.job { storeVersion(of: job, &change) }
    if let evaluation = message.evaluation { store(evaluation, &change) }
  }

  private mutating func changeAllocation(_ id: AllocationID, _ change: inout Change, _ body: (inout Allocation) -> Void)
  {
    guard let old = work.allocations[id] else { return }
    var new = old
    body(&new)
    new.modifyIndex = change.index
    store(new, replacing: old, &change)
  }

  mutating func deleteDeployments(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    for id in try DeploymentDeletion(entry: body).ids {
      guard let deployment = work.deployments[id] else { continue }
      work.removeDeployment(id)
      indexes[TableIndexes.deployments] = change.index
      change.touch(deployment, of: deployment.jobKey)
    }
  }

  // MARK: Derived state

  /// Recomputes the status of every job that the entry touched.
  mutating func refreshJobs(_ change: inout Change) {
    for key in change.jobs.sorted() {
      guard var job = work.jobs[key] else { continue }
      let status = work.status(of: job)
      guard job.status != status.rawValue else { continue }
      // A finished job whose evaluations are deleted would look new, and never be collected.
      let wasFinished = job.status == JobStatus.dead.rawValue && job.jobModifyIndex != change.index
      if wasFinished, status == .pending, work.evaluationsOfJob[key].isEmpty { continue }
      recordChild(job, from: JobStatus(rawValue: job.status), to: status, change.index)
      job.status = status.rawValue
      job.modifyIndex = change.index
      work.store(job)
      if var history = work.histories[key] {
        history.replace(job)
        work.store(history: history)
      }
      indexes[TableIndexes.jobs] = change.index
    }
  }

  private mutating func recordChild(_ job: Job, from old: JobStatus?, to new: JobStatus?, _ index: UInt64) {
    guard let parent = job.parentKey, var summary = work.summaries[parent] else { return }
    summary.recordChild(new, replacing: old, at: index)
    work.summaries.store(summary)
    indexes[TableIndexes.jobSummary] = index
  }
}
