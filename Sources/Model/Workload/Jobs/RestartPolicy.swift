import Base
import Wire

/// How often a client restarts a task before giving up.
public struct RestartPolicy: Hashable, Sendable, DecodedRecord {
  public var attempts = 0
  public var interval = Interval.zero
  public var delay = Interval.zero
  /// `fail` or `delay`: what happens when the attempts of an interval are used up.
  public var mode = ""
  public var rendersTemplates = false

  public init() {}

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Attempts": attempts = try value.readInt()
      case "Interval": interval = try value.readInterval()
      case "Delay": delay = try value.readInterval()
      case "Mode": mode = try value.readString()
      case "RenderTemplates": rendersTemplates = try value.readBool()
      default: try value.skip()
      }
    }
  }
}
