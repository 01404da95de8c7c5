import Base
import Wire

/// Whether and when a failed allocation is rescheduled, usually on another node.
public struct ReschedulePolicy: Hashable, Sendable, DecodedRecord {
  public enum DelayFunction: String, Sendable {
    case constant, exponential, fibonacci
    case unset = ""
  }

  public var attempts = 0
  public var interval = Interval.zero
  public var delay = Interval.zero
  public var delayFunction = DelayFunction.unset
  public var maxDelay = Interval.zero
  public var isUnlimited = false

  public init() {}

  /// False if failed allocations are never rescheduled.
  public var isEnabled: Bool { isUnlimited || (attempts > 0 && interval > .zero) }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Attempts": attempts = try value.readInt()
      case "Interval": interval = try value.readInterval()
      case "Delay": delay = try value.readInterval()
      case "DelayFunction": delayFunction = try value.readWord()
      case "MaxDelay": maxDelay = try value.readInterval()
      case "Unlimited": isUnlimited = try value.readBool()
      default: try value.skip()
      }
    }
  }
}
