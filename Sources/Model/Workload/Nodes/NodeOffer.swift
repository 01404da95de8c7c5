import Wire

/// A directory of a node that jobs may mount. Nomad's `ClientHostVolumeConfig`, in the record of a node.
public struct NodeVolume: Record, Hashable, Sendable {
  /// The name that the `source` of a job's `volume` block asks for.
  public var name = ""
  /// The directory on the host.
  public var path = ""
  /// Whether tasks may only read it, whatever their job asks.
  public var isReadOnly = false
  /// The ID of a dynamic volume; empty for one from the agent's configuration.
  public var id = ""

  /// `id` is only for a dynamic volume.
  public init(name: String, path: String, isReadOnly: Bool, id: String = "") {
    self.id = id
    self.name = name
    self.path = path
    self.isReadOnly = isReadOnly
  }

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("ID", &id, .sparse)
    field("Name", &name)
    field("Path", &path)
    field("ReadOnly", &isReadOnly)
  }
}

/// Which jobs can use a dynamic volume.
public struct VolumeAvailability: Hashable, Sendable {
  /// The namespace whose jobs may use the volume; empty while the servers have no record of it.
  public private(set) var namespace = ""
  /// A job must request one of these capabilities.
  public private(set) var capabilities: [HostVolume.Capability] = []
  /// The leader keeps new allocations away while it changes the volume.
  public let isWithheld: Bool

  /// Nil: the servers have no record of the volume.
  public init(_ volume: HostVolume?, isWithheld: Bool = false) {
    self.isWithheld = isWithheld
    if let volume {
      namespace = volume.config.namespace
      capabilities = volume.capabilities
    }
  }
}

/// The resources that a node withholds from the scheduler. Nomad's `NodeReservedResources`, in the record of a node.
public struct NodeReservation: Record, Hashable, Sendable {
  /// MHz.
  public var cpu: Int64 = 0
  /// The numbers of whole cores.
  public var cores: [UInt16] = []
  /// Memory that allocations cannot have, in MiB.
  public var memoryMB: Int64 = 0
  /// Disk space that allocations cannot have, in MiB.
  public var diskMB: Int64 = 0
  /// `22,8500-8600`
  public var ports = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field.group("Cpu") { field in
      field("CpuShares", &cpu)
      field("ReservedCpuCores", &cores)
    }
    field.group("Disk") { $0("DiskMB", &diskMB) }
    field.group("Memory") { $0("MemoryMB", &memoryMB) }
    field.group("Networks") { $0("ReservedHostPorts", &ports) }
  }
}

/// Addresses that a port can ask for by name, with `host_network`. Nomad's `ClientHostNetworkConfig`, in the record of
/// a node.
public struct NamedNetwork: Record, Hashable, Sendable {
  /// The name that the `host_network` of a job's port asks for.
  public var name = ""
  /// In CIDR notation; empty if it is not given.
  public var range = ""
  /// The name of an interface; empty if it is not given.
  public var interface = ""
  /// Ports and ranges, such as `22,8500-8600`; empty for none.
  public var reservedPorts = ""
  /// The interfaces that match, each with only the addresses that do.
  public var matches: [NodeNetwork] = []

  public init(name: String, range: String, interface: String, reservedPorts: String) {
    self.name = name
    self.range = range
    self.interface = interface
    self.reservedPorts = reservedPorts
  }

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("CIDR", &range)
    field("Interface", &interface)
    field("Name", &name)
    field("ReservedPorts", &reservedPorts)
  }
}

/// A node's total resources: Nomad's `NodeResources`.
public struct NodeCapacity: Record, Hashable, Sendable {
  /// MHz of all cores.
  public var cpu: Int64 = 0
  /// The number of processor cores. Nomad's `TotalCpuCores`.
  public var coreCount: UInt16 = 0
  /// The cores that tasks may reserve.
  public var cores: [UInt16] = []
  /// All the node's memory in MiB, the reserved part included.
  public var memoryMB: Int64 = 0
  /// The disk space for allocations in MiB, the reserved part included.
  public var diskMB: Int64 = 0
  /// Zero: the scheduler's default.
  public var firstDynamicPort = 0
  /// `MaxDynamicPort`, inclusive; 0 if the node does not report it.
  public var lastDynamicPort = 0
  /// The node's networks in the older form. Nomad's `Networks`.
  public var networks: [NetworkResource] = []
  /// The node's interfaces with their addresses. Nomad's `NodeNetworks`.
  public var interfaces: [NetworkInterface] = []
  /// The devices that tasks can ask for, grouped by kind.
  public var devices: [NodeResources.Devices] = []
  /// The CPU topology, which only Nomad's schedulers read.
  public var processors = Encoded<Untyped>()

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field.group("Cpu") { field in
      field("CpuShares", &cpu)
      field("ReservableCpuCores", &cores, .neverNil)
      field("TotalCpuCores", &coreCount)
    }
    field("Devices", &devices)
    field.group("Disk") { $0("DiskMB", &diskMB) }
    field("MaxDynamicPort", &lastDynamicPort, .sparse)
    field.group("Memory") { $0("MemoryMB", &memoryMB) }
    field("MinDynamicPort", &firstDynamicPort, .sparse)
    field("Networks", &networks)
    field("NodeNetworks", &interfaces)
    field("Processors", &processors, .omitEmpty)
  }
}
