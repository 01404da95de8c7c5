import Base
import Wire

/// An allocation's health in its deployment (`DeploymentStatus`).
public struct AllocationHealth: Hashable, Sendable, DecodedRecord {
  /// Nil: not known yet.
  public var isHealthy: Bool?
  public var timestamp = GoTime.zero
  public var isCanary = false
  public var modifyIndex: UInt64 = 0

  public init(isCanary: Bool = false) { self.isCanary = isCanary }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Healthy": isHealthy = try value.readFlag()
      case "Timestamp": timestamp = try value.readGoTime()
      case "Canary": isCanary = try value.readBool()
      case "ModifyIndex": modifyIndex = try value.readUInt64()
      default: try value.skip()
      }
    }
  }

  func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("Canary", isCanary)
      fields.add("Healthy", pointer: isHealthy)
      fields.add("ModifyIndex", unsigned: modifyIndex)
      fields.add("Timestamp", timestamp)
    }
  }
}
