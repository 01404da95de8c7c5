import Base
import Wire

/// How allocations leave a draining node.
public struct MigrateStrategy: Hashable, Sendable, DecodedRecord {
  public var maxParallel = 1
  public var healthCheck = "checks"
  public var minHealthyTime = Interval.seconds(10)
  public var healthyDeadline = Interval.seconds(300)

  public init() {}

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "MaxParallel": maxParallel = try value.readInt()
      case "HealthCheck": healthCheck = try value.readString()
      case "MinHealthyTime": minHealthyTime = try value.readInterval()
      case "HealthyDeadline": healthyDeadline = try value.readInterval()
      default: try value.skip()
      }
    }
  }
}
