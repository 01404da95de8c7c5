import Base
import Wire

/// A property of a kind of device.
public enum DeviceAttribute: Hashable, Sendable, DecodedRecord {
  /// The unit can be empty.
  case number(Double, unit: String)
  case text(String)
  case flag(Bool)

  init(_ reader: inout MessagePackReader) throws(WireError) {
    var number: Double?
    var text = ""
    var flag: Bool?
    var unit = ""
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Float", "Int":
        if try !value.readNil() { number = try value.readDouble() }
      case "String": text = try value.readString()
      case "Bool": flag = try value.readFlag()
      case "Unit": unit = try value.readString()
      default: try value.skip()
      }
    }
    if let number {
      self = .number(number, unit: unit)
    } else if let flag {
      self = .flag(flag)
    } else {
      self = .text(text)
    }
  }
}
