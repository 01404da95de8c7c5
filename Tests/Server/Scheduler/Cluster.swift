import Base
import Scheduler
import Wire
import Workload

/// A whole region's state in memory, with a leader that immediately does whatever is due.
final class Cluster: SchedulerSnapshot {
  private(set) var index: UInt64 = 10
  private(set) var now = WallTime(unixNanoseconds: 1_800_000_000_000_000_000)
  var settings = SchedulerSettings()
  private(set) var fleet = Fleet()
  var random = RandomSource(seed: 7)
  var slice = Scheduler.slice

  private(set) var nodes: [String: NodeProfile] = [:]
  private(set) var jobs: [JobKey: Job] = [:]
  private(set) var versions: [JobKey: [Job]] = [:]
  private(set) var allocations: [AllocationID: Allocation] = [:]
  private(set) var deployments: [DeploymentID: Deployment] = [:]
  private(set) var evaluations: [EvaluationID: Evaluation] = [:]

  private var queue = EvaluationQueue()
  private var blocked = BlockedEvaluations()
  private var watches: [DeploymentID: DeploymentWatch] = [:]
  /// Processing did not terminate.
  private(set) var isRestless = false
  /// Evaluations whose plan changed nothing.
  private(set) var idle: Set<EvaluationID> = []
  /// What clients last reported about their allocations.
  private var reports: [AllocationID: ClientStatus] = [:]

  // MARK: What the scheduler reads

  func job(_ key: JobKey) -> Job? { jobs[key] }
  var claims: [VolumeClaim] = []
  var releaseNeeds: (any ReleaseNeeds)?
  /// Why the last release that was prepared cannot begin.
  private(set) var obstacle: String?
  func volumeClaims(of job: JobKey) -> [VolumeClaim] { claims.filter { $0.job == job } }
  func evaluation(_ id: EvaluationID) -> Evaluation? { evaluations[id] }
  func versions(of job: JobKey) -> [Job] { versions[job] ?? [] }
  func allocations(of job: JobKey) -> [Allocation] { sorted { $0.jobKey == job } }
  func allocations(on node: RecordID<NodeProfile>) -> [Allocation] { sorted { $0.nodeID == node } }
  func latestDeployment(of job: JobKey) -> Deployment? {
    deployments.values.filter { $0.jobKey == job }.max { $0.createIndex < $1.createIndex }
  }

  private func sorted(_ isWanted: (Allocation) -> Bool) -> [Allocation] {
    allocations.values.filter(isWanted).sorted { $0.id < $1.id }
  }

  // MARK: Writing

  /// One entry of the log.
  func commit() { index += 1 }

  func store(_ evaluation: Evaluation) {
    var evaluation = evaluation
    evaluation.modifyIndex = index
    if evaluation.createIndex == 0 { evaluation.createIndex = index }
    evaluations[evaluation.id] = evaluation
    switch evaluation.status {
    case .pending: queue.add(evaluation)
    case .blocked: if let older = blocked.add(evaluation) { store(older) }
    default: queue.remove(evaluation.id, of: evaluation.jobKey)
    }
  }

  func store(_ allocation: Allocation) {
    let old = allocations[allocation.id]
    allocations[allocation.id] = allocation
    fleet.accountFor(allocation, replacing: old)
    if let id = allocation.deploymentID { deployments[id]?.accountFor(allocation, replacing: old, at: index) }
    if old == nil, let previous = allocation.previousAllocation {
      allocations[previous]?.nextAllocation = allocation.id
    }
    if allocation.clientStatus.hasEnded, old?.clientStatus.hasEnded == false { wake() }
  }

  func change(_ id: AllocationID, _ body: (inout Allocation) -> Void) {
    guard var copy = allocations[id] else { return }
    body(&copy)
    copy.modifyIndex = index
    copy.allocModifyIndex = index
    store(copy)
  }

  func change(_ id: DeploymentID, _ body: (inout Deployment) -> Void) {
    deployments[id].map { deployment in
      var deployment = deployment
      body(&deployment)
      deployment.modifyIndex = index
      deployments[id] = deployment
    }
  }

  func change(_ name: String, _ body: (inout NodeProfile) -> Void) {
    guard var node = nodes[name] else { return }
    body(&node)
    set(node)
  }

  func set(_ node: NodeProfile) {
    commit()
    nodes[node.name] = node
    fleet.set(node, allocations: allocations(on: node.id))
  }

  func remove(_ node: NodeProfile) {
    commit()
    nodes[node.name] = nil
    fleet.remove(node.id)
  }

  /// A new version of a job, or the stored one if nothing is new. Returns what is stored.
  func register(_ given: Job) -> Job {
    commit()
    let old = jobs[given.key]
    if let old, old.specification.isSame(as: given.specification) { return old }
    var job = given
    job.version = old.map { $0.version + 1 } ?? 0
    job.createIndex = old?.createIndex ?? index
    job.modifyIndex = index
    job.jobModifyIndex = index
    job.submitTime = now
    job.isStable = false
    jobs[job.key] = job
    versions[job.key, default: []].append(job)
    return job
  }

  func purge(_ key: JobKey) {
    jobs[key] = nil
    versions[key] = nil
    for copy in allocations(of: key) {
      allocations[copy.id] = nil
      fleet.accountFor(nil, replacing: copy)
    }
    for deployment in deployments.values where deployment.jobKey == key { deployments[deployment.id] = nil }
    blocked.remove(key)
    for evaluation in evaluations.values where evaluation.jobKey == key && evaluation.status == .pending {
      queue.remove(evaluation.id, of: key)
      var evaluation = evaluation
      evaluation.status = .complete
      evaluation.statusDescription = "job \(key.id) deleted"
      idle.insert(evaluation.id)
      store(evaluation)
    }
  }

  func evaluate(_ job: Job, _ trigger: String, _ change: (inout Evaluation) -> Void = { _ in }) {
    commit()
    var evaluation = EvaluationTriggers.evaluation(of: job, trigger, at: now, using: &random)
    change(&evaluation)
    store(evaluation)
  }

  /// Capacity may have become available.
  func wake() {
    for evaluation in blocked.wake() { queue.add(evaluation) }
  }

  func nodeChanged(_ node: NodeProfile) {
    commit()
    let system = jobs.values.filter { $0.type == .system }.sorted { $0.key < $1.key }
    let causes = EvaluationTriggers.nodeChanged(
      node, index: index, allocations: allocations(on: node.id), systemJobs: system, at: now, using: &random)
    for evaluation in causes { store(evaluation) }
    if node.isSchedulable { wake() }
  }

  /// A client reports an allocation's status.
  func report(_ id: AllocationID, _ status: ClientStatus, isHealthy: Bool? = nil, description: String = "") {
    guard let old = allocations[id] else { return }
    commit()
    reports[id] = status
    var news = old
    news.clientStatus = status
    news.clientDescription = description
    var task = TaskState(status == .running ? .running : status == .pending ? .pending : .dead)
    task.startedAt = old.taskStates()["t"]?.startedAt ?? GoTime(now)
    if status.hasEnded { task.finishedAt = GoTime(now) }
    task.hasFailed = status == .failed
    news.encodedTaskStates = Encoded(["t": task])
    news.modifyTime = now
    news.health = nil
    if let isHealthy {
      news.health = AllocationHealth()
      news.health?.isHealthy = isHealthy
      news.health?.timestamp = GoTime(now)
    }
    var copy = old
    copy.applyClientUpdate(report: news, at: index)
    store(copy)
    let trigger = EvaluationTriggers.trigger(of: copy, replacing: old, jobExists: jobs[copy.jobKey] != nil)
    if let trigger, let job = jobs[copy.jobKey] { evaluate(job, trigger) }
  }

  /// A reconnected client reports its allocations.
  func reportAgain(on node: NodeProfile) {
    for copy in allocations(on: node.id) where copy.clientStatus == .unknown {
      report(copy.id, reports[copy.id] ?? .running)
    }
  }
}

// MARK: The leader

extension Cluster {
  /// Advances the clock and does whatever becomes due.
  func wait(_ seconds: Double) {
    let end = now + .seconds(fraction: seconds)
    settle()
    while let next = nextDeadline, next <= end {
      now = max(now, next)
      settle()
    }
    now = end
    settle()
  }

  private var nextDeadline: WallTime? {
    let drains = nodes.values.compactMap(\.drain?.forceDeadline).filter { !$0.isZero }.map(\.wall)
    let watched = deployments.values.compactMap { watches[$0.id]?.deadline($0) }
    return ([queue.deadline].compactMap { $0 } + drains + watched).filter { $0 > now }.min()
  }

  /// Works until nothing is due.
  func settle() {
    for _ in 0..<200 {
      if let (evaluation, others) = queue.next(at: now) {
        for other in others {
          var other = other
          other.status = .canceled
          other.statusDescription = "canceled after more recent eval was processed"
          commit()
          store(other)
        }
        apply(Scheduler.plan(evaluation, on: self, at: now, slice: slice, using: &random))
        queue.finish(evaluation.jobKey)
      } else if !watchDeployments(), !drain() {
        return
      }
    }
    isRestless = true
  }

  private func apply(_ plan: Plan) {
    if plan.isNoOp {
      _ = blocked.add(plan.evaluation)
      return
    }
    obstacle = plan.preparation?.obstacle
    commit()
    for next in plan.followUps { store(next) }
    commit()
    if var deployment = plan.deployment {
      deployment.createIndex = index
      deployment.modifyIndex = index
      deployments[deployment.id] = deployment
      watches[deployment.id] = DeploymentWatch()
    }
    for update in plan.deploymentUpdates {
      change(update.id) {
        $0.status = update.status
        $0.statusDescription = update.description
      }
      if update.status == .successful { markStable(update.id) }
    }
    for stop in plan.stopped {
      change(stop.id) {
        $0.stop(
          .stop, stop.description, clientStatus: stop.clientStatus, followUp: stop.followUpEvaluation, modifyTime: now,
          at: index)
      }
    }
    for eviction in plan.evicted {
      change(eviction.id) {
        $0.stop(.evict, "Preempted by alloc ID \(eviction.by)", modifyTime: now, at: index)
        $0.preemptedBy = eviction.by
      }
    }
    for copy in plan.updated + plan.placed {
      store(copy.planned(over: allocations[copy.id], job: plan.job, at: index))
    }
    for evaluation in plan.preemptionEvaluations { store(evaluation) }
    commit()
    if plan.placed.isEmpty, plan.updated.isEmpty, plan.stopped.isEmpty { idle.insert(plan.evaluation.id) }
    store(plan.evaluation)
    if plan.evaluation.status == .complete, plan.evaluation.failedGroups.isEmpty {
      let done = plan.evaluation
      let node = done.triggeredBy == Trigger.queuedAllocations ? done.nodeID : nil
      for var other in evaluations.values
      where other.jobKey == done.jobKey && other.status == .blocked && (node == nil || other.nodeID == node) {
        blocked.remove(other)
        (other.status, other.statusDescription) = (.canceled, "evaluation \"\(done.id)\" successful")
        store(other)
      }
    }
  }

  private func markStable(_ id: DeploymentID) {
    guard let deployment = deployments[id], let list = versions[deployment.jobKey] else { return }
    versions[deployment.jobKey] = list.map { job in
      var job = job
      if job.version == deployment.jobVersion { job.isStable = true }
      return job
    }
  }

  private func watchDeployments() -> Bool {
    for deployment in deployments.values.sorted(by: { $0.createIndex < $1.createIndex }) {
      let copies = allocations(of: deployment.jobKey).filter { $0.deploymentID == deployment.id }
      let list = versions[deployment.jobKey] ?? []
      let actions = watches[deployment.id]?.review(deployment, allocations: copies, versions: list, at: now) ?? []
      for action in actions { carryOut(action, deployment) }
      if !actions.isEmpty { return true }
    }
    return false
  }

  func carryOut(_ action: DeploymentWatch.Action, _ deployment: Deployment) {
    guard let job = jobs[deployment.jobKey] else { return }
    commit()
    switch action {
    case .evaluate: break
    case .reschedule(let copies): for id in copies { change(id) { $0.transition.reschedules = true } }
    case .promote: promote(deployment)
    case .fail(let description, _, _):
      change(deployment.id) {
        $0.status = .failed
        $0.statusDescription = description
      }
      if let old = action.revertedJob(after: deployment, among: versions[job.key] ?? []) {
        evaluate(register(old), Trigger.deploymentWatcher)
        return
      }
    }
    evaluate(job, Trigger.deploymentWatcher)
  }

  func promote(_ deployment: Deployment) {
    change(deployment.id) { $0.promote(deployment.promotableGroups, at: now, index: index) }
    for id in deployment.groups.values.flatMap(\.placedCanaries) { change(id) { $0.health?.isCanary = false } }
  }

  private func drain() -> Bool {
    var round = DrainRound(at: now)
    var moved: Set<JobKey> = []
    var hasChanged = false
    for node in nodes.values.sorted(by: { $0.id < $1.id }) where node.drain != nil {
      let decision = round.decide(node, allocations: allocations(on: node.id)) { key, group in
        allocations(of: key).filter { $0.groupName == group }
      }
      commit()
      for (id, transition) in decision.marks {
        change(id) { $0.transition.merge(transition) }
        if let key = allocations[id]?.jobKey { moved.insert(key) }
      }
      if decision.isDone {
        change(node.name) { $0.drain = nil }
        hasChanged = true
      }
    }
    for key in moved.sorted() { if let job = jobs[key] { evaluate(job, Trigger.nodeDrain) } }
    return hasChanged || !moved.isEmpty
  }
}
