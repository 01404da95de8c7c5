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
      core.writeOwn(.deploymentHealth, &effects) { order.pack($0, into: &$1) }
      awaitWrites(core)
      return true
    }
    guard let (deployment, actions) = rollouts.review(core.replica.state, at: core.now.wall) else { return false }
    let versions = core.replica.state.versions(of: deployment.jobKey)
    for action in actions { carryOut(action, deployment, versions, &core, &effects) }
    if !actions.isEmpty { awaitWrites(core) }
    return true
  }

  private func carryOut(
    _ action: DeploymentWatch.Action, _ deployment: Deployment, _ versions: [Job], _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    guard let job = core.replica.state.job(deployment.jobKey) else { return }
    let now = core.now.wall
    var evaluation = EvaluationCauses.evaluation(of: job, Trigger.deploymentWatcher, at: now, using: &effects.random)
    evaluation.deploymentID = deployment.id
    switch action {
    case .evaluate:
      // The same entry as Nomad writes, since it gives the event its type.
      core.writeOwn(.allocationTransition, &effects) { TransitionOrder([], [evaluation]).pack($0, into: &$1) }
    case .reschedule(let allocations):
      var transition = DesiredTransition()
      transition.reschedules = true
      core.writeOwn(.allocationTransition, &effects) {
        TransitionOrder(allocations.map { ($0, transition) }, [evaluation]).pack($0, into: &$1)
      }
    case .promote:
      var order = DeploymentOrder(deployment.id)
      order.promotedGroups = []
      order.time = GoTime(now)
      order.evaluation = evaluation
      core.writeOwn(.deploymentPromotion, &effects) { order.pack($0, into: &$1) }
    case .fail(let description, let version):
      var order = DeploymentOrder(deployment.id)
      order.update = DeploymentUpdate(deployment.id, .failed, description)
      order.time = GoTime(now)
      order.job = version.flatMap { number in versions.first { $0.version == number } }
      order.job?.submitTime = now
      order.evaluation = evaluation
      core.writeOwn(.deploymentStatus, &effects) { order.pack($0, into: &$1) }
    }
  }

  // MARK: Drains

  mutating func drain(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard isDrainDue else { return false }
    isDrainDue = false
    let state = core.replica.state
    let now = core.now.wall
    drainedAt = now
    var round = DrainRound(at: now)
    var marks: [(id: AllocationID, transition: DesiredTransition)] = []
    var moved: [JobKey: Job] = [:]
    var done: [NodeID] = []
    for id in draining.sorted() {
      guard let profile = profiles[id] else { continue }
      let allocations = state.allocations(on: id)
      let decision = round.decide(profile, allocations: allocations) { key, group in
        state.allocations(of: key).filter { $0.groupName == group }
      }
      for (mark, transition) in decision.marks.sorted(by: { $0.key < $1.key }) {
        marks.append((mark, transition))
        if let key = state.allocation(mark)?.jobKey { moved[key] = state.job(key) }
      }
      if decision.isDone { done.append(id) }
    }
    guard !marks.isEmpty || !done.isEmpty else { return false }
    if !marks.isEmpty {
      let orders = moved.sorted { $0.key < $1.key }.map {
        EvaluationCauses.evaluation(of: $0.value, Trigger.nodeDrain, at: now, using: &effects.random)
      }
      core.writeOwn(.allocationTransition, &effects) { TransitionOrder(marks, orders).pack($0, into: &$1) }
    }
    if !done.isEmpty {
      core.proposeOwn(
        StateMessage.drainsComplete(
          nodeIDs: done, at: now, write: WriteRequest(region: core.configuration.region.name)),
        &effects)
    }
    awaitWrites(core)
    return true
  }

  // MARK: Periodic jobs

  /// The first launch after `last`; after the one before it if nothing is given.
  mutating func planLaunch(of job: Job, after last: WallTime? = nil, _ core: borrowing ServerCore) {
    launches[job.key] = nil
    guard job.isPeriodic, !job.isStopped, let periodic = job.json?["Periodic"]?.object,
      periodic["Enabled"]?.bool ?? true, let schedule = PeriodicSchedule(periodic, zones: core.configuration.timeZones)
    else { return }
    // A launch that was missed while there was no leader is made up for, once.
    let recorded = core.replica.state.lastLaunch(of: job.key)?.wall
    let last = last ?? max(recorded ?? job.submitTime, job.submitTime)
    launches[job.key] = schedule.next(after: last).map { WallTime(unixNanoseconds: $0.unixSeconds &* 1_000_000_000) }
  }

  mutating func launch(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    let now = core.now.wall
    guard let (key, due) = launches.min(by: { ($0.value, $0.key) < ($1.value, $1.key) }), due <= now,
      let job = core.replica.state.job(key), let object = job.json
    else { return false }
    launches[key] = nil
    let prohibitsOverlap = object["Periodic"]?["ProhibitOverlap"]?.bool ?? false
    if prohibitsOverlap, let children = core.replica.state.summary(of: key)?.children,
      children.running > 0 || children.pending > 0
    {
      effects.log.log(.info, "nomad.periodic", "not launching, the last child is still running", ["job": key.id])
      planLaunch(of: job, after: now, core)
      return false
    }
    // A late launch counts as now, so that it makes up for all that were missed.
    let time = now - due > .seconds(1) ? now : due
    let child = StoredJob(object).launched(at: time.unixSeconds, now: now)
    do throws(JobRefusal) {
      try JobService().store(child, Trigger.periodicJob, for: nil, &core, &effects)
    } catch {
      effects.log.log(.error, "nomad.periodic", "cannot launch a periodic job", ["job": key.id, "error": error.text])
      return false
    }
    awaitWrites(core)
    return true
  }

  // MARK: Garbage collection

  mutating func collectWhenDue(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard let due = collectAt, due <= core.now.instant else { return false }
    collectAt = core.now.instant + core.configuration.retention.interval
    let garbage = Garbage(
      in: core.replica.state, keeping: isCollectionForced ? .nothing : core.configuration.retention,
      except: core.requests.changingJobs, at: core.now.wall)
    if garbage.isPartial { collectAt = core.now.instant } else { isCollectionForced = false }
    if !garbage.evaluations.isEmpty || !garbage.allocations.isEmpty {
      core.writeOwn(.evaluationDelete, &effects) {
        WorkDeletion(evaluations: garbage.evaluations, allocations: garbage.allocations).pack($0, into: &$1)
      }
    }
    if !garbage.deployments.isEmpty {
      core.writeOwn(.deploymentDelete, &effects) { _, out in
        out.packMapHeader(1)
        out.pack("Deployments")
        out.pack(garbage.deployments.map { "\($0)" })
      }
    }
    for key in garbage.jobs {
      core.writeOwn(.jobDeregister, &effects) { JobDeregistration(key, purges: true, nil).pack($0, into: &$1) }
    }
    awaitWrites(core)
    return true
  }

  /// `nomad system gc`: deletes everything that has ended, whatever its age.
  mutating func forceCollection(_ core: inout ServerCore, _ effects: inout Effects) {
    (collectAt, isCollectionForced) = (core.now.instant, true)
    step(&core, &effects)
  }
}
