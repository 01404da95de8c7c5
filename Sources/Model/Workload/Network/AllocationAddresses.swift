import Base
import Wire

/// Where an allocation can be reached, from its placement until its tasks have ended or are lost.
public struct AllocationAddresses: Record, Hashable, Sendable {
  /// The allocation's ID, as in `ServiceRegistration.allocationID`.
  public var id = ""
  public var nodeID = ""
  /// The `accessKey` of its job.
  public var job = JobKey()
  /// Those of its group and its containers, within its node's subnet. A client of 0.1.0 reports only the group's.
  public var addresses: [String] = []
  /// Its ports on the host, without their labels. One whose `hostIP` is outside the private network is public.
  public var ports: [AllocatedPort] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Addresses", &addresses, .omitEmpty)
    field("ID", &id)
    field("JobID", &job.id)
    field("Namespace", &job.namespace)
    field("NodeID", &nodeID)
    field("Ports", &ports, .omitEmpty)
  }
}
