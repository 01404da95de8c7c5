import Base
import Wire

/// A client's update for one allocation: an element of `Node.UpdateAlloc`.
public struct AllocationReport: Record, Hashable, Sendable {
  /// The allocation that is reported on.
  public var id = AllocationID.zero
  /// The ID of the reporting node.
  public var nodeID = ""
  /// Nomad's `ClientStatus`.
  public var status = ClientStatus.pending
  public var description = ""
  /// By task name.
  public var tasks: NameMap<TaskState> = [:]
  /// Nomad's clients always send this field, and some versions of the CLI expect it.
  public var network = NetworkStatus()
  /// Nil if the client has no deployment health to report.
  public var health: AllocationHealth?
  /// The worst first. Nomad's servers ignore them.
  public var failingChecks: [FailingCheck] = []

  public init(id: AllocationID, nodeID: String) {
    self.id = id
    self.nodeID = nodeID
  }

  public init() {}

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("ClientDescription", &description)
    field("ClientStatus", &status)
    field("DeploymentStatus", &health)
    field("FailingChecks", &failingChecks, .omitEmpty)
    field("ID", &id, .required)
    field("NetworkStatus", &network)
    field("NodeID", &nodeID)
    field("TaskStates", &tasks)
  }
}

/// Where a group with a network of its own can be reached; empty for others. Nomad's `AllocNetworkStatus`, which a
/// client reports with an allocation.
public struct NetworkStatus: Record, Hashable, Sendable {
  /// The group's IP address inside its network.
  public var address = ""
  /// The interface that has `address`.
  public var interfaceName = ""
  /// The resolver that the network's CNI plugins name; nil if they name none.
  public var resolver: ResolverSettings?
  /// The addresses of the running containers, from a node on the private network. Nomad's servers drop them.
  public var containers: [String] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Address", &address)
    field.unread("AddressIPv6", String.self)
    field("DNS", &resolver)
    field("InterfaceName", &interfaceName)
    field("NomaddContainers", &containers, .omitEmpty)
  }
}
