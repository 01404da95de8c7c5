import Base
import Client
import Workload

/// The operator's settings for containers, and the inputs for computing their limits.
public struct DockerSettings: Sendable {
  /// The engine's socket; empty: no Docker.
  public var socket = "/var/run/docker.sock"
  /// Whether tasks may mount host paths and named volumes.
  public var allowsVolumes = false
  /// Whether tasks may ask for `privileged` containers.
  public var allowsPrivileged = false
  /// Lower case, without `cap_`; `all` allows every capability.
  public var allowedCapabilities = DockerSettings.engineCapabilities.filter { $0 != "net_raw" }
  /// The OCI runtimes that a task may name.
  public var allowedRuntimes = ["runc", "nvidia"]
  /// Patterns for `pid_mode` and the like, by the kind of namespace, such as `pid`.
  var allowedModes: NameMap<[String]> = [:]
  /// Patterns for the `host_path` of `devices`. By default: graphics, video, sound, serial ports, `fuse` and `tun`.
  var allowedDevices = [
    "/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom", "/dev/fuse", "/dev/net/tun", "/dev/dri",
    "/dev/dri/*", "/dev/kfd", "/dev/nvidia*", "nvidia.com/gpu=*", "/dev/apex_*", "/dev/video*", "/dev/dvb",
    "/dev/dvb/*",
    "/dev/snd", "/dev/snd/*", "/dev/ttyUSB*", "/dev/ttyACM*", "/dev/ttyAMA*", "/dev/ttyS*", "/dev/serial/*",
  ]
  /// Patterns for the entries of `security_opt` that may weaken a container's isolation.
  var allowedSecurityOptions: [String] = []
  /// Patterns for the names in `TaskSpecification.labels`.
  var extraLabels: [String] = []
  var selinuxLabel = ""
  /// The default and the maximum for `pids_limit`; 0 means unlimited.
  var processLimit: Int64 = 0
  /// The drivers whose plugin has `disable_log_collection`.
  var driversWithoutLogs: Set<String> = []
  /// Whether to capture a container's output before it reaches dockerd, where possible. See `DirectOutput`.
  var wantsDirectOutput = true
  /// The path of `nomadd-entrypoint`; nil: unknown.
  var entrypointProgram: String?
  var logType = "json-file"
  /// If nil, `ContainerRequest` chooses the options for each task.
  var logOptions: NameMap<String>?
  /// Docker's `config.json`, and the name of a credential helper.
  var credentialsFile = ""
  var credentialsHelper = ""
  var pullTimeout = Interval.minutes(5)
  var pullActivityTimeout = Interval.minutes(2)
  /// How long to keep an unused image; nil: forever.
  var imageDelay: Interval? = .minutes(3)
  var removesDanglingContainers = true
  /// False: a container that has exited stays until its task runs again or its allocation is collected.
  var removesExitedContainers = true
  /// The options of Podman's block, without the plugin's name. `applying(to:)` lays them over the others.
  var podmanOptions: NameMap<String> = [:]
  /// Total MHz of all cores.
  public var cpuTotal: Int64 = 0
  /// The number of CPU cores of the host.
  public var coreCount: Int64 = 1
  /// The kernel supports `memory.swappiness`, as with cgroups v1.
  public var hasSwappiness = false
  /// SELinux is enabled on this host.
  var hasSELinux = false

  public init() {}

  func collectsLogs(of task: TaskSpecification) -> Bool { task.keepsLogs && !driversWithoutLogs.contains(task.driver) }

  func allows(mode: String, of namespace: String) -> Bool { Self.matches(mode, allowedModes[namespace] ?? []) }

  /// In lower case, without `cap_`.
  static func plainName(ofCapability name: String) -> String { String(name.lowercased().trimmingPrefix("cap_")) }

  /// All Linux capabilities.
  static let capabilities = [
    "audit_control", "audit_read", "audit_write", "block_suspend", "bpf", "checkpoint_restore", "chown",
    "dac_override", "dac_read_search", "fowner", "fsetid", "ipc_lock", "ipc_owner", "kill", "lease",
    "linux_immutable", "mac_admin", "mac_override", "mknod", "net_admin", "net_bind_service", "net_broadcast",
    "net_raw", "perfmon", "setfcap", "setgid", "setpcap", "setuid", "sys_admin", "sys_boot", "sys_chroot",
    "sys_module", "sys_nice", "sys_pacct", "sys_ptrace", "sys_rawio", "sys_resource", "sys_time", "sys_tty_config",
    "syslog", "wake_alarm",
  ]

  /// The engine's default capabilities.
  static let engineCapabilities = [
    "audit_write", "chown", "dac_override", "fowner", "fsetid", "kill", "mknod", "net_bind_service", "net_raw",
    "setfcap", "setgid", "setpcap", "setuid", "sys_chroot",
  ]
}
