import Base
import Client
import Workload

/// The containers of `job exec -new`. The runner treats each as a task with a name of its own, so it gets the checks,
/// the mounts and the network of any task. Its reports go to its session, and not to the client.
///
/// A copy reports `.started` once its container is ready. `ContainerRelay` then starts that, so that no output is lost.
final class TaskCopies {
  private var observers: [TaskID: (TaskReport) -> Void] = [:]
  private var lastNumber: Int64 = 0

  /// Stands between the task's name and the copy's number.
  static let infix = ".nomadd-new-"
  /// The scheduler has reserved no memory for copies.
  static let perAllocationMax = 4

  /// Names a copy. The time keeps it apart from one of the previous agent that is still being removed.
  func add(of task: TaskID, at now: WallTime, observer: @escaping (TaskReport) -> Void) throws(TaskFailure) -> TaskID {
    guard count(in: [task.allocation]) < Self.perAllocationMax else {
      throw TaskFailure(.setup, "the allocation already has \(Self.perAllocationMax) copies; end one of them first")
    }
    lastNumber = max(lastNumber + 1, now.unixNanoseconds / 1_000_000)
    let id = TaskID(allocation: task.allocation, task: task.task + Self.infix + String(lastNumber, radix: 36))
    observers[id] = observer
    return id
  }

  func count(in allocations: Set<AllocationID>) -> Int { observers.keys.count { allocations.contains($0.allocation) } }

  /// False after the copy's final report.
  func contains(_ id: TaskID) -> Bool { observers[id] != nil }

  /// Returns a function that passes on only the reports about real tasks.
  func filtering(_ report: @escaping (TaskID, TaskReport) -> Void) -> (TaskID, TaskReport) -> Void {
    { [self] id, outcome in
      guard let observer = observers[id] else { return report(id, outcome) }
      switch outcome {
      case .exited, .failed, .lost: observers[id] = nil
      default: break
      }
      observer(outcome)
    }
  }
}

extension TaskSpecification {
  /// The task whose directories and image volumes this one uses.
  var directoryOwner: TaskID { copy?.original ?? id }
}

extension DockerConfig {
  /// Sets the copy's command, and drops whatever would lead the task's callers to it.
  mutating func adapt(to copy: TaskCopy) {
    command = ""
    arguments = copy.command
    if !copy.keepsEntrypoint { entrypoint = [] }
    flags.subtract(["force_pull", "tty"])
    flags.formUnion(copy.hasTerminal ? ["interactive", "tty"] : ["interactive"])
    ports = []
    portMap = [:]
    labels = [:]
    networkAliases = []
    for key in ["ipv4_address", "ipv6_address", "mac_address"] { texts[key] = nil }
    hasNoHealthCheck = true
    // The output may be a database's dump.
    logType = "none"
    logOptions = [:]
  }
}
