import Base
import JobRules
import Wire
import Workload

/// The data that a scan has gathered about one job. Its size does not grow with the number of healthy allocations.
final class JobObservations {
  /// The instances of one group.
  struct Group {
    let name: String
    /// The group's desired count. Nil if only the job's list stub is known, and for system and sysbatch jobs.
    var count: Int?
    /// With one task, an allocation's status is that of its task.
    var hasOneTask = false
    var running = 0, starting = 0, complete = 0
    /// How many instances of a service job have ended well, and are therefore not wanted any more.
    var done = 0
    /// The number of non-terminal allocations with a failing task.
    var crashing = 0
    /// The allocations that run, but whose checks fail or whose services Consul refuses: the newest, and how many.
    var notServing: (newest: Allocation, count: Int)?
    /// An allocation that was restarted or replaces another, and whose checks have not passed yet.
    var awaitingChecks: Allocation?
    /// An allocation whose checks have not passed in the time that a start usually takes.
    var withOverdueChecks: Allocation?
    /// The allocations on disconnected nodes that were not replaced: one of them, and how many.
    var unknown: (example: Allocation, count: Int)?
    /// An allocation that runs although a template refers to missing or forbidden data.
    var withIncompleteTemplate: Allocation?
    /// How many of `running` have the job's current version, not counting those whose health is unknown. It includes
    /// those of `starting` that were restarted or moved after the deployment failed, which is no news about that.
    var healthyAtCurrentVersion = 0
    /// The most recent OOM kill of a task that is running again.
    var memoryKill: TaskProblem?
    /// Where the group has used host volumes. Nil if it has no volume, and for system and sysbatch jobs.
    var volumeUse: VolumeUse?
    /// One of `TaskState.imageVolumes`, for a running Compose service.
    var unkeptFolder: (allocation: Allocation, path: String)?
    /// By task: the newest problem of an allocation that has not ended, and how many have one.
    var taskProblems: NameMap<(newest: TaskProblem, count: Int)> = [:]
    /// Allocations that have failed and were not replaced: the newest, and how many.
    var failed: (newest: Allocation, count: Int)?
    /// The newest allocation that has failed and was replaced.
    var replaced: Allocation?
    /// For a system or sysbatch job: the index of each node's newest allocation, and that allocation if it has failed.
    var byNode: [RecordID<NodeProfile>?: (createIndex: UInt64, failed: Allocation?)] = [:]

    var live: Int { running + starting + crashing + (notServing?.count ?? 0) }

    /// How many instances are lacking because their nodes are disconnected.
    var disconnectedInstances: Int { max(0, min(unknown?.count ?? 0, count.map { $0 - live - complete } ?? .max)) }

    /// The failed allocations that leave the group below its count. Older failures may have been replaced without a
    /// `nextAllocation` link.
    var unreplacedFailures: (newest: Allocation, count: Int)? {
      let onNodes = byNode.values.compactMap(\.failed)
      if let newest = onNodes.max(by: { ($0.modifyIndex, $0.id) < ($1.modifyIndex, $1.id) }) {
        return (newest, onNodes.count)
      }
      guard let failed else { return nil }
      let missing = min(failed.count, count.map { $0 - live - complete } ?? .max)
      return missing > 0 ? (failed.newest, missing) : nil
    }
  }

  let job: JobOutline
  let now: ScanClock
  private(set) var groups: [Group] = []
  private(set) var reservedResources = Overview.Amounts()
  /// The highest modify index among the job and its deployments, evaluations and allocations.
  private(set) var index: UInt64
  var children: [JobObservations] = []
  var claims: [VolumeClaim] = []
  /// One of the job's instances is on an unresponsive node. The diagnostic for that belongs to the node.
  var isOnUnresponsiveNode = false
  /// The IDs of the job's nodes that report a problem with another node.
  var nodesWithTroubledPeers: Set<String> = []
  private var services: [Overview.JobRow.Service] = []
  /// The IDs of the registrations that have a failing check.
  private var failingServices: Set<String> = []
  /// A canary of the current deployment crashes or fails its checks.
  private(set) var hasFailingCanary = false
  /// An instance that was once healthy crashes or fails its checks, which no failed deployment explains.
  private(set) var hasFailedAfterHealthy = false
  /// After a failed deployment: when the oldest of the present troubles began. An instance of an older version is one.
  private var troubledSince: WallTime?

  /// The job's two latest deployments, newest first.
  private(set) var deployments: [Deployment] = []
  /// The allocation that best shows why `watchedDeployment` has not succeeded.
  private(set) var blockingAllocation: Allocation?
  /// A step of an earlier version that is left to finish.
  private(set) var formerStep: Allocation?
  /// The newest blocked evaluation with placement failures.
  private var blockedEvaluation: Evaluation?
  /// The newest evaluation with the status `complete`.
  private var lastCompleted: Evaluation?
  /// The index at which somebody last submitted the job, even unchanged.
  private var submissionIndex: UInt64 = 0
  /// When the next failed allocation is replaced.
  private(set) var nextAttempt: WallTime?
  /// The allocations that changed last, newest first.
  private(set) var recentAllocations: [Allocation] = []

  var changedAt: WallTime { max(job.submitTime, recentAllocations.first?.modifyTime ?? job.submitTime) }

  private static let startGracePeriod = Interval.seconds(30)
  private static let placementGracePeriod = Interval.seconds(5)
  private static let recentMax = 4
  private static let servicesMax = 4, addressesMax = 3
  /// How long a rollback is reported.
  private static let rollbackReportPeriod = Interval.hours(1)

  init(_ job: JobOutline, at now: WallTime) {
    self.job = job
    self.now = ScanClock(now)
    index = job.modifyIndex
    guard !job.isParent else { return }
    groups = (job.details?.job.groups ?? []).map {
      var group = Group(name: $0.name, count: job.type.runsEverywhere ? nil : $0.count, hasOneTask: $0.tasks.count == 1)
      if !job.type.runsEverywhere, !$0.volumes.isEmpty { group.volumeUse = VolumeUse() }
      return group
    }
  }

  var version: UInt64 { job.details?.job.version ?? deployments.first?.jobVersion ?? 0 }

  /// The deployment of the current version.
  var deployment: Deployment? { deployments.first.flatMap { $0.jobVersion == version ? $0 : nil } }

  /// The deployment whose failure has led to the current version, a short while ago. Submitting the job again
  /// settles the failure, also if that makes no version because the file was reverted too.
  var rolledBack: Deployment? {
    deployments.first {
      $0.status == .failed && $0.jobVersion &+ 1 == version && $0.rollbackVersion != nil
        && now - $0.modifyTime < Self.rollbackReportPeriod && submissionIndex <= max($0.createIndex, $0.modifyIndex)
    }
  }

  /// Whether all instances that are wanted run the current version and are healthy, whatever became of its deployment.
  var hasRecovered: Bool {
    unplaced == nil && groups.contains { $0.healthyAtCurrentVersion > 0 }
      && groups.allSatisfy {
        $0.healthyAtCurrentVersion == $0.live && $0.healthyAtCurrentVersion + $0.done >= $0.count ?? 0
          && $0.unreplacedFailures == nil
      }
  }

  /// Whether the job has recovered from its failed deployment, even if it has had other trouble since.
  func hasOutlived(_ failed: Deployment) -> Bool {
    if hasRecovered { return true }
    guard let troubledSince, unplaced == nil || failed.groups.values.allSatisfy({ $0.placed >= $0.desiredTotal }) else {
      return false
    }
    // The margin allows for the clocks of nodes.
    return troubledSince - failed.modifyTime > .seconds(5)
  }

  /// The deployment that a diagnostic may be about.
  private lazy var watchedDeployment =
    deployment?.status == .failed
    ? deployment : rolledBack ?? deployment.flatMap { $0.status == .successful ? nil : $0 }
  // Cached, because each allocation is compared with these two values and each access to `watchedDeployment` copies the
  // deployment.
  private lazy var watchedID = watchedDeployment?.id
  private lazy var hasWatchedFailed = watchedDeployment?.status == .failed

  /// By group: why some of its instances have no node.
  var unplaced: (evaluation: Evaluation, groups: NameMap<PlacementMetric>)? {
    // An evaluation of a system job may be about one node only, so a later success says nothing about the others.
    let isBlocked =
      blockedEvaluation.map { job.type.runsEverywhere || $0.modifyIndex >= lastCompleted?.modifyIndex ?? 0 } ?? false
    guard !job.isStopped, let evaluation = isBlocked ? blockedEvaluation : lastCompleted,
      !evaluation.failedGroups.isEmpty
    else {
      return nil
    }
    guard job.type == .system else { return (evaluation, evaluation.failedGroups) }
    // An instance stays on a node that is no longer feasible. The scheduler then records a failure, although no
    // instance is missing.
    let missingGroups = evaluation.failedGroups.filter { name, metric in
      let suitsNoNode = metric.nodesEvaluated > 0 && metric.nodesFiltered >= metric.nodesEvaluated
      return !suitsNoNode || !groups.contains { $0.name == name && $0.live > 0 }
    }
    return missingGroups.isEmpty ? nil : (evaluation, NameMap(sorted: missingGroups))
  }

  func add(_ deployment: Deployment) {
    guard deployment.jobCreateIndex == job.createIndex else { return }
    index = max(index, deployment.modifyIndex)
    deployments = Array((deployments + [deployment]).sorted { $0.createIndex > $1.createIndex }.prefix(2))
  }

  func add(_ evaluation: Evaluation) {
    guard evaluation.createIndex >= job.createIndex else { return }
    index = max(index, evaluation.modifyIndex)
    if evaluation.triggeredBy == Trigger.jobRegister { submissionIndex = max(submissionIndex, evaluation.createIndex) }
    switch evaluation.status {
    case .blocked where !evaluation.failedGroups.isEmpty:
      if evaluation.modifyIndex >= blockedEvaluation?.modifyIndex ?? 0 { blockedEvaluation = evaluation }
    case .complete: if evaluation.modifyIndex >= lastCompleted?.modifyIndex ?? 0 { lastCompleted = evaluation }
    case .pending where !evaluation.waitUntil.isZero && evaluation.triggeredBy != Trigger.disconnectTimeout:
      nextAttempt = min(nextAttempt ?? evaluation.waitUntil.wall, evaluation.waitUntil.wall)
    default: break
    }
  }

  /// Precondition: all allocations have been added.
  func add(_ registration: ServiceRegistration) {
    guard !failingServices.contains(registration.key.name), let position = position(ofService: registration.name) else {
      return
    }
    services[position].passing += 1
    guard services[position].addresses.count < Self.addressesMax else { return }
    let host = registration.address.contains(":") ? "[\(registration.address)]" : registration.address
    services[position].addresses.append(registration.port > 0 ? "\(host):\(registration.port)" : host)
    services[position].address = services[position].addresses[0]
  }

  func addFailingServices(of allocation: Allocation) {
    for check in allocation.failingChecks {
      failingServices.insert(check.serviceID)
      if let position = position(ofService: check.service) { services[position].failing += 1 }
    }
  }

  /// The index of the service in `services`, adding it if it is new; nil if that would exceed `servicesMax`.
  private func position(ofService name: String) -> Int? {
    if let known = services.firstIndex(where: { $0.name == name }) { return known }
    guard services.count < Self.servicesMax else { return nil }
    var service = Overview.JobRow.Service()
    service.name = name
    services.append(service)
    return services.count - 1
  }

  /// `isHealthUnknown`: the allocation was found unhealthy once, and its client would not report if that has changed.
  /// Precondition: all deployments have been added.
  func add(_ allocation: Allocation, isHealthUnknown: Bool) {
    index = max(index, allocation.modifyIndex)
    let status = allocation.clientStatus
    let isLive = !allocation.isTerminal
    if isLive { reservedResources.add(allocation.claim) }
    // Skip the allocations of an earlier job with the same ID.
    guard allocation.createIndex >= job.createIndex else { return }
    addToRecent(allocation)
    if let watchedID, allocation.deploymentID == watchedID { updateBlockingAllocation(allocation) }
    let name = allocation.groupName
    if job.details == nil, !groups.contains(where: { $0.name == name }) { groups.append(Group(name: name)) }
    guard let position = groups.indices.first(where: { groups[$0].name == name }) else { return }
    groups[position].volumeUse?.add(allocation)
    if !allocation.isTerminal, job.isCompose, let path = allocation.taskStates()[name]?.imageVolumes.first {
      groups[position].unkeptFolder = (allocation, path)
    }
    if hasWatchedFailed, allocation.nextAllocation == nil, allocation.desiredStatus == .run || status == .lost,
      let since = isCurrent(allocation) ? allocation.troubledSince(at: now) : isLive ? job.submitTime : nil
    {
      troubledSince = min(troubledSince ?? since, since)
    }
    if let watchedID, allocation.deploymentID == watchedID, allocation.isUnfitCanary { hasFailingCanary = true }
    if isLive {
      if status == .running, allocation.isStep, !isCurrent(allocation) { formerStep = allocation }
      if status != .unknown { count(allocation, isHealthUnknown: isHealthUnknown, in: &groups[position]) }
      if status == .unknown, allocation.nextAllocation == nil {
        groups[position].unknown = (allocation, (groups[position].unknown?.count ?? 0) + 1)
      }
    } else if allocation.isDone {
      if job.details.map({ allocation.standsFor($0.job) }) ?? true,
        groups[position].done < groups[position].count ?? .max
      {
        groups[position].done += 1
        groups[position].complete += 1
      }
    } else if status == .complete, allocation.desiredStatus == .run, isCurrent(allocation),
      !allocation.wasStoppedByDeadline
    {
      groups[position].complete += 1
    }
    let hasFailed = (status == .failed && allocation.desiredStatus == .run) || allocation.wasStoppedByDeadline
    let isFailure = hasFailed && allocation.nextAllocation == nil
    if isFailure, allocation.health?.isHealthy == true { hasFailedAfterHealthy = true }
    if job.type.runsEverywhere {
      guard allocation.createIndex >= groups[position].byNode[allocation.nodeID]?.createIndex ?? 0 else { return }
      let failed = isFailure && isCurrent(allocation) ? allocation : nil
      groups[position].byNode[allocation.nodeID] = (allocation.createIndex, failed)
    } else if isFailure, !job.type.runsToCompletion || isCurrent(allocation) {
      let earlier = groups[position].failed
      let newest = earlier.flatMap { $0.newest.modifyIndex > allocation.modifyIndex ? $0.newest : nil } ?? allocation
      groups[position].failed = (newest, (earlier?.count ?? 0) + 1)
    } else if status == .failed, allocation.nextAllocation != nil, isCurrent(allocation),
      allocation.modifyIndex >= groups[position].replaced?.modifyIndex ?? 0
    {
      groups[position].replaced = allocation
    }
  }

  private func isCurrent(_ allocation: Allocation) -> Bool { allocation.job.map { $0.version == version } ?? true }

  private func count(_ allocation: Allocation, isHealthUnknown: Bool, in group: inout Group) {
    let isRunning = allocation.clientStatus == .running
    // A single task that has run unchanged for this long counts as recovered from any failure. This spares decoding the
    // task states of most allocations in a large cluster.
    let isPastProbation =
      isRunning && group.hasOneTask && now - allocation.modifyTime > TaskProblem.longestProbation
    let taskProblems = isPastProbation ? [] : TaskProblem.all(in: allocation, at: now)
    for taskProblem in taskProblems {
      Self.count(taskProblem, in: &group.taskProblems[taskProblem.task, default: (taskProblem, 0)])
    }
    let isCrashing = taskProblems.contains { !$0.isWaiting }
    if isCrashing || allocation.serviceProblem != nil {
      if allocation.health?.isCanary == true { hasFailingCanary = true }
      if allocation.health?.isHealthy == true { hasFailedAfterHealthy = true }
    }
    if isRunning, !isPastProbation, taskProblems.isEmpty,
      let kill = TaskProblem.recentMemoryKill(in: allocation, at: now),
      group.memoryKill.map({ $0.lastAt < kill.lastAt }) ?? true
    {
      group.memoryKill = kill
    }
    if isRunning, group.withIncompleteTemplate == nil, allocation.templateProblem != nil {
      group.withIncompleteTemplate = allocation
    }
    if isCrashing {
      group.crashing += 1
    } else if isRunning, allocation.serviceProblem != nil {
      let earlier = group.notServing
      let newest = earlier.flatMap { $0.newest.createIndex > allocation.createIndex ? $0.newest : nil } ?? allocation
      group.notServing = (newest, (earlier?.count ?? 0) + 1)
    } else if isRunning, taskProblems.isEmpty, allocation.failingChecks.first?.kind != .starting,
      group.hasOneTask || job.type.runsToCompletion || allocation.unstartedMainTasks(allocation.taskStates()).isEmpty
    {
      group.running += 1
      if !isHealthUnknown, isCurrent(allocation) { group.healthyAtCurrentVersion += 1 }
    } else {
      group.starting += 1
      if hasWatchedFailed, !isHealthUnknown, isCurrent(allocation), taskProblems.isEmpty,
        let failedAt = watchedDeployment?.modifyTime, allocation.isRestartingOnRequest(after: failedAt)
      {
        group.healthyAtCurrentVersion += 1
      }
      guard isRunning, taskProblems.isEmpty, let check = allocation.failingChecks.first else { return }
      if group.awaitingChecks == nil, allocation.followsEarlierRun { group.awaitingChecks = allocation }
      if group.withOverdueChecks == nil, check.kind == .starting, now - check.since > Self.startGracePeriod {
        group.withOverdueChecks = allocation
      }
    }
  }

  private static func count(_ taskProblem: TaskProblem, in alike: inout (newest: TaskProblem, count: Int)) {
    alike.count += 1
    if !alike.newest.isBetterExample(taskProblem) { alike.newest = taskProblem }
  }

  /// Keeps the allocation with the highest weight: failed (3), unhealthy (2), health undecided (1) or stopped (0).
  private func updateBlockingAllocation(_ allocation: Allocation) {
    let isFailedCanary = allocation.clientStatus == .failed && allocation.isUnfitCanary
    guard allocation.health?.isHealthy != true || isFailedCanary else { return }
    // While the deployment goes on, a failure that has been replaced holds nothing up.
    let hasFailed = hasWatchedFailed
    func weight(_ candidate: Allocation) -> Int {
      if candidate.clientStatus == .failed, hasFailed || candidate.nextAllocation == nil { return 3 }
      return candidate.isTerminal && !hasFailed ? 0 : candidate.health?.isHealthy == false ? 2 : 1
    }
    // The indexes are swapped on purpose: of two allocations with equal weight, the older one wins.
    if let blockingAllocation,
      (weight(blockingAllocation), allocation.createIndex) >= (weight(allocation), blockingAllocation.createIndex)
    {
      return
    }
    blockingAllocation = allocation
  }

  private func addToRecent(_ allocation: Allocation) {
    let time = allocation.modifyTime
    if recentAllocations.count == Self.recentMax {
      guard recentAllocations[Self.recentMax - 1].modifyTime < time else { return }
      recentAllocations.removeLast()
    }
    recentAllocations.insert(
      allocation, at: recentAllocations.firstIndex { $0.modifyTime < time } ?? recentAllocations.count)
  }

  // MARK: The row

  /// Precondition: everything has been added.
  private(set) lazy var row: Overview.JobRow = {
    var row = Overview.JobRow()
    row.id = job.key.id
    row.namespace = job.key.namespace
    row.name = job.name
    row.type = job.type
    row.isCompose = job.isCompose
    row.version = version
    row.isPeriodic = job.isPeriodic
    row.isParameterized = job.isParameterized
    row.cpu = reservedResources.cpu
    row.memoryMB = reservedResources.memoryMB
    row.index = index
    row.services = services
    row.services.sort { $0.name < $1.name }
    row.nextAt = job.details?.nextLaunch?.unixMilliseconds ?? 0
    for (group, times, _) in job.details?.schedules ?? [] {
      guard let next = times.next(after: now.wall) else { continue }
      row.nextRuns[group] = next.text
      now.expectChange(in: next.time - now.wall)
    }
    for group in groups {
      row.running += group.running
      row.starting += group.starting
      row.complete += job.type.runsToCompletion ? group.complete : job.isStopped ? 0 : group.done
      row.failing +=
        job.isStopped ? 0 : group.crashing + (group.notServing?.count ?? 0) + (group.unreplacedFailures?.count ?? 0)
      row.failing += job.isStopped || job.type.runsToCompletion ? 0 : group.disconnectedInstances
    }
    row.unplaced = unplaced?.groups.values.reduce(0) { $0 + $1.unplacedCount(of: job.type) } ?? 0
    let present = row.running + row.starting + row.complete + row.failing + row.unplaced
    let counts = groups.compactMap(\.count)
    row.wanted = job.isStopped ? 0 : counts.isEmpty ? present : counts.reduce(0, &+)
    if !job.type.runsToCompletion { row.wanted -= row.complete }
    row.state = state(of: row)
    if job.isParent { addRuns(to: &row) }
    return row
  }()

  private func state(of row: Overview.JobRow) -> Overview.JobRow.State {
    if job.isStopped { return .stopped }
    let working = row.running + (job.type.runsToCompletion ? row.complete : 0)
    if row.failing + row.unplaced > 0 { return working > 0 ? .degraded : .failing }
    if withoutInstancesSince != nil { return .failing }
    if isOnUnresponsiveNode, !job.type.runsToCompletion { return .degraded }
    if let deployment, !deployment.status.isFinal { return .deploying }
    if row.starting > 0 { return .starting }
    if row.running > 0 { return deployment?.status == .failed && !hasRecovered ? .degraded : .running }
    if job.details?.schedules.isEmpty == false, row.wanted == 0 { return .waiting }
    if job.type.runsToCompletion, row.complete > 0 || (lastCompleted != nil && nextAttempt == nil) { return .complete }
    if row.wanted == 0, row.complete > 0 { return .complete }
    return row.wanted == 0 && lastCompleted != nil && !job.type.runsEverywhere ? .stopped : .starting
  }

  /// Since when a system job has had no allocation on any node. Nil during `placementGracePeriod`, in which a
  /// replacement may still be placed.
  var withoutInstancesSince: WallTime? {
    guard job.type == .system, !isLive, job.details?.job.groups.contains(where: { $0.count > 0 }) == true else {
      return nil
    }
    return now - changedAt > Self.placementGracePeriod ? changedAt : nil
  }

  /// Whether the job is complete and an allocation has finished. The state is also `complete` if none ever ran.
  var hasSucceeded: Bool { row.state == .complete && row.complete > 0 }

  /// The children, newest first.
  private(set) lazy var runs = children.sorted { $0.job.createIndex > $1.job.createIndex }

  /// The newest runs that have failed, back to the last that succeeded. Runs without an outcome are skipped.
  var failedRuns: [JobObservations] {
    Array(runs.lazy.filter { $0.row.failing > 0 || $0.hasSucceeded }.prefix { $0.row.failing > 0 })
  }

  /// The oldest run that goes on for unusually long, and how many launches have come due meanwhile, up to
  /// `launchesMax`. With `prohibit_overlap` the leader has skipped them.
  private(set) lazy var overdueRun: (run: JobObservations, launches: Int)? = {
    guard let schedule = job.details?.schedule, let run = runs.last(where: \.isLive) else { return nil }
    // Some jobs normally run past their next launch, so a run is overdue only after twice the longest earlier one.
    let pastDurations = runs.filter { $0.row.state == .complete }.compactMap { earlier in
      earlier.endedAt.map { $0 - earlier.job.submitTime }
    }
    let age = now - run.job.submitTime
    guard age > (pastDurations.max() ?? .zero) * 2 else { return nil }
    let time = job.prohibitsOverlap ? max(run.job.submitTime, job.submitTime) : run.job.submitTime
    // Launches follow the calendar rather than an age that `ScanClock` can track, so the result must not be cached.
    now.expectChange(in: .zero)
    let launches = schedule.launchCount(after: time, through: now.wall, limit: Self.launchesMax)
    // If runs may overlap, a long one blocks nothing. A run from `job periodic force` may also begin just before a
    // scheduled launch, so passing one launch is tolerated for longer.
    let gracePeriod: Interval = job.prohibitsOverlap ? .zero : launches > 1 ? .seconds(30) : .hours(1)
    return launches > 0 && age > gracePeriod ? (run, launches) : nil
  }()

  static let launchesMax = 100

  var isLive: Bool { groups.contains { $0.live > 0 } }

  /// Whether an instance will be placed once capacity is free. A sysbatch job without a feasible node has ended
  /// instead.
  var awaitsPlacement: Bool {
    unplaced?.groups.values.contains { job.type != .sysbatch || $0.nodesExhausted > 0 } ?? false
  }

  private func addRuns(to row: inout Overview.JobRow) {
    for child in children {
      row.running += child.row.running
      row.starting += child.row.starting
      row.unplaced += child.row.unplaced
      row.cpu &+= child.row.cpu
      row.memoryMB &+= child.row.memoryMB
      row.index = max(row.index, child.index)
    }
    row.wanted = row.running + row.starting + row.unplaced
    row.runs = runs.prefix(10).map { child in
      var run = Overview.JobRow.Run()
      run.jobID = child.job.key.id
      run.at = child.job.submitTime.unixMilliseconds
      run.state = child.row.state
      return run
    }
    guard !job.isStopped else { return }
    row.state = !failedRuns.isEmpty || row.unplaced > 0 ? .failing : row.wanted > 0 ? .running : .waiting
    if row.state == .running, overdueRun != nil { row.state = .degraded }
  }
}

extension TaskProblem {
  /// Whether this problem is a better example than `other`. The choice is stable, so that a diagnostic does not jump
  /// between instances that crash in turn.
  fileprivate func isBetterExample(_ other: TaskProblem) -> Bool {
    isWaiting != other.isWaiting ? other.isWaiting : allocation.createIndex >= other.allocation.createIndex
  }
}

extension Allocation {
  /// Why the allocation does not serve although its tasks run; nil if its client reports no such thing.
  var serviceProblem: String? {
    reportedProblem?.affectsService == true ? String(clientDescription.dropFirst(Self.serviceProblemPrefix.count)) : nil
  }

  /// The check that fails and its problem, if that is the `serviceProblem` and Consul has no part in it.
  var checkProblem: String? { if case .checkFails(let detail) = reportedProblem { detail } else { nil } }

  /// The task whose container is paused, if that is the `serviceProblem`.
  var pausedTask: String? { if case .containerPaused(let task) = reportedProblem { task } else { nil } }

  /// The missing or forbidden data that a template refers to, if the client reports no worse problem.
  var templateProblem: String? { if case .templateIncomplete(let detail) = reportedProblem { detail } else { nil } }

  /// The names of the tasks without a `lifecycle` that wait for a start. `states` are the allocation's task states.
  func unstartedMainTasks(_ states: NameMap<TaskState>) -> [String] {
    (group?.tasks ?? []).filter { !$0.has(\.lifecycle) && states[$0.name]?.state == .pending }.map(\.name)
  }

  /// Whether the allocation was restarted or moved after `time` for no fault of its own, and has not failed since.
  fileprivate func isRestartingOnRequest(after time: WallTime) -> Bool {
    let restarts = taskStates().values.flatMap { $0.decodedEvents() }
      .filter { $0.type == TaskEventType.restartSignaled && !$0.isRestartByCheck }
    let wasMoved = previousAllocation != nil && rescheduleTracker?.events.isEmpty != false
    guard let start = restarts.map(\.time).max() ?? (wasMoved ? createTime : nil), start > time else { return false }
    return TaskProblem.last(in: self).map { $0.lastAt < start } ?? true
  }

  /// A deployment goes on counting a canary as healthy after it has failed, and while its replacement starts.
  fileprivate var isUnfitCanary: Bool {
    guard health?.isCanary == true, desiredStatus == .run, nextAllocation == nil else { return false }
    return clientStatus != .running || failsChecks || (previousAllocation != nil && health?.isHealthy != true)
  }

  /// Since when the allocation has not worked; nil if it works.
  fileprivate func troubledSince(at now: ScanClock) -> WallTime? {
    if clientStatus == .lost || clientStatus == .unknown { return modifyTime }
    let checksFailedAt = failingChecks.filter { $0.kind != .unready }.map(\.since).min()
    if clientStatus == .running, TaskProblem.all(in: self, at: now).isEmpty {
      return checksFailedAt ?? (serviceProblem == nil ? nil : createTime)
    }
    // The trouble began at the end of the last run that was long enough to count as healthy.
    let needed = max(group?.update?.minHealthyTime ?? .zero, TaskProblem.probation)
    let types = [
      TaskEventType.started, TaskEventType.terminated, TaskEventType.restartSignaled, TaskEventType.failedRestoringTask,
    ]
    let ends = taskStates().values.filter { $0.hasFailed || $0.restarts > 0 || $0.state == .pending }.map { state in
      let events = state.decodedEvents().filter { types.contains($0.type) }
      let runs = zip(events, events.dropFirst()).filter {
        $0.type == TaskEventType.started && $1.time - $0.time > needed
      }
      return runs.last?.1.time ?? createTime
    }
    let endedAt = ends.min() ?? createTime
    return min(endedAt, checksFailedAt ?? endedAt)
  }

  /// Whether the allocation replaces another, or one of its tasks was restarted.
  fileprivate var followsEarlierRun: Bool {
    previousAllocation != nil || taskStates().values.contains { $0.restarts > 0 }
  }
}

extension PlacementMetric {
  /// How many allocations could not be placed; at least 1. A system job lacks one per exhausted node. For other jobs,
  /// `coalescedFailures` counts those after the first. The cap keeps sums from overflowing.
  func unplacedCount(of type: JobType) -> Int {
    min(max(0, type.runsEverywhere ? nodesExhausted &- 1 : coalescedFailures), 1 << 30) + 1
  }
}
