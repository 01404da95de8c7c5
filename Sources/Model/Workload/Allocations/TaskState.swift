import Base
import Wire

/// The state of one task, as reported by its client.
public struct TaskState: Record, Hashable, Sendable {
  public enum State: String, WireWord, Sendable {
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
  /// The last `maximumEvents`, oldest first.
  public var events = Encoded<[TaskEvent]>()

  public init(_ state: State) { self.state = state }

  public init() {}

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("Events", &events)
    field("Failed", &hasFailed)
    field("FinishedAt", &finishedAt)
    field("LastRestart", &lastRestart)
    field.unread("Paused", String.self)
    field("Restarts", &restarts)
    field("StartedAt", &startedAt)
    field("State", &state)
  }
}
