import Base
import JSON
import JobRules
import Raft
import Region
import Scheduler
import State
import Wire
import Workload

/// The leader's work: it decides which evaluation is next, has it planned, and writes the result; it watches
/// deployments, empties draining nodes and launches periodic jobs.
///
/// One step at a time: the next one begins when the entries of the last one are applied, so no decision rests on a
/// state that another one is about to change.
struct PlanningService {
  private enum Stage {
    case idle
    /// The plan is being made, off the loop.
    case planning(JobKey)
    /// Written; waits until this entry is applied.
    case writing(LogIndex, JobKey?)
  }

  private var stage = Stage.idle
  private var queue = EvaluationQueue()
  private var blocked = BlockedEvaluations()
  private var fleet = Fleet()
  private var profiles: [NodeID: NodeProfile] = [:]
  private var watches: [DeploymentID: DeploymentWatch] = [:]
  /// Deployments to look at, and when to look at others.
  private var restlessDeployments: Set<DeploymentID> = []
  private var draining: Set<NodeID> = []
  private var isDrainDue = false
  private var launches: [JobKey: WallTime] = [:]
  private var trials = JobDryRuns()
  private(set) var deadline: Instant?

  /// Queue size, for leak checks.
  var trialCount: Int { trials.count }

  /// `Job.Plan`: what a registration would do.
  mutating func tryOut(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) {
    trials.begin(request, fleet, &core, &effects)
  }

  // MARK: Leadership

  mutating func becomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    self = PlanningService()
    core.replica.watches.gatherChanges(true)
    let state = core.replica.state
    state.forEachNode { node in
      guard let profile = NodeProfile(node) else { return }
      profiles[node.id] = profile
      if profile.drain != nil { draining.insert(node.id) }
      fleet.set(profile, allocations: state.allocations(on: node.id))
    }
    var superfluous: [Evaluation] = []
    state.forEachEvaluation { evaluation in
      switch evaluation.status {
      case .pending: queue.add(evaluation)
      case .blocked: if let older = blocked.add(evaluation) { superfluous.append(older) }
      case .complete, .failed, .canceled: break
      }
    }
    state.forEachDeployment { deployment in
      if !deployment.status.isFinal { watch(deployment.id) }
    }
    state.forEachJob { job in planLaunch(of: job, core) }
    isDrainDue = !draining.isEmpty
    write(superfluous, &core, &effects)
    step(&core, &effects)
  }

  mutating func loseLeadership(_ core: inout ServerCore, _ effects: inout Effects) {
    let callers = trials.callers
    self = PlanningService()
    core.replica.watches.gatherChanges(false)
    for caller in callers { core.fail(caller, "leadership lost while planning", &effects) }
  }

  // MARK: Following the state

  /// Entries are applied: takes note of what they have changed, and continues.
  mutating func follow(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    var orders: [Evaluation] = []
    for change in core.replica.watches.takeChanges() {
      switch change {
      case .node(let id): orders += noteNode(id, core, &effects.random)
      case .job(let key):
        launches[key] = nil
        // A child that was launched moves the next launch of its parent.
        let job = core.replica.state.job(key)
        for one in [job, job?.parentKey.flatMap { core.replica.state.job($0) }] {
          if let one { planLaunch(of: one, core) }
        }
      case .evaluation(let evaluation): orders += note(evaluation)
      case .evaluationDeleted(let evaluation): queue.remove(evaluation.id, of: evaluation.jobKey)
      case .allocation(let old, let new): note(new, insteadOf: old)
      case .deployment(let id):
        if core.replica.state.deployment(id)?.status.isFinal ?? true { watches[id] = nil } else { watch(id) }
      }
    }
    write(orders, &core, &effects)
    if case .writing(let last, let job) = stage, last <= index {
      stage = .idle
      if let job { queue.finish(job) }
    }
    step(&core, &effects)
  }

  private mutating func watch(_ id: DeploymentID) {
    if watches[id] == nil { watches[id] = DeploymentWatch() }
    restlessDeployments.insert(id)
  }

  /// Returns evaluations that are to be written.
  private mutating func note(_ evaluation: Evaluation) -> [Evaluation] {
    queue.remove(evaluation.id, of: evaluation.jobKey)
    switch evaluation.status {
    case .pending: queue.add(evaluation)
    case .blocked: if let older = blocked.add(evaluation) { return [older] }
    case .complete, .failed, .canceled: blocked.remove(evaluation)
    }
    return []
  }

  private mutating func note(_ new: Allocation?, insteadOf old: Allocation?) {
    fleet.note(new, insteadOf: old)
    if let id = (new ?? old)?.deploymentID, watches[id] != nil { restlessDeployments.insert(id) }
    if !draining.isEmpty { isDrainDue = true }
    let hasEnded = new?.clientStatus.hasEnded ?? true
    if hasEnded, old?.clientStatus.hasEnded == false { wake() }
  }

  /// Capacity may have been freed.
  private mutating func wake() {
    for evaluation in blocked.wake() { queue.add(evaluation) }
  }

  private mutating func noteNode(
    _ id: NodeID, _ core: borrowing ServerCore, _ random: inout RandomSource
  ) -> [Evaluation] {
    let old = profiles[id]
    let state = core.replica.state
    let new = state.node(id).flatMap { NodeProfile($0) }
    profiles[id] = new
    if let new {
      fleet.set(new, allocations: state.allocations(on: id))
    } else {
      fleet.remove(id.record)
    }
    if new?.drain != nil { draining.insert(id) } else { draining.remove(id) }
    if new?.drain != old?.drain { isDrainDue = true }
    guard var node = new ?? old else { return [] }
    if new == nil { node.status = .down }
    let isNews = old?.status != node.status || (old?.takesWork == false && node.takesWork) || new == nil
    if node.takesWork, old != node { wake() }
    guard isNews, node.status != .initializing else { return [] }
    var systemJobs: [Job] = []
    if node.takesWork { state.forEachJob { if $0.type == .system { systemJobs.append($0) } } }
    return EvaluationCauses.nodeChanged(
      node, index: state.lastIndex, copies: state.allocations(on: id), systemJobs: systemJobs, at: core.now.wall,
      using: &random)
  }

  private func write(_ evaluations: [Evaluation], _ core: inout ServerCore, _ effects: inout Effects) {
    guard !evaluations.isEmpty else { return }
    core.writeOwn(.evaluationUpdate, &effects) { EvaluationUpdate(evaluations).pack($0, into: &$1) }
  }

  // MARK: Steps

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    for (id, watch) in watches {
      guard let deployment = core.replica.state.deployment(id), let due = watch.deadline(deployment) else { continue }
      if due <= core.now.wall { restlessDeployments.insert(id) }
    }
    if !draining.isEmpty { isDrainDue = true }
    step(&core, &effects)
  }

  /// Does the next thing that is due, if nothing is in progress.
  private mutating func step(_ core: inout ServerCore, _ effects: inout Effects) {
    guard core.region.isEstablished else { return }
    while case .idle = stage {
      if plan(&core, &effects) || reviewDeployment(&core, &effects) || drain(&core, &effects)
        || launch(&core, &effects)
      {
        continue
      }
      break
    }
    updateDeadline(core)
  }

  private mutating func updateDeadline(_ core: borrowing ServerCore) {
    guard case .idle = stage else { return deadline = nil }
    var first = queue.deadline
    func consider(_ time: WallTime?) {
      if let time { first = first.map { min($0, time) } ?? time }
    }
    for (id, watch) in watches { consider(core.replica.state.deployment(id).flatMap { watch.deadline($0) }) }
    for id in draining {
      if let force = profiles[id]?.drain?.forceDeadline, !force.isZero { consider(force.wall) }
    }
    consider(launches.values.min())
    let now = core.now
    deadline = first.map { now.instant + max(.milliseconds(1), $0 - now.wall) }
  }

  private mutating func plan(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard let (evaluation, others) = queue.next(at: core.now.wall) else { return false }
    write(
      others.map { other in
        var other = other
        other.status = .canceled
        other.statusDescription = "canceled after more recent eval was processed"
        other.modifyTime = core.now.wall
        return other
      }, &core, &effects)
    stage = .planning(evaluation.jobKey)
    core.events.append(
      .plan(
        PlanningWork(
          trial: nil, evaluation: evaluation, snapshot: PlannerSnapshot(core.replica.state, fleet), trialJob: nil,
          now: core.now.wall, seed: effects.random.next())))
    return true
  }

  /// The answer to `.plan`.
  mutating func planned(_ outcome: PlanningWork.Outcome, _ core: inout ServerCore, _ effects: inout Effects) {
    if let trial = outcome.trial { return trials.finish(trial, outcome.plan, &core, &effects) }
    guard case .planning(let job) = stage, job == outcome.plan.evaluation.jobKey else { return }
    let plan = outcome.plan
    if plan.isVoid {
      _ = blocked.add(plan.evaluation)
      queue.finish(job)
      stage = .idle
      return step(&core, &effects)
    }
    write(plan.followUps, &core, &effects)
    if plan.changesSomething {
      let result = PlanResult(plan, at: core.now.wall)
      var data = [MessageType.plan.rawValue]
      result.pack(into: &data)
      core.proposeOwn(data, &effects)
    }
    var evaluation = plan.evaluation
    evaluation.modifyTime = core.now.wall
    write([evaluation], &core, &effects)
    for answer in plan.answers {
      effects.log.log(.info, "nomad.scheduler", "\(answer)", ["job": job.id, "group": answer.group])
    }
    stage = .writing(core.region.raft.lastLogIndex, job)
  }

  // MARK: Deployments

  private mutating func reviewDeployment(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard let id = restlessDeployments.min() else { return false }
    restlessDeployments.remove(id)
    let state = core.replica.state
    guard let deployment = state.deployment(id), var watch = watches[id] else { return true }
    let copies = state.allocations(of: deployment.jobKey).filter { $0.deploymentID == id }
    let versions = state.versions(of: deployment.jobKey)
    let actions = watch.review(deployment, copies: copies, versions: versions, at: core.now.wall)
    watches[id] = watch
    for action in actions { carryOut(action, deployment, versions, &core, &effects) }
    if !actions.isEmpty { stage = .writing(core.region.raft.lastLogIndex, nil) }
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
    case .evaluate: write([evaluation], &core, &effects)
    case .reschedule(let copies):
      var transition = DesiredTransition()
      transition.reschedules = true
      core.writeOwn(.allocationTransition, &effects) {
        TransitionOrder(copies.map { ($0, transition) }, [evaluation]).pack($0, into: &$1)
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

  private mutating func drain(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard isDrainDue else { return false }
    isDrainDue = false
    let state = core.replica.state
    let now = core.now.wall
    var round = DrainRound(at: now)
    var marks: [(id: AllocationID, transition: DesiredTransition)] = []
    var moved: [JobKey: Job] = [:]
    var done: [NodeID] = []
    for id in draining.sorted() {
      guard let profile = profiles[id] else { continue }
      let copies = state.allocations(on: id)
      let decision = round.decide(profile, copies: copies) { key, group in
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
    stage = .writing(core.region.raft.lastLogIndex, nil)
    return true
  }

  // MARK: Periodic jobs

  /// The first launch after `last`; after the one before it if nothing is given.
  private mutating func planLaunch(of job: Job, after last: WallTime? = nil, _ core: borrowing ServerCore) {
    launches[job.key] = nil
    guard job.isPeriodic, !job.isStopped, let periodic = job.json?["Periodic"]?.object,
      periodic["Enabled"]?.bool ?? true, let schedule = PeriodicSchedule(periodic, zones: core.configuration.timeZones)
    else { return }
    // A launch that was missed while there was no leader is made up for, once.
    let recorded = core.replica.state.lastLaunch(of: job.key)?.wall
    let last = last ?? recorded ?? job.submitTime
    launches[job.key] = schedule.next(after: last).map { WallTime(unixNanoseconds: $0.unixSeconds &* 1_000_000_000) }
  }

  private mutating func launch(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    let now = core.now.wall
    guard let (key, due) = launches.min(by: { ($0.value, $0.key) < ($1.value, $1.key) }), due <= now,
      let job = core.replica.state.job(key), let object = job.json
    else { return false }
    launches[key] = nil
    let prohibitsOverlap = object["Periodic"]?["ProhibitOverlap"]?.bool ?? false
    if prohibitsOverlap, (core.replica.state.summary(of: key)?.children.running ?? 0) > 0 {
      effects.log.log(.info, "nomad.periodic", "not launching, the last child is still running", ["job": key.id])
      planLaunch(of: job, after: now, core)
      return false
    }
    let child = StoredJob(object).launched(at: due.unixSeconds, now: now)
    do throws(JobRefusal) {
      try JobService().store(child, Trigger.periodicJob, for: nil, &core, &effects)
    } catch {
      effects.log.log(.error, "nomad.periodic", "cannot launch a periodic job", ["job": key.id, "error": error.text])
      return false
    }
    stage = .writing(core.region.raft.lastLogIndex, nil)
    return true
  }
}

extension PlanResult {
  init(_ plan: Plan, at now: WallTime) {
    self.init()
    updated = plan.updated + plan.placed
    stopped = plan.stopped.map { stop in
      var ending = Ending(stop.id)
      ending.description = stop.description
      ending.clientStatus = stop.clientStatus
      ending.followUpEvaluation = stop.followUpEvaluation
      ending.modifyTime = now
      return ending
    }
    preempted = plan.evicted.map { eviction in
      var ending = Ending(eviction.id)
      ending.preemptedBy = eviction.by
      ending.modifyTime = now
      return ending
    }
    job = plan.job
    deployment = plan.deployment
    deploymentUpdates = plan.deploymentUpdates.map { DeploymentUpdate($0.id, $0.status, $0.description) }
    evaluationID = plan.evaluation.id
    preemptionEvaluations = plan.evictionEvaluations
    updatedAt = now
  }
}
