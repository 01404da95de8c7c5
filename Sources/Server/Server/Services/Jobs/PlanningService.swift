import Base
import Raft
import Region
import Scheduler
import State
import Wire
import Workload

/// Scheduling on the leader: picks the next evaluation, has it planned and writes the result. Also watches deployments,
/// drains nodes and launches periodic jobs.
///
/// One step runs at a time, and the next starts once its entries are applied, so no decision is based on state that
/// another is about to change.
struct PlanningService: Service {
  private enum Stage {
    case idle
    /// Planning off the loop. The seed distinguishes this plan from one started in an earlier term.
    case planning(seed: UInt64)
    /// Written; waits until this entry is applied.
    case writing(LogIndex)
  }

  private var stage = Stage.idle
  /// The jobs being planned, and the unwritten parts of their plans.
  private var busyJobs: [JobKey] = []
  var unwritten: ArraySlice<[[UInt8]]> = []
  private var queue = EvaluationQueue()
  private var blocked = BlockedEvaluations()
  private var fleet = Fleet()
  var profiles: [NodeID: NodeProfile] = [:]
  /// Nodes whose changes are not in `fleet` yet. Decoding a node costs more than registering it, so it waits until a
  /// plan needs it.
  private var staleNodes: Set<NodeID> = []
  /// In allocations; a node counts as sixteen.
  private static let refreshesPerTurn = 8192
  /// Set while the rest of them waits for a later turn: one turn may apply many entries, and take a step after each.
  private var refreshAt: Instant?
  private var isTakeOverDue = false
  private var systemJobs: Set<JobKey> = []
  /// A node whose tasks all get identities has appeared since the last plan.
  private var needsRootKey = false
  var nodeChanges: [AppliedNodeChange] = []
  var rollouts = Rollouts()
  var draining: Set<NodeID> = []
  /// The deadlines of drains as they are stored, and as this leader goes by them.
  private var drainDeadlines: [NodeID: (stored: GoTime, due: WallTime)] = [:]
  var isDrainDue = false
  var clock = ClockWatch()
  var launches: [JobKey: NextLaunch] = [:]
  /// Other duties go first then, so that launches that are always due do not starve them.
  var hasJustLaunched = false
  private var dryRuns = JobDryRuns()
  var drainedAt = WallTime(unixNanoseconds: 0)
  var collectAt: Instant?
  var isCollectionForced = false
  /// Capacity was freed after the current plan got its copy of the state.
  private var hasMissedCapacity = false
  /// The IDs of volumes that are being changed or deleted.
  private var withheldVolumes: Set<String> = []
  private var batchCount: UInt64 = 0
  private static let evaluationsPerBatch = 64
  private var deadline: Instant?

  func deadline(_ core: borrowing ServerCore) -> Instant? {
    guard core.region.isEstablished else { return nil }
    return clock.step(at: core.now) == nil ? earliest(deadline, refreshAt) : core.now.instant
  }

  /// Queue size, for leak checks.
  var dryRunCount: Int { dryRuns.count }

  /// `Job.Plan`: what a registration would do.
  mutating func dryRun(
    _ request: borrowing Request, _ drafts: inout DraftQueue, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    let snapshot = PlannerSnapshot(core.replica.state, fleet, staleNodes: staleNodes)
    try dryRuns.begin(request, snapshot, &drafts, &core, &effects)
  }

  // MARK: Volumes

  /// The number of the batch of plans that is being made or written; nil if there is none.
  var openBatch: UInt64? { busyJobs.isEmpty ? nil : batchCount }

  /// While a volume is withheld, no batch after `openBatch` places anything on it.
  mutating func withhold(_ volume: HostVolume, _ isWithheld: Bool, _ core: inout ServerCore, _ effects: inout Effects) {
    if isWithheld { withheldVolumes.insert(volume.site.id) } else { withheldVolumes.remove(volume.site.id) }
    guard let node = volume.node, core.replica.state.node(node) != nil else { return }
    write(noteNode(node, core, &effects.random), &core, &effects)
    step(&core, &effects)
  }

  /// With every node as it is now.
  mutating func currentFleet(_ state: StateStore) -> Fleet {
    for id in staleNodes.sorted() { refresh(id, state) }
    return fleet
  }

  // MARK: Leadership

  mutating func takeOver(_ core: inout ServerCore, _ effects: inout Effects) {
    // These are empty unless a restore has replaced the state under this leader.
    let formerLaunches = launches
    for caller in dryRuns.callers { core.fail(caller, "the state was restored while planning; try again", &effects) }
    self = PlanningService()
    followClock(core)
    core.replica.watches.trackChanges(true)
    let state = core.replica.state
    state.forEachNode { node in
      if node.isDraining { refresh(node.id, state) } else { staleNodes.insert(node.id) }
    }
    var duplicates: [Evaluation] = []
    state.forEachEvaluation { evaluation in
      switch evaluation.status {
      case .pending: queue.add(evaluation)
      case .blocked: if let older = blocked.add(evaluation) { duplicates.append(older) }
      case .complete, .failed, .canceled: break
      }
    }
    queue.followClock(at: core.now.wall)
    rollouts = Rollouts(state, at: core.now.wall, awaitingClientsFor: NodeService.waitForRestoredClients(core))
    state.forEachJob { job in
      scheduleLaunch(of: job, core)
      if job.type == .system, !job.isStopped { systemJobs.insert(job.key) }
    }
    // The restored state was prepared a moment ago, and does not know what has been launched since.
    for (key, former) in formerLaunches {
      if let next = launches[key], next.time <= former.last {
        launches[key] = NextLaunch(next.schedule, after: former.last)
      }
    }
    isDrainDue = !draining.isEmpty
    collectAt = core.now.instant + core.configuration.retention.interval
    write(duplicates, &core, &effects)
    isTakeOverDue = true
    wake()
    step(&core, &effects)
  }

  /// A node's status change and the evaluations that it triggers are separate entries, and the last leader may have
  /// died between them.
  private mutating func inherit(_ inheritance: Inheritance, _ core: inout ServerCore, _ effects: inout Effects) {
    for id in inheritance.watched {
      if let allocation = core.replica.state.allocation(id) { rollouts.note(allocation, at: core.now.wall) }
    }
    write(evaluations(of: systemJobs.union(inheritance.strandedJobs), core, &effects.random), &core, &effects)
  }

  private func evaluations(
    of keys: Set<JobKey>, _ core: borrowing ServerCore, _ random: inout RandomSource
  ) -> [Evaluation] {
    keys.sorted().compactMap { core.replica.state.job($0) }.map {
      EvaluationCauses.evaluation(of: $0, Trigger.nodeUpdate, at: core.now.wall, using: &random)
    }
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) {
    let callers = dryRuns.callers
    self = PlanningService()
    core.replica.watches.trackChanges(false)
    for caller in callers { core.fail(caller, "leadership lost while planning", &effects) }
  }

  // MARK: Following the state

  /// Call after entries are applied: processes their changes and takes the next step.
  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    guard core.region.isEstablished else { return }
    followClock(core)
    var toWrite: [Evaluation] = []
    var stranded: Set<JobKey> = []
    var nodes: [NodeID] = []
    for change in core.replica.watches.takeChanges() {
      switch change {
      case .node(let id), .volumes(let id): nodes.append(id)
      case .job(let key):
        launches[key] = nil

        let job = core.replica.state.job(key)
        if job?.type == .system, job?.isStopped == false { systemJobs.insert(key) } else { systemJobs.remove(key) }
        if let job { scheduleLaunch(of: job, core) }
        if let parent = job?.parentKey { noteLaunch(of: parent, core) }
      case .evaluation(let evaluation): toWrite += note(evaluation)
      case .evaluationDeleted(let evaluation): queue.remove(evaluation.id, of: evaluation.jobKey)
      case .allocation(let old, let new):
        note(new, replacing: old, at: core.now.wall)
        // Its node went down during planning.
        if old == nil, let new, core.replica.state.isStranded(new) { stranded.insert(new.jobKey) }
      case .deployment(let id): rollouts.note(id, core.replica.state.deployment(id), at: core.now.wall)
      }
    }
    // Last, because a node that is new to the fleet is added with all its allocations.
    for id in nodes { toWrite += noteNode(id, core, &effects.random) }
    if !stranded.isEmpty { toWrite += evaluations(of: stranded, core, &effects.random) }
    answerNodeChanges(taking: &toWrite, &core, &effects)
    write(toWrite, &core, &effects)
    if case .writing(let last) = stage, last <= index, !core.hasPostponed {
      if unwritten.isEmpty { finish() } else { writeMore(&core, &effects) }
    }
    step(&core, &effects)
  }

  private mutating func finish() {
    stage = .idle
    unwritten = []
    guard !busyJobs.isEmpty else { return }
    for job in busyJobs { queue.finish(job) }
    busyJobs = []
    if hasMissedCapacity { wake() }
  }

  mutating func writeMore(_ core: inout ServerCore, _ effects: inout Effects) {
    for entry in unwritten.popFirst() ?? [] { core.proposeOwn(entry, &effects) }
    awaitWrites(core)
  }

  /// The next step waits until everything that has been written is applied.
  mutating func awaitWrites(_ core: borrowing ServerCore) {
    let last = core.region.raft.lastLogIndex
    if last > core.replica.appliedIndex || core.hasPostponed { stage = .writing(last) } else { finish() }
  }

  /// A leadership transfer has failed, and the entries that waited for it are in the log now.
  mutating func postponedWritten(_ core: borrowing ServerCore) {
    if case .writing = stage { awaitWrites(core) }
  }

  /// Returns the evaluations to write.
  private mutating func note(_ evaluation: Evaluation) -> [Evaluation] {
    queue.remove(evaluation.id, of: evaluation.jobKey)
    switch evaluation.status {
    case .pending: queue.add(evaluation)
    case .blocked: if let older = blocked.add(evaluation) { return [older] }
    case .complete, .failed, .canceled: blocked.remove(evaluation)
    }
    return []
  }

  private mutating func note(_ new: Allocation?, replacing old: Allocation?, at now: WallTime) {
    fleet.note(new, replacing: old)
    if let allocation = new ?? old { rollouts.note(allocation, at: now) }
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
    if node.isSchedulable, old != node { wake() }
    let hasStatusChanged = old?.status != node.status || (old?.isSchedulable == false && node.isSchedulable)
    // A driver that comes up late, or new metadata, can make the node feasible for a system job.
    guard hasStatusChanged || (node.isSchedulable && old != node), node.status != .initializing else { return [] }
    let jobs = node.isSchedulable ? systemJobs.compactMap { core.replica.state.job($0) } : []
    return EvaluationCauses.nodeChanged(
      node, index: core.replica.state.lastIndex, allocations: hasStatusChanged ? allocations : [], systemJobs: jobs,
      at: core.now.wall,
      using: &random)
  }

  private mutating func refresh(_ id: NodeID, _ state: StateStore) {
    staleNodes.remove(id)
    let profile = fleet.refresh(id, from: state, withholding: withheldVolumes)
    profiles[id] = profile
    if state.node(id)?.expectsIdentities == true { needsRootKey = true }
    if profile?.drain != nil { draining.insert(id) } else { draining.remove(id) }
  }

  func write(_ evaluations: [Evaluation], _ core: inout ServerCore, _ effects: inout Effects) {
    guard !evaluations.isEmpty else { return }
    core.writeOwn(.evaluationUpdate, EvaluationUpdate(evaluations), &effects)
  }

  // MARK: The clock

  /// If the wall clock has been set, every wait keeps the length that it had, and schedules continue from the new time.
  private mutating func followClock(_ core: borrowing ServerCore) {
    guard let step = clock.follow(core.now) else { return }
    let now = core.now.wall
    queue.followClock(at: now)
    rollouts.followClock(step: step)
    drainDeadlines = drainDeadlines.mapValues { ($0.stored, $0.due + step) }
    drainedAt = drainedAt + step
    for (key, next) in launches where next.last.isAhead(of: now) {
      launches[key] = NextLaunch(next.schedule, after: now)
    }
    for key in Array(launches.keys) { skipLostLaunch(of: key, core) }
  }

  /// The draining nodes in the order of their IDs. No drain lasts longer than its deadline from the first time that
  /// this leader sees it, whatever time a wrong clock has stored.
  mutating func drainingNodes(at now: WallTime) -> [NodeProfile] {
    drainDeadlines = drainDeadlines.filter { draining.contains($0.key) }
    return draining.sorted().compactMap { id in
      guard var node = profiles[id] else { return nil }
      guard let drain = node.drain, drain.deadline > .zero, !drain.forceDeadline.isZero else { return node }
      let known = drainDeadlines[id].flatMap { $0.stored == drain.forceDeadline ? $0.due : nil }
      let due = known ?? min(drain.forceDeadline.wall, now + drain.deadline)
      drainDeadlines[id] = (drain.forceDeadline, due)
      node.drain?.forceDeadline = GoTime(due)
      return node
    }
  }

  // MARK: Steps

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    refreshAt = nil
    followClock(core)
    rollouts.expire(at: core.now.wall)
    if !draining.isEmpty { isDrainDue = true }
    step(&core, &effects)
  }

  /// Runs the next step that is due, if nothing is in progress.
  mutating func step(_ core: inout ServerCore, _ effects: inout Effects) {
    guard core.region.isEstablished, core.region.raft.role == .leader else { return }
    followClock(core)
    guard !core.leavesSchedulingToNomad, !core.keyOrders.awaitsKey else {
      return deadline = core.now.instant + .seconds(1)
    }
    while case .idle = stage {
      core.activity.plannerIdle()
      if takeOver(&core, &effects) || plan(&core, &effects) || reviewDeployment(&core, &effects) { continue }
      if !hasJustLaunched, launch(&core, &effects) { continue }
      hasJustLaunched = false
      if collectWhenDue(&core, &effects) || drain(&core, &effects) || launch(&core, &effects) { continue }
      // Last, because it may go on for minutes.
      guard storeIdentities(&core, &effects) else { break }
    }
    updateDeadline(core)
  }

  private mutating func takeOver(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard isTakeOverDue else { return false }
    isTakeOverDue = false
    begin(.takeOver, &core, &effects)
    return true
  }

  private mutating func updateDeadline(_ core: borrowing ServerCore) {
    guard case .idle = stage else { return deadline = nil }
    var first = queue.deadline
    if first != nil, core.replica.state.isSchedulingPaused { first = nil }
    func consider(_ time: WallTime?) {
      if let time { first = first.map { min($0, time) } ?? time }
    }
    consider(rollouts.deadline)
    for id in draining {
      if let due = drainDeadlines[id]?.due, due > drainedAt { consider(due) }
    }
    consider(launches.values.lazy.map(\.time).min())
    let now = core.now
    deadline = earliest(collectAt, first.map { now.instant + max(.milliseconds(1), $0 - now.wall) })
  }

  private mutating func plan(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard queue.deadline != nil, refreshAt == nil, !core.replica.state.isSchedulingPaused else { return false }
    var budget = Self.refreshesPerTurn
    for id in staleNodes.sorted() where budget > 0 {
      refresh(id, core.replica.state)
      budget -= 16 + core.replica.state.allocationCount(on: id)
    }
    guard staleNodes.isEmpty else {
      refreshAt = core.now.instant + .milliseconds(1)
      return false
    }
    if needsRootKey { core.keyOrders.wantKey(in: core.replica.state) }
    needsRootKey = false
    guard !core.keyOrders.awaitsKey else { return false }
    var evaluations: [Evaluation] = []
    var covered: [Evaluation] = []
    while evaluations.count < Self.evaluationsPerBatch, let (evaluation, others) = queue.next(at: core.now.wall) {
      evaluations.append(evaluation)
      for var other in others {
        other.status = .canceled
        other.statusDescription = "canceled after more recent eval was processed"
        other.modifyTime = core.now.wall
        covered.append(other)
      }
    }
    guard !evaluations.isEmpty else { return false }
    batchCount += 1
    write(covered, &core, &effects)
    for evaluation in evaluations.reversed() { core.activity.planBegan(evaluation, at: core.now) }
    let seed = effects.random.next()
    (stage, busyJobs, hasMissedCapacity) = (.planning(seed: seed), evaluations.map(\.jobKey), false)
    let task = PlanningWork.Task.evaluations(
      evaluations, allocationsPerWrite: core.configuration.allocationsPerWrite, region: core.configuration.region.name)
    let snapshot = PlannerSnapshot(core.replica.state, fleet)
    PlanningWork(
      task: task, snapshot: snapshot, now: core.now.wall, seed: seed, issuer: core.configuration.identityIssuer,
      hasACLs: core.configuration.acl.isEnabled, storesIdentities: core.region.directory.storesIdentities
    ).begin(&core)
    return true
  }

  mutating func begin(_ sweep: Sweep, _ core: inout ServerCore, _ effects: inout Effects) {
    let counts = core.replica.state.workCounts
    guard sweep.isSlow || counts.allocations + counts.evaluations > 4 * core.configuration.allocationsPerWrite else {
      return conclude(sweep.carryOut(on: core.replica.state, at: core.now.wall), &core, &effects)
    }
    let seed = effects.random.next()
    leaveLoop(seed: seed)
    let snapshot = PlannerSnapshot(core.replica.state, fleet)
    PlanningWork(task: .sweep(sweep), snapshot: snapshot, now: core.now.wall, seed: seed).begin(&core)
  }

  /// No other step begins until `returns`.
  mutating func leaveLoop(seed: UInt64) { stage = .planning(seed: seed) }

  /// False if leadership has moved since that step began.
  mutating func returns(seed: UInt64) -> Bool {
    guard case .planning(seed) = stage else { return false }
    stage = .idle
    return true
  }

  private mutating func conclude(_ result: SweepResult, _ core: inout ServerCore, _ effects: inout Effects) {
    switch result {
    case .drain(let step): write(step, &core, &effects)
    case .garbage(let garbage): delete(garbage, &core, &effects)
    case .inheritance(let inheritance): inherit(inheritance, &core, &effects)
    case .signed(let allocations): store(identitiesOf: allocations, &core, &effects)
    }
  }

  /// Handles the result of `.plan`.
  mutating func planned(_ outcome: PlanningWork.Outcome, _ core: inout ServerCore, _ effects: inout Effects) {
    switch outcome {
    case .dryRun(let number, let plan, let diff, let warnings):
      dryRuns.finish(number, plan, diff, warnings: warnings, &core, &effects)
    case .sweep(let result, let seed):
      guard returns(seed: seed) else { return }
      conclude(result, &core, &effects)
      step(&core, &effects)
    case .batch(let batch, let seed):
      guard case .planning(seed) = stage else { return }
      core.activity.planMade(at: core.now.instant)
      for evaluation in batch.stillBlocked { _ = blocked.add(evaluation) }
      for evaluation in batch.unplanned {
        // Any that changed in the meantime have already been handled.
        if core.replica.state.evaluation(evaluation.id)?.status == evaluation.status { queue.add(evaluation) }
      }
      if batch.work >= Scheduler.slice { queue.beginRound() }
      for (job, answer) in batch.answers {
        effects.log.log(.info, "nomad.scheduler", "\(answer)", ["job": job.id, "group": answer.group])
      }
      unwritten = batch.writes
      writeMore(&core, &effects)
      step(&core, &effects)
    }
  }
}
