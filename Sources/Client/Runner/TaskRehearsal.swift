import Base
import Client
import Workload

/// Puts a task through its driver's checks without starting it, and finds what the operator would have to allow.
package struct TaskRehearsal {
  /// One switch of a `plugin` block, or one more entry in one of its lists.
  package struct Permission: Hashable {
    package var plugin: String
    /// The path below the block's `config`.
    package var setting: String
    /// The entry; nil for a switch.
    package var entry: String?
    /// What the list allows so far. Writing the setting replaces that.
    package var present: [String]
    /// The setting's name in `client.options`.
    fileprivate var option: String
  }

  private let task: TaskSpecification
  private let options: NameMap<String>

  /// The task's `config` must be interpolated. `options` are a client's, with those of its `plugin` blocks.
  package init(_ task: TaskSpecification, options: NameMap<String>) {
    self.task = task
    self.options = options
  }

  /// The narrowest permissions with which the task passes; none if it does already. Throws if no permission helps.
  package func missingPermissions() throws(TaskFailure) -> [Permission] {
    var needed = try candidates()
    try check(with: needed)
    for candidate in needed {
      let others = needed.filter { $0 != candidate }
      if (try? check(with: others)) != nil { needed = others }
    }
    return needed
  }

  private func check(with permissions: [Permission]) throws(TaskFailure) {
    var options = options
    for (name, group) in Dictionary(grouping: permissions, by: \.option) {
      let entries = group.compactMap(\.entry)
      options[name] = entries.isEmpty ? "true" : (group[0].present + entries).joined(separator: ",")
      if name == "docker.caps.allowlist" { options["docker.caps.whitelist"] = nil }
    }
    var restrictions = TaskRestrictions()
    try restrictions.apply(options)
    try restrictions.check(task)
    switch task.driver {
    case "raw_exec":
      _ = try RawExecConfig(task.config)
      guard options["driver.raw_exec.enable"]?.isOptionOn == true else { throw TaskFailure(.driver, "raw_exec is off") }
    case "exec":
      let config = try ExecConfig(task.config)
      _ = try config.namespaces(within: restrictions)
      _ = try config.capabilities(isRoot: task.user == "root", within: restrictions)
    default:
      let settings = try containerSettings(options)
      let config = try DockerConfig(of: task)
      let directory = TaskDirectory("/allocations", task.id)
      try settings.requireOperatorOptIn(to: task.mounts)
      try config.requireOperatorOptIn(of: settings, in: directory, of: task.id.allocation)
      var request = ContainerRequest(
        specification: task, config: config, settings: settings, directory: directory, readFile: { _ in "{}" })
      if task.driver == "podman" { request.engine = .podman5 }
      _ = try request.body()
    }
  }

  private func containerSettings(_ options: NameMap<String>) throws(TaskFailure) -> DockerSettings {
    var settings = DockerSettings()
    // The host is unknown, so any core that a task names may exist.
    settings.coreCount = 1024
    try settings.apply(options)
    return settings.applying(to: task.driver)
  }

  /// Every permission that could matter to the task, the widest first.
  private func candidates() throws(TaskFailure) -> [Permission] {
    let plugin = task.driver == "podman" ? DockerSettings.podmanPlugin : task.driver
    var all: [Permission] = []
    func add(_ setting: String, as name: String? = nil, _ entries: [String?] = [nil], to present: [String] = []) {
      let option = name ?? "\(plugin).\(setting)"
      all += entries.map { Permission(plugin: plugin, setting: setting, entry: $0, present: present, option: option) }
    }
    let capabilities = try task.config["cap_add"]?.texts("cap_add").map(DockerSettings.plainName) ?? []
    switch task.driver {
    case "raw_exec": add("enabled", as: "driver.raw_exec.enable")
    case "exec":
      add("allow_caps", capabilities, to: options["exec.allow_caps"]?.optionList ?? ["net_bind_service"])
      for kind in ["pid", "ipc"] { add("allowed_modes.\(kind)", ["host"]) }
    default:
      let settings = try containerSettings(options)
      let config = try DockerConfig(of: task)
      add("allow_privileged", as: "\(plugin).privileged.enabled")
      add("volumes.enabled")
      add("allow_caps", as: "\(plugin).caps.allowlist", capabilities + ["net_admin"], to: settings.allowedCapabilities)
      add("allow_devices", config.devices.map(\.hostPath), to: settings.allowedDevices)
      add("allow_security_opts", config.securityOptions.map(Self.pattern), to: settings.allowedSecurityOptions)
      add("allow_runtimes", [config.texts["runtime"] ?? ""], to: settings.allowedRuntimes)
      for kind in ["pid", "ipc", "uts", "userns", "cgroupns", "network"] {
        guard let mode = config.texts[kind + "_mode"] ?? config.texts[kind] else { continue }
        let pattern = Self.pattern(for: mode).replacing("\(task.id.allocation)", with: "*")
        add("allowed_modes.\(kind)", [pattern], to: settings.allowedModes[kind] ?? [])
      }
    }
    return all
  }

  /// Commas and spaces separate the entries of a list, as in `keep-id:uid=1,gid=1`, so a wildcard stands for them.
  private static func pattern(for value: String) -> String { String(value.map { $0 == "," || $0 == " " ? "?" : $0 }) }
}
