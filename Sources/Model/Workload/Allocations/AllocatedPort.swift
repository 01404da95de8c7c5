import Base
import Wire

/// A host port assigned to an allocation.
public struct AllocatedPort: Hashable, Sendable, DecodedRecord {
  public var label = ""
  public var value = 0
  public var to = 0
  public var hostIP = ""
  public var ignoresCollision = false

  public init(_ label: String, value: Int, to: Int = 0, hostIP: String) {
    self.label = label
    self.value = value
    self.to = to
    self.hostIP = hostIP
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, field throws(WireError) in
      switch key {
      case "Label": label = try field.readString()
      case "Value": value = try field.readInt()
      case "To": to = try field.readInt()
      case "HostIP": hostIP = try field.readString()
      case "IgnoreCollision": ignoresCollision = try field.readBool()
      default: try field.skip()
      }
    }
  }

  func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("HostIP", hostIP)
      fields.add("IgnoreCollision", ignoresCollision)
      fields.add("Label", label)
      fields.add("To", signed: to)
      fields.add("Value", signed: value)
    }
  }
}
