import Wire

/// `Alloc.List`.
public struct AllocationListRequest: Record, Sendable {
  /// The optional parts to include. Nil includes task states but not resources.
  public var extras: AllocationStubFields?

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Fields", &extras)
  }
}

/// The optional parts of the allocations in a list.
public struct AllocationStubFields: Record, Sendable {
  /// Whether each entry includes its allocated resources.
  public var resources = false
  /// Whether each entry includes the states of its tasks.
  public var taskStates = false

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Resources", &resources)
    field("TaskStates", &taskStates)
  }
}

/// `Alloc.Stop`.
public struct AllocationStopRequest: Record, Sendable {
  /// The UUID of the allocation to stop.
  public var id = ""
  /// Whether tasks are stopped without waiting for `shutdown_delay`. Nomad's `NoShutdownDelay`.
  public var skipsShutdownDelay = false
  /// The stop counts as a failure for the allocation's reschedule policy.
  public var reschedules = false

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field(.allocationID, &id)
    field("NoShutdownDelay", &skipsShutdownDelay)
    field("Reschedule", &reschedules)
  }
}

/// The arguments of all RPCs that a client answers about one allocation or about the agent's log. Only the fields that
/// are set are sent.
public struct AllocationRequest: Record, Sendable {
  /// The caller's secret, for the check of permissions.
  public var token = ""
  /// The ID of the node that is to answer.
  public var node = ""
  /// The ID of the allocation; empty for requests about the node.
  public var allocation = ""
  /// Empty: all tasks.
  public var task = ""
  /// The task's name in a restart request, which uses `TaskName` instead of `Task`.
  public var taskName = ""
  /// nomadd only: a list is of what the container of `task` has written at `path`, which is a path in the container.
  public var wantsWritten: Bool = false
  /// A restart includes the tasks that have ended.
  public var isAllTasks = false
  /// The name of the signal to send, such as `SIGHUP`.
  public var signal = ""
  /// Below the allocation's directory.
  public var path = ""
  /// `stdout` or `stderr`.
  public var logType = ""
  /// In bytes from `origin`, which is `start` or `end`.
  public var offset: Int64 = 0
  /// `start` or `end`: where the offset counts from.
  public var origin = ""
  /// In bytes; 0 for none.
  public var limit: Int64 = 0
  /// The content itself is sent, and not frames of JSON.
  public var isPlain = false
  /// nomadd only: a log is sent as `TimedOutput`.
  public var wantsTimes = false
  /// Whether the stream stays open for what is written later.
  public var follows = false
  /// nomadd only: a followed log ends with its task. Nomad's command expects the stream to stay open.
  public var endsWithTask = false
  /// The command to run in the task, unless `action` is set.
  public var command: [String] = []
  /// The name of a job's `action` to run; empty for a plain command.
  public var action = ""
  /// The job that defines `action`.
  public var jobID = ""
  /// Whether the command gets a pseudo-terminal.
  public var hasTerminal = false
  /// For `Agent.Monitor`.
  public var logLevel = ""
  /// Whether the agent's log lines come as JSON. Nomad's `LogJSON`.
  public var isJSON = false

  public init() {}
  public init(_ allocation: String) { self.allocation = allocation }

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("Action", &action)
    field("AllTasks", &isAllTasks)
    field(.allocationID, &allocation)
    field("AuthToken", &token)
    field("Cmd", &command)
    field("Follow", &follows)
    field(.jobID, &jobID)
    field("Limit", &limit)
    field("LogJSON", &isJSON)
    field("LogLevel", &logLevel)
    field("LogType", &logType)
    field(.nodeID, &node)
    field("NomaddEndsWithTask", &endsWithTask)
    field("NomaddTimes", &wantsTimes, .sparse)
    field("NomaddWritten", &wantsWritten, .omitEmpty)
    field("Offset", &offset)
    field("Origin", &origin)
    field("Path", &path)
    field("PlainText", &isPlain)
    field("Signal", &signal)
    field("Task", &task)
    field("TaskName", &taskName)
    field("Tty", &hasTerminal)
  }

  /// Nomad names the task `TaskName` in some of these requests and `Task` in others.
  public mutating func finishReading() { if task.isEmpty { task = taskName } }
}
