import Base

extension AgentConfiguration {
  /// Checks merged settings and fills in defaults. Warnings for the operator go to `settings.warnings`.
  init(
    _ settings: inout Settings, host: HostFacts, developmentMode: Bool, loadedFiles: [String]
  ) throws(ConfigurationError) {
    let isServer = settings.boolean("server.enabled") ?? false
    let isClient = settings.boolean("client.enabled") ?? false
    try Self.checkModes(&settings, isServer: isServer, isClient: isClient)
    try settings.refuseUnsupported()

    region = try settings.label("region", default: "global")
    datacenter = try settings.label("datacenter", default: "dc1")
    if datacenter.contains("*") {
      throw ConfigurationError(
        "datacenter is \(datacenter.quoted), but its name cannot contain \"*\"; choose another name",
        at: settings.place("datacenter"))
    }
    name = try settings.label("name", default: host.hostName)
    self.developmentMode = developmentMode
    self.loadedFiles = loadedFiles

    dataDirectory = try settings.directory("data_dir")
    for path in ["plugin_dir", "client.alloc_dir"] { _ = try settings.directory(path) }
    let hasOwnDirectories =
      (!isServer || settings.text("server.data_dir") != nil) && (!isClient || settings.text("client.state_dir") != nil)
    if dataDirectory == nil, !developmentMode, !hasOwnDirectories {
      guard let directory = host.dataDirectory else {
        throw ConfigurationError(
          "this user has no home directory for the agent's state; set data_dir or --data-dir to an absolute path")
      }
      dataDirectory = directory
    }

    var addresses = AddressResolution(host: host, developmentMode: developmentMode, isServer: isServer)
    (bind, advertise) = try addresses.resolve(&settings)
    awaitsAddress = addresses.awaitsAddress
    log = try LogSettings(settings)
    settings.warnAboutUnusedSettings()
    leaveOnInterrupt = settings.boolean("leave_on_interrupt") ?? false
    leaveOnTerminate = settings.boolean("leave_on_terminate") ?? false
    enableDebug = settings.boolean("enable_debug") ?? false
    httpResponseHeaders = settings.pairs("http_api_response_headers")
    httpHosts = settings.list("http_api_hosts").map(\.text)
    operatorToken = settings.text("operator_token") ?? ""
    trustedNetworks = []
    for element in settings.list("trusted_networks") {
      guard let network = IPNetwork(element.text) else {
        throw ConfigurationError(
          "trusted_networks has \(element.text.quoted), which is not a network; write it like \"10.0.0.0/24\"",
          at: element.place)
      }
      trustedNetworks.append(network)
    }
    autopilot = AutopilotSettings(settings)
    limits = try LimitSettings(settings)
    telemetry = try TelemetrySettings(settings)
    server =
      isServer
      ? try ServerSettings(
        &settings, dataDirectory: dataDirectory, region: region, serfPort: bind.serf.port,
        developmentMode: developmentMode)
      : nil
    client =
      isClient
      ? try ClientSettings(&settings, dataDirectory: dataDirectory, isServer: isServer)
      : nil
  }

  private static func checkModes(
    _ settings: inout Settings, isServer: Bool, isClient: Bool
  ) throws(ConfigurationError) {
    guard isServer || isClient else {
      throw ConfigurationError(
        "Must specify either server, client or dev mode for the agent: set enabled = true in the server or client "
          + "block, or use --server, --client or --dev")
    }
    if !isServer, let expect = settings.integer("server.bootstrap_expect"), expect > 0,
      let place = settings.place("server.bootstrap_expect")
    {
      if case .option = place {
        throw ConfigurationError(
          "Bootstrap requires server mode to be enabled: add --server, or remove --bootstrap-expect", at: place)
      }
      settings.warn("\(place): bootstrap_expect has no effect because server mode is not enabled")
    }
  }
}

extension Settings {
  /// Longest region, datacenter or agent name. Name and region share one gossip packet.
  static let maximumNameBytes = 128

  func refused(_ message: String, _ path: String) -> ConfigurationError {
    ConfigurationError(message, at: place(path))
  }

  /// Reads a name that other agents see.
  fileprivate func label(_ path: String, default value: String) throws(ConfigurationError) -> String {
    let label = text(path) ?? value
    guard !label.isEmpty else {
      throw refused("\(path) is empty, and this machine has no host name to use instead; set \(path)", path)
    }
    guard label.unicodeScalars.allSatisfy({ $0.value >= 32 && $0.value != 127 }) else {
      throw refused("\(path) contains invalid characters: \(label.quoted); remove control characters", path)
    }
    guard label.utf8.count <= Self.maximumNameBytes else {
      throw refused("\(path) has \(label.utf8.count) bytes; use at most \(Self.maximumNameBytes)", path)
    }
    return label
  }

  func directory(_ path: String) throws(ConfigurationError) -> String? {
    guard let text = text(path) else { return nil }
    guard text.hasPrefix("/"), !text.contains("\0") else {
      let option = (path.split(separator: ".").last ?? "").map { $0 == "_" ? "-" : String($0) }.joined()
      throw refused(
        "\(option) must be given as an absolute path: got \(text); start it with \"/\"", path)
    }
    return text.count > 1 && text.hasSuffix("/") ? String(text.dropLast()) : text
  }

  func pairs(_ path: String) -> [KeyValue] {
    map(path).map { KeyValue(key: $0.key, value: $0.text) }
  }

  /// Refuses what would be unsafe to ignore: an operator who asks for protection must not run without it.
  fileprivate func refuseUnsupported() throws(ConfigurationError) {
    for path in ["tls.http", "tls.rpc"] where boolean(path) == true {
      throw refused(
        "\(path) = true asks for TLS, which nomadd does not support yet; remove it to run without TLS", path)
    }
    if boolean("acl.enabled") == true {
      throw refused(
        "acl.enabled = true asks for access control lists, which nomadd does not support; remove it to run "
          + "without them",
        "acl.enabled")
    }
  }
}

extension Settings {
  /// Warns about settings that are read and checked but not used.
  fileprivate mutating func warnAboutUnusedSettings() {
    for key in ["disable_upgrade_migration", "enable_custom_upgrades"] {
      warnWithoutEffect("autopilot.\(key)", "it is only stored, for Nomad Enterprise servers")
    }
    warnWithoutEffect("telemetry.statsd_address", "metrics are only available at /v1/metrics")
    for key in ["in_memory_collection_interval", "in_memory_retention_period"] {
      warnWithoutEffect("telemetry.\(key)", "/v1/metrics always shows current values")
    }
  }
}

extension LogSettings {
  fileprivate init(_ settings: Settings) throws(ConfigurationError) {
    levelText = settings.text("log_level") ?? "INFO"
    switch levelText.uppercased() {
    case "TRACE": level = .trace
    case "DEBUG": level = .debug
    case "INFO": level = .info
    case "WARN": level = .warn
    case "ERROR": level = .error
    case "OFF": level = nil
    default:
      throw settings.refused(
        "Invalid log level: \(levelText). Valid log levels are: [TRACE DEBUG INFO WARN ERROR OFF]", "log_level")
    }
    json = settings.boolean("log_json") ?? false
    file = settings.text("log_file")
    rotateBytes = settings.integer("log_rotate_bytes") ?? 0
    rotateInterval = settings.duration("log_rotate_duration") ?? .hours(24)
    rotateFiles = settings.integer("log_rotate_max_files") ?? 0
  }
}

extension AutopilotSettings {
  fileprivate init(_ settings: Settings) {
    self.init()
    cleanupDeadServers = settings.boolean("autopilot.cleanup_dead_servers") ?? cleanupDeadServers
    lastContactThreshold = settings.duration("autopilot.last_contact_threshold") ?? lastContactThreshold
    maxTrailingLogs = settings.integer("autopilot.max_trailing_logs") ?? maxTrailingLogs
    minQuorum = settings.integer("autopilot.min_quorum") ?? minQuorum
    serverStabilizationTime = settings.duration("autopilot.server_stabilization_time") ?? serverStabilizationTime
    enableRedundancyZones = settings.boolean("autopilot.enable_redundancy_zones") ?? enableRedundancyZones
    disableUpgradeMigration = settings.boolean("autopilot.disable_upgrade_migration") ?? disableUpgradeMigration
    enableCustomUpgrades = settings.boolean("autopilot.enable_custom_upgrades") ?? enableCustomUpgrades
  }
}

extension LimitSettings {
  /// Of one client's connections, 20 are reserved for calls that do not stream, so a smaller limit would starve those.
  static let rpcConnectionsPerClientMin = 26

  fileprivate init(_ settings: Settings) throws(ConfigurationError) {
    self.init()
    httpsHandshakeTimeout = settings.duration("limits.https_handshake_timeout") ?? httpsHandshakeTimeout
    httpConnectionsPerClientMax = settings.integer("limits.http_max_conns_per_client") ?? httpConnectionsPerClientMax
    rpcHandshakeTimeout = settings.duration("limits.rpc_handshake_timeout") ?? rpcHandshakeTimeout
    rpcConnectionsPerClientMax = settings.integer("limits.rpc_max_conns_per_client") ?? rpcConnectionsPerClientMax
    guard rpcConnectionsPerClientMax == 0 || rpcConnectionsPerClientMax >= Self.rpcConnectionsPerClientMin else {
      throw settings.refused(
        "rpc_max_conns_per_client must be > 25; found: \(rpcConnectionsPerClientMax); raise it, or use 0 for no limit",
        "limits.rpc_max_conns_per_client")
    }
    func checked(_ key: String, _ value: Int?, _ range: ClosedRange<Int>, _ words: String) throws(ConfigurationError)
      -> Int?
    {
      guard let value, !range.contains(value) else { return value }
      throw settings.refused("limits.\(key) must be \(words)", "limits." + key)
    }
    func count(_ key: String, from least: Int) throws(ConfigurationError) -> Int? {
      try checked(key, settings.integer("limits." + key), least...50_000, "between \(least) and 50000")
    }
    func size(_ key: String, upTo most: Int, _ words: String) throws(ConfigurationError) -> Int? {
      try checked(key, try settings.size("limits." + key).map { Int($0) }, 1024...most, "between 1KiB and " + words)
    }
    streamsMax = try count("max_streams", from: 1) ?? streamsMax
    streamsPerClientMax = try count("max_streams_per_client", from: 0) ?? streamsPerClientMax
    // A body must fit into an RPC, and a snapshot into Raft's.
    httpBodyBytesMax = try size("http_max_body_size", upTo: 48 << 20, "48MiB") ?? httpBodyBytesMax
    snapshotBytesMax = try size("max_snapshot_size", upTo: 8 << 30, "8GiB") ?? snapshotBytesMax
  }
}

extension TelemetrySettings {
  /// The usual port of a statsd daemon.
  static let defaultStatsdPort: UInt16 = 8125

  fileprivate init(_ settings: Settings) throws(ConfigurationError) {
    self.init()
    collectionInterval = settings.duration("telemetry.collection_interval") ?? collectionInterval
    prometheusMetrics = settings.boolean("telemetry.prometheus_metrics") ?? false
    disableHostname = settings.boolean("telemetry.disable_hostname") ?? false
    useNodeName = settings.boolean("telemetry.use_node_name") ?? false
    publishNodeMetrics = settings.boolean("telemetry.publish_node_metrics") ?? false
    publishAllocationMetrics = settings.boolean("telemetry.publish_allocation_metrics") ?? false
    disableDispatchedJobSummaryMetrics = settings.boolean("telemetry.disable_dispatched_job_summary_metrics") ?? false
    filterDefault = settings.boolean("telemetry.filter_default") ?? true
    retentionInterval = settings.duration("telemetry.in_memory_collection_interval") ?? retentionInterval
    retentionPeriod = settings.duration("telemetry.in_memory_retention_period") ?? retentionPeriod
    for rule in settings.list("telemetry.prefix_filter") {
      guard rule.text.hasPrefix("+") || rule.text.hasPrefix("-") else {
        throw ConfigurationError(
          "Filter rule must begin with either '+' or '-': \(rule.text.quoted); add one as a prefix", at: rule.place)
      }
      prefixFilter.append(rule.text)
    }
    if let text = settings.text("telemetry.statsd_address") {
      do {
        statsdAddress = try HostAndPort(text, defaultPort: Self.defaultStatsdPort)
      } catch {
        throw settings.refused("telemetry.statsd_address: \(error)", "telemetry.statsd_address")
      }
    }
  }
}
