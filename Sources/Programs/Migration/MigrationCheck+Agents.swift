import Base
import Configuration
import Daemon
import Workload

/// An agent's configuration, without the keys that would stop it.
struct CheckedAgent {
  var subject: String
  @Shared var configuration: AgentConfiguration
  /// Where the last block of each plugin is.
  var plugins: [String: ConfigurationLocation] = [:]
}

/// Checks whether nomadd would start with an agent's settings.
extension MigrationCheck {
  private static let host = HostFacts(
    hostName: "host", interfaces: [InterfaceAddress(name: "eth0", address: .v4(0x0A00_0001), hasDefaultRoute: true)],
    dataDirectory: "/data")
  private static let addressTemplate: TextSearch = #"\{\{.*\}\}"#
  /// A value that a tool or a person still has to fill in, such as `"RETRY_JOIN"`.
  private static let blank: TextSearch = #"unfilled\d+x|^[A-Z]+[_-][A-Z_-]+\b"#
  /// What is tried in the place of such a value, in order, before its key is removed.
  private static let standIns: [ConfigurationValue.Kind] = [.boolean(true), .text("/unknown")]

  /// Reports everything that would stop the agent, by removing one cause after the other. Returns its warnings.
  mutating func checkAgent(_ subject: String, _ given: [Block]) -> [ConfigurationWarning] {
    var documents = given.map { withoutAddressTemplates($0) }
    var untried: [ConfigurationLocation: ArraySlice<ConfigurationValue.Kind>] = [:]
    while true {
      do {
        return try addAgent(subject, documents)
      } catch {
        let failure = error as? ConfigurationError ?? ConfigurationError("\(error)")
        let mended = removingCause(of: failure, from: documents, of: subject, untried: &untried)
        guard mended != documents else { return [] }
        documents = mended
      }
    }
  }

  /// Throws what would stop the agent's start.
  private mutating func addAgent(_ subject: String, _ documents: [Block]) throws -> [ConfigurationWarning] {
    let (configuration, warnings, plugins) = try AgentConfiguration.resolve(documents, on: Self.host)
    if configuration.isClient { _ = try configuration.driverSettings() }
    agents.append(CheckedAgent(subject: subject, configuration: configuration, plugins: plugins))
    checkJoining(subject, configuration, warnings)
    return warnings
  }

  /// Reports a failure and removes its key. A value that is not filled in yet is no fault, and gets the next of its
  /// `untried` stand-ins.
  private mutating func removingCause(
    of failure: ConfigurationError, from documents: [Block], of subject: String,
    untried: inout [ConfigurationLocation: ArraySlice<ConfigurationValue.Kind>]
  ) -> [Block] {
    var isBlank = false
    let mended = documents.map { document in
      document.rewriting { item in
        guard item.isCause(of: failure) else { return item.value.kind }
        if untried[item.place] == nil, item.texts.contains(where: Self.isBlank) {
          untried[item.place] = Self.standIns[...]
        }
        isBlank = untried[item.place] != nil
        // Without a place, a later error could not be traced to a wrong stand-in.
        if failure.place != nil, let standIn = untried[item.place]?.popFirst() { return standIn }
        if Placeholders.occur(in: item.key) {
          let place = Self.name(of: item.place) ?? subject
          report.add(.unchecked, place, "A template chooses this key; check the rendered file")
        }
        return nil
      }
    }
    if !isBlank {
      let isKeyFromTemplate = failure.unknownKey.map(Placeholders.occur) ?? false
      report.add(isKeyFromTemplate ? .unchecked : .blocks, Self.name(of: failure.place) ?? subject, failure.message)
    }
    return mended
  }

  /// Nomad can elect a leader in spite of a wrong join address, so such a mistake may never have shown.
  private mutating func checkJoining(
    _ subject: String, _ configuration: AgentConfiguration, _ warnings: [ConfigurationWarning]
  ) {
    for warning in warnings where warning.code == .wrongJoinPort {
      report.add(.needsLine, subject, "\(warning.text) Correct or remove it, or a new cluster may get no leader:")
    }
    let region = configuration.server.region
    guard region.bootstrapExpect == 1, region.join.hasEntries else { return }
    report.add(
      .differs, subject,
      "Even with bootstrap_expect = 1, a new server tries its join addresses before it leads; remove stale ones")
  }

  /// Without a server's or a client's settings, jobs are checked against the defaults.
  mutating func assumeMissingAgents() {
    var assumed = AgentConfiguration()
    assumed.agent.api.isServer = !agents.contains(where: \.configuration.isServer)
    assumed.agent.api.isClient = !agents.contains(where: \.configuration.isClient)
    guard !jobs.isEmpty else { return }
    for (role, isMissing) in [("servers", assumed.isServer), ("clients", assumed.isClient)] where isMissing {
      report.add(.unchecked, role, "No configuration was read, so defaults are assumed; add its folder, or --address")
    }
    agents.append(CheckedAgent(subject: "the configuration", configuration: assumed))
  }

  /// A place for the report. Positions mean nothing in the settings of a running agent.
  static func name(of place: ConfigurationLocation?) -> String? {
    guard case .file(let path, let line, _) = place else { return nil }
    return path.contains("://") ? path : "\(path):\(line)"
  }

  /// An entry such as `provider=vsphere host=...` is judged by its provider, whatever follows.
  private static func isBlank(_ text: String) -> Bool { blank.matches(String(text.prefix { $0 != " " })) }

  /// The agent's interfaces are unknown, so a valid template is taken to find an address.
  private mutating func withoutAddressTemplates(_ document: Block) -> Block {
    document.rewriting { item in
      guard case .text(let text) = item.value.kind, Self.addressTemplate.matches(text), text.contains("Get") else {
        return item.value.kind
      }
      do throws(ConfigurationError) { _ = try Self.host.evaluate(text) } catch {
        if !Placeholders.occur(in: text) { report.add(.blocks, Self.name(of: item.place) ?? item.key, error.message) }
      }
      return .text(Self.addressTemplate.replacing(in: text) { _ in "host" })
    }
  }

  /// Reports a warning about a key. The others, such as that about a single server, say nothing about the move.
  mutating func note(_ warning: ConfigurationWarning, of subject: String) {
    guard warning.code == .setting else { return }
    // A path or an address that begins with a blank may have the right form once that is filled in.
    if let value = warning.value, let blank = Self.blank.all(in: value).first?[0], value.hasPrefix(blank) { return }
    report.add(.differs, warning.place?.description ?? subject, warning.textWithoutPlace)
  }
}
