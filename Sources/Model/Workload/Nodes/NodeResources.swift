import Base
import Wire

/// A node's total and reserved resources.
public struct NodeResources: Hashable, Sendable {
  public struct Address: Hashable, Sendable {
    /// The host network name, usually `default`.
    public var alias: String
    public var address: String
    /// Reserved ports.
    public var reservedPorts: PortRanges

    public init(alias: String, address: String, reservedPorts: PortRanges = PortRanges()) {
      self.alias = alias
      self.address = address
      self.reservedPorts = reservedPorts
    }
  }

  /// Devices of one kind.
  public struct Devices: Hashable, Sendable {
    public var kind = DeviceKind()
    /// Healthy instances.
    public var ids: [String] = []
    public var attributes: NameMap<DeviceAttribute> = [:]

    public init() {}
  }

  /// Total MHz across all cores.
  public var cpu: Int64 = 0
  public var coreCount = 0
  public var cores: [UInt16] = []
  public var memoryMB: Int64 = 0
  public var diskMB: Int64 = 0
  public var reservedCPU: Int64 = 0
  public var reservedCores: [UInt16] = []
  public var reservedMemoryMB: Int64 = 0
  public var reservedDiskMB: Int64 = 0
  public var reservedPorts = PortRanges()
  public var dynamicPorts = 20_000...32_000
  /// `host`, `bridge`, `cni/NAME`.
  public var networkModes: [String] = []
  /// From the legacy network format.
  public var megabits: Int64 = 0
  public var addresses: [Address] = []
  public var devices: [Devices] = []
  /// 0: no limit.
  public var maximumAllocations = 0

  public init() {}

  mutating func readReserved(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Cpu":
        try value.readFields { key, value throws(WireError) in
          switch key {
          case "CpuShares": reservedCPU = try value.readInt64()
          case "ReservedCpuCores": reservedCores = try value.readCores()
          default: try value.skip()
          }
        }
      case "Memory": reservedMemoryMB = try value.readAmount("MemoryMB")
      case "Disk": reservedDiskMB = try value.readAmount("DiskMB")
      case "Networks":
        try value.readFields { key, value throws(WireError) in
          if key.equals("ReservedHostPorts") {
            reservedPorts = PortRanges(try value.readString())
          } else {
            try value.skip()
          }
        }
      default: try value.skip()
      }
    }
  }

  mutating func readNode(_ reader: inout MessagePackReader) throws(WireError) {
    var lowest = 0
    var highest = 0
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Cpu":
        try value.readFields { key, value throws(WireError) in
          switch key {
          case "CpuShares": cpu = try value.readInt64()
          case "TotalCpuCores": coreCount = try value.readInt()
          case "ReservableCpuCores": cores = try value.readCores()
          default: try value.skip()
          }
        }
      case "Memory": memoryMB = try value.readAmount("MemoryMB")
      case "Disk": diskMB = try value.readAmount("DiskMB")
      case "Networks":
        for network: NetworkResource in try value.readRecords() {
          add(mode: network.mode)
          megabits = max(megabits, Int64(network.megabits))
        }
      case "NodeNetworks":
        for _ in 0..<(try value.readArrayHeader()) { try readNetwork(&value) }
      case "Devices": devices = try value.readList { reader throws(WireError) in try Devices(&reader) }
      case "MinDynamicPort": lowest = try value.readInt()
      case "MaxDynamicPort": highest = try value.readInt()
      default: try value.skip()
      }
    }
    if lowest > 0, highest >= lowest, highest < 65_536 { dynamicPorts = lowest...highest }
  }

  private mutating func add(mode: String) {
    let mode = mode.isEmpty ? "host" : mode
    if !networkModes.contains(mode) { networkModes.append(mode) }
  }

  private mutating func readNetwork(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Mode": add(mode: try value.readString())
      case "Addresses":
        addresses += try value.readList { reader throws(WireError) in
          var address = Address(alias: "", address: "")
          try reader.readFields { key, value throws(WireError) in
            switch key {
            case "Alias": address.alias = try value.readString()
            case "Address": address.address = try value.readString()
            case "ReservedPorts": address.reservedPorts = PortRanges(try value.readString())
            default: try value.skip()
            }
          }
          return address
        }
      default: try value.skip()
      }
    }
  }
}

extension NodeResources.Devices {
  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Vendor": kind.vendor = try value.readString()
      case "Type": kind.type = try value.readString()
      case "Name": kind.name = try value.readString()
      case "Attributes":
        attributes = try value.readNamed { reader throws(WireError) in try DeviceAttribute(&reader) }
      case "Instances":
        for _ in 0..<(try value.readArrayHeader()) {
          var id = ""
          var isHealthy = false
          try value.readFields { key, value throws(WireError) in
            switch key {
            case "ID": id = try value.readString()
            case "Healthy": isHealthy = try value.readBool()
            default: try value.skip()
            }
          }
          if isHealthy { ids.append(id) }
        }
      default: try value.skip()
      }
    }
  }
}

extension MessagePackReader {
  fileprivate mutating func readCores() throws(WireError) -> [UInt16] {
    try readList { reader throws(WireError) in try reader.readInteger(as: UInt16.self) }
  }

  /// Reads a single integer field from a map.
  fileprivate mutating func readAmount(_ name: StaticString) throws(WireError) -> Int64 {
    var amount: Int64 = 0
    try readFields { key, value throws(WireError) in
      if key.equals(name) { amount = try value.readInt64() } else { try value.skip() }
    }
    return amount
  }
}
