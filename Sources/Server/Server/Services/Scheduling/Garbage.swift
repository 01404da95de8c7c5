import Base
import History
import Scheduler
import State
import Wire
import Workload

/// How long terminal records are kept.
public struct Retention: Sendable {
  /// The garbage collection interval.
  public var interval = Interval.minutes(5)
  /// `job_gc_threshold`: for dead jobs.
  public var jobs = Interval.hours(4)
  /// `eval_gc_threshold`: for finished evaluations.
  public var evaluations = Interval.hours(1)
  /// `batch_eval_gc_threshold`: for the finished evaluations of batch jobs.
  public var batchEvaluations = Interval.hours(24)
  /// `deployment_gc_threshold`: for finished deployments.
  public var deployments = Interval.hours(1)
  /// How many untagged versions of each job are kept. Nil means `JobHistory.defaultLength`.
  public var versions: Int?
  /// Larger job files are not kept.
  public var sourceBytesMax = 1_000_000
  /// The limit on the pushed images of one namespace, without compression. A shared layer counts once.
  public var imageBytesMax = 10 << 30

  /// All four thresholds are zero, so that every terminal record is old enough.
  public static let nothing = Retention(jobs: .zero, evaluations: .zero, batchEvaluations: .zero, deployments: .zero)
}

/// The records that can be deleted without changing any later decision of the scheduler.
public struct Garbage: Sendable {
  /// The jobs as of their selection. One that is too large to purge in one entry is stopped, so that later collections
  /// can delete its allocations.
  private(set) var jobs: [(job: Job, purges: Bool)] = []
  private(set) var evaluations: [EvaluationID] = []
  private(set) var allocations: [AllocationID] = []
  private(set) var deployments: [DeploymentID] = []

  /// The maximum number of records of each kind per collection.
  private static let limit = 4096

  /// A limit was reached, so there may be more garbage.
  private(set) var isPartial = false

  /// Scans all records. `steadyTime` is the time since the wall clock last jumped. A record that is dated in the future
  /// was written before that jump, so it is at least that old.
  init(in state: StateStore, keeping retention: Retention, purgeLimit: Int, steadyTime: Interval, at now: WallTime) {
    func isOld(_ time: WallTime, _ age: Interval) -> Bool {
      age == .zero || time.age(at: now) ?? steadyTime >= age
    }
    func age(_ type: JobType?) -> Interval {
      type?.runsToCompletion == true ? retention.batchEvaluations : retention.evaluations
    }

    let keptAllocations = Self.firstWritersOfSameNameVolumes(in: state).union(Self.fallbacks(in: state))
      .union(Self.doneAllocations(in: state))
    var keptJobs: Set<JobKey> = []
    var failedJobs: Set<JobKey> = []
    var usedEvaluations: Set<EvaluationID?> = []
    var usedDeployments: Set<DeploymentID?> = []
    state.forEachAllocation { allocation in
      let job = state.job(allocation.jobKey)
      let hasEnded = allocation.clientStatus.hasEnded
      if allocation.nextAllocation == nil, allocation.clientStatus == .failed || allocation.wasStoppedByDeadline {
        failedJobs.insert(allocation.jobKey)
      }
      if !hasEnded { usedDeployments.insert(allocation.deploymentID) }
      if !hasEnded || !isOld(allocation.modifyTime, retention.jobs) { keptJobs.insert(allocation.jobKey) }
      if hasEnded, isOld(allocation.modifyTime, age(job?.type)), !Self.isNeeded(allocation, by: job),
        !keptAllocations.contains(allocation.id), !Self.hasAwaitedDisk(allocation, in: state),
        allocations.count < Self.limit
      {
        allocations.append(allocation.id)
      } else {
        usedEvaluations.insert(allocation.evaluationID)
      }
    }
    state.forEachEvaluation {
      if !$0.status.isFinal || !isOld($0.modifyTime, retention.jobs) { keptJobs.insert($0.jobKey) }
    }
    // Without its last run, a periodic job whose runs fail would look healthy until the next one.
    if !failedJobs.isEmpty { keptJobs.formUnion(failedJobs.intersection(Self.lastRuns(in: state))) }
    keptJobs.formUnion(Self.lastScheduledRuns(in: state))
    state.forEachJob { job in
      guard job.status == JobStatus.dead.rawValue, job.isStopped || job.type.runsToCompletion,
        !keptJobs.contains(job.key),
        isOld(job.submitTime, retention.jobs), jobs.count < Self.limit,
        state.versions(of: job.key).allSatisfy({ $0.tagName == nil }),
        // What `nomad deploy` has made lasts until it is removed.
        state.variable(ScopedName(DeployRecordPath.of(job.key.id), in: job.key.namespace)) == nil
      else { return }
      guard state.hasMoreAllocations(than: purgeLimit, of: job.key) else { return jobs.append((job, true)) }
      isPartial = true
      if !job.isStopped {
        jobs.append((job, false))
      } else if allocations.count < Self.limit {
        allocations += state.allocationIDs(of: job.key, limit: Self.limit)
      }
    }
    let purged = Set(jobs.filter(\.purges).map(\.job.key))
    state.forEachEvaluation { evaluation in
      guard evaluation.status.isFinal, evaluations.count < Self.limit else { return }
      let isUnused = !usedEvaluations.contains(evaluation.id) && isOld(evaluation.modifyTime, age(evaluation.type))
      if isUnused || purged.contains(evaluation.jobKey) { evaluations.append(evaluation.id) }
    }
    state.forEachDeployment { deployment in
      guard deployment.status.isFinal, !usedDeployments.contains(deployment.id), deployments.count < Self.limit,
        isOld(deployment.modifyTime, retention.deployments),
        // A failed deployment is what keeps its version from being rolled out again.
        state.job(deployment.jobKey)?.version != deployment.jobVersion
      else { return }
      deployments.append(deployment.id)
    }
    if max(jobs.count, evaluations.count, allocations.count, deployments.count) >= Self.limit { isPartial = true }
  }

  /// Whether a replacement still needs the allocation's ephemeral disk. A client deletes the directory of an allocation
  /// as soon as the servers have deleted its record.
  private static func hasAwaitedDisk(_ allocation: Allocation, in state: StateStore) -> Bool {
    if allocation.hasUnclaimedDisk {
      guard let job = state.job(allocation.jobKey), !job.isStopped else { return false }
      // Nothing is queued while a system job waits for its node, or a replacement for `stop_on_client_after`.
      if job.type == .system, let node = allocation.nodeID, state.status(ofNode: NodeID(node)) != nil {
        guard let group = job.specification.group(allocation.groupName), group.count > 0 else { return false }
        return group.disk.isSticky || group.disk.migrates
      }
      if let id = allocation.followUpEvaluation, state.evaluation(id)?.status == .pending { return true }
      let queued = state.summary(of: allocation.jobKey)?.groups[allocation.groupName]?.queued ?? 0
      return queued > 0
    }
    guard let next = allocation.nextAllocation.flatMap(state.allocation), next.clientStatus == .pending,
      next.mayMigrateDisk, let disk = next.group?.disk
    else { return false }
    return (disk.isSticky || disk.migrates) && next.taskStates().values.allSatisfy(\.startedAt.isZero)
  }

  /// For each dynamic volume that shares its name, the first allocation of each service's group that has written to it.
  /// The overview needs these to detect that a group has moved away from its data.
  private static func firstWritersOfSameNameVolumes(in state: StateStore) -> Set<AllocationID> {
    let byName = Dictionary(grouping: state.hostVolumes) { ScopedName($0.config.name, in: $0.config.namespace) }
    let sharedNames = Set(byName.filter { $0.value.count > 1 }.keys)
    guard !sharedNames.isEmpty else { return [] }
    var first: [[String]: Allocation] = [:]
    state.forEachAllocation { allocation in
      guard let job = state.job(allocation.jobKey), job.type == .service, !job.isStopped,
        allocation.createIndex >= job.createIndex, let node = allocation.nodeID
      else { return }
      for request in allocation.group?.volumes.values ?? [] where !request.isReadOnly {
        let name = request.sourceName(forIndex: allocation.index ?? 0)
        guard sharedNames.contains(ScopedName(name, in: job.key.namespace)) else { continue }
        let key = [job.key.namespace, job.key.id, allocation.groupName, name, "\(node)"]
        if let known = first[key], (known.createIndex, known.id) < (allocation.createIndex, allocation.id) { continue }
        first[key] = allocation
      }
    }
    return Set(first.values.map(\.id))
  }

  /// For each group whose deployment has not succeeded, an allocation of the version that it falls back to. Without
  /// one, the scheduler would place the rejected or unpromoted version when a node returns.
  private static func fallbacks(in state: StateStore) -> [AllocationID] {
    func rank(_ allocation: Allocation) -> (UInt64, Int, AllocationID) {
      (allocation.job?.version ?? 0, allocation.isTerminal ? 0 : 1, allocation.id)
    }
    var kept: [AllocationID] = []
    state.forEachDeployment { deployment in
      guard deployment.status != .successful, let job = state.job(deployment.jobKey), !job.isStopped,
        deployment.isFor(job)
      else { return }
      let offers = state.allocations(of: job.key).filter { $0.offersFallback(for: job) }
      let newest = Dictionary(offers.map { ($0.groupName, $0) }) { rank($0) < rank($1) ? $1 : $0 }
      kept += newest.values.map(\.id)
    }
    return kept
  }

  /// For each stored version of a service job, the allocations that keep its ended groups from running again.
  private static func doneAllocations(in state: StateStore) -> [AllocationID] {
    var done: [JobKey: [Allocation]] = [:]
    state.forEachAllocation { if $0.isDone { done[$0.jobKey, default: []].append($0) } }
    return done.flatMap { key, allocations in
      state.versions(of: key).flatMap { version in allocations.standing(for: version).map(\.id) }
    }
  }

  /// Of each periodic job that is not stopped, the newest run that has ended by itself.
  private static func lastRuns(in state: StateStore) -> [JobKey] {
    var runs: [JobKey] = []
    state.forEachJob { job in
      guard job.isPeriodic, !job.isStopped else { return }
      let ended = state.children(of: job.key).filter { $0.status == JobStatus.dead.rawValue && !$0.isStopped }
      if let last = ended.max(by: { $0.createIndex < $1.createIndex }) { runs.append(last.key) }
    }
    return runs
  }

  /// The last two runs of each schedule, which show whether a time was missed.
  private static func lastScheduledRuns(in state: StateStore) -> [JobKey] {
    var kept: [JobKey] = []
    state.forEachJob { job in
      for schedule in job.schedules {
        let runs: [Job] = state.children(of: job.key).filter { $0.scheduledGroup == schedule.group }
        kept += runs.sorted { $0.createIndex < $1.createIndex }.suffix(2).map(\.key)
      }
    }
    return kept
  }

  /// Whether the scheduler still needs a terminal allocation. Without a finished batch allocation the work would run
  /// again, and a failed allocation tracks the reschedule attempts.
  private static func isNeeded(_ allocation: Allocation, by job: Job?) -> Bool {
    guard let job, !job.isStopped, allocation.nextAllocation == nil else { return false }
    if job.scheduledGroup != nil { return true }
    // Finished sysbatch work also counts for later versions that change it in place (`SystemPlanner.hasAlreadyRun`).
    if job.type == .sysbatch, allocation.job?.createIndex == job.createIndex,
      allocation.desiredStatus == .run || allocation.transition.migrates == true
    {
      return true
    }
    if job.type.runsToCompletion { return allocation.job?.version == job.version }
    return allocation.clientStatus == .failed && allocation.desiredStatus == .run
  }
}
