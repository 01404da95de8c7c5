import Base
import IngressRecords
import JobFile
import Workload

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

  /// Without these, programs only lose priority or locked memory.
  private static let tuningCapabilities = "ipc_lock sys_nice sys_resource"
  /// What clients wait by default for a task of a Compose service, in seconds.
  private static let graceMax = 3600

  func writeTask(
    _ service: ComposeService, environment: [(name: String, text: HiddenText)], ports: [ComposePort],
    to task: inout JobTree
  ) throws {
    // The client chooses NVIDIA's runtime by itself for a task with a card.
    if let runtime = service["runtime"], runtime.text != "runc", !(service.wantsDevices && runtime.text == "nvidia") {
      throw Self.unsupported("This runtime", needing: "allow_runtimes", at: runtime)
    }
    let resources = service["deploy"]?["resources"]
    let limit = try Self.megabytes(resources?["limits"]?["memory"] ?? service["mem_limit"])
    let reserved =
      try Self.megabytes(resources?["reservations"]?["memory"] ?? service["mem_reservation"])
      ?? min(limit ?? Self.usualReservation, Self.reservationMax)
    let grace = try service["stop_grace_period"]?.seconds()
    if let given = service["stop_grace_period"], grace ?? 0 > Self.graceMax {
      throw ComposeError("A host waits at most an hour for a container to stop. Write 1h.", at: given.place)
    }
    let signal = try service["stop_signal"]?.string().uppercased() ?? (service.isPostgres ? "INT" : nil)

    task.set("driver", "docker")
    task.set("user", try service["user"]?.string())
    task.set("kill_signal", signal.map { "SIG" + $0.trimmingPrefix("SIG") })
    task.set("kill_timeout", "\(grace ?? (service.isDatabase ? 30 : 10))s")
    // With its own restart policy, the step is to be tried again.
    if service.mayFail, service.restart == nil || service.neverRestarts {
      task.comment("Those who wait for it do not require it, so no exit code fails the release.")
      task.set("success_exit_codes", term: .range(1..<256))
    }
    try task.block("config") { config in
      try writeProgram(of: service, to: &config)
      config.set("ports", list: service.isOnHost ? [] : ports.map(\.label))
      config.set("volumes", terms: service.binds.map(JobTree.Term.driverText))
      try writeOptions(of: service, to: &config)
      let hardLimit = limit ?? max(Self.usualLimit, 2 * reserved)
      guard hardLimit > reserved else { return }
      config.comment("The most memory that it may use, in MB. resources.memory is what is reserved for it.")
      config.set("memory_hard_limit", hardLimit)
    }
    task.set("env", terms: environment.map { ($0.name, term(for: $0.text, of: service, isForDriver: false)) })
    if service.refersToSecrets {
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
    if !service.kept.isEmpty { task.comment("The host keeps these paths of the container in those volumes.") }
    let lists = [
      (KeptPath.metaKey, service.kept.map(\.entry.line)), (MountedFiles.metaKey, service.mountedFiles.map(\.line)),
      (JobTask.transportsKey, ports.compactMap { port in port.transport.map { "\(port.label)/\($0)" } }),
    ]
    task.set("meta", map: lists.filter { !$0.1.isEmpty }.map { ($0.0, $0.1.joined(separator: "\n")) })
    task.append(service.templates)
    try task.block("resources") {
      $0.set("cpu", try megahertz(of: service))
      $0.set("memory", reserved)
      // The folder has 1 MB by default, and a file is written beside its former text.
      $0.set("secrets", service.secretFileBytes > 256 << 10 ? 2 + service.secretFileBytes >> 19 : nil)
      try service.writeDevices(to: &$0, among: services, note: note)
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

  private func term(for text: HiddenText, of service: ComposeService, isForDriver: Bool) -> JobTree.Term {
    .pieces(
      text.pieces.map { piece in
        switch piece {
        case .literal(let text): return .literal(isForDriver ? JobTree.escapingTemplates(text) : text)
        case .secret(let index):
          service.refersToSecrets = true
          return .variable("secret.job." + secrets.items[index].key)
        }
      })
  }

  private func writeProgram(of service: ComposeService, to config: inout JobTree) throws {
    config.set("image", service.image)
    // A deploy asks the registry again for such an image, and pins it. That also serves `daily` and its like.
    let pulls = service["pull_policy"]?.text?.isOne(of: "missing if_not_present build never") == false
    config.set("force_pull", if: pulls && service["build"] == nil)
    for (key, name) in [("entrypoint", "entrypoint"), ("command", "args")] {
      guard let given = service[key] else { continue }
      let words = try given.tracedWords()
      if given.text != nil, words.contains(where: { $0.text.isOne(of: "&& || | ; >") }) {
        note("No shell reads this line, so its operators are plain arguments. Use sh -c.", at: given)
      }
      if words.isEmpty, key == "entrypoint" { config.set(name, term: .list([])) }
      let hidden = secrets.hiding(words: words, owner: service.name)
      config.set(name, terms: hidden.map { term(for: $0, of: service, isForDriver: true) })
    }
    config.set("work_dir", try service["working_dir"]?.string())
  }

  private func writeOptions(of service: ComposeService, to config: inout JobTree) throws {
    // DNS has no instance whose check fails, so a container that calls itself by name needs that in its /etc/hosts.
    let called = service.check.isEmpty ? nil : names(of: service).first { service.mentions($0, inFiles: false) }
    let mode = service["network_mode"]
    if let name = try service["hostname"]?.string() ?? (service.isOnHost ? nil : called) {
      config.set("hostname", name)
    } else if let name = service.lastingHostName {
      config.comment(
        "Programs such as RabbitMQ keep their data under the host name, and each start is a new container.")
      config.set("hostname", term: name)
    }
    if let mode, mode.text?.isOne(of: "host none") == true { config.set("network_mode", mode.text) }
    config.set("extra_hosts", list: service["extra_hosts"]?.hostEntries ?? [])
    for (key, name) in [
      ("init", "init"), ("tty", "tty"), ("stdin_open", "interactive"), ("read_only", "readonly_rootfs"),
    ] {
      config.set(name, if: service[key]?.isTrue)
    }
    config.set("shm_size", try service["shm_size"]?.byteCount())
    config.set(
      "pids_limit", try (service["deploy"]?["resources"]?["limits"]?["pids"] ?? service["pids_limit"])?.integer())
    config.set("group_add", list: service["group_add"]?.texts ?? [])
    try writeRestricted(of: service, to: &config)
    let limits = (service["ulimits"]?.useMembers() ?? []).map { name, value in
      (name, [value["soft"], value["hard"]].map { ($0 ?? value).text ?? "" }.joined(separator: ":"))
    }
    config.set("ulimit", map: limits)
    let labels = service.labels.filter { !TraefikTags.isForTraefik($0.name) && $0.name != ComposeService.accessLabel }
      .map { (name: $0.name, text: secrets.hiding(variable: $0.name, $0.value)) }
    config.set("labels", terms: labels.map { ($0.name, term(for: $0.text, of: service, isForDriver: true)) })
    config.block("healthchecks") { $0.set("disable", if: service.disablesCheck) }
    for (target, bytes) in service.tmpfs {
      config.block("mount") { mount in
        mount.set("type", "tmpfs")
        mount.set("target", target)
        mount.block("tmpfs_options") { $0.set("size", bytes) }
      }
    }
  }

  /// The refusal of what a job can only have if the operator allows it.
  static func unsupported(_ what: String, needing setting: String, at value: ComposeValue) -> ComposeError {
    ComposeError(
      "\(what) cannot be converted. Remove it, or take over the job and set \(setting) on the hosts.", at: value.place)
  }

  /// Refuses the values that clients do not allow by default. With those, the task would not start.
  private func writeRestricted(of service: ComposeService, to config: inout JobTree) throws {
    func capability(_ text: String) -> String { String(text.lowercased().trimmingPrefix("cap_")) }
    func allowed(_ key: String, needing setting: String, _ isAllowed: (String) -> Bool) throws -> [String] {
      guard let given = service[key] else { return [] }
      let all = given.texts + given.members.map(\.name)
      for text in all where !isAllowed(text) {
        guard capability(text).isOne(of: Self.tuningCapabilities) else {
          throw Self.unsupported("\(text) in \(key)", needing: setting, at: given)
        }
        note("\(text) is left out of \(key). It needs \(setting) on the hosts.", at: given)
      }
      return all.filter(isAllowed)
    }
    let added = try allowed("cap_add", needing: "allow_caps") { capability($0).isOne(of: Self.capabilities) }
    config.set("cap_add", list: added.map(capability))
    config.set("cap_drop", list: (service["cap_drop"]?.texts ?? []).map(capability))
    let options = try allowed("security_opt", needing: "allow_security_opts") { $0.hasPrefix("no-new-privileges") }
    config.set("security_opt", list: options)
    let sysctls = try allowed("sysctls", needing: "allow_privileged") {
      $0.fields(".").last?.isOne(of: Self.sysctls) == true
    }
    config.set("sysctl", map: service.map("sysctls").filter { sysctls.contains($0.name) })
  }
}

extension ComposeValue {
  /// The `extra_hosts` of a service or a build, each as `NAME:ADDRESS`.
  var hostEntries: [String] {
    let entries = useMembers().flatMap { name, value in value.texts.map { "\(name):\($0)" } } + texts
    return entries.map { $0.replacing("=", with: ":") }
  }
}
