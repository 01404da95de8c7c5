import Base

/// One key of a `plugin` block or of `client.options`, and what nomadd does with it.
struct DriverOption: Sendable {
  /// How an option changes what tasks may do, compared with its default.
  enum Effect: Sendable {
    /// The option can only allow more.
    case grant
    /// The option replaces a default list, so it can allow both more and less.
    case allowlist
    /// The option restricts tasks, or does not concern their rights.
    case other
  }

  /// The plugin's name and the path below its `config`, such as `docker.volumes.enabled`; nil for a key that only
  /// `client.options` has. A final `*` stands for any further path.
  let pluginPath: String?
  /// The option's names in `client.options`. A value from a plugin block is stored under the first.
  let names: [String]
  /// The option's documentation; nil for a key that is safe to ignore, and is ignored with a warning.
  let help: String?
  var isBoolean = false
  var effect = Effect.other

  /// Every key that Nomad documents for the drivers that nomadd has, and those that nomadd adds. Any other key in the
  /// block of such a driver is an error, because it may be a misspelt restriction.
  static let all = client + rawExec + exec + docker + podman + devices

  /// The keys whose values are paths of secret files, which are hidden from tasks even if the key has no effect.
  static let unusedKeyFiles = ["docker.tls.key", "nomad-driver-podman.auth.config"]

  /// The row for a key of `client.options`.
  static func named(_ key: String) -> DriverOption? {
    all.first { row in row.names.contains { matches(key, $0) } }
  }

  /// The known key of `client.options` that `key` is probably a typo of. Keys of other drivers, such as
  /// `driver.java.enable`, look similar but must not match.
  static func misspelt(as key: String) -> String? {
    if let row = all.first(where: { $0.pluginPath == key && $0.help != nil }) { return row.names[0] }
    let names = all.filter { $0.help != nil }.flatMap(\.names)
    return Spelling.nearest(to: key, among: names.filter { abs($0.count - key.count) <= 2 })
  }

  private static let client: [DriverOption] = [
    option(["driver.allowlist", "driver.whitelist"], "The only drivers that the node offers."),
    option(
      ["driver.denylist", "driver.blacklist"],
      "Drivers that the node does not offer; `docker` does not include `podman`."),
    option(
      ["env.denylist", "env.blacklist"],
      "Environment variables of the agent that no task gets, besides its known secrets."),
    option(["user.denylist", "user.blacklist"], "Users that tasks cannot run as. Default: `root`."),
    option(
      ["user.checked_drivers"],
      "The drivers that `user.denylist` applies to; `docker` and `podman` count as one. Default: `exec`."),
    option(
      ["fingerprint.denylist", "fingerprint.blacklist"],
      "Only clouds can be named, such as `env_aws`. The node then has no `platform.*` attributes."),
    option(["fingerprint.allowlist", "fingerprint.whitelist"], nil),
    option(["fingerprint.network.disallow_link_local"], nil),
  ]

  private static let rawExec: [DriverOption] = [
    flag("raw_exec.enabled", as: ["driver.raw_exec.enable"], "Run tasks without any isolation. Default: false.").with(
      .grant),
    plugin("raw_exec.denied_host_uids", "User IDs that tasks cannot run as, such as `0,10-15`."),
    plugin("raw_exec.denied_host_gids", "Groups that a task's user cannot be in."),
    plugin("raw_exec.denied_envvars", "Patterns for variables that no task gets."),
    plugin("raw_exec.no_cgroups", as: ["driver.raw_exec.no_cgroups"], nil),
  ]

  private static let exec: [DriverOption] = [
    plugin("exec.allow_caps", "The capabilities that tasks can have and add. Default: `net_bind_service`.").with(
      .allowlist),
    plugin("exec.denied_host_uids", "User IDs that tasks cannot run as, such as `0,10-15`."),
    plugin("exec.denied_host_gids", "Groups that a task's user cannot be in."),
    plugin("exec.allowed_modes.pid", "With `[\"host\"]`, tasks may ask to see the host's processes.").with(.grant),
    plugin("exec.allowed_modes.ipc", "With `[\"host\"]`, tasks may ask for the host's shared memory and queues.").with(
      .grant),
    plugin("exec.default_pid_mode", "`private` or `host`, for tasks without a `pid_mode`.").with(.grant),
    plugin("exec.default_ipc_mode", "The same for `ipc_mode`.").with(.grant),
    plugin("exec.no_pivot_root", nil),
  ]

  private static let docker: [DriverOption] =
    [
      plugin("docker.endpoint", "The engine's socket, as `unix://PATH`."),
      flag("docker.allow_privileged", as: ["docker.privileged.enabled"], "Allow privileged containers.").with(
        .grant),
      plugin(
        "docker.allow_caps", as: ["docker.caps.allowlist", "docker.caps.whitelist"],
        "The capabilities that tasks can have. Default: the engine's, without `net_raw`."
      ).with(.allowlist),
      plugin("docker.allow_runtimes", "The runtimes that tasks may name. Default: `runc` and `nvidia`.").with(
        .allowlist),
      plugin(
        "docker.allow_devices",
        "Patterns for the devices that tasks may name. Default: graphics, video, sound, serial lines, `fuse`, `tun`."
      ).with(.allowlist),
      plugin("docker.nvidia_runtime", "The runtime that gives containers their cards. Default: `nvidia`."),
      plugin("docker.allow_security_opts", "Patterns for `security_opt`, such as `seccomp=unconfined`.").with(.grant),
    ]
    + ["pid", "ipc", "uts", "userns", "cgroupns", "network"].map {
      plugin("docker.allowed_modes.\($0)", "Patterns for further modes of this namespace that tasks may ask for.").with(
        .grant)
    } + [
      flag("docker.volumes.enabled", "Tasks may mount any path of the host, and named volumes.").with(.grant),
      plugin("docker.volumes.selinuxlabel", "The SELinux label for every mount.").with(.grant),
      plugin("docker.pids_limit", "The default and the maximum of a task's `pids_limit`."),
      plugin("docker.auth.config", "Docker's `config.json`, with the logins for registries.").with(.grant),
      plugin("docker.auth.helper", "The name of a credential helper.").with(.grant),
      plugin("docker.extra_labels", "Patterns for the labels of job and node that containers get."),
      plugin("docker.logging.*", "`type` and `config` for tasks without a `logging` block."),
      flag("docker.disable_log_collection", "The output of tasks is not copied to their log files."),
      flag("docker.direct_output", "Capture a task's output directly, bypassing Docker's log. Default: true."),
      plugin("docker.image_pull_timeout", "The time limit for pulling one image."),
      plugin("docker.pull_activity_timeout", "The time limit for a pull that makes no progress."),
      flag("docker.gc.image", as: ["docker.cleanup.image"], "Remove images that are no longer used."),
      plugin("docker.gc.image_delay", as: ["docker.cleanup.image.delay"], "How long an unused image is kept."),
      flag("docker.gc.dangling_containers.enabled", "Remove containers of unknown allocations."),
      flag("docker.gc.dangling_containers.dry_run", "Leave such containers in place."),
      flag(
        "docker.gc.container", as: ["docker.cleanup.container"],
        "With `false`, a container that has exited stays until its task runs again or its allocation is collected."),
    ]
    + [
      "gc.dangling_containers.period", "gc.dangling_containers.creation_grace", "tls.cert", "tls.key", "tls.ca",
      "infra_image", "infra_image_pull_timeout",
      "container_exists_attempts", "oom_score_adj", "windows_allow_insecure_container_admin",
    ].map { plugin("docker.\($0)", nil) }

  /// Both drivers use one engine, so tasks of `podman` follow the settings of `docker` where their own block is silent.
  private static let podman: [DriverOption] =
    [
      plugin("nomad-driver-podman.socket_path", as: ["docker.endpoint"], "The engine's socket, as `unix://PATH`."),
      plugin("nomad-driver-podman.socket.socket_path", as: ["docker.endpoint"], "The same; there can be only one."),
      plugin("nomad-driver-podman.logging.driver", "The log driver for tasks without a `logging` block."),
      plugin("nomad-driver-podman.logging.options.*", "Its options."),
    ] + docker.compactMap(\.forPodman)
    + ["socket.name", "recover_stopped", "client_http_timeout", "dns_servers", "networking.*"].map {
      plugin("nomad-driver-podman.\($0)", nil)
    }

  private static let devices: [DriverOption] = [
    flag("nomad-device-nvidia.enabled", "Offer the host's NVIDIA cards to tasks. Default: true."),
    plugin("nomad-device-nvidia.ignored_gpu_ids", "The UUIDs of cards that are not offered, or their beginnings."),
    plugin("nomad-device-nvidia.fingerprint_period", "How often the cards are looked at. Default: `1m`."),
    plugin("nomad-device-nvidia.stats_period", nil),
    flag("usb.enabled", "Offer USB devices to tasks. Default: true if another key of this plugin is set."),
    plugin("usb.included_vendor_ids", "The only vendors that are offered, such as `[0x1cf1]`. Default: all."),
    plugin("usb.excluded_vendor_ids", "Vendors that are not offered."),
    plugin("usb.included_product_ids", "The only products that are offered. Default: all."),
    plugin("usb.excluded_product_ids", "Products that are not offered."),
    plugin("usb.fingerprint_period", "How often the USB devices are looked at. Default: `1m`."),
    plugin("usb.mount_dev_nodes", nil),
  ]

  /// The name of a `plugin` block in this table. Nomad names a plugin after its file, so that of a device plugin
  /// varies: `nvidia-gpu`, or `nomad-usb-device-plugin-linux-amd64`.
  static func pluginName(for label: String) -> String {
    let words = label.split { $0 == "-" || $0 == "_" }
    // Plugins such as `nvidia-vgpu` share a card among tasks, and have other keys.
    if words.contains("nvidia"), !words.contains("vgpu") { return "nomad-device-nvidia" }
    return words.contains("usb") ? "usb" : label
  }

  /// The same key in Podman's block; nil for a key that both drivers must share.
  private var forPodman: DriverOption? {
    guard let key = pluginPath?.trimmingPrefix("docker."),
      effect != .other || ["extra_labels", "disable_log_collection", "gc.container"].contains(key)
    else { return nil }
    return DriverOption(
      pluginPath: "nomad-driver-podman.\(key)", names: ["nomad-driver-podman\(names[0].trimmingPrefix("docker"))"],
      help: "As for `docker`, for the tasks of `podman`.", isBoolean: isBoolean, effect: effect)
  }

  private static func option(_ names: [String], _ help: String?) -> DriverOption {
    DriverOption(pluginPath: nil, names: names, help: help)
  }

  private static func plugin(_ path: String, as names: [String]? = nil, _ help: String?) -> DriverOption {
    DriverOption(pluginPath: path, names: names ?? [path], help: help)
  }

  private static func flag(_ path: String, as names: [String]? = nil, _ help: String) -> DriverOption {
    DriverOption(pluginPath: path, names: names ?? [path], help: help, isBoolean: true)
  }

  private func with(_ effect: Effect) -> DriverOption {
    var option = self
    option.effect = effect
    return option
  }

  /// Whether `path` is the one that `pattern` names.
  static func matches(_ path: String, _ pattern: String) -> Bool {
    pattern.hasSuffix("*") ? path.hasPrefix(pattern.dropLast()) : path == pattern
  }
}
