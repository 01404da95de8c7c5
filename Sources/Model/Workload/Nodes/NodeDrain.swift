import Base
import Wire

/// How a node is drained.
public struct NodeDrain: Hashable, Sendable, DecodedRecord {
  /// Zero: no deadline. Negative: force the drain immediately.
  public var deadline = Interval.zero
  public var ignoresSystemJobs = false
  /// When the remaining allocations are stopped. Zero: never.
  public var forceDeadline = GoTime.zero

  public init(deadline: Interval, ignoresSystemJobs: Bool = false, startedAt: WallTime) {
    self.deadline = deadline
    self.ignoresSystemJobs = ignoresSystemJobs
    if deadline > .zero { forceDeadline = GoTime(startedAt + deadline) }
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Deadline": deadline = try value.readInterval()
      case "IgnoreSystemJobs": ignoresSystemJobs = try value.readBool()
      case "ForceDeadline": forceDeadline = try value.readGoTime()
      default: try value.skip()
      }
    }
  }

  public func isForced(at now: WallTime) -> Bool {
    deadline < .zero || (!forceDeadline.isZero && forceDeadline.wall <= now)
  }
}
