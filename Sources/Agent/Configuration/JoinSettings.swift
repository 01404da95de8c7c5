import Base
import Cloud
import Region

/// How an agent discovers the servers of its cluster.
public struct JoinSettings: Hashable, Sendable {
  /// Like `retry`, but a new server that is not among them exits if none answers at once.
  public var start: [JoinEntry] = []
  /// Joined in the background until one answers.
  public var retry: [JoinEntry] = []
  /// Time between two attempts.
  public var retryInterval = JoinLoop.Configuration().retryInterval
  /// Attempts after the first; 0 retries forever.
  public var retryMax = 0
}

/// The default ports, which are easily mixed up.
enum DefaultPort: UInt16 {
  case http = 4646
  case rpc, gossip

  var name: String { self == .gossip ? "gossip" : "\(self)".uppercased() }
}

extension Settings {
  /// Warns about endpoints that use another service's default port. This is not an error, because the other host may
  /// use custom ports.
  mutating func warnAboutPorts(of endpoints: [HostAndPort], wanted: DefaultPort) {
    for endpoint in endpoints {
      guard let usual = DefaultPort(rawValue: endpoint.port), usual != wanted else { continue }
      warn(
        "\(endpoint) is usually a server's \(usual.name) port, but "
          + (wanted == .rpc ? "clients need" : "joining needs")
          + " its \(wanted.name) port; did you mean \(HostAndPort(endpoint.host, port: wanted.rawValue))?",
        code: wanted == .rpc ? .general : .wrongJoinPort)
    }
  }
}

extension JoinSettings {
  /// The entries of both lists, of which only one may be set.
  public var entries: [JoinEntry] { start + retry }

  /// The entries that ask a cloud.
  public var cloudQueries: [CloudQuery] { entries.compactMap(\.cloudQuery) }

  var warnings: [String] { cloudQueries.compactMap(\.warning) }

  var endpoints: [HostAndPort] {
    entries.compactMap { if case .endpoint(let endpoint) = $0 { endpoint } else { nil } }
  }

  /// The limit on a join list, because every join attempt connects to each entry.
  static let entriesMax = 1000

  /// A server that `bootstrapsAlone` needs every entry, because it founds a cluster if it overlooks one.
  init(server settings: inout Settings, serfPort: UInt16, bootstrapsAlone: Bool) throws(ConfigurationError) {
    let block = "server.server_join"
    for key in ["retry_join", "start_join", "retry_max", "retry_interval"] {
      guard let place = settings.place("server.\(key)"),
        let blockPlace = settings.list("\(block).retry_join").first?.place
          ?? (key == "start_join" ? settings.list("\(block).start_join").first?.place : nil)
      else { continue }
      // Options override files, whether the files use `server_join` or the legacy keys.
      if case .option = blockPlace { continue }
      throw ConfigurationError(
        "server_join and \(key) cannot both be defined; prefer setting the server_join stanza at \(blockPlace) "
          + "and remove this \(key)", at: place)
    }
    let retry = settings.list("\(block).retry_join")
    let start = settings.list("\(block).start_join") + settings.list("server.start_join")
    let chosen = retry.isEmpty ? settings.list("server.retry_join") : retry
    try self.init(
      &settings, start: start, retry: chosen, paths: [block, "server"], defaultPort: serfPort,
      needsAll: bootstrapsAlone)
    if let start = settings.list("\(block).start_join").first, !retry.isEmpty {
      throw ConfigurationError(
        "retry_join and start_join cannot both be defined; keep retry_join, which also waits for servers that "
          + "start later",
        at: start.place)
    }
  }

  init(client settings: inout Settings) throws(ConfigurationError) {
    let block = "client.server_join"
    if let start = settings.list("\(block).start_join").first {
      settings.ignore("\(block).start_join", at: start.place, "it is only for servers; use retry_join")
    }
    let retry = settings.list("\(block).retry_join")
    try self.init(
      &settings, start: [], retry: retry, paths: [block], defaultPort: AgentConfiguration.defaultRPCPort,
      needsAll: false)
  }

  private init(
    _ settings: inout Settings, start: [ConfiguredValue.Element], retry: [ConfiguredValue.Element], paths: [String],
    defaultPort: UInt16, needsAll: Bool
  ) throws(ConfigurationError) {
    self.start = try Self.parse(start, "start_join", defaultPort, needsAll: needsAll, &settings)
    self.retry = try Self.parse(retry, "retry_join", defaultPort, needsAll: needsAll, &settings)
    retryMax = paths.compactMap { settings.integer("\($0).retry_max") }.first ?? retryMax
    for path in paths {
      guard let interval = settings.duration("\(path).retry_interval") else { continue }
      guard interval > .zero else {
        throw settings.invalidSetting(
          "retry_interval is zero, which would retry in a tight loop; use \"1s\" or more", "\(path).retry_interval")
      }
      retryInterval = interval
      break
    }
  }

  /// An unusable entry gets a warning. It is an error only with `needsAll`, or if no other is left.
  private static func parse(
    _ elements: [ConfiguredValue.Element], _ key: String, _ defaultPort: UInt16, needsAll: Bool,
    _ settings: inout Settings
  ) throws(ConfigurationError) -> [JoinEntry] {
    if elements.count > entriesMax, let last = elements.last {
      throw ConfigurationError(
        "\(key) has \(elements.count) entries; use at most \(entriesMax); one reachable address is enough",
        at: last.place)
    }
    var entries: [JoinEntry] = []
    var unusable: [(reason: String, place: ConfigurationLocation)] = []
    for element in elements {
      do { entries.append(try JoinEntry(element.text, defaultPort: defaultPort)) } catch {
        unusable.append((error.description, element.place))
      }
    }
    if let (reason, place) = unusable.first, needsAll || entries.isEmpty {
      // The location already names the option, so the key would only repeat it.
      if case .option = place { throw ConfigurationError(reason, at: place) }
      throw ConfigurationError("\(key): \(reason)", at: place)
    }
    for (reason, place) in unusable { settings.ignore("an entry of \(key)", at: place, reason) }
    return entries
  }
}
