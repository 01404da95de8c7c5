import Base
import Wire

/// A condition that a node must satisfy: two strings, in which `${...}` interpolates a node value, and an operator.
public struct Constraint: Hashable, Sendable, DecodedRecord {
  public var left = ""
  public var right = ""
  public var operand = ""

  public init(left: String = "", operand: String, right: String = "") {
    self.left = left
    self.operand = operand
    self.right = right
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "LTarget": left = try value.readString()
      case "RTarget": right = try value.readString()
      case "Operand": operand = try value.readString()
      default: try value.skip()
      }
    }
  }
}
