import Base
import Wire

/// A network: requested by a group, assigned to an allocation, or offered by a node.
public struct NetworkResource: Hashable, Sendable, DecodedRecord {
  /// `host` (also when empty), `bridge`, `none`, `cni/NAME`.
  public var mode = ""
  public var device = ""
  public var cidr = ""
  public var ip = ""
  public var hostname = ""
  public var megabits = 0
  /// Encoded `DNS` and `CNI`, for the client.
  public var dns: [UInt8]?
  public var cni: [UInt8]?
  public var reservedPorts: [PortRequest] = []
  public var dynamicPorts: [PortRequest] = []

  public init() {}

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Mode": mode = try value.readString()
      case "Device": device = try value.readString()
      case "CIDR": cidr = try value.readString()
      case "IP": ip = try value.readString()
      case "Hostname": hostname = try value.readString()
      case "MBits": megabits = try value.readInt()
      case "DNS": dns = try value.readEncoded()
      case "CNI": cni = try value.readEncoded()
      case "ReservedPorts": reservedPorts = try value.readRecords()
      case "DynamicPorts": dynamicPorts = try value.readRecords()
      default: try value.skip()
      }
    }
  }

  func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("CIDR", cidr)
      fields.add("CNI", encoded: cni)
      fields.add("DNS", encoded: dns)
      fields.add("Device", device)
      fields.add("DynamicPorts", dynamicPorts) { $1.pack(into: &$0) }
      fields.add("Hostname", hostname)
      fields.add("IP", ip)
      fields.add("MBits", signed: megabits)
      fields.add("Mode", mode)
      fields.add("ReservedPorts", reservedPorts) { $1.pack(into: &$0) }
    }
  }
}
