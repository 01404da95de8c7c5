import Base
import Wire
import Workload

extension Job: TableRecord {}
extension JobSummary: TableRecord { var key: JobKey { jobKey } }
extension Evaluation: TableRecord { var key: EvaluationID { id } }
extension Allocation: TableRecord { var key: AllocationID { id } }
extension Deployment: TableRecord { var key: DeploymentID { id } }

extension Job: ListedRecord {
  var key: JobKey { specification.key }
  var listKey: ListKey<String> { ListKey(index: modifyIndex, name: "\(key.namespace).\(key.id)") }
  var listNamespace: String { key.namespace }
}

extension Evaluation: ListedRecord {
  var listKey: ListKey<EvaluationID> { ListKey(index: createIndex, name: id) }
  var listNamespace: String { jobKey.namespace }
}

extension Allocation: ListedRecord {
  var listKey: ListKey<AllocationID> { ListKey(index: createIndex, name: id) }
  var listNamespace: String { jobKey.namespace }
}

extension Deployment: ListedRecord {
  var listKey: ListKey<DeploymentID> { ListKey(index: createIndex, name: id) }
  var listNamespace: String { jobKey.namespace }
}

/// The versions of a job that are kept, newest first.
struct JobHistory: TableRecord {
  static let defaultLength = 6
  private static let restartsKept = 2

  var key: JobKey
  private(set) var versions: [Job] = []

  init(_ key: JobKey) { self.key = key }

  /// Drops the oldest untagged version beyond the limit, or the second oldest if the oldest is the only stable one.
  /// Each `JobDefinition.Shelf` has a limit of its own.
  mutating func add(_ job: Job, keeping length: Int) {
    versions.insert(job, at: versions.firstIndex { $0.version < job.version } ?? versions.count)
    guard versions.count > Self.restartsKept else { return }
    let shelf: JobDefinition.Shelf = job.shelf
    let untagged = versions.indices.filter { versions[$0].tagName == nil && versions[$0].shelf == shelf }
    let limit: Int = shelf == .restarts ? Self.restartsKept : length
    guard untagged.count > limit, let oldest = untagged.last else { return }
    let isOnlyStable = versions[oldest].isStable && untagged.count { versions[$0].isStable } == 1
    versions.remove(at: untagged[untagged.count - (isOnlyStable ? 2 : 1)])
  }

  /// Adds a version from a snapshot, without trimming.
  mutating func restore(_ job: Job) {
    versions.insert(job, at: versions.firstIndex { $0.version < job.version } ?? versions.count)
  }

  mutating func replace(_ job: Job) {
    guard let place = versions.firstIndex(where: { $0.version == job.version }) else { return }
    versions[place] = job
  }
}

/// When a periodic job last launched a child.
struct PeriodicLaunch: TableRecord, Record {
  var key = JobKey()
  var time = GoTime.zero
  var createIndex: UInt64 = 0
  var modifyIndex: UInt64 = 0
  /// A restore or a recovery may have lost the record of later launches. The next launch clears it. nomadd only.
  var isUncertain = false

  mutating func declare(_ field: inout Fields) {
    field("CreateIndex", &createIndex)
    field("ID", &key.id)
    field("Launch", &time)
    field("LaunchUncertain", &isUncertain, .omitEmpty)
    field("ModifyIndex", &modifyIndex)
    field("Namespace", &key.namespace)
  }
}

/// Jobs and related records, with their indexes.
struct WorkTables: Hashable, Sendable {
  private(set) var jobs = Table<Job>()
  var histories = Table<JobHistory>()
  var summaries = Table<JobSummary>()
  var launches = Table<PeriodicLaunch>()
  private(set) var evaluations = Table<Evaluation>()
  private(set) var allocations = Table<Allocation>()
  private(set) var deployments = Table<Deployment>()

  private(set) var jobsByModifyIndex = ListIndex<Job>()
  private(set) var evaluationsByAge = ListIndex<Evaluation>()
  private(set) var allocationsByAge = ListIndex<Allocation>()
  private(set) var deploymentsByAge = ListIndex<Deployment>()
  /// The jobs that have a scaling policy.
  private(set) var jobsWithScalingPolicies = Table<Job>()
  /// The same jobs by the IDs of those policies.
  private(set) var jobsOfScalingPolicy = GroupIndex<String, JobKey>()
  private(set) var childrenOfJob = GroupIndex<JobKey, JobKey>()
  private(set) var evaluationsOfJob = GroupIndex<JobKey, EvaluationID>()
  private(set) var allocationsOfJob = GroupedTable<JobKey, Allocation>()
  private(set) var allocationsOnNode = GroupIndex<NodeID, AllocationID>()
  private(set) var deploymentsOfJob = GroupIndex<JobKey, DeploymentID>()
  /// Counts the non-terminal allocations of each job.
  private var liveJobs = CountedSet<JobKey>()
  /// These three count only the allocations that have not ended on their clients.
  private(set) var signingKeys = CountedSet<String>()
  private(set) var namespacesInUse = CountedSet<String>()
  private(set) var unsignedCount = 0
  private(set) var revisions = JobRevisions()
  private var pool = AllocationPool()

  mutating func store(_ job: Job) {
    jobsByModifyIndex.store(job, in: &jobs)
    revisions.renew(job.key)
    removeScalingPolicies(of: job.key)
    let policies = job.scalingPolicies
    if !policies.isEmpty { jobsWithScalingPolicies.store(job) }
    for policy in policies { jobsOfScalingPolicy.insert(job.key, into: policy.id) }
    if let parent = job.parentKey { childrenOfJob.insert(job.key, into: parent) }
  }

  @discardableResult
  mutating func removeJob(_ key: JobKey) -> Job? {
    guard let job = jobsByModifyIndex.remove(key, from: &jobs) else { return nil }
    removeScalingPolicies(of: key)
    for schedule in job.schedules { launches.remove(job.launchKey(of: schedule.group)) }
    updateRevision(key)
    if let parent = job.parentKey { childrenOfJob.remove(key, from: parent) }
    return job
  }

  private mutating func removeScalingPolicies(of job: JobKey) {
    for policy in jobsWithScalingPolicies.remove(job)?.scalingPolicies ?? [] {
      jobsOfScalingPolicy.remove(job, from: policy.id)
    }
  }

  mutating func store(_ evaluation: Evaluation) {
    if evaluations[evaluation.id] == nil { evaluationsOfJob.insert(evaluation.id, into: evaluation.jobKey) }
    evaluationsByAge.store(evaluation, in: &evaluations)
    updateRevision(evaluation.jobKey)
  }

  @discardableResult
  mutating func removeEvaluation(_ id: EvaluationID) -> Evaluation? {
    guard let evaluation = evaluationsByAge.remove(id, from: &evaluations) else { return nil }
    evaluationsOfJob.remove(id, from: evaluation.jobKey)
    updateRevision(evaluation.jobKey)
    return evaluation
  }

  /// Returns the allocation as it is stored, which takes less memory. An allocation never changes its job or its node.
  @discardableResult
  mutating func store(_ allocation: Allocation) -> Allocation {
    var allocation = allocation
    pool.compact(&allocation)
    let old = allocations[allocation.id]
    count(allocation, replacing: old)
    if old == nil, let node = allocation.nodeID { allocationsOnNode.insert(allocation.id, into: NodeID(node)) }
    // Only a malformed plan names another job. The former one must not keep an outdated record.
    if let former = old?.jobKey, former != allocation.jobKey { allocationsOfJob.remove(allocation.id, from: former) }
    let box = allocationsByAge.store(allocation, in: &allocations)
    allocationsOfJob.store(box, in: allocation.jobKey)
    revisions.renew(allocation.jobKey)
    return allocation
  }

  private mutating func count(_ new: Allocation?, replacing old: Allocation?) {
    func job(_ one: Allocation?) -> JobKey? { one?.isTerminal == false ? one?.jobKey : nil }
    func key(_ one: Allocation?) -> String? { one?.clientStatus.hasEnded == false ? one?.signingKeyID : nil }
    func namespace(_ one: Allocation?) -> String? { one?.clientStatus.hasEnded == false ? one?.jobKey.namespace : nil }
    func unsigned(_ one: Allocation?) -> Int {
      one?.clientStatus.hasEnded == false && one?.awaitsSignatures == true ? 1 : 0
    }
    unsignedCount += unsigned(new) - unsigned(old)
    liveJobs.accountFor(job(new), replacing: job(old))
    signingKeys.accountFor(key(new), replacing: key(old))
    namespacesInUse.accountFor(namespace(new), replacing: namespace(old))
  }

  @discardableResult
  mutating func removeAllocation(_ id: AllocationID) -> Allocation? {
    guard let allocation = allocationsByAge.remove(id, from: &allocations) else { return nil }
    count(nil, replacing: allocation)
    allocationsOfJob.remove(id, from: allocation.jobKey)
    updateRevision(allocation.jobKey)
    if let node = allocation.nodeID { allocationsOnNode.remove(id, from: NodeID(node)) }
    return allocation
  }

  mutating func store(_ deployment: Deployment) {
    if deployments[deployment.id] == nil { deploymentsOfJob.insert(deployment.id, into: deployment.jobKey) }
    deploymentsByAge.store(deployment, in: &deployments)
    updateRevision(deployment.jobKey)
  }

  mutating func removeDeployment(_ id: DeploymentID) {
    guard let deployment = deploymentsByAge.remove(id, from: &deployments) else { return }
    deploymentsOfJob.remove(id, from: deployment.jobKey)
    updateRevision(deployment.jobKey)
  }

  mutating func store(history: JobHistory) {
    histories.store(history)
    updateRevision(history.key)
  }

  private mutating func updateRevision(_ job: JobKey) {
    let isKnown = !allocationsOfJob[job].isEmpty || jobs[job] != nil
    if isKnown { revisions.renew(job) } else { revisions.remove(job) }
  }

  func evaluations(of job: JobKey) -> [Evaluation] { evaluationsOfJob[job].compactMap { evaluations[$0] } }
  func allocations(of job: JobKey) -> [Allocation] { Array(allocationsOfJob[job].all) }
  func allocations(on node: NodeID) -> [Allocation] { allocationsOnNode[node].compactMap { allocations[$0] } }
  func deployments(of job: JobKey) -> [Deployment] { deploymentsOfJob[job].compactMap { deployments[$0] } }

  /// Derives a job's status from the other tables.
  func status(of job: Job) -> JobStatus {
    if job.type != .system, !job.isParent, liveJobs.contains(job.key) { return .running }
    return JobStatus(
      job, allocations: [Allocation](), evaluations: evaluations(of: job.key), deployments: deployments(of: job.key))
  }
}

extension Job {
  /// The periodic or parameterized job that created this one.
  public var parentKey: JobKey? {
    parentID.isEmpty ? nil : JobKey(namespace: key.namespace, id: parentID)
  }
}

extension NodeID {
  /// The same 16 bytes, from the form in which allocations and evaluations refer to a node.
  public init(_ id: RecordID<NodeProfile>) { self.init(high: id.high, low: id.low) }
  /// The same 16 bytes, in the form in which allocations and evaluations refer to a node.
  public var record: RecordID<NodeProfile> { RecordID(high: high, low: low) }
}

/// A change made by an entry, for the leader's planner, drains and deployments.
public enum RecordChange: Sendable {
  case node(NodeID)
  /// The record of a volume on this node.
  case volumes(NodeID)
  /// A CSI volume or plugin.
  case storage
  case job(JobKey)
  indirect case evaluation(Evaluation)
  indirect case evaluationDeleted(Evaluation)
  /// `old` is nil for a new allocation, and `new` is nil for a deleted one.
  indirect case allocation(old: Allocation?, new: Allocation?)
  case deployment(DeploymentID)
}
