import Base
import Wire

/// The state of one task, as reported by its client. Nomad's `TaskState`: in an allocation, and in `Node.UpdateAlloc`.
public struct TaskState: Record, Hashable, Sendable {
  /// Where a task is in its life. `unset` is the empty string on the wire.
  public enum State: String, WireEnum, Sendable {
    case pending, running, dead
    case unset = ""
  }

  public var state = State.unset
  /// Final: the task will not be started again.
  public var hasFailed = false
  /// How often the task has been restarted in this allocation.
  public var restarts: UInt64 = 0
  /// The zero time if the task was never restarted.
  public var lastRestart = GoTime.zero
  /// The zero time until the task has started.
  public var startedAt = GoTime.zero
  /// The zero time until the task has ended.
  public var finishedAt = GoTime.zero
  /// The last `eventsMax`, oldest first.
  public var events = Encoded<[TaskEvent]>()

  /// nomadd only: the paths that its container's image declares as a `VOLUME`, and that are in no host volume.
  public var imageVolumes: [String] = []

  public init(_ state: State) { self.state = state }

  public init() {}

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("Events", &events)
    field("Failed", &hasFailed)
    field("FinishedAt", &finishedAt)
    field("ImageVolumes", &imageVolumes, .omitEmpty)
    field("LastRestart", &lastRestart)
    field.unread("Paused", String.self)
    field("Restarts", &restarts)
    field("StartedAt", &startedAt)
    field("State", &state)
  }
}
