import Base
import Wire

/// A volume that a group requires on its nodes.
public struct VolumeRequest: Hashable, Sendable, DecodedRecord {
  public var name = ""
  /// `host` or `csi`.
  public var type = ""
  public var source = ""
  public var isReadOnly = false
  /// The source's name ends in the allocation's index, `data[0]`.
  public var isPerAllocation = false
  public var isSticky = false
  public var accessMode = ""
  public var attachmentMode = ""

  public init() {}

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Name": name = try value.readString()
      case "Type": type = try value.readString()
      case "Source": source = try value.readString()
      case "ReadOnly": isReadOnly = try value.readBool()
      case "PerAlloc": isPerAllocation = try value.readBool()
      case "Sticky": isSticky = try value.readBool()
      case "AccessMode": accessMode = try value.readString()
      case "AttachmentMode": attachmentMode = try value.readString()
      default: try value.skip()
      }
    }
  }
}
