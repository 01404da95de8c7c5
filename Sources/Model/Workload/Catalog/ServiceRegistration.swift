import Wire

/// One instance of a service. Nomad's `ServiceRegistration`: in the RPCs of that name, log entries of type 47 and
/// snapshots.
public struct ServiceRegistration: Record, Hashable, Sendable {
  /// Its ID, in its namespace.
  public var key = ScopedName("", in: "")
  public var name = ""
  public var allocationID = ""
  public var nodeID = ""
  public var jobID = ""
  public var datacenter = ""
  public var address = ""
  public var port: Int64 = 0
  public var tags: [String] = []
  public var indexes = RecordIndexes()
  private var rest = EncodedFields()

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Address", &address)
    field("AllocID", &allocationID)
    field("Datacenter", &datacenter)
    field("ID", &key.name)
    field.embed(&indexes)
    field("JobID", &jobID)
    field("Namespace", &key.namespace)
    field("NodeID", &nodeID)
    field("Port", &port)
    field("ServiceName", &name)
    field("Tags", &tags, .neverNil)
    field.rest(&rest)
  }

  /// The service that it is an instance of.
  public var service: ScopedName { ScopedName(name, in: key.namespace) }
  /// Nil if `allocationID` is invalid.
  public var allocation: AllocationID? { AllocationID(allocationID) }
}
