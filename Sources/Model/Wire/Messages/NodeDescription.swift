import Base

/// A name and a value of a node's `Attributes`, `Links` or `Meta`.
public struct NodeAttribute: Hashable, Sendable {
  public var name: String
  public var value: String

  public init(_ name: String, _ value: String) {
    self.name = name
    self.value = value
  }
}

/// What our client agent reports about its machine. Encoded as a complete node of Nomad 1.1 with its 28 fields,
/// including every struct that a server or a command reads.
public struct NodeDescription: Hashable, Sendable {
  /// A UUID of 36 characters.
  public var id: String
  public var secretID: String
  public var name: String
  public var datacenter: String
  public var nodeClass = ""
  /// Sent only when not empty, because older servers do not know it.
  public var nodePool = ""
  /// `ip:port`
  public var httpAddress: String
  public var isTLSEnabled = false
  /// Must not be empty: `kernel.name`, `nomad.version`, `unique.hostname`, `cpu.arch` and so on, in the order to send
  /// them.
  public var attributes: [NodeAttribute] = []
  public var links: [NodeAttribute] = []
  public var meta: [NodeAttribute] = []
  /// MHz of all cores.
  public var cpuShares: Int64 = 0
  public var cores: UInt16 = 0
  /// Nil: all.
  public var reservableCores: [UInt16]?
  public var reserved = NodeReservation()
  public var volumes: [NodeVolume] = []
  /// Nil: the scheduler's default.
  public var dynamicPorts: ClosedRange<Int>?
  /// 0: no limit.
  public var allocationsMax = 0
  public var memoryMB: Int64 = 0
  public var diskMB: Int64 = 0
  /// The interface that holds the advertised address; nil if unknown.
  public var network: NodeNetwork?
  public var drivers: [NodeDriver] = []
  /// `initializing` or `ready`
  public var status = "initializing"

  public init(id: String, secretID: String, name: String, datacenter: String, httpAddress: String) {
    self.id = id
    self.secretID = secretID
    self.name = name
    self.datacenter = datacenter
    self.httpAddress = httpAddress
  }

  /// Appends the node's map, keys sorted.
  public func encode(into bytes: inout [UInt8]) {
    let named = network?.named ?? []
    bytes.packMapHeader(28 + [!nodePool.isEmpty, !named.isEmpty, allocationsMax > 0].count { $0 })
    bytes.pack("Attributes")
    Self.encode(attributes + drivers.flatMap(\.nodeAttributes), into: &bytes)
    bytes.packNil("CSIControllerPlugins")
    bytes.packNil("CSINodePlugins")
    bytes.pack("ComputedClass")
    bytes.pack("")
    bytes.pack("CreateIndex")
    bytes.pack(unsigned: 0)
    bytes.pack("Datacenter")
    bytes.pack(datacenter)
    bytes.packNil("DrainStrategy")
    bytes.pack("Drivers")
    NodeDriver.encode(drivers, into: &bytes)
    bytes.packNil("Events")
    bytes.pack("HTTPAddr")
    bytes.pack(httpAddress)
    if !named.isEmpty {
      bytes.pack("HostNetworks")
      bytes.packMapHeader(named.count)
      for network in named { network.encode(into: &bytes) }
    }
    bytes.pack("HostVolumes")
    NodeVolume.encode(volumes, into: &bytes)
    bytes.pack("ID")
    bytes.pack(id)
    bytes.packNil("LastDrain")
    bytes.pack("Links")
    Self.encode(links, into: &bytes)
    bytes.pack("Meta")
    if meta.isEmpty { bytes.packMapHeader(0) } else { Self.encode(meta, into: &bytes) }
    bytes.pack("ModifyIndex")
    bytes.pack(unsigned: 0)
    bytes.pack("Name")
    bytes.pack(name)
    bytes.pack("NodeClass")
    bytes.pack(nodeClass)
    if allocationsMax > 0 {
      bytes.pack("NodeMaxAllocs")
      bytes.pack(signed: Int64(allocationsMax))
    }
    if !nodePool.isEmpty {
      bytes.pack("NodePool")
      bytes.pack(nodePool)
    }
    encodeResources(into: &bytes)
    bytes.pack("Reserved")
    encodeLegacy(cpu: reserved.cpu, memoryMB: reserved.memoryMB, diskMB: reserved.diskMB, network: nil, into: &bytes)
    encodeReserved(into: &bytes)
    bytes.pack("Resources")
    encodeLegacy(cpu: cpuShares, memoryMB: memoryMB, diskMB: diskMB, network: network, into: &bytes)
    bytes.pack("SchedulingEligibility")
    bytes.pack("eligible")
    bytes.pack("SecretID")
    bytes.pack(secretID)
    bytes.pack("Status")
    bytes.pack(status)
    bytes.pack("StatusDescription")
    bytes.pack("")
    bytes.pack("StatusUpdatedAt")
    bytes.pack(signed: 0)
    bytes.pack("TLSEnabled")
    bytes.pack(isTLSEnabled)
  }

  /// Appends a complete `Node.Register` request.
  public func encodeRegister(_ write: WriteRequest, into bytes: inout [UInt8]) {
    bytes.packMapHeader(2 + 4)
    bytes.pack("AuthToken")
    bytes.pack(write.authToken)
    bytes.pack("Forwarded")
    bytes.pack(write.forwarded)
    bytes.pack("Namespace")
    bytes.pack(write.namespace)
    bytes.pack("Node")
    encode(into: &bytes)
    bytes.packNil("NodeEvent")
    bytes.pack("Region")
    bytes.pack(write.region)
  }

  private func encodeResources(into bytes: inout [UInt8]) {
    // The attributes `numa.node0.cores` and so on have lists such as `0-3,8`.
    var zones: [(id: UInt8, bounds: [[UInt16]])] = []
    for attribute in attributes where attribute.name.hasPrefix("numa.node") {
      guard let id = UInt8(attribute.name.dropFirst("numa.node".count).prefix { $0 != "." }) else { continue }
      zones.append(
        (id, attribute.value.split(separator: ",").map { $0.split(separator: "-").compactMap { UInt16($0) } }))
    }
    func pack(_ numbers: KeyValuePairs<String, Int64>) {
      for (name, number) in numbers {
        bytes.pack(name)
        bytes.pack(unsigned: UInt64(clamping: number))
      }
    }
    // Since Nomad 1.7, servers place `cores` by this.
    func packProcessors() {
      bytes.pack("Processors")
      bytes.packMapHeader(1)
      bytes.pack("Topology")
      bytes.packMapHeader(5)
      bytes.pack("Cores")
      bytes.packArrayHeader(Int(cores))
      for core in 0..<cores {
        let zone = zones.first { $0.bounds.contains { core >= ($0.first ?? .max) && core <= ($0.last ?? 0) } }
        let node = Int64((zone ?? zones[0]).id)
        bytes.packMapHeader(8)
        pack(["BaseSpeed": cpuShares / Int64(cores)])
        bytes.pack("Disable")
        bytes.pack(reservableCores?.contains(core) == false)
        bytes.pack("Grade")
        bytes.pack(true)
        pack(["GuessSpeed": 0, "ID": Int64(core), "MaxSpeed": 0, "NodeID": node, "SocketID": 0])
      }
      bytes.packNil("Distances")
      bytes.pack("Nodes")
      Self.encode(cores: zones.map { UInt16($0.id) }, into: &bytes)
      pack(["OverrideTotalCompute": cpuShares, "OverrideWitholdCompute": reserved.cores.isEmpty ? reserved.cpu : 0])
    }
    bytes.pack("NodeResources")
    bytes.packMapHeader((dynamicPorts == nil ? 6 : 8) + (zones.isEmpty ? 0 : 1))
    if !zones.isEmpty { packProcessors() }
    if let dynamicPorts {
      bytes.pack("MinDynamicPort")
      bytes.pack(signed: Int64(dynamicPorts.lowerBound))
      bytes.pack("MaxDynamicPort")
      bytes.pack(signed: Int64(dynamicPorts.upperBound))
    }
    bytes.pack("Cpu")
    bytes.packMapHeader(3)
    bytes.pack("CpuShares")
    bytes.pack(signed: cpuShares)
    bytes.pack("ReservableCpuCores")
    Self.encode(cores: reservableCores ?? Array(0..<cores), into: &bytes)
    bytes.pack("TotalCpuCores")
    bytes.pack(unsigned: UInt64(cores))
    bytes.packNil("Devices")
    bytes.pack("Disk")
    bytes.packMapHeader(1)
    bytes.pack("DiskMB")
    bytes.pack(signed: diskMB)
    bytes.pack("Memory")
    bytes.packMapHeader(1)
    bytes.pack("MemoryMB")
    bytes.pack(signed: memoryMB)
    bytes.pack("Networks")
    NodeNetwork.encodeAddresses(of: network, into: &bytes)
    bytes.pack("NodeNetworks")
    NodeNetwork.encode(network, into: &bytes)
  }

  /// The format used before Nomad 0.9, which the commands of 1.1 still read.
  private func encodeLegacy(
    cpu: Int64, memoryMB: Int64, diskMB: Int64, network: NodeNetwork?, into bytes: inout [UInt8]
  ) {
    bytes.packMapHeader(8)
    bytes.pack("CPU")
    bytes.pack(signed: cpu)
    bytes.pack("Cores")
    bytes.pack(signed: 0)
    bytes.packNil("Devices")
    bytes.pack("DiskMB")
    bytes.pack(signed: diskMB)
    bytes.pack("IOPS")
    bytes.pack(signed: 0)
    bytes.pack("MemoryMB")
    bytes.pack(signed: memoryMB)
    bytes.pack("MemoryMaxMB")
    bytes.pack(signed: 0)
    bytes.pack("Networks")
    NodeNetwork.encodeAddresses(of: network, into: &bytes)
  }

  private static func encode(cores: [UInt16], into bytes: inout [UInt8]) {
    bytes.packArrayHeader(cores.count)
    for core in cores { bytes.pack(unsigned: UInt64(core)) }
  }

  private func encodeReserved(into bytes: inout [UInt8]) {
    bytes.pack("ReservedResources")
    bytes.packMapHeader(4)
    bytes.pack("Cpu")
    bytes.packMapHeader(2)
    bytes.pack("CpuShares")
    bytes.pack(signed: reserved.cpu)
    bytes.pack("ReservedCpuCores")
    if reserved.cores.isEmpty { bytes.packNil() } else { Self.encode(cores: reserved.cores, into: &bytes) }
    bytes.pack("Disk")
    bytes.packMapHeader(1)
    bytes.pack("DiskMB")
    bytes.pack(signed: reserved.diskMB)
    bytes.pack("Memory")
    bytes.packMapHeader(1)
    bytes.pack("MemoryMB")
    bytes.pack(signed: reserved.memoryMB)
    bytes.pack("Networks")
    bytes.packMapHeader(1)
    bytes.pack("ReservedHostPorts")
    bytes.pack(reserved.ports)
  }

  private static func encode(_ attributes: [NodeAttribute], into bytes: inout [UInt8]) {
    guard !attributes.isEmpty else { return bytes.packNil() }
    bytes.packMapHeader(attributes.count)
    for attribute in attributes {
      bytes.pack(attribute.name)
      bytes.pack(attribute.value)
    }
  }
}

extension [UInt8] {
  mutating func packNil(_ key: String) {
    pack(key)
    packNil()
  }
}
