import Workload

/// Asks for the network namespace that the tasks of an allocation share.
public struct NetworkRequest: Hashable, Sendable {
  public var allocation: AllocationID
  /// `bridge`, `none` or `cni/NAME`.
  public var mode: String
  /// The `hostname` of the group's `network` block; empty if it sets none.
  public var hostname = ""
  /// The host ports that are assigned to the allocation.
  public var ports: [AllocatedPort] = []
  /// Publish ports on all host addresses, not just each port's own.
  public var publishesEverywhere = true
  /// The labels of the `ports` that also answer at the host's IPv6 addresses.
  public var publicPorts: [String] = []
  /// Whether the group has container tasks. They can only join a namespace that another container owns.
  public var hasContainers = false
  /// A task may have the right to change the addresses and routes in the namespace, so these are not repaired.
  public var isManagedByTasks = true
  /// The arguments for the CNI plugins.
  public var arguments: NameMap<String> = [:]
}

/// A network namespace that is ready for tasks.
public struct GroupNetwork: Record, Hashable, Sendable {
  /// A file that refers to the namespace.
  public var path = ""
  /// Empty if there is only the loopback interface.
  public var address = ""
  /// The container that owns the namespace; empty if the group has no containers.
  public var container = ""
  /// The host name that tasks see inside the namespace.
  public var hostname = ""
  /// The resolver that the network's CNI plugins name; nil if they name none.
  public var resolver: ResolverSettings?
  /// Distinguishes the namespace from a former one in which tasks still run.
  public var generation = ""

  /// The name of the network device inside the namespace.
  public static let interface = "eth0"
  /// The directory in which each namespace has a file that is named after its allocation.
  public static let directory = "/var/run/netns"

  /// Creates an empty network, to decode into.
  public init() {}

  public init(path: String, address: String, container: String, hostname: String) {
    self.path = path
    self.address = address
    self.container = container
    self.hostname = hostname
  }

  public mutating func declare(_ field: inout Fields) {
    field("Path", &path)
    field("Address", &address)
    field("Container", &container)
    field("Hostname", &hostname)
    field("Resolver", &resolver)
    field("Generation", &generation)
  }
}

/// A container's address in one of the engine's networks.
public struct ContainerAddress: Record, Hashable, Sendable {
  /// The container's IP address, without a port.
  public var host = ""
  /// Whether services advertise this address by default.
  public var isAdvertised = false

  /// Creates an empty address.
  public init() {}

  public init(host: String, isAdvertised: Bool) {
    self.host = host
    self.isAdvertised = isAdvertised
  }

  public mutating func declare(_ field: inout Fields) {
    field("Host", &host)
    field("IsAdvertised", &isAdvertised)
  }
}

/// What the I/O layer reports about the network of a group or of a container.
public enum NetworkReport: Hashable, Sendable {
  case ready(GroupNetwork)
  case failed(TaskFailure)
  /// Sent before `.started` if the specification has `wantsAddress`.
  case container(ContainerAddress)
  /// The firewall has lost the rules by which the engine connects the task's running container to other hosts.
  case portsLost
  /// The host's end of a container's link to an engine's bridge is down, or is on no bridge.
  case detached
  /// The task's running container was disconnected externally from all networks of its engine.
  case disconnected
}
