import Base
import Wire

/// A node's total and reserved resources.
public struct NodeResources: Hashable, Sendable {
  /// An address of the node on which ports can be assigned.
  public struct Address: Hashable, Sendable {
    /// The host network name, usually `default`.
    public var alias: String
    /// The host's IP address, as text.
    public var address: String
    public var reservedPorts: PortRanges

    public init(alias: String, address: String, reservedPorts: PortRanges = PortRanges()) {
      self.alias = alias
      self.address = address
      self.reservedPorts = reservedPorts
    }
  }

  /// Devices of one kind.
  public struct Devices: Record, Hashable, Sendable {
    /// Vendor, type and model.
    public var kind = DeviceKind()
    /// Healthy instances.
    public var ids: [String] = []
    /// The unhealthy instances, each with the reason.
    public var faults: NameMap<String> = [:]
    /// What constraints and affinities on devices can test, by name.
    public var attributes: NameMap<DeviceAttribute> = [:]

    private struct Instance: Record {
      var id = ""
      var isHealthy = false
      var fault = ""

      mutating func declare(_ field: inout Fields) {
        field("HealthDescription", &fault)
        field("Healthy", &isHealthy)
        field("ID", &id)
      }
    }

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Attributes", &attributes)
      let unhealthy = faults.map { Instance(id: $0.name, fault: $0.value) }
      field.converted("Instances", ids.map { Instance(id: $0, isHealthy: true) } + unhealthy) { instances in
        ids = instances.filter(\.isHealthy).map(\.id)
        faults = NameMap(instances.filter { !$0.isHealthy }.map { (name: $0.id, value: $0.fault) })
      }
      field.embed(&kind)
    }
  }

  /// Total MHz across all cores.
  public var cpu: Int64 = 0
  /// The number of processor cores. Nomad's `TotalCpuCores`.
  public var coreCount = 0
  /// The numbers of the cores that tasks may reserve.
  public var cores: [UInt16] = []
  /// All the node's memory in MiB, the reserved part included.
  public var memoryMB: Int64 = 0
  /// The disk space for allocations in MiB, the reserved part included.
  public var diskMB: Int64 = 0
  /// MHz that are withheld from the scheduler.
  public var reservedCPU: Int64 = 0
  /// The numbers of the cores that are withheld from the scheduler.
  public var reservedCores: [UInt16] = []
  /// Memory that allocations cannot have, in MiB.
  public var reservedMemoryMB: Int64 = 0
  /// Disk space that allocations cannot have, in MiB.
  public var reservedDiskMB: Int64 = 0
  /// Ports that no allocation gets, on any address.
  public var reservedPorts = PortRanges()
  /// The range from which the scheduler chooses ports.
  public var dynamicPorts = 20_000...32_000
  /// `host`, `bridge`, `cni/NAME`.
  public var networkModes: [String] = []
  /// The speed of the node's fastest network, in megabits per second.
  public var megabits: Int64 = 0
  /// Where ports can be assigned.
  public var addresses: [Address] = []
  /// The devices that tasks can ask for, grouped by kind.
  public var devices: [Devices] = []
  /// 0: no limit.
  public var allocationCountMax = 0

  public init() {}

  package init(_ capacity: NodeCapacity, _ reserved: NodeReservation) {
    cpu = capacity.cpu
    coreCount = Int(capacity.coreCount)
    cores = capacity.cores
    memoryMB = capacity.memoryMB
    diskMB = capacity.diskMB
    devices = capacity.devices
    reservedCPU = reserved.cpu
    reservedCores = reserved.cores
    reservedPorts = PortRanges(reserved.ports)
    reservedMemoryMB = reserved.memoryMB
    reservedDiskMB = reserved.diskMB
    let first = capacity.firstDynamicPort
    let last = capacity.lastDynamicPort
    if first > 0, last >= first, last < 65_536 { dynamicPorts = first...last }
    var seen: Set<String> = []
    let modes = capacity.networks.map(\.mode) + capacity.interfaces.map(\.mode)
    networkModes = modes.map { $0.isEmpty ? "host" : $0 }.filter { seen.insert($0).inserted }
    megabits = Int64(capacity.networks.reduce(0) { max($0, $1.megabits) })
    addresses = capacity.interfaces.flatMap(\.addresses).map {
      Address(alias: $0.alias, address: $0.address, reservedPorts: PortRanges($0.reservedPorts))
    }
  }
}
