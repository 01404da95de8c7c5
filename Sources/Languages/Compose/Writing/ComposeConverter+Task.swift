import Base
import IngressRecords

/// The task that runs a service's container.
extension ComposeConverter {
  /// In MB. Compose reserves nothing and limits nothing by default, so a task reserves little and may use much more.
  private static let usualReservation = 256, reservationMax = 512, usualLimit = 4096

  /// What clients allow by default, as docs/reference/drivers.md lists it.
  private static let capabilities = """
    audit_write chown dac_override fowner fsetid kill mknod net_bind_service net_raw setfcap setgid setpcap setuid
    sys_chroot
    """
  private static let sysctls = """
    somaxconn ip_local_port_range ip_unprivileged_port_start ping_group_range tcp_fin_timeout tcp_keepalive_intvl
    tcp_keepalive_probes tcp_keepalive_time tcp_max_syn_backlog tcp_syncookies tcp_tw_reuse src_valid_mark disable_ipv6
    shmall shmmax
    """

  /// The secrets in `environment` are already marks.
  func writeTask(
    _ service: ComposeService, environment: [(name: String, text: String)], ports: [ComposePort], to task: inout JobText
  ) throws {
    // The client chooses NVIDIA's runtime by itself for a task with a card.
    if service.wantsDevices, service.value.peek("runtime")?.text == "nvidia" { service["runtime"]?.dismiss() }
    let resources = service["deploy"]?["resources"]
    let limit = try Self.megabytes(resources?["limits"]?["memory"] ?? service["mem_limit"])
    let reserved =
      try Self.megabytes(resources?["reservations"]?["memory"] ?? service["mem_reservation"])
      ?? min(limit ?? Self.usualReservation, Self.reservationMax)
    let grace = try service["stop_grace_period"]?.seconds()
    if let given = service["stop_grace_period"], grace ?? 0 > 30 {
      note("More than 30 seconds need max_kill_timeout on the hosts.", at: given)
    }
    let signal = try service["stop_signal"]?.string().uppercased() ?? (service.isPostgres ? "INT" : nil)

    task.set("driver", "docker")
    task.set("user", try service["user"]?.string())
    task.set("kill_signal", signal.map { "SIG" + $0.trimmingPrefix("SIG") })
    task.set("kill_timeout", "\(grace ?? (service.isDatabase ? 30 : 10))s")
    try task.block("config") { config in
      try writeProgram(of: service, to: &config)
      config.set("ports", list: service.isOnHost ? [] : ports.map(\.label))
      config.set("volumes", list: service.binds, quote: JobText.quoteForDriver)
      try writeOptions(of: service, to: &config)
      let hardLimit = limit ?? max(Self.usualLimit, 2 * reserved)
      guard hardLimit > reserved else { return }
      config.comment("The most memory that it may use, in MB. resources.memory is what is reserved for it.")
      config.set("memory_hard_limit", hardLimit)
    }
    task.set("env", map: environment) { referring(JobText.quote($0)) }
    if task.text.contains("${secret.job.") {
      task.block("secret", "job") {
        $0.set("provider", "nomad")
        $0.set("path", variablePath)
      }
    }
    for (volume, target, isReadOnly) in service.mounts {
      task.block("volume_mount") {
        $0.set("volume", volume.label)
        $0.set("destination", target)
        $0.set("read_only", if: isReadOnly)
      }
    }
    task.append(service.templates)
    try task.block("resources") {
      $0.set("cpu", try megahertz(of: service))
      $0.set("memory", reserved)
      try writeDevices(of: service, to: &$0)
    }
  }

  private static func megabytes(_ size: ComposeValue?) throws -> Int? {
    guard let bytes = try size?.byteCount(), bytes > 0 else { return nil }
    return max(10, bytes >> 20)
  }

  private func megahertz(of service: ComposeService) throws -> Int? {
    let resources = service["deploy"]?["resources"]
    let limit = resources?["limits"]?["cpus"] ?? service["cpus"]
    if let limit { note("cpus becomes a share, resources.cpu. cpu_hard_limit in config makes it a limit.", at: limit) }
    guard let given = resources?["reservations"]?["cpus"] ?? limit else { return nil }
    guard let cores = Double(given.text ?? ""), (0...1024).contains(cores) else { throw given.expected("a number") }
    // The limits of an application often add up to more than its host has, and a share is reserved.
    return max(100, Int(cores * (given === limit ? 250 : 1000)))
  }

  private func referring(_ quoted: String) -> String {
    secrets.resolving(quoted) { name, _ in "${secret.job.\(item(of: name))}" }
  }

  private func quoteForDriver(_ text: String) -> String { referring(JobText.quoteForDriver(text)) }

  private func writeProgram(of service: ComposeService, to config: inout JobText) throws {
    config.set("image", service.image)
    config.set("force_pull", if: service["pull_policy"]?.text == "always")
    for (key, name) in [("entrypoint", "entrypoint"), ("command", "args")] {
      guard let given = service[key] else { continue }
      let words = secrets.hiding(words: try given.tracedWords(), owner: service.name)
      if given.text != nil, words.contains(where: { $0.isOne(of: "&& || | ; >") }) {
        note("No shell reads this line, so its operators are plain arguments. Use sh -c.", at: given)
      }
      if words.isEmpty, key == "entrypoint" { config.set(name, expression: "[]") }
      config.set(name, list: words, quote: quoteForDriver)
    }
    config.set("work_dir", try service["working_dir"]?.string())
  }

  private func writeOptions(of service: ComposeService, to config: inout JobText) throws {
    // DNS has no instance whose check fails, so a container that calls itself by name needs that in its /etc/hosts.
    let own = service.check + service.map("environment").map(\.text) + (service["command"]?.texts ?? [])
    let words = service.check.isEmpty ? [] : own.flatMap { $0.split { !$0.isOfName && $0 != "-" } }
    let called = names(of: service).first { words.contains($0[...]) }
    let mode = service["network_mode"]
    if let name = try service["hostname"]?.string() ?? (service.isOnHost ? nil : called) {
      config.set("hostname", name)
    } else if let name = service.lastingHostName {
      config.comment(
        "Programs such as RabbitMQ keep their data under the host name, and each start is a new container.")
      config.set("hostname", expression: name)
    }
    if let mode, mode.text?.isOne(of: "host none") == true { config.set("network_mode", mode.text) }
    if let hosts = service["extra_hosts"] {
      let entries = hosts.useMembers().flatMap { name, value in value.texts.map { "\(name):\($0)" } } + hosts.texts
      config.set("extra_hosts", list: entries.map { $0.replacing("=", with: ":") })
    }
    for (key, name) in [
      ("init", "init"), ("tty", "tty"), ("stdin_open", "interactive"), ("read_only", "readonly_rootfs"),
    ] {
      config.set(name, if: service[key]?.isTrue)
    }
    config.set("shm_size", try service["shm_size"]?.byteCount())
    config.set(
      "pids_limit", try (service["deploy"]?["resources"]?["limits"]?["pids"] ?? service["pids_limit"])?.integer())
    config.set("group_add", list: service["group_add"]?.texts ?? [])
    writeRestricted(of: service, to: &config)
    let limits = (service["ulimits"]?.useMembers() ?? []).map { name, value in
      (name, [value["soft"], value["hard"]].map { ($0 ?? value).text ?? "" }.joined(separator: ":"))
    }
    config.set("ulimit", map: limits)
    let labels = service.labels.filter { !TraefikTags.isForTraefik($0.name) && $0.name != ComposeService.accessLabel }
      .map { ($0.name, secrets.hiding(variable: $0.name, $0.value.traced)) }
    config.set("labels", map: labels, quote: quoteForDriver)
    config.block("healthchecks") { $0.set("disable", if: service.disablesCheck) }
    for (target, bytes) in service.tmpfs {
      config.block("mount") { mount in
        mount.set("type", "tmpfs")
        mount.set("target", target)
        mount.block("tmpfs_options") { $0.set("size", bytes) }
      }
    }
  }

  /// Keeps the values that clients allow by default. With any other, the task would not start.
  private func writeRestricted(of service: ComposeService, to config: inout JobText) {
    func allowed(_ key: String, needing setting: String, _ isAllowed: (String) -> Bool) -> [String] {
      guard let given = service[key] else { return [] }
      let all = given.texts + given.members.map(\.name)
      for text in all where !isAllowed(text) {
        note("\(text) is left out of \(key). It needs \(setting) on the hosts.", at: given)
      }
      return all.filter(isAllowed)
    }
    func capability(_ text: String) -> String { String(text.lowercased().trimmingPrefix("cap_")) }
    let added = allowed("cap_add", needing: "allow_caps") { capability($0).isOne(of: Self.capabilities) }
    config.set("cap_add", list: added.map(capability))
    config.set("cap_drop", list: (service["cap_drop"]?.texts ?? []).map(capability))
    let options = allowed("security_opt", needing: "allow_security_opts") { $0.hasPrefix("no-new-privileges") }
    config.set("security_opt", list: options)
    let sysctls = allowed("sysctls", needing: "allow_privileged") {
      $0.fields(".").last?.isOne(of: Self.sysctls) == true
    }
    config.set("sysctl", map: service.map("sysctls").filter { sysctls.contains($0.name) })
  }
}
