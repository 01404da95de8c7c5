import Base
import Workload

/// What the operator allows containers, and what their limits are computed from.
public struct DockerSettings: Sendable {
  /// The engine's socket; empty: no Docker.
  public var socket = "/var/run/docker.sock"
  /// Paths of the host, and the engine's own volumes.
  public var allowsVolumes = false
  public var allowsPrivileged = false
  /// Lower case, without `cap_`; `all` stands for every one.
  public var allowedCapabilities = DockerSettings.engineCapabilities.filter { $0 != "net_raw" }
  public var allowedRuntimes = ["runc", "nvidia"]
  /// Patterns for `pid_mode` and the like, by the name of the key.
  var allowedModes: NameMap<[String]> = [:]
  /// Patterns for the names in `TaskSpecification.labels`.
  var extraLabels: [String] = []
  var selinuxLabel = ""
  /// Default and maximum; 0: none.
  var processLimit: Int64 = 0
  var logType = "json-file"
  var logOptions: NameMap<String> = ["max-file": "2", "max-size": "2m"]
  /// Docker's `config.json`, and the name of a credential helper.
  var credentialsFile = ""
  var credentialsHelper = ""
  var pullTimeout = Interval.minutes(5)
  var pullActivityTimeout = Interval.minutes(2)
  /// How long an image may be unused; nil: for ever.
  var imageDelay: Interval? = .minutes(3)
  var removesForgottenContainers = true
  /// MHz of all cores.
  public var cpuTotal: Int64 = 0
  public var coreCount: Int64 = 1
  /// The kernel knows `memory.swappiness`, as with control groups of version 1.
  public var hasSwappiness = false

  public init() {}

  /// All that Linux has.
  static let capabilities = [
    "audit_control", "audit_read", "audit_write", "block_suspend", "bpf", "checkpoint_restore", "chown",
    "dac_override", "dac_read_search", "fowner", "fsetid", "ipc_lock", "ipc_owner", "kill", "lease",
    "linux_immutable", "mac_admin", "mac_override", "mknod", "net_admin", "net_bind_service", "net_broadcast",
    "net_raw", "perfmon", "setfcap", "setgid", "setpcap", "setuid", "sys_admin", "sys_boot", "sys_chroot",
    "sys_module", "sys_nice", "sys_pacct", "sys_ptrace", "sys_rawio", "sys_resource", "sys_time", "sys_tty_config",
    "syslog", "wake_alarm",
  ]

  /// What the engine gives every container.
  static let engineCapabilities = [
    "audit_write", "chown", "dac_override", "fowner", "fsetid", "kill", "mknod", "net_bind_service", "net_raw",
    "setfcap", "setgid", "setpcap", "setuid", "sys_chroot",
  ]
}
