import Base
import Wire

/// How a group is updated to a new job version.
public struct UpdateStrategy: Hashable, Sendable, DecodedRecord {
  public var stagger = Interval.zero
  /// 0: everything at once, and no deployment.
  public var maxParallel = 0
  public var healthCheck = ""
  public var minHealthyTime = Interval.zero
  public var healthyDeadline = Interval.zero
  public var progressDeadline = Interval.zero
  public var autoRevert = false
  public var autoPromote = false
  /// A number of allocations; for system jobs, a percentage of nodes.
  public var canary = 0

  public init() {}

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Stagger": stagger = try value.readInterval()
      case "MaxParallel": maxParallel = try value.readInt()
      case "HealthCheck": healthCheck = try value.readString()
      case "MinHealthyTime": minHealthyTime = try value.readInterval()
      case "HealthyDeadline": healthyDeadline = try value.readInterval()
      case "ProgressDeadline": progressDeadline = try value.readInterval()
      case "AutoRevert": autoRevert = try value.readBool()
      case "AutoPromote": autoPromote = try value.readBool()
      case "Canary": canary = try value.readInt()
      default: try value.skip()
      }
    }
  }
}
