import Wire

/// One identity that a client asks `Alloc.SignIdentities` for. The reply repeats these fields.
public struct IdentityRequest: Record, Hashable, Sendable {
  /// The allocation that the identity is for.
  public var allocationID = ""
  /// The name of the `identity` block.
  public var name = ""
  /// The name of a task or a service, as in the job.
  public var workload = ""
  /// The name of a service, with its variables replaced.
  public var interpolatedWorkload = ""
  /// 0: a task; 1: a service.
  public var workloadType = 0

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("AllocID", &allocationID)
    field("IdentityName", &name)
    field("InterpolatedWorkloadIdentifier", &interpolatedWorkload, .sparse)
    field("WorkloadIdentifier", &workload)
    field("WorkloadType", &workloadType)
  }
}
