import Wire

/// What lists show of an allocation. Nomad's `AllocListStub`, in replies such as that of `Alloc.List`.
public struct AllocationStub: Record, Sendable {
  private var whole = Allocation()

  public init() {}

  /// Leaves out the allocated resources unless they are asked for, and the task states if they are not wanted.
  public init(_ allocation: Allocation, withResources: Bool = false, withTaskStates: Bool = true) {
    whole = allocation
    if !withResources { whole.allocated = Encoded() }
    if !withTaskStates { whole.encodedTaskStates = Encoded() }
  }

  public mutating func declare(_ field: inout Fields) {
    field("AllocatedResources", &whole.allocated, .sparseInJSON)
    field("ClientDescription", &whole.clientDescription)
    field("ClientStatus", &whole.clientStatus)
    field("CreateIndex", &whole.createIndex)
    field("CreateTime", &whole.createTime)
    field("DeploymentStatus", &whole.health)
    field("DesiredDescription", &whole.desiredDescription)
    field("DesiredStatus", &whole.desiredStatus)
    field("DesiredTransition", &whole.transition)
    field("EvalID", &whole.evaluationID)
    field("FollowupEvalID", &whole.followUpEvaluation)
    field("ID", &whole.id)
    field("JobID", &whole.jobKey.id)
    field.derived("JobType", whole.job?.specification.type)
    field.derived("JobVersion", whole.job?.version ?? 0)
    field("ModifyIndex", &whole.modifyIndex)
    field("ModifyTime", &whole.modifyTime)
    field("Name", &whole.name)
    field("Namespace", &whole.jobKey.namespace)
    field("NextAllocation", &whole.nextAllocation)
    field("NodeID", &whole.nodeID)
    field("NodeName", &whole.nodeName)
    field("PreemptedAllocations", &whole.preemptedAllocations)
    field("PreemptedByAllocation", &whole.preemptedBy)
    field("RescheduleTracker", &whole.rescheduleTracker)
    field("TaskGroup", &whole.groupName)
    field("TaskStates", &whole.encodedTaskStates)
  }
}
