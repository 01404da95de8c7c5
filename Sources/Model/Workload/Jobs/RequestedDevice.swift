import Base
import Wire

/// A task's device request.
public struct RequestedDevice: Hashable, Sendable, DecodedRecord {
  /// `type`, `vendor/type` or `vendor/type/name`.
  public var name = ""
  public var count = 0
  public var constraints: [Constraint] = []
  public var affinities: [Affinity] = []

  public init() {}

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Name": name = try value.readString()
      case "Count": count = try value.readInt()
      case "Constraints": constraints = try value.readRecords()
      case "Affinities": affinities = try value.readRecords()
      default: try value.skip()
      }
    }
  }
}
