import Wire

/// One instance of a service. Nomad's `ServiceRegistration`: in the RPCs of that name, log entries of type 47 and
/// snapshots.
public struct ServiceRegistration: Record, Hashable, Sendable {
  /// What `Reach` leaves to a proxy that acts for the instance's job.
  public struct Limits: Record, Hashable, Sendable {
    /// Whether the proxy may connect to every port of the address, and not only to `ports`.
    public var hasAllPorts = false
    public var ports: [Int] = []

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("AllPorts", &hasAllPorts)
      field("Ports", &ports, .neverNil)
    }
  }

  /// The record's ID and namespace.
  public var key = ScopedName("", in: "")
  /// The service's name, which all its instances share.
  public var name = ""
  /// The allocation that provides this instance.
  public var allocationID = ""
  /// The node that runs the allocation.
  public var nodeID = ""
  /// The job's ID, without its namespace.
  public var jobID = ""
  /// The datacenter of that node.
  public var datacenter = ""
  /// The host at which the instance is reached, without the port.
  public var address = ""
  /// The port at which it is reached; 0 if the service names none.
  public var port: Int64 = 0
  /// The `tags` of the `service` block.
  public var tags: [String] = []
  /// The `meta` of a service with the Consul provider. Nomad's servers drop it.
  public var meta: NameMap<String> = [:]
  /// Only in a reply about a tenant's service, and nil if nothing is barred. It is never stored.
  public var limits: Limits?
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
    field("Limits", &limits, .omitEmpty)
    field("Meta", &meta, .omitEmpty)
    field("Namespace", &key.namespace)
    field("NodeID", &nodeID)
    field("Port", &port)
    field("ServiceName", &name)
    field("Tags", &tags, .neverNil)
    field.rest(&rest)
  }

  /// The service that this registration is an instance of.
  public var service: ScopedName { ScopedName(name, in: key.namespace) }
  /// Nil if `allocationID` is invalid.
  public var allocation: AllocationID? { AllocationID(allocationID) }
}
