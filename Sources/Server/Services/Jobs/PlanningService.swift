import Base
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
    /// The plan is being made, off the loop. Its seed tells it from a plan that was begun in an earlier term.
    case planning(JobKey, seed: UInt64)
    /// Written; waits until this entry is applied.
    case writing(LogIndex, JobKey?)
  }

  private var stage = Stage.idle
  private var queue = EvaluationQueue()
  private var blocked = BlockedEvaluations()
  private var fleet = Fleet()
  var profiles: [NodeID: NodeProfile] = [:]
  /// Nodes whose changes are not in `fleet` yet. Decoding a node costs more than registering it, so it waits until a
  /// plan needs it.
  private var staleNodes: Set<NodeID> = []
  private static let refreshesPerTurn = 1024
  private var systemJobs: Set<JobKey> = []
  var watches: [DeploymentID: DeploymentWatch] = [:]
  /// Deployments to look at, and when to look at others.
  var restlessDeployments: Set<DeploymentID> = []
  var draining: Set<NodeID> = []
  var isDrainDue = false
  var launches: [JobKey: WallTime] = [:]
  private var trials = JobDryRuns()
  var drainedAt = WallTime(unixNanoseconds: 0)
  var collectAt: Instant?
  var isCollectionForced = false
  /// Capacity was freed after the current plan got its copy of the state.
  private var hasMissedCapacity = false
  private static let allocationsPerEntry = 1024
  private(set) var deadline: Instant?

  /// Queue size, for leak checks.
  var trialCount: Int { trials.count }

  /// `Job.Plan`: what a registration would do.
  mutating func tryOut(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) {
    for id in staleNodes.sorted() { refresh(id, core.replica.state) }
    trials.begin(request, fleet, &core, &effects)
  }

  // MARK: Leadership

  mutating func becomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    self = PlanningService()
    core.replica.watches.gatherChanges(true)
    let state = core.replica.state
    state.forEachNode { node in
      if node.isDraining { refresh(node.id, state) } else { staleNodes.insert(node.id) }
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
    state.forEachJob { job in
      planLaunch(of: job, core)
      if job.type == .system, !job.isStopped { systemJobs.insert(job.key) }
    }
    isDrainDue = !draining.isEmpty
    collectAt = core.now.instant + core.configuration.retention.interval
    write(superfluous + evaluationsAfterFailover(core, &effects.random), &core, &effects)
    wake()
    step(&core, &effects)
  }

  /// A node's status and the evaluations that follow from it are separate entries, and the last leader may have died
  /// between them.
  private func evaluationsAfterFailover(_ core: borrowing ServerCore, _ random: inout RandomSource) -> [Evaluation] {
    guard !core.leavesSchedulingToNomad else { return [] }
    var keys = systemJobs
    core.replica.state.forEachAllocation { if isStranded($0, core) { keys.insert($0.jobKey) } }
    return evaluations(of: keys, core, &random)
  }

  private func isStranded(_ allocation: Allocation, _ core: borrowing ServerCore) -> Bool {
    guard !allocation.clientStatus.hasEnded, let node = allocation.nodeID else { return false }
    return core.replica.state.node(NodeID(node))?.status != Node.ready
  }

  private func evaluations(
    of keys: Set<JobKey>, _ core: borrowing ServerCore, _ random: inout RandomSource
  ) -> [Evaluation] {
    keys.sorted().compactMap { core.replica.state.job($0) }.map {
      EvaluationCauses.evaluation(of: $0, Trigger.nodeUpdate, at: core.now.wall, using: &random)
    }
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
    var stranded: Set<JobKey> = []
    var nodes: [NodeID] = []
    for change in core.replica.watches.takeChanges() {
      switch change {
      case .node(let id): nodes.append(id)
      case .job(let key):
        launches[key] = nil
        // A child that was launched moves the next launch of its parent.
        let job = core.replica.state.job(key)
        if job?.type == .system, job?.isStopped == false { systemJobs.insert(key) } else { systemJobs.remove(key) }
        for one in [job, job?.parentKey.flatMap { core.replica.state.job($0) }] {
          if let one { planLaunch(of: one, core) }
        }
      case .evaluation(let evaluation): orders += note(evaluation)
      case .evaluationDeleted(let evaluation): queue.remove(evaluation.id, of: evaluation.jobKey)
      case .allocation(let old, let new):
        note(new, insteadOf: old)
        // Its node went down while the plan was made.
        if old == nil, let new, isStranded(new, core) { stranded.insert(new.jobKey) }
      case .deployment(let id):
        if core.replica.state.deployment(id)?.status.isFinal ?? true { watches[id] = nil } else { watch(id) }
      }
    }
    // Last, because a node that is new to the fleet brings all its allocations along.
    for id in nodes { orders += noteNode(id, core, &effects.random) }
    if !stranded.isEmpty { orders += evaluations(of: stranded, core, &effects.random) }
    write(orders, &core, &effects)
    if case .writing(let last, let job) = stage, last <= index, !core.hasPostponed { finish(job) }
    step(&core, &effects)
  }

  private mutating func finish(_ job: JobKey?) {
    stage = .idle
    guard let job else { return }
    queue.finish(job)
    if hasMissedCapacity { wake() }
  }

  /// The next step waits until everything that has been written is applied.
  mutating func awaitWrites(of job: JobKey? = nil, _ core: borrowing ServerCore) {
    let last = core.region.raft.lastLogIndex
    if last > core.replica.appliedIndex || core.hasPostponed { stage = .writing(last, job) } else { finish(job) }
  }

  /// A leadership transfer has failed, and the entries that waited for it are in the log now.
  mutating func postponedWritten(_ core: borrowing ServerCore) {
    if case .writing(_, let job) = stage { awaitWrites(of: job, core) }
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
    hasMissedCapacity = true
    for evaluation in blocked.wake() { queue.add(evaluation) }
  }

  private mutating func noteNode(
    _ id: NodeID, _ core: borrowing ServerCore, _ random: inout RandomSource
  ) -> [Evaluation] {
    let allocations = core.replica.state.allocations(on: id)
    if case .idle = stage, allocations.isEmpty, blocked.isEmpty, systemJobs.isEmpty, !draining.contains(id),
      core.replica.state.node(id)?.isDraining == false
    {
      staleNodes.insert(id)
      return []
    }
    let old = staleNodes.contains(id) ? nil : profiles[id]
    refresh(id, core.replica.state)
    guard let node = profiles[id] else { return evaluations(of: Set(allocations.map(\.jobKey)), core, &random) }
    if node.drain != old?.drain { isDrainDue = true }
    if node.takesWork, old != node { wake() }
    let isNews = old?.status != node.status || (old?.takesWork == false && node.takesWork)
    guard isNews, node.status != .initializing else { return [] }
    let jobs = node.takesWork ? systemJobs.compactMap { core.replica.state.job($0) } : []
    return EvaluationCauses.nodeChanged(
      node, index: core.replica.state.lastIndex, allocations: allocations, systemJobs: jobs, at: core.now.wall,
      using: &random)
  }

  private mutating func refresh(_ id: NodeID, _ state: StateStore) {
    staleNodes.remove(id)
    let profile = state.node(id).flatMap { NodeProfile($0) }
    profiles[id] = profile
    if let profile { fleet.set(profile, allocations: state.allocations(on: id)) } else { fleet.remove(id.record) }
    if profile?.drain != nil { draining.insert(id) } else { draining.remove(id) }
  }

  func write(_ evaluations: [Evaluation], _ core: inout ServerCore, _ effects: inout Effects) {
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
  mutating func step(_ core: inout ServerCore, _ effects: inout Effects) {
    guard core.region.isEstablished, core.region.raft.role == .leader else { return }
    guard !core.leavesSchedulingToNomad, !core.keyring.awaitsFirstKey else {
      return deadline = core.now.instant + .seconds(1)
    }
    while case .idle = stage {
      if plan(&core, &effects) || reviewDeployment(&core, &effects) || drain(&core, &effects)
        || launch(&core, &effects) || collectWhenDue(&core, &effects)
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
      if let force = profiles[id]?.drain?.forceDeadline, force.wall > drainedAt { consider(force.wall) }
    }
    consider(launches.values.min())
    let now = core.now
    deadline = earliest(collectAt, first.map { now.instant + max(.milliseconds(1), $0 - now.wall) })
  }

  private mutating func plan(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard queue.deadline != nil else { return false }
    // The queue's deadline brings us back for the rest.
    for id in staleNodes.sorted().prefix(Self.refreshesPerTurn) { refresh(id, core.replica.state) }
    guard staleNodes.isEmpty, let (evaluation, others) = queue.next(at: core.now.wall) else { return false }
    write(
      others.map { other in
        var other = other
        other.status = .canceled
        other.statusDescription = "canceled after more recent eval was processed"
        other.modifyTime = core.now.wall
        return other
      }, &core, &effects)
    let seed = effects.random.next()
    stage = .planning(evaluation.jobKey, seed: seed)
    hasMissedCapacity = false
    core.events.append(
      .plan(
        PlanningWork(
          trial: nil, evaluation: evaluation, snapshot: PlannerSnapshot(core.replica.state, fleet), trialJob: nil,
          now: core.now.wall, seed: seed, issuer: core.configuration.identityIssuer)))
    return true
  }

  /// The answer to `.plan`.
  mutating func planned(_ outcome: PlanningWork.Outcome, _ core: inout ServerCore, _ effects: inout Effects) {
    if let trial = outcome.trial { return trials.finish(trial, outcome.plan, &core, &effects) }
    guard case .planning(let job, outcome.seed) = stage else { return }
    let plan = outcome.plan
    if plan.isVoid {
      _ = blocked.add(plan.evaluation)
      finish(job)
      return step(&core, &effects)
    }
    write(plan.followUps, &core, &effects)
    if plan.changesSomething {
      for part in PlanResult(plan, at: core.now.wall).split(allocationsEach: Self.allocationsPerEntry) {
        core.writeOwn(.plan, &effects) { part.pack(into: &$1) }
      }
    }
    var evaluation = plan.evaluation
    evaluation.modifyTime = core.now.wall
    write([evaluation], &core, &effects)
    for answer in plan.answers {
      effects.log.log(.info, "nomad.scheduler", "\(answer)", ["job": job.id, "group": answer.group])
    }
    awaitWrites(of: job, core)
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
