import Base
import Wire

/// A preference for distributing allocations over the values of an attribute, evenly or by percentages.
public struct Spread: Hashable, Sendable, DecodedRecord {
  public struct Target: Hashable, Sendable, DecodedRecord {
    public var value = ""
    public var percent = 0

    public init(_ value: String, percent: Int) {
      self.value = value
      self.percent = percent
    }

    init(_ reader: inout MessagePackReader) throws(WireError) {
      try reader.readFields { key, field throws(WireError) in
        switch key {
        case "Value": value = try field.readString()
        case "Percent": percent = try field.readInt()
        default: try field.skip()
        }
      }
    }
  }

  public var attribute = ""
  public var weight = 0
  public var targets: [Target] = []

  public init(_ attribute: String, weight: Int = 50, targets: [Target] = []) {
    self.attribute = attribute
    self.weight = weight
    self.targets = targets
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Attribute": attribute = try value.readString()
      case "Weight": weight = try value.readInt()
      case "SpreadTarget": targets = try value.readRecords()
      default: try value.skip()
      }
    }
  }
}
