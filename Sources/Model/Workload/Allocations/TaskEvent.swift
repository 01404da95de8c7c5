import Base
import Wire

/// Something that happened to a task, as `nomad alloc status` lists it. Nomad's `TaskEvent`, in a `TaskState`.
public struct TaskEvent: Record, Hashable, Sendable {
  /// Usually a `TaskEventType`; tools match on these strings.
  public var type = ""
  /// When the event happened, by the wall clock.
  public var time = WallTime(unixNanoseconds: 0)
  /// Human-readable.
  public var message = ""
  /// Machine-readable.
  public var details: NameMap<String> = [:]

  public init(_ type: String, _ message: String, _ details: NameMap<String> = [:], at time: WallTime) {
    self.type = type
    self.time = time
    self.message = message
    self.details = details
  }

  public init() {}

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("Details", &details, .neverNil)
    field("DisplayMessage", &message)
    field("Time", &time)
    field("Type", &type)
    // The Nomad 1.1 CLI reads these instead of `Details`.
    field.unread("DiskLimit", Int64.self)
    field.derived("DownloadError", text("download_error"))
    field.derived("DriverError", text("driver_error"))
    field.derived("DriverMessage", type == TaskEventType.driver ? message : "")
    field.derived("ExitCode", number("exit_code"))
    field.derived("FailedSibling", text("failed_sibling"))
    field.derived("FailsTask", text("fails_task") == "true")
    field.unread("GenericSource", String.self)
    field.derived("KillError", text("kill_error"))
    field.derived("KillReason", text("kill_reason"))
    field.derived("KillTimeout", details["kill_timeout"].flatMap { GoDuration.parse($0) } ?? .zero)
    field.derived("Message", details["exit_message"] ?? text("message"))
    field.derived("RestartReason", text("restart_reason"))
    field.derived("SetupError", text("setup_error"))
    field.derived("Signal", number("signal"))
    field.derived("StartDelay", number("start_delay"))
    field.derived("TaskSignal", text("task_signal"))
    field.derived("TaskSignalReason", text("task_signal_reason"))
    field.derived("ValidationError", text("validation_error"))
    field.unread("VaultError", String.self)
  }

  private func text(_ detail: String) -> String { details[detail] ?? "" }
  private func number(_ detail: String) -> Int64 { Int64(text(detail)) ?? 0 }
}

extension TaskEvent {
  private static let checkRestartPrefix = "healthcheck: "

  /// The reason of the `Restart Signaled` event with which `check_restart` restarts a task, in Nomad's words.
  public static func restartReason(forCheck name: String) -> String {
    "\(checkRestartPrefix)check \(name.quoted) unhealthy"
  }

  /// Whether a check has asked for this restart, and not an operator, a template or a new token. The event of a Nomad
  /// 1.11.3 client has no field for that, so the wording of its reason is part of the protocol, and is read only here.
  public var isRestartByCheck: Bool {
    type == TaskEventType.restartSignaled && message.hasPrefix(Self.checkRestartPrefix)
  }
}

extension TaskState {
  /// How many events a client keeps for a task.
  public static let eventsMax = 10

  /// The task's events; empty if they cannot be decoded.
  public func decodedEvents() -> [TaskEvent] { (try? events.decoded()) ?? [] }

  /// Adds an event, dropping the oldest ones.
  public mutating func append(_ event: TaskEvent) {
    events = Encoded(Array((decodedEvents() + [event]).suffix(Self.eventsMax)))
  }
}
