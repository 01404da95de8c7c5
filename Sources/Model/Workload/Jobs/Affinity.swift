import Base
import Wire

/// A node preference: a condition and its weight. A negative weight avoids matching nodes.
public struct Affinity: Hashable, Sendable, DecodedRecord {
  public var condition: Constraint
  public var weight = 0

  public init(_ condition: Constraint, weight: Int) {
    self.condition = condition
    self.weight = weight
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    // The same map holds both.
    var again = reader
    condition = try Constraint(&again)
    try reader.readFields { key, value throws(WireError) in
      if key.equals("Weight") { weight = try value.readInt() } else { try value.skip() }
    }
  }
}
