import Base
import Workload

/// Identifies one task of one allocation.
public struct TaskID: Hashable, Comparable, Sendable {
  public var allocation: AllocationID
  public var task: String

  public init(allocation: AllocationID, task: String) {
    self.allocation = allocation
    self.task = task
  }

  public static func < (a: TaskID, b: TaskID) -> Bool {
    a.allocation != b.allocation ? a.allocation < b.allocation : a.task < b.task
  }
}

/// What the client wants its I/O layer to do with tasks. Answer with `ClientMachine.handleTask`.
public enum TaskDirective: Hashable, Sendable {
  /// Starts a task: `.started` or `.failed`, and later `.exited`.
  indirect case start(TaskSpecification)
  /// Recovers a task that an earlier run of this agent started: `.recovered`, `.exited` or `.lost`.
  indirect case recover(TaskSpecification)
  /// Sends the signal (empty: the driver's default) and kills the task if it has not exited in time. Cancels a start
  /// that is in progress. A final report always follows; `.lost` if the task never ran.
  case stop(TaskID, signal: String, within: Interval)
  case signal(TaskID, String)
  /// Creates a group's network, or confirms the existing one: `.network`, with an empty task name.
  indirect case connect(NetworkRequest)
  /// Destroys the group's network.
  case disconnect(AllocationID)
  /// All services to register with the local Consul agent, if there is one. Consul's statuses come back as
  /// `.consulStatuses`, with an empty task name.
  indirect case announce(ConsulAnnouncement)
  /// Runs a check once: `.checked`. For a script check, the ID names the task to run it in.
  case check(TaskID, number: Int, CheckRequest)
  /// Looks for the open ports in a running task's network namespace: `.openPorts`.
  case findPorts(TaskID, inGroupNetwork: Bool)
  /// Looks for a running task's ports, and runs its image's `HEALTHCHECK` as the command of a request: `.probed`.
  /// Those of `trying` count only if they accept a connection.
  case probeReadiness(TaskID, inGroupNetwork: Bool, trying: Set<UInt16>, CheckRequest?)
  /// Replaces a file of a running task. Only a failure is reported: `.notWritten`.
  case write(TaskID, TaskSpecification.File)
  indirect case hook(TaskID, TaskHook)
  /// Moves the data of a terminal allocation to one that is about to start.
  case moveData(from: AllocationID, to: AllocationID, tasks: [String])
  /// Deletes the directory of an allocation whose tasks have all stopped.
  case removeDirectory(AllocationID)
}

/// What the I/O layer reports about a task.
public enum TaskReport: Hashable, Sendable {
  /// Progress worth an event: `Downloading image`.
  case message(String, details: NameMap<String>)
  case hook(HookOutcome)
  case started
  /// The task was found still running after an agent restart.
  case recovered
  /// The task's container was paused or unpaused externally.
  case paused(Bool)
  /// Neither the task nor its exit code can be found.
  case lost
  case exited(TaskExit)
  /// The task could not be started.
  case failed(TaskFailure)
  case network(NetworkReport)
  case checked(number: Int, CheckOutcome)
  /// The TCP and UDP ports on which something listens; nil if that cannot be found out.
  case openPorts(Set<UInt16>?)
  case probed(ReadinessFinding)
  /// Consul's status for each service of the allocation, by service ID.
  case consulStatuses([String: ConsulStatus])
  case notWritten(TaskFailure)
  /// See `TaskState.imageVolumes`.
  case imageVolumes([String])
}

/// How a task exited.
public struct TaskExit: Hashable, Sendable {
  /// 128 + signal for a process that was killed by a signal; -1 if unknown.
  public var code: Int
  /// The number of the signal that ended the task; 0 for none.
  public var signal: Int
  /// Whether the task was killed for lack of memory.
  public var isOutOfMemory: Bool
  /// What the driver says about the exit; may be empty.
  public var message: String
  /// Whether the task has ended because its container engine stopped or restarted.
  public var isCausedByEngine = false
  /// With `isOutOfMemory`: the memory of the host has ended, and not that of the task.
  public var isCausedByHostMemory = false

  public init(code: Int, signal: Int = 0, isOutOfMemory: Bool = false, message: String = "") {
    self.code = code
    self.signal = signal
    self.isOutOfMemory = isOutOfMemory
    self.message = message
  }
}
