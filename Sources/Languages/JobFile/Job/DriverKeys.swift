/// The keys that nomadd's drivers accept in a task's `config`. A test of `Runner` holds them against the drivers.
public struct DriverKeys: Sendable {
  /// Arguments, and blocks whose keys are the user's own.
  public var arguments: [String]
  /// Blocks with fixed keys.
  public var blocks: [String: DriverKeys] = [:]
  /// The argument without which a task cannot start.
  public var required: String?

  /// Arguments and blocks, in a stable order.
  public var names: [String] { arguments + blocks.keys.sorted() }

  /// By the name of the driver.
  public static let all: [String: DriverKeys] = [
    "raw_exec": DriverKeys(
      arguments: ["command", "args", "work_dir", "denied_envvars", "oom_score_adj"], required: "command"),
    "exec": DriverKeys(
      arguments: ["command", "args", "work_dir", "cap_add", "cap_drop", "pid_mode", "ipc_mode"], required: "command"),
    "docker": docker, "podman": podman,
  ]

  private static let docker = DriverKeys(
    arguments: [
      "image", "command", "args", "entrypoint", "ports", "port_map", "volumes", "volume_driver", "labels", "sysctl",
      "ulimit", "storage_opt", "cap_add", "cap_drop", "security_opt", "group_add", "dns_servers", "dns_search_domains",
      "dns_options", "extra_hosts", "network_aliases", "cgroupns", "cpuset_cpus", "hostname", "image_pull_timeout",
      "ipc_mode", "ipv4_address", "ipv6_address", "isolation", "load", "mac_address", "network_mode", "pid_mode",
      "runtime", "userns_mode", "uts_mode", "work_dir", "advertise_ipv6_address", "auth_soft_fail", "cpu_hard_limit",
      "force_pull", "init", "interactive", "privileged", "readonly_rootfs", "tty", "container_exists_attempts",
      "cpu_cfs_period", "memory_hard_limit", "oom_score_adj", "pids_limit", "shm_size",
    ],
    blocks: [
      "mount": mount, "mounts": mount,
      "devices": DriverKeys(arguments: ["host_path", "container_path", "cgroup_permissions"]),
      "logging": DriverKeys(arguments: ["type", "driver", "config"]),
      "auth": DriverKeys(arguments: ["username", "password", "server_address", "email"]),
      "healthchecks": DriverKeys(arguments: ["disable"]),
    ], required: "image")

  private static let mount = DriverKeys(
    arguments: ["type", "source", "target", "readonly"],
    blocks: ["bind_options": mountOptions, "tmpfs_options": mountOptions, "volume_options": mountOptions])

  private static let mountOptions = DriverKeys(
    arguments: ["propagation", "size", "mode", "no_copy", "labels", "driver_config"])

  private static let podman = DriverKeys(
    arguments: docker.arguments + [
      "working_dir", "userns", "tmpfs", "selinux_opts", "apparmor_profile", "memory_reservation", "memory_swap",
      "memory_swappiness",
    ],
    blocks: docker.blocks.merging([
      "logging": DriverKeys(arguments: ["type", "driver", "config", "options"]),
      "auth": DriverKeys(arguments: ["username", "password", "server_address", "email", "tls_verify"]),
    ]) { $1 }, required: "image")
}
