import Base
import Raft
import Region
import Scheduler
import State
import Wire
import Workload

/// Scheduling on the leader: passes changes of the state to the evaluation broker, the deployment watcher, the node
/// drainer, the periodic dispatcher and the garbage collector, and decides in `step` which of them acts next.
///
/// One step runs at a time, and the next starts once its entries are applied, so no decision is based on state that
/// another is about to change.
struct PlanningService: Service {
  private enum Stage {
    /// No step is in progress. Next: offLoop, writing.
    case idle
    /// The step runs on another thread. The seed distinguishes it from a step of an earlier term. Next: idle, writing.
    case offLoop(seed: UInt64)
    /// The step waits until this entry is applied. Next: idle, writing.
    case writing(LogIndex)
  }

  private var broker = EvaluationBroker()
  private var deployments = DeploymentWatcher()
  var preparer = ReleasePreparer()
  private var drainer = NodeDrainer()
  private var periodic = PeriodicDispatcher()
  private var collector = GarbageCollector()

  private var stage = Stage.idle
  /// The current step's remaining groups of log entries. Each is written when the one before it is applied.
  private var unwritten: ArraySlice<[[UInt8]]> = []
  /// `PlanBatch.setsClientStatus` of the current step. The entries of other steps need not be decoded.
  private var setsClientStatus = false
  private var nextStepAt: Instant?
  private var clock = ClockJumpDetector()
  /// A new leader has yet to scan the allocations.
  private var isRestoreDue = false

  private var nodes = FleetCache()
  private var returning: ReturningNodes = .init()
  /// The system jobs that are not stopped, which a change of any node may concern.
  private var systemJobs: Set<JobKey> = []
  var nodeChanges: [AppliedNodeChange] = []
  private var dryRuns = JobDryRuns()

  func deadline(_ core: ServerCore) -> Instant? {
    guard core.region.isEstablished else { return nil }
    return clock.step(at: core.now) == nil ? earliest(nextStepAt, nodes.deadline) : core.now.instant
  }

  /// The number of dry runs under way, for leak checks.
  var dryRunCount: Int { dryRuns.count }

  /// `Job.Plan`: a dry run of a registration.
  mutating func dryRun(
    _ request: borrowing AuthorizedRequest, _ admissions: inout DraftQueue, _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws {
    let snapshot = PlannerSnapshot(core.replica.state, nodes.fleet, staleNodes: nodes.staleNodes)
    try dryRuns.begin(request, snapshot, &admissions, &core, &effects)
  }

  /// `nomad system gc`: deletes everything terminal, regardless of age.
  mutating func forceCollection(_ core: inout ServerCore, _ effects: inout Effects) {
    collector.force(at: core.now.instant)
    step(&core, &effects)
  }

  // MARK: Volumes

  /// The number of the batch of plans that is being made or written; nil if there is none.
  var openBatch: UInt64? { broker.openBatch }

  /// While a volume is withheld, no batch after `openBatch` places anything on it.
  mutating func withhold(_ volume: HostVolume, _ isWithheld: Bool, _ core: inout ServerCore, _ effects: inout Effects) {
    nodes.withhold(volume, isWithheld)
    guard let node = volume.node, core.replica.state.node(node) != nil else { return }
    EvaluationBroker.write(nodeChanged(node, core, &effects.random), &core, &effects)
    step(&core, &effects)
  }

  /// The fleet, after all stale nodes have been refreshed.
  mutating func currentFleet(_ state: StateStore) -> Fleet {
    for id in nodes.staleNodes.sorted() { nodes.refresh(id, state, &drainer) }
    return nodes.fleet
  }

  // MARK: Leadership

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    // This also runs when a snapshot replaces a leader's state. Only then are there earlier launches and dry runs.
    let previousDispatcher = periodic
    for caller in dryRuns.callers { core.fail(caller, "the state was restored while planning; try again", &effects) }
    self = PlanningService()
    adjustForClockJump(core)
    core.replica.watches.trackChanges(true)
    let state = core.replica.state
    state.forEachNode { node in
      if node.isDraining { nodes.refresh(node.id, state, &drainer) } else { nodes.markStale(node.id) }
    }
    let duplicates = broker.restore(from: state, at: core.now.wall)
    let clientWait = NodeService.waitForRestoredClients(core)
    deployments = DeploymentWatcher(state, at: core.now.wall, awaitingClientsFor: clientWait)
    state.forEachJob { job in
      periodic.scheduleLaunch(of: job, core)
      if job.type == .system, !job.isStopped { systemJobs.insert(job.key) }
    }
    periodic.skipLaunches(madeBy: previousDispatcher, core)
    drainer.recheck()
    collector.schedule(core)
    EvaluationBroker.write(duplicates, &core, &effects)
    isRestoreDue = true
    broker.unblock()
    step(&core, &effects)
  }

  /// Completes a new leader's setup. It evaluates system jobs and jobs on nodes that are not ready, because the last
  /// leader may have died between writing a node's status and writing the evaluations that this triggers.
  private mutating func finishRestore(_ restore: LeaderRestore, _ core: inout ServerCore, _ effects: inout Effects) {
    for id in restore.watched {
      guard let allocation = core.replica.state.allocation(id) else { continue }
      deployments.allocationChanged(allocation, at: core.now.wall)
    }
    let jobs = systemJobs.union(restore.strandedJobs).union(ReleasePreparer.inherited(from: core.replica.state))
    EvaluationBroker.write(evaluations(of: jobs, core, &effects.random), &core, &effects)
  }

  private func evaluations(
    of keys: Set<JobKey>, _ core: ServerCore, _ random: inout RandomSource
  ) -> [Evaluation] {
    keys.sorted().compactMap { core.replica.state.job($0) }.map {
      EvaluationTriggers.evaluation(of: $0, Trigger.nodeUpdate, at: core.now.wall, using: &random)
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
    adjustForClockJump(core)
    var toWrite: [Evaluation] = []
    var stranded: Set<JobKey> = []
    var changedNodes: [NodeID] = []
    for change in core.replica.watches.takeChanges() {
      switch change {
      case .node(let id), .volumes(let id): changedNodes.append(id)
      case .storage:
        broker.unblock()
        drainer.recheck()
      case .job(let key):
        let job = core.replica.state.job(key)
        if job?.type == .system, job?.isStopped == false { systemJobs.insert(key) } else { systemJobs.remove(key) }
        periodic.jobChanged(key, job, core)
      case .evaluation(let evaluation): toWrite += broker.evaluationChanged(evaluation)
      case .evaluationDeleted(let evaluation): broker.evaluationDeleted(evaluation)
      case .allocation(let old, let new):
        nodes.allocationChanged(from: old, to: new)
        if let allocation = new ?? old { deployments.allocationChanged(allocation, at: core.now.wall) }
        drainer.recheck()
        broker.allocationChanged(from: old, to: new)
        // The node of a new allocation may have gone down during planning.
        if old == nil, let new, core.replica.state.isStranded(new) { stranded.insert(new.jobKey) }
      case .deployment(let id):
        preparer.deploymentChanged(id, core.replica.state.deployment(id))
        deployments.deploymentChanged(id, core.replica.state.deployment(id), at: core.now.wall)
      }
    }
    // Nodes come last, because a node that is new to the fleet is added with all its allocations.
    for id in changedNodes { toWrite += nodeChanged(id, core, &effects.random) }
    if !stranded.isEmpty { toWrite += evaluations(of: stranded, core, &effects.random) }
    answerNodeChanges(taking: &toWrite, &core, &effects)
    EvaluationBroker.write(toWrite, &core, &effects)
    if case .writing(let last) = stage, last <= index, !core.hasPostponed {
      if unwritten.isEmpty { finishStep() } else { writeMore(&core, &effects) }
    }
    step(&core, &effects)
  }

  /// Returns the evaluations that a node's change triggers.
  private mutating func nodeChanged(
    _ id: NodeID, _ core: ServerCore, _ random: inout RandomSource
  ) -> [Evaluation] {
    let allocations = core.replica.state.allocations(on: id)
    // Nothing depends on this node now, so put off decoding it until a plan needs it.
    if case .idle = stage, allocations.isEmpty, !broker.hasBlocked, systemJobs.isEmpty, !drainer.isDraining(id),
      core.replica.state.node(id)?.isDraining == false
    {
      nodes.markStale(id)
      return []
    }
    let old = nodes.profile(of: id)
    guard let node = nodes.refresh(id, core.replica.state, &drainer) else {
      return evaluations(of: Set(allocations.map(\.jobKey)), core, &random)
    }
    if old?.status == .down, node.status != .down {
      returning.recordReturn(of: id, in: core.replica.state, at: core.now.instant)
    }
    if node.drain != old?.drain { drainer.drainChanged() }
    if node.isSchedulable, old != node { broker.unblock() }
    let hasStatusChanged = old?.status != node.status || (old?.isSchedulable == false && node.isSchedulable)
    // A driver that comes up late, or new metadata, can make the node feasible for a system job.
    guard hasStatusChanged || (node.isSchedulable && old != node), node.status != .initializing else { return [] }
    let jobs = node.isSchedulable ? systemJobs.compactMap { core.replica.state.job($0) } : []
    // The changed node may also be out of the scope of a system job that runs there.
    let affected: [Allocation] = hasStatusChanged ? allocations : allocations.filter { $0.job?.type == .system }
    return EvaluationTriggers.nodeChanged(
      node, index: core.replica.state.lastIndex, allocations: affected, systemJobs: jobs,
      at: core.now.wall, using: &random)
  }

  // MARK: The clock

  /// If the wall clock has jumped, every wait keeps the length that it had, and schedules continue from the new time.
  private mutating func adjustForClockJump(_ core: ServerCore) {
    guard let step = clock.takeJump(core.now) else { return }
    broker.adjustForClockJump(at: core.now.wall)
    deployments.adjustForClockJump(step: step)
    drainer.adjustForClockJump(step: step)
    periodic.adjustForClockJump(core)
  }

  // MARK: Steps

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    nodes.handleTimeout()
    adjustForClockJump(core)
    deployments.expire(at: core.now.wall)
    drainer.recheck()
    step(&core, &effects)
  }

  /// Runs the next step that is due, if nothing is in progress.
  mutating func step(_ core: inout ServerCore, _ effects: inout Effects) {
    guard core.region.isEstablished, core.region.raft.role == .leader else { return }
    adjustForClockJump(core)
    let isPaused = returning.pausesPlanning(at: core.now.instant)
    guard !core.leavesSchedulingToNomad, !core.keyringRequests.awaitsKey, !isPaused else {
      nextStepAt = core.now.instant + .seconds(1)
      return
    }
    while case .idle = stage {
      core.activity.plannerIdle()
      if beginRestore(&core, &effects) { continue }
      if beginBatch(&core, &effects) { continue }
      if carryOut(preparer.step(&core, &effects), &core, &effects) { continue }
      if carryOut(deployments.step(&core, &effects), &core, &effects) { continue }
      if carryOut(periodic.stepOrYield(&core, &effects), &core, &effects) { continue }
      if carryOut(collector.step(clock, core), &core, &effects) { continue }
      if carryOut(drainer.step(at: core.now.wall), &core, &effects) { continue }
      // If the dispatcher yielded above and no other duty had work, it may launch after all.
      if carryOut(periodic.step(&core, &effects), &core, &effects) { continue }
      // The backfill comes last, because it may go on for minutes.
      guard carryOut(IdentityBackfill.step(core), &core, &effects) else { break }
    }
    nextStepAt = deadlineOfDuties(core)
  }

  /// Returns false if the duty had nothing to do.
  @discardableResult
  private mutating func carryOut(_ outcome: DutyOutcome, _ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    switch outcome {
    case .notDue: return false
    case .done: break
    case .awaitsWrites: awaitWrites(core)
    case .needsScan(let scan): beginScan(scan, &core, &effects)
    case .needsDraft(let launch): beginDraft(launch, &core, &effects)
    }
    return true
  }

  private func deadlineOfDuties(_ core: ServerCore) -> Instant? {
    guard case .idle = stage else { return nil }
    var first = broker.deadline(core)
    func consider(_ time: WallTime?) {
      if let time { first = first.map { min($0, time) } ?? time }
    }
    consider(deployments.deadline)
    consider(drainer.deadline)
    consider(periodic.deadline)
    let now = core.now
    let timers = earliest(collector.deadline, preparer.deadline)
    return earliest(timers, first.map { now.instant + max(.milliseconds(1), $0 - now.wall) })
  }

  // MARK: Work off the loop

  private mutating func beginRestore(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard isRestoreDue else { return false }
    isRestoreDue = false
    beginScan(.leaderRestore, &core, &effects)
    return true
  }

  private mutating func beginBatch(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard broker.deadline(core) != nil, nodes.prepareForPlanning(&drainer, &core),
      let evaluations = broker.dequeueBatch(&core, &effects)
    else { return false }
    let seed = beginOffLoopStep(&effects.random)
    let task = PlanningWork.Task.evaluations(
      evaluations, allocationsPerWrite: core.configuration.allocationsPerWrite, region: core.configuration.region.name)
    var snapshot = PlannerSnapshot(core.replica.state, nodes.fleet)
    snapshot.needs = preparer.needs(core)
    PlanningWork(
      task: task, snapshot: snapshot, now: core.now.wall, seed: seed, issuer: core.configuration.identityIssuer,
      hasACLs: core.configuration.acl.isEnabled, storesIdentities: core.region.directory.storesIdentities
    ).begin(&core)
    return true
  }

  private mutating func beginScan(_ scan: StateScan, _ core: inout ServerCore, _ effects: inout Effects) {
    let counts = core.replica.state.workCounts
    // A small state is scanned directly on the event loop.
    guard scan.isSlow || counts.allocations + counts.evaluations > 4 * core.configuration.allocationsPerWrite else {
      return finishScan(scan.carryOut(on: core.replica.state, at: core.now.wall), &core, &effects)
    }
    let seed = beginOffLoopStep(&effects.random)
    let snapshot = PlannerSnapshot(core.replica.state, nodes.fleet)
    PlanningWork(task: .scan(scan), snapshot: snapshot, now: core.now.wall, seed: seed).begin(&core)
  }

  private mutating func beginDraft(_ launch: DueLaunch, _ core: inout ServerCore, _ effects: inout Effects) {
    let seed = beginOffLoopStep(&effects.random)
    let work = { @Sendable in launch.draft() }
    core.offLoop("draft", in: .planning, work) { server, child, effects in
      guard server.planning.endOffLoopStep(seed: seed) else { return }
      let outcome = server.planning.periodic.finish(launch, child: child, &server.core, &effects)
      server.planning.carryOut(outcome, &server.core, &effects)
      server.planning.step(&server.core, &effects)
    }
  }

  /// Holds back other steps while this one runs on another thread. Returns the seed that identifies the step.
  private mutating func beginOffLoopStep(_ random: inout RandomSource) -> UInt64 {
    let seed = random.next()
    stage = .offLoop(seed: seed)
    return seed
  }

  /// Returns false if leadership has moved since the step with this seed began.
  private mutating func endOffLoopStep(seed: UInt64) -> Bool {
    guard case .offLoop(seed) = stage else { return false }
    stage = .idle
    return true
  }

  private mutating func finishScan(_ result: ScanResult, _ core: inout ServerCore, _ effects: inout Effects) {
    switch result {
    case .drain(let step): carryOut(drainer.write(step, &core, &effects), &core, &effects)
    case .garbage(let garbage):
      for entry in collector.beginDeleting(garbage, core) { unwritten.append([entry]) }
      writeMore(&core, &effects)
      collector.deleteDeploymentsAndJobs(of: garbage, &core, &effects)
      awaitWrites(core)
    case .leaderRestore(let restore): finishRestore(restore, &core, &effects)
    case .signed(let allocations):
      IdentityBackfill.write(allocations, &core, &effects)
      awaitWrites(core)
    }
  }

  /// Handles the result of `PlanningWork`.
  mutating func planned(_ outcome: PlanningWork.Outcome, _ core: inout ServerCore, _ effects: inout Effects) {
    switch outcome {
    case .dryRun(let number, let plan, let diff, let warnings):
      dryRuns.finish(number, plan, diff, warnings: warnings, &core, &effects)
    case .scan(let result, let seed):
      guard endOffLoopStep(seed: seed) else { return }
      finishScan(result, &core, &effects)
      step(&core, &effects)
    case .batch(let batch, let seed):
      guard case .offLoop(seed) = stage else { return }
      broker.batchPlanned(batch, &core, &effects)
      for (id, _, preparation) in batch.preparations { preparer.adopt(preparation, of: id, at: core.now.instant) }
      unwritten = batch.writes
      setsClientStatus = batch.setsClientStatus
      writeMore(&core, &effects)
      step(&core, &effects)
    }
  }

  // MARK: Writing

  private mutating func writeMore(_ core: inout ServerCore, _ effects: inout Effects) {
    for entry in unwritten.popFirst() ?? [] {
      if setsClientStatus, entry.first == MessageType.plan.rawValue {
        Self.proposeKeepingEndsFinal(entry, &core, &effects)
      } else {
        core.proposeInternal(entry, &effects)
      }
    }
    awaitWrites(core)
  }

  /// Plans and reports overwrite each other's client status when they are applied. So the plan leaves out `unknown` for
  /// allocations that have ended since it was made, and reports on those that it marks as lost wait for it.
  private static func proposeKeepingEndsFinal(_ entry: [UInt8], _ core: inout ServerCore, _ effects: inout Effects) {
    let body = Array(entry.dropFirst())
    // Applying an entry that cannot be decoded reports the error.
    guard var plan = try? PlanResult(decoding: body.bytes) else { return core.proposeInternal(entry, &effects) }
    var ended: Set<AllocationID> = []
    for allocation in plan.updated where allocation.clientStatus == .unknown {
      let hasEnded = core.replica.state.allocation(allocation.id)?.clientStatus.hasEnded == true
      if hasEnded || core.pending.contains(.ending(allocation.id)) { ended.insert(allocation.id) }
    }
    plan.updated.removeAll { ended.contains($0.id) }
    core.proposeInternal(ended.isEmpty ? entry : plan.entry, &effects)
    core.recordChange(to: plan.stopped.filter { $0.clientStatus != nil }.map { .report($0.id) })
  }

  /// The next step waits until everything that has been written is applied.
  private mutating func awaitWrites(_ core: ServerCore) {
    let last = core.region.raft.lastLogIndex
    if last > core.replica.appliedIndex || core.hasPostponed { stage = .writing(last) } else { finishStep() }
  }

  /// Called after a failed leadership transfer, once the entries that were postponed during it have been proposed.
  mutating func didProposePostponedEntries(_ core: ServerCore) {
    if case .writing = stage { awaitWrites(core) }
  }

  private mutating func finishStep() {
    stage = .idle
    unwritten = []
    setsClientStatus = false
    broker.acknowledgeBatch()
  }
}
