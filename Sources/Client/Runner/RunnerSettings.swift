import Base
import Client
import Glibc

/// Where a runner keeps its files, and what it runs.
public struct RunnerSettings: Sendable {
  /// Contains a directory for each allocation.
  public var allocations: String
  /// The directory with the state files ("records") of tasks, networks and images; accessible only to the agent.
  public var records: String
  /// The directory of `AllocationRecords`.
  public var allocationRecords: String
  /// Holds the volumes that the agent has made, and their former copies.
  public var volumes: String = ""
  /// Holds the sockets of CSI plugins and the mounts of their volumes.
  public var csiDirectory = ""
  /// The path of a `MemoryDirectory`, for files with the environment of tasks. If nil, they go into `records`.
  public var memory: String?
  /// The operator keeps these cores free of tasks.
  public var reservedCores: [UInt16] = []
  /// The command that becomes the parent of all `exec` and `raw_exec` tasks; it must call `runSupervisor`.
  public var supervisor = ["/proc/self/exe", "task-supervisor"]
  public var network = NetworkSettings()
  /// The programs on this host that the agent sends secrets to. No group's network may map their ports.
  public var trustedPorts: [PortHolder] = []
  /// Whether the driver `raw_exec` is enabled.
  public var runsProcesses = false
  /// Use cgroups for plain processes and a tmpfs for `secrets/`, where the host allows it.
  public var confinesTasks = false
  public var fetching = FetchSettings()
  /// Evaluates the argument of `sockaddr` in a template.
  public var addresses: @Sendable (String) -> Result<String, TaskFailure> = { _ in
    .failure(TaskFailure(.setup, "the addresses of this host are not known"))
  }
  /// The path of `runc`, which isolates `exec` tasks; nil if it is not available.
  public var runtime = RunnerSettings.findRuntime()
  /// Maps host paths to paths inside isolated processes.
  public var execPaths = Dictionary(
    uniqueKeysWithValues: ["/bin", "/etc", "/lib", "/lib32", "/lib64", "/sbin", "/usr"].map { ($0, $0) }
      + ["/run/resolvconf", "/run/systemd/resolve"].map { ($0, $0) })
  /// The agent's files and directories besides those above. No isolated process sees them, wherever they are.
  public var privatePaths: [String] = []
  /// The `privatePaths` outside the data directory that the agent may create only after a task has started.
  public var lateDirectories: [String] = []
  /// The agent's log files. They and their rotated copies are hidden like `privatePaths`.
  public var logFiles: [String] = []
  /// The drivers, users and privileges that the operator allows.
  public var restrictions = TaskRestrictions()
  public var docker = DockerSettings()
  public var devices = DeviceSettings()
  /// The limits of the logs that outlive their allocations.
  public var keptLogs = KeptLogLimits()
  #if DEBUG
    /// An unoptimized build needs many times as long to reach the work limit.
    var interpreterSecondsMax = 100
  #else
    /// The processor time for a task's templates, or its `config`. Wall time would fail ordinary ones on a busy host.
    var interpreterSecondsMax = 5
  #endif

  /// Both arguments are directories. `allocationRecords` defaults to `<records>/allocations`.
  public init(allocations: String, records: String) {
    self.allocations = allocations
    self.records = records
    allocationRecords = records + "/allocations"
  }

  /// Only a directory that exists can be covered. The code that uses a directory reports why it cannot be created.
  func makeLateDirectories() {
    for path in lateDirectories { unsafe mkdir(path, 0o700) }
  }

  /// Finds `runc`. Nil unless the agent runs as root, which the runtime needs.
  private static func findRuntime() -> String? {
    guard getuid() == 0 else { return nil }
    let path = unsafe getenv("PATH").map { unsafe String(cString: $0) } ?? ""
    return (path + ":/usr/sbin:/usr/bin").split(separator: ":").map { "\($0)/runc" }
      .first { unsafe access($0, X_OK) == 0 }
  }
}
