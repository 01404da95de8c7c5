import Base
import Wire

/// A requested or assigned port.
public struct PortRequest: Hashable, Sendable, DecodedRecord {
  public var label = ""
  /// The host port; 0 for a dynamic port.
  public var value = 0
  /// The port inside the network namespace; 0: not mapped, -1: the same as the host's.
  public var to = 0
  /// The host network name; empty means `default`.
  public var hostNetwork = ""
  public var ignoresCollision = false

  public init(_ label: String, value: Int = 0, to: Int = 0, hostNetwork: String = "") {
    self.label = label
    self.value = value
    self.to = to
    self.hostNetwork = hostNetwork
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, field throws(WireError) in
      switch key {
      case "Label": label = try field.readString()
      case "Value": value = try field.readInt()
      case "To": to = try field.readInt()
      case "HostNetwork": hostNetwork = try field.readString()
      case "IgnoreCollision": ignoresCollision = try field.readBool()
      default: try field.skip()
      }
    }
  }

  func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("HostNetwork", hostNetwork)
      fields.add("IgnoreCollision", ignoresCollision)
      fields.add("Label", label)
      fields.add("To", signed: to)
      fields.add("Value", signed: value)
    }
  }
}
