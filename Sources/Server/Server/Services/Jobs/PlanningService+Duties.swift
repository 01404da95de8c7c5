import Base
import JSON
import JobRules
import Raft
import Region
import Scheduler
import State
import Wire
import Workload

/// What the leader does between evaluations. Each duty returns false when it has nothing to do.
extension PlanningService {
  // MARK: Deployments

  mutating func reviewDeployment(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    if let order = rollouts.takeHealthy(core.replica.state, at: core.now.wall) {
      core.writeOwn(.deploymentHealth, order, &effects)
      awaitWrites(core)
      return true
    }
    let reviewed = rollouts.review(core.replica.state, at: core.now.wall) { core.isChanging($0) }
    guard let (deployment, actions) = reviewed else { return false }
    let versions = core.replica.state.versions(of: deployment.jobKey)
    for action in actions { carryOut(action, deployment, versions, &core, &effects) }
    if actions.isEmpty { return true }
    core.noteChange(to: [.job(deployment.jobKey)])
    awaitWrites(core)
    return true
  }

  private func carryOut(
    _ action: DeploymentWatch.Action, _ deployment: Deployment, _ versions: [Job], _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    guard let job = core.replica.state.job(deployment.jobKey) else { return }
    let now = core.now.wall
    var evaluation = EvaluationCauses.evaluation(of: job, Trigger.deploymentWatcher, at: now, using: &effects.random)
    (evaluation.deploymentID, evaluation.jobModifyIndex) = (deployment.id, 0)
    switch action {
    case .evaluate:
      // The same entry as Nomad writes, since it determines the event type.
      core.writeOwn(.allocationTransition, TransitionUpdate([], [evaluation]), &effects)
    case .reschedule(let allocations):
      var transition = DesiredTransition()
      transition.reschedules = true
      core.writeOwn(
        .allocationTransition, TransitionUpdate(allocations.map { ($0, transition) }, [evaluation]), &effects)
    case .promote:
      var order = DeploymentChange(deployment.id)
      order.promotedGroups = []
      order.time = GoTime(now)
      order.evaluation = evaluation
      core.writeOwn(.deploymentPromotion, order, &effects)
    case .fail(let description, let version):
      var order = DeploymentChange(deployment.id)
      order.update = DeploymentUpdate(deployment.id, .failed, description)
      order.time = GoTime(now)
      order.job = version.flatMap { number in versions.first { $0.version == number }?.automaticallyReverted }
      order.job?.submitTime = now
      order.evaluation = evaluation
      core.writeOwn(.deploymentStatus, order, &effects)
    }
  }

  // MARK: Drains

  mutating func drain(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard isDrainDue else { return false }
    isDrainDue = false
    drainedAt = core.now.wall
    let nodes = drainingNodes(at: core.now.wall)
    guard !nodes.isEmpty else { return false }
    begin(.drain(nodes), &core, &effects)
    return true
  }

  mutating func write(_ step: DrainStep, _ core: inout ServerCore, _ effects: inout Effects) {
    // If a drain has changed in the meantime, run the step again.
    let drains = Dictionary(drainingNodes(at: core.now.wall).map { ($0.id, $0.drain) }) { first, _ in first }
    guard step.nodes.allSatisfy({ drains[$0.id] == $0.drain }) else { return isDrainDue = true }
    // A new drain that is in the log already would be ended by the completion of the old one.
    guard step.done.isEmpty || core.requests.changingNodes.isDisjoint(with: step.done) else {
      isDrainDue = true
      return awaitWrites(core)
    }
    let (marks, done, now) = (step.marks, step.done, core.now.wall)
    guard !marks.isEmpty || !done.isEmpty else { return }
    if !marks.isEmpty {
      let moved = Set(marks.compactMap { core.replica.state.allocation($0.id)?.jobKey })
      let evaluations = moved.sorted().compactMap { core.replica.state.job($0) }.map {
        EvaluationCauses.evaluation(of: $0, Trigger.nodeDrain, at: now, using: &effects.random)
      }
      core.writeOwn(.allocationTransition, TransitionUpdate(marks, evaluations), &effects)
    }
    if !done.isEmpty {
      core.proposeOwn(
        StateMessage.drainsComplete(
          nodeIDs: done, at: now, write: core.ownWrite),
        &effects)
    }
    awaitWrites(core)
  }

  // MARK: Identities

  /// A server has joined that hands out allocations as they are stored, so their identities have to enter the log.
  mutating func storeIdentities(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard core.replica.state.hasUnsignedAllocations, core.region.directory.storesIdentities else { return false }
    begin(.identities(issuer: core.configuration.identityIssuer), &core, &effects)
    return true
  }

  mutating func store(identitiesOf signed: [Allocation], _ core: inout ServerCore, _ effects: inout Effects) {
    var parts: [PlanResult] = []
    // A plan replaces the whole record, and would undo a change that is on its way. Those are signed again.
    for one in signed where core.pending.first(of: [.report(one.id), .job(one.jobKey)]) == nil {
      guard var current = core.replica.state.allocation(one.id) else { continue }
      current.identities = one.identities
      let position = parts.firstIndex { $0.job == current.job } ?? parts.count
      if position == parts.count { parts.append(PlanResult()) }
      (parts[position].job, parts[position].updatedAt) = (current.job, core.now.wall)
      parts[position].updated.append(current)
    }
    for part in parts {
      for entry in part.split(allocationsEach: core.configuration.allocationsPerWrite, \.entry) {
        core.proposeOwn(entry, &effects)
      }
    }
    awaitWrites(core)
  }

  // MARK: Periodic jobs

  /// Schedules the first launch after the previous one.
  mutating func scheduleLaunch(of job: Job, _ core: borrowing ServerCore) {
    launches[job.key] = nil
    // Of a job that is parameterized too, only the dispatched children are launched.
    let launchesParents = core.hasFlaw(.parentsLaunch)
    guard job.isPeriodic, !job.isStopped, !job.isParameterized || job.isDispatched || launchesParents,
      let periodic = job.periodic, periodic.isEnabled,
      let schedule = PeriodicSchedule(periodic, zones: core.configuration.timeZones)
    else { return }
    // A launch that was missed while there was no leader is run late, once.
    let recorded = core.replica.state.lastLaunch(of: job.key)?.wall
    // A time in the future comes from a wrong clock, and must not keep the job waiting until then.
    let now = core.now.wall
    let last = [recorded ?? job.submitTime, job.submitTime].filter { !$0.isAhead(of: now) }.max()
    launches[job.key] = NextLaunch(schedule, after: recorded?.isAhead(of: now) == true ? now : last ?? now)
    skipLostLaunch(of: job.key, core)
  }

  /// After a restore or a recovery, a launch that is overdue when a leader begins, or when its clock is corrected, may
  /// have been made by the lost servers. One that is only as late as an election makes it is still run.
  mutating func skipLostLaunch(of job: JobKey, _ core: borrowing ServerCore) {
    guard let next = launches[job], core.now.wall - next.time > NextLaunch.electionDelay,
      core.replica.state.mayHaveLostLaunches(of: job)
    else { return }
    launches[job] = NextLaunch(next.schedule, after: core.now.wall)
  }

  /// A forced launch stands for the scheduled one of the same second, and for any that is overdue.
  mutating func noteLaunch(of parent: JobKey, _ core: borrowing ServerCore) {
    guard let next = launches[parent], let last = core.replica.state.lastLaunch(of: parent)?.wall, next.time <= last,
      !last.isAhead(of: core.now.wall)
    else { return }
    launches[parent] = NextLaunch(next.schedule, after: last)
  }

  mutating func launch(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    let now = core.now.wall
    let due = launches.filter { $0.value.time <= now && !core.isChanging($0.key) }
    guard let (key, next) = due.min(by: { ($0.value.time, $0.key) < ($1.value.time, $1.key) }) else { return false }
    // The recorded launch was ahead of a slow clock when this one was scheduled, and may have covered it.
    noteLaunch(of: key, core)
    guard launches[key]?.time == next.time else { return true }
    let isLate = now - next.time > .seconds(1)
    // A launch under a slow clock sets the record back, and only the children still show what has run since then.
    if isLate, let last = core.replica.state.children(of: key).compactMap(\.launchTime).filter({ $0 <= now }).max(),
      next.time <= last
    {
      launches[key] = NextLaunch(next.schedule, after: last)
      return true
    }
    // A late launch counts as now, so that it covers all missed launches.
    let time = isLate ? now : next.time
    launches[key] = NextLaunch(next.schedule, after: time)
    guard let job = core.replica.state.job(key) else { return true }
    if job.periodic?.prohibitsOverlap == true,
      core.replica.state.children(of: key).contains(where: { $0.status != JobStatus.dead.rawValue })
    {
      effects.log.log(.info, "nomad.periodic", "not launching, the last child is still running", ["job": key.id])
      return true
    }
    let drafter = JobDrafter(core, &effects)
    let work = { @Sendable () -> Result<JobDraft, JobRejection> in
      var drafter = drafter
      return Result { () throws(JobRejection) in try drafter.child(of: job, at: time) }
    }
    hasJustLaunched = true
    guard job.byteCount > DraftQueue.smallBytesMax else {
      write(work(), of: key, &core, &effects)
      return true
    }
    let seed = effects.random.next()
    leaveLoop(seed: seed)
    core.offLoop("draft", work) { server, child, effects in
      guard server.planning.returns(seed: seed) else { return }
      let state = server.core.replica.state
      if !server.core.isChanging(key), drafter.agrees(with: state, about: [.job(key)]),
        state.lastLaunch(of: key) == drafter.state.lastLaunch(of: key)
      {
        server.planning.write(child, of: key, &server.core, &effects)
      } else if let job = state.job(key) {
        server.planning.scheduleLaunch(of: job, server.core)
      }
      server.planning.step(&server.core, &effects)
    }
    return true
  }

  private mutating func write(
    _ child: Result<JobDraft, JobRejection>, of parent: JobKey, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    switch child {
    case .success(let draft): JobService.launch(draft, for: nil, &core, &effects)
    case .failure(let error):
      effects.log.log(
        .error, "nomad.periodic", "cannot launch a periodic job", ["job": parent.id, "error": error.text])
    }
    awaitWrites(core)
  }

  // MARK: Garbage collection

  mutating func collectWhenDue(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard let due = collectAt, due <= core.now.instant else { return false }
    collectAt = core.now.instant + core.configuration.retention.interval
    let retention = isCollectionForced ? .nothing : core.configuration.retention
    let steadyTime = clock.steadyTime(at: core.now.instant)
    begin(
      .collect(retention, purgeLimit: core.configuration.allocationsPerWrite, steadyTime: steadyTime), &core, &effects)
    return true
  }

  mutating func delete(_ garbage: Garbage, _ core: inout ServerCore, _ effects: inout Effects) {
    if garbage.isPartial { collectAt = core.now.instant }
    if let collectAt, collectAt > core.now.instant { isCollectionForced = false }
    let limit = core.configuration.allocationsPerWrite
    for start in stride(from: 0, to: max(garbage.evaluations.count, garbage.allocations.count), by: limit) {
      let deletion = WorkDeletion(
        evaluations: Array(garbage.evaluations.dropFirst(start).prefix(limit)),
        allocations: Array(garbage.allocations.dropFirst(start).prefix(limit)))
      unwritten.append([core.workEntry(.evaluationDelete, deletion)])
    }
    writeMore(&core, &effects)
    if !garbage.deployments.isEmpty {
      core.writeOwn(.deploymentDelete, DeploymentDeletion(garbage.deployments), &effects)
    }
    // Skip jobs that were registered again in the meantime, or are about to be.

    for (job, purges) in garbage.jobs
    where core.replica.state.job(job.key)?.modifyIndex == job.modifyIndex && !core.isChanging(job.key)
      && core.replica.state.versions(of: job.key).allSatisfy({ $0.tagName == nil })
    {
      // Nomad's entry for collected jobs, which determines the event type.
      core.writeOwn(.jobBatchDeregister, JobBatchDeregistration(job.key, purges: purges), &effects)
      core.noteChange(to: [.job(job.key)])
    }
    awaitWrites(core)
  }

  /// `nomad system gc`: deletes everything terminal, regardless of age.
  mutating func forceCollection(_ core: inout ServerCore, _ effects: inout Effects) {
    (collectAt, isCollectionForced) = (core.now.instant, true)
    step(&core, &effects)
  }
}

/// When a periodic job is launched next. The schedule is kept, because reading it means decoding the whole job.
struct NextLaunch {
  static let electionDelay = Interval.seconds(5)

  let schedule: PeriodicSchedule
  let time: WallTime
  /// The time after which it is the first launch.
  let last: WallTime

  /// Nil if there is none.
  init?(_ schedule: PeriodicSchedule, after last: WallTime) {
    guard let launch = schedule.next(after: last) else { return nil }
    self.schedule = schedule
    self.last = last
    time = WallTime(unixNanoseconds: launch.unixSeconds &* 1_000_000_000)
  }
}

extension Job {
  /// When its periodic parent has launched it, which its ID says.
  fileprivate var launchTime: WallTime? {
    guard let name = key.id.split(separator: "/").last, let seconds = Int64(name.trimmingPrefix("periodic-")) else {
      return nil
    }
    return GoTime(unixSeconds: seconds).wall
  }
}
