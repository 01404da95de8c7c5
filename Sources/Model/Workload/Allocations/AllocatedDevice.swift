import Base
import Wire

/// Instances of one kind of device assigned to a task.
public struct AllocatedDevice: Hashable, Sendable, DecodedRecord {
  public var kind = DeviceKind()
  public var ids: [String] = []

  public init(kind: DeviceKind, ids: [String]) {
    self.kind = kind
    self.ids = ids
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Vendor": kind.vendor = try value.readString()
      case "Type": kind.type = try value.readString()
      case "Name": kind.name = try value.readString()
      case "DeviceIDs": ids = try value.readTexts()
      default: try value.skip()
      }
    }
  }

  func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("DeviceIDs", ids) { $0.pack($1) }
      fields.add("Name", kind.name)
      fields.add("Type", kind.type)
      fields.add("Vendor", kind.vendor)
    }
  }
}

/// The name of a device kind: `nvidia/gpu/1080ti`.
public struct DeviceKind: Hashable, Sendable {
  public var vendor = ""
  public var type = ""
  public var name = ""

  public init(vendor: String = "", type: String = "", name: String = "") {
    self.vendor = vendor
    self.type = type
    self.name = name
  }

  /// Whether a job's `type`, `vendor/type` or `vendor/type/name` matches.
  public func matches(_ request: String) -> Bool {
    let parts = request.split(separator: "/", maxSplits: 2, omittingEmptySubsequences: false)
    switch parts.count {
    case 1: return parts[0] == type
    case 2: return parts[0] == vendor && parts[1] == type
    default: return parts[0] == vendor && parts[1] == type && parts[2] == name
    }
  }
}
