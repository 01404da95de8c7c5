import Base
import Wire

/// One instance of a task group on one node. Nomad's `Allocation`: in plans, snapshots and the replies of `Alloc.*`.
///
/// Fields that servers and clients change are decoded. Those fixed at placement (resources, placement metrics,
/// identities) stay encoded, and allocations that have the same bytes share them.
public struct Allocation: Record, Hashable, Sendable {
  public var id = AllocationID.zero
  public var jobKey = JobKey(id: "")
  public var groupName = ""
  /// `JOB.GROUP[INDEX]`
  public var name = ""
  public var nodeID: RecordID<NodeProfile>?
  public var nodeName = ""
  /// The version that this allocation runs. Nil only in messages that carry the job once for many.
  public var job: Job?
  /// The evaluation that placed it or last updated it.
  public var evaluationID: EvaluationID?

  /// What the servers want; `clientStatus` says what is the case.
  public var desiredStatus = DesiredStatus.run
  /// The reason for `desiredStatus`, for people.
  public var desiredDescription = ""
  public var transition = DesiredTransition()
  public var clientStatus = ClientStatus.pending
  /// The reason for `clientStatus`, for people.
  public var clientDescription = ""
  /// By task; `taskStates()` decodes them.
  public var encodedTaskStates = Encoded<NameMap<TaskState>>()
  public var networkStatus = Encoded<NetworkStatus>()
  public var statusChanges: [StatusChange] = []

  /// The allocation that it replaces; nil for none.
  public var previousAllocation: AllocationID?
  /// The allocation that replaces it; nil for none.
  public var nextAllocation: AllocationID?
  /// Nil if it belongs to no deployment.
  public var deploymentID: DeploymentID?
  /// `DeploymentStatus`; nil while nothing is recorded.
  public var health: AllocationHealth?
  /// Nil if no rescheduling led to it.
  public var rescheduleTracker: RescheduleTracker?
  /// The delayed follow-up evaluation for this allocation.
  public var followUpEvaluation: EvaluationID?
  /// The allocations that were evicted to make room for it.
  public var preemptedAllocations: [AllocationID] = []
  /// The allocation for which it was evicted; nil if it was not.
  public var preemptedBy: AllocationID?

  public var createIndex: UInt64 = 0
  public var modifyIndex: UInt64 = 0
  /// The last change that the client has to see.
  public var allocModifyIndex: UInt64 = 0
  public var createTime = WallTime(unixNanoseconds: 0)
  public var modifyTime = WallTime(unixNanoseconds: 0)

  /// The resources that it holds on its node.
  public internal(set) var claim = ResourceClaim()
  var allocated = Encoded<AllocatedResources>()
  private var placement = Encoded<PlacementMetric>()
  /// The same resources as Nomad had them before 0.9: by task, their sum, and those of the group.
  private var legacyTasks = Encoded<NameMap<LegacyResources>>()
  private var legacySum = Encoded<LegacyResources>()
  private var legacyShared = Encoded<LegacyResources>()

  /// The default identity of each task: secrets that only the allocation's client may see.
  public var identities = Encoded<NameMap<String>>()
  /// The root key that signed them; empty if there are none.
  public var signingKeyID = ""
  private var rest = EncodedFields()

  public static var fieldOptions: FieldOptions { .omitEmpty }

  public mutating func declare(_ field: inout Fields) {
    field.rest(&rest)
    field("AllocModifyIndex", &allocModifyIndex)
    field("AllocStates", &statusChanges)
    field("AllocatedResources", &allocated)
    field("ClientDescription", &clientDescription)
    field("ClientStatus", &clientStatus)
    field("CreateIndex", &createIndex)
    field("CreateTime", &createTime)
    field("DeploymentID", &deploymentID)
    field("DeploymentStatus", &health)
    field("DesiredDescription", &desiredDescription)
    field("DesiredStatus", &desiredStatus)
    field("DesiredTransition", &transition)
    field("EvalID", &evaluationID)
    field("FollowupEvalID", &followUpEvaluation)
    field("ID", &id, .required)
    field("Job", &job)
    field("JobID", &jobKey.id)
    field("Metrics", &placement)
    field("ModifyIndex", &modifyIndex)
    field("ModifyTime", &modifyTime)
    field("Name", &name)
    field("Namespace", &jobKey.namespace)
    field("NetworkStatus", &networkStatus)
    field("NextAllocation", &nextAllocation)
    field("NodeID", &nodeID)
    field("NodeName", &nodeName)
    field("PreemptedAllocations", &preemptedAllocations)
    field("PreemptedByAllocation", &preemptedBy)
    field("PreviousAllocation", &previousAllocation)
    field("RescheduleTracker", &rescheduleTracker)
    field("Resources", &legacySum)
    field("SharedResources", &legacyShared)
    field("SignedIdentities", &identities, .hidden)
    field("SigningKeyID", &signingKeyID, [.always, .sparse])
    field("TaskGroup", &groupName)
    field("TaskResources", &legacyTasks)
    field("TaskStates", &encodedTaskStates)
  }

  /// Derives `claim` from the allocated resources. Throws if they cannot be decoded.
  public mutating func finishReading() throws(WireError) {
    if let resources = try allocated.decoded() { claim = ResourceClaim(resources) }
  }

  public init() {}

  /// A new allocation.
  public init(id: AllocationID, resources: AllocatedResources, metric: PlacementMetric) {
    self.id = id
    claim = ResourceClaim(resources)
    allocated = Encoded(resources, capacity: 160)
    placement = Encoded(metric, capacity: 360 + 140 * metric.scores.count)
    legacyTasks = Encoded(resources.tasks.mapValues { LegacyResources(cpu: $0.cpu, memoryMB: $0.memoryMB) })
  }

  /// Plans omit the resource total, and every server adds it. `nomad node status` needs it.
  mutating func addResourceSum() {
    guard legacySum.isEmptyValue else { return }
    legacySum = Encoded(LegacyResources(cpu: claim.cpu, memoryMB: claim.memoryMB, diskMB: claim.diskMB), capacity: 40)
  }

  /// Uses the memory of `other` for what is equal in both. The value does not change.
  public mutating func shareStorage(with other: Allocation) {
    func share<Value: Equatable>(_ own: inout Value, _ others: Value) { if own == others { own = others } }
    share(&allocated, other.allocated)
    share(&placement, other.placement)
    share(&legacyTasks, other.legacyTasks)
    share(&legacySum, other.legacySum)
    share(&legacyShared, other.legacyShared)
    share(&signingKeyID, other.signingKeyID)
  }

  /// The size of the parts that stay encoded, without task states and job.
  public var byteCount: Int {
    allocated.bytes.count + placement.bytes.count + legacyTasks.bytes.count + identities.bytes.count + rest.bytes.count
  }

  /// The allocation for everybody but its client.
  public var withoutIdentities: Allocation {
    var copy = self
    copy.identities = Encoded()
    return copy
  }

  /// The allocation for messages that carry the job once for many, or not at all.
  public var withoutJob: Allocation {
    var copy = self
    copy.job = nil
    return copy
  }

  /// The allocation for the API: without its secrets, and with its ports also in the layout from before Nomad 0.9,
  /// where scripts still look for them. Storing these copies would make every allocation larger.
  public var forReaders: Allocation {
    var copy = withoutIdentities
    guard legacyShared.isEmptyValue else { return copy }
    let resources = resources() ?? AllocatedResources()
    var shared = LegacyResources(diskMB: resources.diskMB)
    shared.networks = resources.networks
    var sum = (try? legacySum.decoded()) ?? LegacyResources()
    (sum.networks, sum.memoryMaxMB) = (resources.networks, 0)
    let tasks = resources.tasks.mapValues { task in
      var legacy = LegacyResources(cpu: task.cpu, memoryMB: task.memoryMB)
      (legacy.networks, legacy.memoryMaxMB) = (task.networks, task.memoryMaxMB)
      sum.networks += task.networks
      sum.memoryMaxMB &+= max(task.memoryMB, task.memoryMaxMB)
      return legacy
    }
    (copy.legacyTasks, copy.legacySum, copy.legacyShared) = (Encoded(tasks), Encoded(sum), Encoded(shared))
    return copy
  }

  /// Terminal: stopped or evicted by the servers, or finished on the client.
  public var isTerminal: Bool { desiredStatus != .run || clientStatus.hasEnded }

  /// The index in its name; nil if there is none.
  public var index: Int? { Self.index(in: name) }

  /// The number in the last brackets of a name such as `job.group[3]`; nil if it does not end that way.
  public static func index(in name: String) -> Int? {
    let text = name.utf8
    guard text.last == UInt8(ascii: "]"), let open = text.lastIndex(of: UInt8(ascii: "[")) else { return nil }
    return Int(name[text.index(after: open)...].dropLast())
  }

  /// The group as this allocation runs it.
  public var group: JobGroup? { job?.specification.group(groupName) }

  /// Empty when the client has not reported yet, or nothing that can be decoded.
  public func taskStates() -> NameMap<TaskState> { (try? encodedTaskStates.decoded()) ?? [:] }

  /// The allocated resources; nil if the record has none.
  public func resources() -> AllocatedResources? { try? allocated.decoded() }
  /// Why it is on its node; nil if the record does not say.
  public func metric() -> PlacementMetric? { try? placement.decoded() }

  /// Whether it carries signed workload identities.
  public var hasIdentities: Bool { !identities.isEmptyValue }
  /// The token that the servers signed for a task.
  public func identity(of task: String) -> String? { (try? identities.decoded())?[task] }
}
