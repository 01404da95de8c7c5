import Base
import Wire

/// The disk that the tasks of an allocation share.
public struct EphemeralDisk: Hashable, Sendable, DecodedRecord {
  /// The replacement is placed on the same node if possible, and keeps the data.
  public var isSticky = false
  public var megabytes = 0
  /// The data is fetched from another node.
  public var migrates = false

  public init() {}

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Sticky": isSticky = try value.readBool()
      case "SizeMB": megabytes = try value.readInt()
      case "Migrate": migrates = try value.readBool()
      default: try value.skip()
      }
    }
  }
}
