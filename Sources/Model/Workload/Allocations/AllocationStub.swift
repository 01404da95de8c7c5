import Wire

/// An allocation in a list. Nomad's `AllocListStub`, in replies such as that of `Alloc.List`. This type is only
/// encoded, never decoded.
public struct AllocationStub: Record, Sendable {
  private var whole = Allocation()

  public init() {}

  /// With the task states, and without the allocated resources.
  public init(_ allocation: Allocation) { whole = allocation }

  /// Appends the stub of an allocation without copying the allocation, which would take as long as the encoding.
  public static func pack(
    _ whole: Allocation, withResources: Bool, withTaskStates: Bool, only selection: FieldSelection = .all,
    into out: inout [UInt8]
  ) {
    Fields.write(into: &out, fieldOptions) { field in
      field.selection = selection
      declare(whole, withResources, withTaskStates, &field)
    }
  }

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) { Self.declare(whole, false, true, &field) }

  private static func declare(_ whole: Allocation, _ withResources: Bool, _ withStates: Bool, _ field: inout Fields) {
    if withResources {
      field.derived("AllocatedResources", whole.allocated, .sparseInJSON)
    } else {
      field.unread("AllocatedResources", Patched<AllocatedResources>.self, .sparseInJSON)
    }
    field.derived("ClientDescription", whole.clientDescription)
    field.derived("ClientStatus", whole.clientStatus)
    field.derived("CreateIndex", whole.createIndex)
    field.derived("CreateTime", whole.createTime)
    field.derived("DeploymentStatus", whole.health)
    field.derived("DesiredDescription", whole.desiredDescription)
    field.derived("DesiredStatus", whole.desiredStatus)
    field.derived("DesiredTransition", whole.transition)
    field.derived("EvalID", whole.evaluationID)
    field.derived("FailingChecks", whole.failingChecks, .omitEmpty)
    field.derived("FollowupEvalID", whole.followUpEvaluation)
    field.derived("ID", whole.id)
    field.derived("JobID", whole.origin.value.jobKey.id)
    field.derived("JobType", whole.origin.value.job?.specification.type)
    field.derived("JobVersion", whole.origin.value.job?.version ?? 0)
    field.derived("ModifyIndex", whole.modifyIndex)
    field.derived("ModifyTime", whole.modifyTime)
    field.derived("Name", whole.name)
    field.derived("Namespace", whole.origin.value.jobKey.namespace)
    field.derived("NextAllocation", whole.nextAllocation)
    field.derived("NodeID", whole.nodeID)
    field.derived("NodeName", whole.nodeName)
    field.derived("PreemptedAllocations", whole.preemptedAllocations)
    field.derived("PreemptedByAllocation", whole.preemptedBy)
    field.derived("RescheduleTracker", whole.rescheduleTracker)
    field.derived("TaskGroup", whole.groupName)
    if withStates { field.derived("TaskStates", whole.states) }
  }
}
