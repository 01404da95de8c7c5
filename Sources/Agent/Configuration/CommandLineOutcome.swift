import Flags

/// The result of reading the agent's command line.
public enum CommandLineOutcome: Sendable {
  /// Start an agent. `warnings` are sentences for the operator, in order and without a prefix.
  indirect case run(AgentConfiguration, warnings: [String])
  /// Print `text` with a newline and exit: help and version to standard output with status 0, an error of one sentence
  /// to standard error with status 1.
  case printAndExit(text: String, status: Int32)
}

/// Resolves the agent's command line. `arguments` are the words after the program name; a leading `agent` is skipped.
/// Reads the `-config` files through `files`; a reload calls this again with the same arguments. `version` is what
/// `--version` prints. With `redactsErrors`, an error gives only its location, because its text may quote a secret.
public func resolveCommandLine(
  _ arguments: [String], host: HostFacts, version: String, files: some ConfigurationFiles = DiskFiles(),
  redactsErrors: Bool = false
) -> CommandLineOutcome {
  let words = arguments.first == "agent" ? arguments.dropFirst() : arguments[...]
  if words.first == "version" { return .printAndExit(text: version, status: 0) }
  do {
    let flags = try Flags(words, of: .agent)
    if flags.bool("version") { return .printAndExit(text: version, status: 0) }
    var settings = Settings()
    for warning in flags.warnings { settings.warn(warning) }
    let files = try settings.merge(flags, files: files)
    let dataDirectoryInFiles = settings.text("data_dir")
    try settings.merge(options: flags)
    try settings.merge(environment: host.environment)
    let merged = settings
    var configuration = try AgentConfiguration(
      &settings, host: host, developmentMode: flags.bool("dev"), loadedFiles: files)
    // The join addresses are known only now, and much else follows from the address to which they lead.
    if configuration.leavesNetworkOpen, let network = host.findJoinNetwork(configuration, host) {
      var host = host
      host.joinNetwork = network
      settings = merged
      configuration = try AgentConfiguration(
        &settings, host: host, developmentMode: flags.bool("dev"), loadedFiles: files)
    }
    configuration.dataDirectoryInFiles = dataDirectoryInFiles
    configuration.configurationPaths = flags.strings("config")
    configuration.secretFile = flags.ifGiven("secret-file", flags.string)
    for name in Command.agent.options.map(\.name) where !["config", "secret-file"].contains(name) {
      configuration.optionWords += flags.strings(name).map { "--\(name)=\($0)" }
    }
    return .run(configuration, warnings: settings.warnings.map(\.text))
  } catch FlagError.help(let text) {
    return .printAndExit(text: text, status: 0)
  } catch FlagError.misuse(let sentence) {
    return .printAndExit(text: sentence, status: 1)
  } catch let error as ConfigurationError where redactsErrors && error.place != .option("--config") {
    // An error about `--config` is about a missing or unreadable file, and quotes only its path.
    let redacted = ConfigurationError(
      "the configuration is invalid; run `nomadd config validate` on its files to see why", at: error.place)
    return .printAndExit(text: redacted.description, status: 1)
  } catch {
    return .printAndExit(text: "\(error)", status: 1)
  }
}

extension AgentConfiguration {
  /// Whether no setting says which of the host's addresses the agent advertises.
  public var leavesNetworkOpen: Bool { choosesAddress && preferredNetwork == nil && !developmentMode }
}

extension Settings {
  /// Merges development defaults and the `-config` files, in this order; returns the files.
  fileprivate mutating func merge(
    _ flags: Flags, files: some ConfigurationFiles
  ) throws(ConfigurationError) -> [String] {
    if flags.bool("dev") { try mergeDevelopmentDefaults() }
    var loaded: [String] = []
    for path in flags.strings("config") { loaded += try merge(path: path, files: files) }
    return loaded
  }

  /// Merges the options that stand for settings.
  mutating func merge(options flags: Flags) throws(ConfigurationError) {
    if flags.isGiven("encrypt"), flags.string("encrypt").isEmpty {
      throw ConfigurationError(
        "the key is empty, so gossip would not be encrypted; omit the option if that is intended",
        at: .option("--encrypt"))
    }
    // Comes before the per-service options, which override it.
    if flags.isGiven("advertise") { try mergeAdvertise(flags.string("advertise")) }
    for (path, option) in Command.agentSettings { try merge(option, path, flags) }
    // For these switches false is the stricter value, so false must override the files and the environment.
    if flags.isSwitchedOff("vault-enabled") { remove("vault.enabled") }
    let overriding = [
      "vault.tls_skip_verify", "consul.auto_advertise", "consul.server_auto_join", "consul.client_auto_join",
    ]
    for (path, option) in Command.agentSettings where overriding.contains(path) && flags.isSwitchedOff(option.name) {
      try merge(path, .boolean(false), from: .option("--\(option.name)"))
    }
    let servers = flags.strings("servers").flatMap { $0.split(separator: ",").map { String($0).trimmed() } }
    try merge(list: servers.filter { !$0.isEmpty }, "client.servers", from: .option("--servers"))
    for pair in flags.strings("meta") { try mergeMeta(pair) }
    // The join options belong to the server block, or to the client block when server mode is off. They override the
    // files, including the legacy keys.
    let block = boolean("server.enabled") ?? false ? "server.server_join." : "client.server_join."
    for (path, option) in Command.joinSettings { try merge(option, block + path, flags) }
  }

  private mutating func merge(_ option: Option, _ path: String, _ flags: Flags) throws(ConfigurationError) {
    let place = ConfigurationLocation.option("--\(option.name)")
    switch option.kind {
    case .strings: try merge(list: flags.strings(option.name), path, from: place)
    // Switches can only enable a setting; false is ignored.
    case .switch:
      if flags.strings(option.name).contains(where: { Bool(word: $0) == true }) {
        try merge(path, .boolean(true), from: place)
      }
    default: if flags.isGiven(option.name) { try merge(path, .text(flags.string(option.name)), from: place) }
    }
  }

  mutating func merge(
    list texts: [String], _ path: String, from place: ConfigurationLocation
  ) throws(ConfigurationError) {
    if !texts.isEmpty { try merge(path, .list(texts.map { ConfigurationValue(.text($0), at: place) }), from: place) }
  }

  private mutating func mergeDevelopmentDefaults() throws(ConfigurationError) {
    let defaults: KeyValuePairs<String, ConfigurationValue.Kind> = [
      "server.enabled": .boolean(true), "client.enabled": .boolean(true), "server.bootstrap_expect": .number("1"),
      "bind_addr": .text("127.0.0.1"), "log_level": .text("DEBUG"), "enable_debug": .boolean(true),
      "telemetry.prometheus_metrics": .boolean(true), "client.network_interface": .text("lo"),
      "telemetry.publish_node_metrics": .boolean(true), "telemetry.publish_allocation_metrics": .boolean(true),
    ]
    for (path, value) in defaults { try merge(path, value, from: .developmentMode) }
  }

  private mutating func mergeMeta(_ pair: String) throws(ConfigurationError) {
    let option = ConfigurationLocation.option("--meta")
    guard let equals = pair.firstIndex(of: "="), equals > pair.startIndex else {
      throw ConfigurationError("Error parsing Client.Meta value: \(pair); write --meta key=value", at: option)
    }
    let text = ConfigurationValue(.text(String(pair[pair.index(after: equals)...])), at: option)
    let item = Block.Item(key: String(pair[..<equals]), place: option, value: text)
    try merge("client.meta", .block(Block(items: [item])), from: option)
  }

  /// Sets one address for all three services, which therefore cannot have a port.
  private mutating func mergeAdvertise(_ text: String) throws(ConfigurationError) {
    let option = ConfigurationLocation.option("--advertise")
    if !text.contains("{{") {
      do {
        _ = try HostText(text)
      } catch {
        throw ConfigurationError(error.description, at: option)
      }
    }
    for service in ["http", "rpc", "serf"] { try merge("advertise.\(service)", .text(text), from: option) }
  }
}

extension Flags {
  /// Whether the last value that a switch was given is false.
  fileprivate func isSwitchedOff(_ name: String) -> Bool { strings(name).last.flatMap { Bool(word: $0) } == false }
}
