import Base
import Wire

/// What happens to a group's allocations on a disconnected node.
public struct DisconnectStrategy: Hashable, Sendable, DecodedRecord {
  /// Which allocation to keep when a node reconnects after its allocation was replaced.
  public enum Reconcile: String, Sendable {
    case bestScore = "best_score"
    case keepOriginal = "keep_original"
    case keepReplacement = "keep_replacement"
    case longestRunning = "longest_running"
  }

  /// How long an allocation is `unknown` before it counts as lost; 0: immediately.
  public var lostAfter = Interval.zero
  /// The client stops the allocation on its own after this time.
  public var stopOnClientAfter: Interval?
  public var replaces = true
  public var reconcile = Reconcile.bestScore

  public init() {}

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "LostAfter": lostAfter = try value.readInterval()
      case "StopOnClientAfter":
        stopOnClientAfter = try value.readOptional { reader throws(WireError) in try reader.readInterval() }
      case "Replace": replaces = try value.readNil() ? true : value.readBool()
      case "Reconcile": reconcile = Reconcile(rawValue: try value.readString()) ?? .bestScore
      default: try value.skip()
      }
    }
  }
}
