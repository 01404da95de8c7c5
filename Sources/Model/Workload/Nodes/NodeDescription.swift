import Base
import Wire

/// The description of its host that a nomadd client registers. Encoded as a complete node of Nomad 1.1 with its 28
/// fields, including every struct that a server or the CLI reads.
public struct NodeDescription: Hashable, Sendable {
  /// A UUID of 36 characters.
  public var id: String
  /// Proves that a request comes from this node.
  public var secretID: String
  /// The node's display name; unlike its ID it need not be unique.
  public var name: String
  /// Matched against the `datacenters` of jobs.
  public var datacenter: String
  /// The operator's `node_class`, for constraints; empty for none.
  public var nodeClass = ""
  /// Sent only when not empty, because older servers do not know this field.
  public var nodePool = ""
  /// `ip:port`
  public var httpAddress: String
  /// Whether its HTTP address speaks HTTPS.
  public var isTLSEnabled = false
  /// Must not be empty: `kernel.name`, `nomad.version`, `unique.hostname`, `cpu.arch` and so on, in the order to send
  /// them.
  public var attributes: [NodeAttribute] = []
  /// The node's names in other systems, such as Consul. Nomad's `Links`.
  public var links: [NodeAttribute] = []
  /// The operator's keys and values, for `${meta.*}`.
  public var meta: [NodeAttribute] = []
  /// MHz of all cores.
  public var cpuShares: Int64 = 0
  /// The number of cores.
  public var cores: UInt16 = 0
  /// The cores that tasks may reserve; nil for all cores.
  public var reservableCores: [UInt16]?
  /// The resources that are withheld from the scheduler.
  public var reserved = NodeReservation()
  /// The directories of the host that jobs may mount.
  public var volumes: [NodeVolume] = []
  public var plugins = NodePlugins()
  /// `gc_volumes_on_node_gc`
  public var gcVolumesOnNodeGC = false
  /// Nil: the scheduler's default.
  public var dynamicPorts: ClosedRange<Int>?
  /// 0: no limit.
  public var allocationsMax = 0
  /// All the node's memory in MiB, the reserved part included.
  public var memoryMB: Int64 = 0
  /// The disk space for allocations in MiB, the reserved part included.
  public var diskMB: Int64 = 0
  /// The interface that holds the advertised address; nil if unknown.
  public var network: NodeNetwork?
  /// The node has no subnet of its private network yet, and so is not ready. Not sent.
  public var awaitsSubnet = false
  /// The cards and USB devices that the client offers, healthy or not.
  public var devices: [NodeResources.Devices] = []
  /// The task drivers that the client reports, healthy or not.
  public var drivers: [NodeDriver] = []
  /// `initializing` or `ready`
  public var status = Node.initializing

  public init(id: String, secretID: String, name: String, datacenter: String, httpAddress: String) {
    self.id = id
    self.secretID = secretID
    self.name = name
    self.datacenter = datacenter
    self.httpAddress = httpAddress
  }

  /// Appends a complete `Node.Register` request.
  public func encodeRegister(_ write: WriteRequest, into bytes: inout [UInt8]) {
    var node = Node()
    var extras = NodeExtras()
    node.idAsRegistered = id
    node.secretID = secretID
    node.name = name
    node.datacenter = datacenter
    node.nodeClass = nodeClass
    node.nodePool = nodePool
    node.httpAddress = httpAddress
    node.status = status
    node.eligibility = Node.eligible
    extras.isTLSEnabled = isTLSEnabled
    extras.plugins = plugins
    node.attributes = Self.encoded(attributes + drivers.flatMap(\.nodeAttributes))
    if !links.isEmpty { extras.links = Self.encoded(links) }
    node.meta = Self.encoded(meta)
    if !drivers.isEmpty { node.drivers = Encoded(NameMap(drivers.map { ($0.name, $0.report) })) }
    if !volumes.isEmpty { node.hostVolumes = Encoded(NameMap(volumes.map { ($0.name, $0) })) }
    extras.hostNetworks = NameMap((network?.hostNetworks ?? []).map { ($0.name, $0) })
    node.allocationCountMax = allocationsMax
    node.gcVolumesOnNodeGC = gcVolumesOnNodeGC
    node.capacity = Encoded(capacity)
    node.reservation = Encoded(reserved)
    // Repeat the reserved and the total resources in Nomad's deprecated fields `Reserved` and `Resources`.
    var legacy = LegacyResources(cpu: reserved.cpu, memoryMB: reserved.memoryMB, diskMB: reserved.diskMB)
    legacy.encodesZeroFields = true
    extras.legacyReservation = legacy
    legacy.cpu = cpuShares
    legacy.memoryMB = memoryMB
    legacy.diskMB = diskMB
    legacy.networks = network?.resources ?? []
    extras.legacyCapacity = legacy
    var record: [UInt8] = []
    Fields.write(into: &record, .sorted) { field in
      field.embed(&node)
      field.embed(&extras)
    }
    NodeRegistration(Encoded(bytes: record)).pack(with: write, into: &bytes)
  }

  private var capacity: NodeCapacity {
    var capacity = NodeCapacity()
    capacity.cpu = cpuShares
    capacity.coreCount = cores
    capacity.cores = reservableCores ?? Array(0..<cores)
    capacity.memoryMB = memoryMB
    capacity.diskMB = diskMB
    capacity.firstDynamicPort = dynamicPorts?.lowerBound ?? 0
    capacity.lastDynamicPort = dynamicPorts?.upperBound ?? 0
    capacity.networks = network?.resources ?? []
    capacity.interfaces = network?.interfaces ?? []
    capacity.devices = devices
    capacity.processors = Encoded(bytes: topology.map { ["Topology": $0].packed } ?? [])
    return capacity
  }

  /// Nil without the attributes `numa.node0.cores` and so on, which have lists such as `0-3,8`.
  private var topology: ProcessorTopology? {
    var numaNodes: [(id: UInt8, bounds: [[UInt16]])] = []
    for attribute in attributes where attribute.name.hasPrefix("numa.node") {
      guard let id = UInt8(attribute.name.dropFirst("numa.node".count).prefix { $0 != "." }) else { continue }
      numaNodes.append(
        (id, attribute.value.split(separator: ",").map { $0.split(separator: "-").compactMap { UInt16($0) } }))
    }
    guard let first = numaNodes.first else { return nil }
    let list = (0..<cores).map { core in
      let numaNode = numaNodes.first { $0.bounds.contains { core >= ($0.first ?? .max) && core <= ($0.last ?? 0) } }
      return ProcessorTopology.Core(
        id: core, numaNode: (numaNode ?? first).id, megahertz: UInt64(clamping: cpuShares / Int64(cores)),
        isDisabled: reservableCores?.contains(core) == false)
    }
    return ProcessorTopology(
      cores: list, numaNodes: numaNodes.map { UInt16($0.id) }, total: UInt64(clamping: cpuShares),
      withheld: UInt64(clamping: reserved.cores.isEmpty ? reserved.cpu : 0))
  }

  private static func encoded(_ attributes: [NodeAttribute]) -> Encoded<NameMap<String>> {
    Encoded(bytes: Pairs(attributes.map { ($0.name, $0.value) }).packed)
  }
}

/// The CPU topology, from which servers since Nomad 1.7 assign `cores`.
private struct ProcessorTopology: Record {
  struct Core: Record {
    var id: UInt16 = 0
    var numaNode: UInt8 = 0
    var megahertz: UInt64 = 0
    var isDisabled = false

    mutating func declare(_ field: inout Fields) {
      field("BaseSpeed", &megahertz)
      field("Disable", &isDisabled)
      // True marks a performance core, as opposed to an efficiency core.
      field.derived("Grade", true)
      field.derived("GuessSpeed", 0)
      field("ID", &id)
      field.derived("MaxSpeed", 0)
      field("NodeID", &numaNode)
      field.derived("SocketID", 0)
    }
  }

  var cores: [Core] = []
  var numaNodes: [UInt16] = []
  /// MHz.
  var total: UInt64 = 0
  var withheld: UInt64 = 0

  mutating func declare(_ field: inout Fields) {
    field("Cores", &cores, .neverNil)
    field.derived("Distances", Untyped())
    field("Nodes", &numaNodes)
    field("OverrideTotalCompute", &total)
    field("OverrideWitholdCompute", &withheld)
  }
}
