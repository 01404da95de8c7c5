import Base
import Wire

/// The state of one task, as reported by its client.
public struct TaskState: Hashable, Sendable, DecodedRecord {
  public enum State: String, Sendable {
    case pending, running, dead
    case unset = ""
  }

  public var state = State.unset
  /// Final: the task will not be started again.
  public var hasFailed = false
  public var restarts: UInt64 = 0
  public var lastRestart = GoTime.zero
  public var startedAt = GoTime.zero
  public var finishedAt = GoTime.zero
  /// Encoded, the last 10, oldest first.
  public var events: [UInt8]?

  public init(_ state: State) { self.state = state }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "State": state = try value.readWord()
      case "Failed": hasFailed = try value.readBool()
      case "Restarts": restarts = try value.readUInt64()
      case "LastRestart": lastRestart = try value.readGoTime()
      case "StartedAt": startedAt = try value.readGoTime()
      case "FinishedAt": finishedAt = try value.readGoTime()
      case "Events": events = try value.readEncoded()
      default: try value.skip()
      }
    }
  }

  public func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("Events", encoded: events)
      fields.add("Failed", hasFailed)
      fields.add("FinishedAt", finishedAt)
      fields.add("LastRestart", lastRestart)
      fields.add("Restarts", unsigned: restarts)
      fields.add("StartedAt", startedAt)
      fields.add("State", state)
    }
  }
}
