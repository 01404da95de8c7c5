import Wire

/// What lists show of an allocation. Nomad's `AllocListStub`, in replies such as that of `Alloc.List`.
public struct AllocationStub: Record, Sendable {
  private var whole = Allocation()

  public init() {}

  /// Leaves out the allocated resources unless they are asked for, and the task states if they are not wanted.
  public init(_ allocation: Allocation, withResources: Bool = false, withTaskStates: Bool = true) {
    whole = allocation
    if !withResources { whole.allocated = Patched() }
    if !withTaskStates { whole.states = Patched() }
  }

  public mutating func declare(_ field: inout Fields) {
    field("AllocatedResources", &whole.allocated, .sparseInJSON)
    field("ClientDescription", &whole.clientDescription)
    field("ClientStatus", &whole.clientStatus)
    field("CreateIndex", &whole.createIndex)
    field("CreateTime", &whole.createTime)
    field("DeploymentStatus", &whole.health)
    field("DesiredDescription", &whole.extras.value.desiredDescription)
    field("DesiredStatus", &whole.desiredStatus)
    field("DesiredTransition", &whole.transition)
    field("EvalID", &whole.origin.value.evaluationID)
    field("FollowupEvalID", &whole.extras.value.followUpEvaluation)
    field("ID", &whole.id)
    field("JobID", &whole.origin.value.jobKey.id)
    field.derived("JobType", whole.job?.specification.type)
    field.derived("JobVersion", whole.job?.version ?? 0)
    field("ModifyIndex", &whole.modifyIndex)
    field("ModifyTime", &whole.modifyTime)
    field("Name", &whole.name)
    field("Namespace", &whole.origin.value.jobKey.namespace)
    field("NextAllocation", &whole.extras.value.nextAllocation)
    field("NodeID", &whole.nodeID)
    field("NodeName", &whole.nodeName)
    field("PreemptedAllocations", &whole.extras.value.preemptedAllocations)
    field("PreemptedByAllocation", &whole.extras.value.preemptedBy)
    field("RescheduleTracker", &whole.extras.value.rescheduleTracker)
    field("TaskGroup", &whole.origin.value.groupName)
    field("TaskStates", &whole.states)
  }
}
