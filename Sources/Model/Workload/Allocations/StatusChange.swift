import Base
import Wire

/// A status change that servers made on the client's behalf (`AllocState`).
public struct StatusChange: Hashable, Sendable, DecodedRecord {
  /// 0: the client status, the only one there is.
  public var field: UInt8 = 0
  public var value = ""
  public var time = GoTime.zero

  public init(_ status: ClientStatus, at time: WallTime) {
    value = status.rawValue
    self.time = GoTime(time)
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, field throws(WireError) in
      switch key {
      case "Field": self.field = try field.readInteger(as: UInt8.self)
      case "Value": value = try field.readString()
      case "Time": time = try field.readGoTime()
      default: try field.skip()
      }
    }
  }

  func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("Field", unsigned: UInt64(field))
      fields.add("Time", time)
      fields.add("Value", value)
    }
  }
}
