import Wire

/// What lists show of an allocation. Nomad's `AllocListStub`, in replies such as that of `Alloc.List`. It is only
/// written.
public struct AllocationStub: Record, Sendable {
  private var whole = Allocation()

  public init() {}

  /// Leaves out the allocated resources unless they are asked for, and the task states if they are not wanted.
  public init(_ allocation: Allocation, withResources: Bool = false, withTaskStates: Bool = true) {
    whole = allocation
    if !withResources { whole.allocated = Patched() }
    if !withTaskStates { whole.states = Patched() }
  }

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field.derived("AllocatedResources", whole.allocated, .sparseInJSON)
    field.derived("ClientDescription", whole.clientDescription)
    field.derived("ClientStatus", whole.clientStatus)
    field.derived("CreateIndex", whole.createIndex)
    field.derived("CreateTime", whole.createTime)
    field.derived("DeploymentStatus", whole.health)
    field.derived("DesiredDescription", whole.desiredDescription)
    field.derived("DesiredStatus", whole.desiredStatus)
    field.derived("DesiredTransition", whole.transition)
    field.derived("EvalID", whole.evaluationID)
    field.derived("FollowupEvalID", whole.followUpEvaluation)
    field.derived("ID", whole.id)
    field.derived("JobID", whole.jobKey.id)
    field.derived("JobType", whole.job?.specification.type)
    field.derived("JobVersion", whole.job?.version ?? 0)
    field.derived("ModifyIndex", whole.modifyIndex)
    field.derived("ModifyTime", whole.modifyTime)
    field.derived("Name", whole.name)
    field.derived("Namespace", whole.jobKey.namespace)
    field.derived("NextAllocation", whole.nextAllocation)
    field.derived("NodeID", whole.nodeID)
    field.derived("NodeName", whole.nodeName)
    field.derived("PreemptedAllocations", whole.preemptedAllocations)
    field.derived("PreemptedByAllocation", whole.preemptedBy)
    field.derived("RescheduleTracker", whole.rescheduleTracker)
    field.derived("TaskGroup", whole.groupName)
    field.derived("TaskStates", whole.states)
  }
}
