import Base
import Client
import HTTP
import Workload

/// The body of `POST /containers/create` for a task.
struct ContainerRequest {
  let specification: TaskSpecification
  let config: DockerConfig
  let settings: DockerSettings
  let directory: TaskDirectory
  /// Reads a file that the configuration names; nil if it cannot be read.
  let readFile: (String) -> String?
  /// Finds what is mounted inside a directory of the host.
  var submounts: (String) -> Submounts = { _ in Submounts() }
  /// Whether a path of the host is known not to exist.
  var isMissing: (String) -> Bool = { _ in false }
  var engine = EngineProfile.docker
  /// Whether the agent can keep and read the log files in the `DockerStore`.
  var canAccessDockerStore = false
  /// The image's `USER`; empty if it has none.
  var imageUser = ""
  /// Whether the engine is a Podman whose containers should get the `PingSysctl`.
  var needsPingSysctl = false
  var cgroupParent: String?
  /// The `resolv.conf` that makes the client the container's name server.
  var clientResolver: TaskSpecification.File?

  var isPodman: Bool { engine.dialect != .docker }
  var isOldPodman: Bool { engine.dialect == .podman4 }

  static let label = "com.hashicorp.nomad.alloc_id"
  static let hostsPath = "/etc/hosts"

  /// The container's name, `TASK-ALLOCATION`, on which scripts rely. Docker 20.10.24 and Podman 4.3.1 and 5.8.2 accept
  /// only letters, digits and, except at the start, `_.-`. If other characters have to be replaced, a checksum is added
  /// to keep the names in a group distinct.
  static func name(_ id: TaskID) -> String {
    let isAlphanumeric = { (each: Character) in each.isASCII && (each.isLetter || each.isNumber) }
    let task = id.task.fields(separatedBy: "/").joined(separator: "_")
    let rest = task.drop { !isAlphanumeric($0) }
    let plain = String(rest.map { each -> Character in isAlphanumeric(each) || ".-".contains(each) ? each : "_" })
    guard plain != task else { return "\(plain)-\(id.allocation)" }
    let checksum = FNV.hash32(task.utf8)
    return "\(plain.isEmpty ? "task" : plain).\(String(checksum, radix: 16))-\(id.allocation)"
  }

  /// Empty fields are omitted, which the engine treats the same way.
  func body() throws(TaskFailure) -> JSONValue {
    var body = SparseJSONObject()
    body.add("Image", image)
    body.add("Cmd", try command())
    if let entrypoint { body.object["Entrypoint"] = .array(entrypoint.map { .string($0) }) }
    body.add("Env", specification.environment.map { "\($0.name)=\($0.value)" })
    body.add("User", specification.user)
    body.add("Hostname", hostname)
    // Docker 20.10.24 ignores the address in the network's endpoint, where later versions and Podman look for it.
    if !isPodman { body.add("MacAddress", config.texts["mac_address"]?.lowercased()) }
    if isPodman { body.add("StopTimeout", Self.engineStopTimeout) }
    body.add("WorkingDir", config.texts["work_dir"])
    body.add("Tty", config.flags.contains("tty"))
    body.add("OpenStdin", config.flags.contains("interactive"))
    body.add("StdinOnce", specification.copy != nil)
    // An engine that passes labels on as `name=value` would replace the label by which leftover containers are found.
    for name in config.labels.names where name.utf8.starts(with: "\(Self.label)=".utf8) {
      throw TaskFailure(.driver, "the label \(name.quoted) is reserved; rename it")
    }
    var labels = config.labels
    labels[Self.label] = "\(specification.id.allocation)"
    for (name, value) in specification.labels where !value.isEmpty && DockerSettings.matches(name, settings.extraLabels)
    {
      labels["com.hashicorp.nomad.\(name)"] = value
    }
    body.add("Labels", labels)
    if config.hasNoHealthCheck { body.object["Healthcheck"] = ["Test": ["NONE"]] }
    let ports = groupNetwork == nil ? try publishedPorts() : []
    body.add("ExposedPorts", JSONObject(members: ports.map { .init(name: $0.name, value: [:]) }))
    var host = SparseJSONObject()
    host.add("PortBindings", JSONObject(members: ports.map { .init(name: $0.name, value: .array($0.value)) }))
    try addLimits(to: &host)
    try addFiles(to: &host)
    try adaptMountsToPodman(&host)
    try addSecurity(to: &host)
    try addOtherSettings(to: &host)
    addGrantedDevices(to: &host)
    body.object["HostConfig"] = .object(host.object)
    if let network = try endpoint() { body.object["NetworkingConfig"] = ["EndpointsConfig": .object(network)] }
    return .object(body.object)
  }

  var image: String { config.image.hasPrefix("https://") ? String(config.image.dropFirst(8)) : config.image }

  /// An empty list clears the image's entrypoint, except on Podman 4.3.1, which does so only for `[""]`.
  private var entrypoint: [String]? { config.entrypoint == [] && isOldPodman ? [""] : config.entrypoint }

  private func command() throws(TaskFailure) -> [String] {
    let command = config.command
    if command.isEmpty { return config.arguments }
    if command.allSatisfy(\.isWhitespace) { throw TaskFailure(.driver, "command empty: \"\(command)\"") }
    if command.first?.isWhitespace == true || command.last?.isWhitespace == true {
      throw TaskFailure(.driver, "command contains extra white space: \"\(command)\"")
    }
    return [command] + config.arguments
  }

  // MARK: Ports

  /// The host ports that the engine maps to the container. Empty unless the container gets a network of its own.
  var mappedPorts: [AllocatedPort] {
    guard !["host", "none"].contains(networkMode), !networkMode.hasPrefix("container:") else { return [] }
    return specification.ports.filter { config.ports.contains($0.label) } + specification.ownPorts
  }

  /// Group ports are published when `ports` names them; legacy task ports always are.
  private func publishedPorts() throws(TaskFailure) -> [(name: String, value: [JSONValue])] {
    var list: [(name: String, value: [JSONValue])] = []
    func publish(_ port: AllocatedPort, inside: Int) {
      var hosts = [port.hostIP]
      // Docker relays from IPv6 to a container's IPv4 address. Podman does not.
      if specification.publicPorts.contains(port.label), !isPodman, !port.hostIP.contains(":") { hosts.append("::") }
      let bindings = hosts.map { host -> JSONValue in ["HostIp": .string(host), "HostPort": .string("\(port.value)")] }
      for kind in ["tcp", "udp"] where specification.transports[port.label, default: kind] == kind {
        let name = "\(inside)/\(kind)"
        if let index = list.firstIndex(where: { $0.name == name }) {
          list[index].value += bindings
        } else {
          list.append((name, bindings))
        }
      }
    }
    for label in config.ports {
      guard let port = specification.ports.first(where: { $0.label == label }) else {
        throw TaskFailure(.driver, "Port \"\(label)\" not found, check network block")
      }
      publish(port, inside: port.to > 0 ? port.to : port.value)
    }
    if !config.portMap.isEmpty, specification.ownPorts.isEmpty {
      throw TaskFailure(.driver, "'port_map' cannot map group network ports, use 'ports' instead")
    }
    for port in specification.ownPorts {
      publish(port, inside: config.portMap[port.label].flatMap { Int($0) } ?? port.value)
    }
    return list
  }

  private var networkMode: String {
    if let groupNetwork { return "container:\(groupNetwork.container)" }
    if specification.privateAddress != nil { return EngineNetwork.name }
    let mode = config.texts["network_mode"] ?? ""
    return mode.isEmpty ? "default" : mode
  }

  private func endpoint() throws(TaskFailure) -> JSONObject? {
    for name in ["ipv4_address", "ipv6_address"] {
      guard let text = config.texts[name], !text.isEmpty, IPAddress(text) == nil else { continue }
      throw TaskFailure(.driver, "failed to parse \(name) \"\(text)\": ParseAddr(\"\(text)\"): unable to parse IP")
    }
    if let text = config.texts["mac_address"], !text.isEmpty {
      let parts = text.split(separator: ":", omittingEmptySubsequences: false)
      guard parts.count == 6, parts.allSatisfy({ $0.count == 2 && UInt8($0, radix: 16) != nil }) else {
        throw TaskFailure(.driver, "failed to parse mac_address \"\(text)\": address \(text): invalid MAC address")
      }
    }
    var endpoint = SparseJSONObject()
    endpoint.add("MacAddress", config.texts["mac_address"]?.lowercased())
    // In a group's network Docker 20.10.24 ignores these keys, and Podman 4.3.1 and 5.8.2 reject them. An event names
    // them.
    if groupNetwork == nil {
      endpoint.add("Aliases", config.networkAliases)
      var addresses = SparseJSONObject()
      addresses.add("IPv4Address", specification.privateAddress?.description ?? config.texts["ipv4_address"])
      addresses.add("IPv6Address", config.texts["ipv6_address"])
      endpoint.add("IPAMConfig", addresses.object)
    }
    return endpoint.object.members.isEmpty
      ? nil : JSONObject(members: [.init(name: networkMode, value: .object(endpoint.object))])
  }

  // MARK: Limits

  private func addLimits(to host: inout SparseJSONObject) throws(TaskFailure) {
    host.add("CgroupParent", cgroupParent)
    // The kernel's minimum is 2 shares.
    host.add("CpuShares", max(2, specification.cpu))
    host.add("CpusetCpus", try cores().coreList)
    let reserved = specification.memoryMB << 20
    var limit = specification.memoryMaxMB << 20
    if let hard = config.numbers["memory_hard_limit"], hard > 0 {
      guard hard > specification.memoryMB else {
        throw TaskFailure(.driver, "task memory requirements exceed driver hard limit of \(hard) MB")
      }
      limit = min(hard, 1 << 40) << 20
    }
    // `memory_max = -1` means that there is no hard limit.
    if limit < 0 {
      host.add("MemoryReservation", reserved)
    } else {
      host.add("Memory", max(limit, reserved))
      // No swap, so that a task always runs at the speed of RAM.
      host.add("MemorySwap", max(limit, reserved))
      if limit > reserved { host.add("MemoryReservation", reserved) }
    }
    if settings.hasSwappiness { host.object["MemorySwappiness"] = 0 }
    // Only tasks of the `podman` driver have these keys. `add` skips a 0, which keeps the values set above.
    host.add("MemoryReservation", config.numbers["memory_reservation"] ?? 0)
    host.add("MemorySwap", config.numbers["memory_swap"] ?? 0)
    host.add("MemorySwappiness", config.numbers["memory_swappiness"] ?? 0)
    let processes = config.numbers["pids_limit"] ?? 0
    if settings.processLimit > 0, processes > settings.processLimit {
      throw TaskFailure(
        .driver, "pids_limit cannot be greater than nomad plugin config pids_limit: \(settings.processLimit)")
    }
    host.object["PidsLimit"] = .integer([processes, settings.processLimit].first { $0 > 0 } ?? -1)
    if config.flags.contains("cpu_hard_limit") {
      guard let limit = cpuLimit else { throw TaskFailure(.driver, "invalid value for cpu_cfs_period") }
      host.add("CpuPeriod", limit.period)
      host.add("CpuQuota", limit.quota)
    }
    var limits: [JSONValue] = []
    for (name, text) in config.limits { limits.append(try Self.limit(name, text)) }
    host.add("Ulimits", limits)
  }

  /// The CFS period and quota for `cpu_hard_limit`, in microseconds; nil if the period is invalid. The kernel accepts
  /// neither number below a millisecond, so a small share gets a longer period.
  var cpuLimit: (period: Int64, quota: Int64)? {
    let given = config.numbers["cpu_cfs_period"] ?? 0
    guard (0...1_000_000).contains(given) else { return nil }
    let period = given == 0 ? 100_000 : max(given, 1000)
    let share = min(Double(max(1, specification.cpu)) / Double(max(1, settings.cpuTotal)), 1)
    let quota = Int64(share * Double(period)) * settings.coreCount
    guard quota < 1000 else { return (period, quota) }
    let longer = 1000 / (share * Double(settings.coreCount))
    return (max(period, Int64(min(longer.rounded(), 1_000_000))), 1000)
  }

  /// The cores in `cpuset_cpus` that the task may use: neither reserved for others nor outside its own `cores`.
  private func cores() throws(TaskFailure) -> [UInt16] {
    guard let text = config.texts["cpuset_cpus"], !text.isEmpty else { return specification.cores }
    guard let wanted = [UInt16](coreList: text) else {
      throw TaskFailure(.driver, "cpuset_cpus is \(text.quoted), which is no list of cores; write it like \"0-2,5\"")
    }
    let usable = specification.cores.isEmpty ? Array(0..<UInt16(clamping: settings.coreCount)) : specification.cores
    let cores = usable.filter(wanted.contains)
    guard !cores.isEmpty else {
      throw TaskFailure(
        .driver, "cpuset_cpus names none of the cores that this task may use here, which are \(usable.coreList)",
        isFinal: false)
    }
    return cores
  }

  /// `soft:hard`, or one number for both.
  private static func limit(_ name: String, _ text: String) throws(TaskFailure) -> JSONValue {
    let prefix = "failed to parse ulimit configuration: Malformed"
    guard !text.isEmpty else {
      throw TaskFailure(.driver, "\(prefix) ulimit specification \(name): \"\", cannot be empty")
    }
    let parts = text.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
    guard let soft = Int64(parts[0]) else { throw TaskFailure(.driver, "\(prefix) soft ulimit \(name): \(text)") }
    guard let hard = parts.count > 1 ? Int64(parts[1]) : soft else {
      throw TaskFailure(.driver, "\(prefix) hard ulimit \(name): \(text)")
    }
    return ["Hard": .integer(hard), "Name": .string(name), "Soft": .integer(soft)]
  }

  // MARK: Other settings

  private func addOtherSettings(to host: inout SparseJSONObject) throws(TaskFailure) {
    host.add("NetworkMode", networkMode)
    if let clientResolver, specification.privateAddress != nil, !isPodman {
      // Docker's own name server, at 127.0.0.11, forwards to this one from the container's address.
      host.add("Dns", ResolverSettings(file: String(decoding: clientResolver.bytes, as: UTF8.self)).servers)
    }
    if !hasResolver {
      // Invalid addresses are skipped, as in Nomad: see the case `dns-server-bad` in
      // Tests/Client/Runner/Corpus/docker.jsonl.
      host.add("Dns", config.dnsServers.filter { IPAddress($0) != nil })
      host.add("DnsSearch", config.dnsSearches)
      host.add("DnsOptions", config.dnsOptions)
    }
    if groupNetwork == nil {
      // Podman 4.3.1 would write `host-gateway` literally into /etc/hosts, in the place of the address.
      if isOldPodman, let entry = config.extraHosts.first(where: { $0.hasSuffix(":host-gateway") }) {
        throw TaskFailure(.driver, "extra_hosts has \(entry.quoted), which needs Podman 5; give the host's address")
      }
      host.add("ExtraHosts", config.extraHosts)
    }
    host.add("GroupAdd", config.groups)
    host.add("Sysctls", sysctls)
    host.add("StorageOpt", config.storageOptions)
    host.add("ShmSize", config.numbers["shm_size"] ?? 0)
    host.add("OomScoreAdj", config.numbers["oom_score_adj"] ?? 0)
    host.add("ReadonlyRootfs", config.flags.contains("readonly_rootfs"))
    host.add("Init", config.flags.contains("init"))
    host.add("Runtime", config.texts["runtime"])
    host.add("CgroupnsMode", config.texts["cgroupns"])
    host.object["LogConfig"] = logConfig
  }

  /// The size of each of the engine's two log files. If the agent and its standby logger are both down or fall behind,
  /// only output that the engine has kept can still be copied. So by default the engine keeps about as much as the
  /// task's `logs` block, and at most 100 MB.
  private var logMegabytes: Int {
    guard settings.collectsLogs(of: specification) else { return 2 }
    return min(50, max(10, min(specification.logFiles, 100) * min(specification.logFileMB, 100) / 2))
  }

  /// Whether the job's `max-size` is too small to be used. Podman 4.3.1 and 5.8.2 keep no rotated file, and a burst of
  /// output can fill a small one twice before the agent reads it.
  var raisesLogSize: Bool {
    guard engine.logWriter == .monitor, settings.collectsLogs(of: specification),
      let text = config.logOptions["max-size"],
      let size = ByteSize.parse(text.lowercased(), kilo: 1024)
    else { return false }
    return size > 0 && size < 10 << 20
  }

  /// Whether the job's `compress` option is overridden, because `EngineLogFiles` cannot read compressed files.
  var dropsLogCompression: Bool {
    settings.collectsLogs(of: specification) && config.logOptions["compress"] == "true"
      && ["", "json-file"].contains(config.logType ?? "")
  }

  private var logConfig: JSONValue {
    let isDefault = config.logType == nil && config.logOptions.isEmpty
    var type = isDefault ? settings.logType : config.logType ?? ""
    let isCollected = settings.collectsLogs(of: specification)
    var options = config.logOptions
    if isDefault { options = settings.logOptions ?? ["max-file": "2", "max-size": "\(logMegabytes)m"] }
    if raisesLogSize { options["max-size"] = "\(logMegabytes)m" }
    if dropsLogCompression { options["compress"] = "false" }
    // Prefer the driver `local` if the agent can read its files, because `json-file` replaces invalid UTF-8. Through
    // the API, `json-file` is better: Docker 20.10.24 drops the newline after a `local` line of 16 KB or more.
    if isDefault, settings.logOptions == nil, isCollected, canAccessDockerStore, engine.logWriter == .daemon {
      type = "local"
      options["compress"] = "false"
    }
    // Without a second file, Docker truncates the first, even if it has not been read yet.
    if isCollected, type == "json-file", options["max-size"] != nil, options["max-file"] == nil {
      options["max-file"] = "2"
    }
    if dropsLogTag(for: type) { options["tag"] = nil }
    return ["Type": .string(type), "Config": .object(SparseJSONObject.object(options))]
  }
}

/// A JSON object that omits empty values.
struct SparseJSONObject {
  var object = JSONObject()

  static func object(_ map: NameMap<String>) -> JSONObject {
    JSONObject(members: map.map { .init(name: $0.name, value: .string($0.value)) })
  }

  mutating func add(_ name: String, _ text: String?) {
    if let text, !text.isEmpty { object[name] = .string(text) }
  }

  mutating func add(_ name: String, _ list: [String]) {
    if !list.isEmpty { object[name] = .array(list.map { .string($0) }) }
  }

  mutating func add(_ name: String, _ list: [JSONValue]) {
    if !list.isEmpty { object[name] = .array(list) }
  }

  mutating func add(_ name: String, _ flag: Bool) {
    if flag { object[name] = true }
  }

  mutating func add(_ name: String, _ number: Int64) {
    if number != 0 { object[name] = .integer(number) }
  }

  mutating func add(_ name: String, _ map: NameMap<String>) { add(name, Self.object(map)) }

  mutating func add(_ name: String, _ members: JSONObject) {
    if !members.members.isEmpty { object[name] = .object(members) }
  }
}
