import Base
import Configuration
import Daemon

/// A parsed configuration file.
struct SettingsFile {
  var file: RepositoryFile
  /// One document for each way through a template's conditions.
  var variants: [Block]

  /// Whether this is an agent's main file, and not one that agents share.
  var hasRole: Bool {
    variants.flatMap(\.items).contains { item in
      ["client", "server"].contains(item.key)
        && item.value.asBlock?.items.contains { $0.key == "enabled" && $0.value.flag != false } == true
    }
  }
}

/// An agent's configuration, without the keys that would stop it.
struct CheckedAgent {
  var subject: String
  var configuration: AgentConfiguration
  /// Where the last block of each plugin is.
  var plugins: [String: ConfigurationLocation] = [:]
}

extension MigrationCheck {
  private static let host = HostFacts(
    hostName: "host", interfaces: [InterfaceAddress(name: "eth0", address: .v4(0x0A00_0001), hasDefaultRoute: true)],
    dataDirectory: "/data")
  private static let product: TextSearch = "(?i)nomad|consul|vault"
  /// Programs that have `consul` and `vault` blocks of their own.
  private static let companion: TextSearch = "consul.template|vault.agent|envconsul|autoscaler"
  private static let addressTemplate: TextSearch = #"\{\{.*\}\}"#
  /// A value that a tool or a person still has to fill in, such as `"RETRY_JOIN"`.
  private static let blank: TextSearch = #"unfilled\d+x|^[A-Z]+[_-][A-Z_-]+\b"#
  /// A warning about the form of such a value.
  private static let aboutBlank: TextSearch = #" is "(unfilled\d+x|[A-Z]+[_-][A-Z_-]+\b)"#
  private static let position: TextSearch = #"^(\S+:\d+:\d+): | \((\S+:\d+:\d+)\)"#

  mutating func readSettings(_ file: RepositoryFile) {
    let outlines = TemplateOutline.all(of: file, placeholders)
    let nearPath = (file.folders.suffix(2) + [file.name]).joined(separator: "/")
    let owner = Self.product.all(in: nearPath).last?[0].lowercased()
    var found = SettingsFile(file: file, variants: [])
    for outline in outlines {
      do {
        let document = try Block(parsing: Array(outline.text.utf8), path: file.path)
        found.variants.append(outline.text == file.text ? document : document.mergingRepeats)
      } catch {
        guard file.kind == .agent || owner == "nomad" && file.path.contains(".hcl") else { continue }
        report.add(.unchecked, file.path, "Cannot be read; check the file that the agent gets: \(error)")
      }
    }
    guard let first = found.variants.first else { return }
    // Consul and Vault have many of the same keys, but none of these blocks.
    let isDistinct = first.items.contains {
      ["client", "server", "plugin", "keyring", "consul", "vault"].contains($0.key) && $0.value.asBlock != nil
    }
    let share = AgentConfiguration.shareOfKnownKeys(in: first)
    let isPart = owner == "nomad" ? share > 0.6 : share == 1 && owner == nil || share > 0.75 && isDistinct
    guard found.hasRole ? share > 0.5 : isPart && !Self.companion.matches(file.path) else { return }
    settingsFiles.append(found)
    for outline in outlines { reportOmissions(of: outline, in: file) }
  }

  /// Each file with a role is one agent. Any other file belongs to the agents that are nearest: in the same script,
  /// or else in the folder tree.
  mutating func checkSettingsFiles() {
    let mains = settingsFiles.filter(\.hasRole)
    var groups = mains.map { [$0] }
    for part in settingsFiles where !part.hasRole {
      let nearness = mains.map { main in
        zip(main.file.folders + [main.file.name], part.file.folders + [part.file.name]).prefix { $0 == $1 }.count
      }
      let hasBlocks = part.variants[0].items.contains { $0.value.asBlock != nil }
      // Far from any agent, a file with a few plain keys such as `datacenter` rather holds a job's variables.
      guard hasBlocks || nearness.contains(where: { $0 + 2 >= part.file.folders.count }) else { continue }
      if groups.isEmpty { groups = [[]] }
      for index in groups.indices where mains.isEmpty || nearness[index] == nearness.max() {
        groups[index].append(part)
      }
    }
    for group in groups {
      let files = group.sorted { $0.file.name < $1.file.name }
      for variant in 0..<(files.map(\.variants.count).max() ?? 0) {
        let documents = files.map { $0.variants[min(variant, $0.variants.count - 1)] }
        let hasRole = SettingsFile(file: group[0].file, variants: documents).hasRole
        for warning in checkAgent(group[0].file.path, documents + (hasRole ? [] : [Self.bothRoles])) {
          note(warning, of: group[0].file.path)
        }
      }
      for each in files { report.add(.works, each.file.path, "Agent configuration") }
    }
  }

  /// Reports everything that would stop the agent, by removing one cause after the other. Returns its warnings.
  mutating func checkAgent(_ subject: String, _ given: [Block]) -> [String] {
    var documents = given.map { withoutAddressTemplates($0) }
    var guesses: [ConfigurationLocation: [ConfigurationValue.Kind]] = [:]
    while true {
      let failure: ConfigurationError
      do {
        let (configuration, warnings, plugins) = try AgentConfiguration.resolve(documents, on: Self.host)
        if configuration.isClient { _ = try configuration.driverSettings() }
        agents.append(CheckedAgent(subject: subject, configuration: configuration, plugins: plugins))
        checkJoining(subject, configuration, warnings)
        return warnings
      } catch {
        failure = error as? ConfigurationError ?? ConfigurationError("\(error)")
      }
      var isGuess = false
      let changed = documents.map { document in
        document.rewriting { item in
          guard item.isCause(of: failure) else { return item.value.kind }
          if guesses[item.place] == nil, item.texts.contains(where: { Self.isUnknown($0) }) {
            guesses[item.place] = [.text("/unknown"), .boolean(true)]
          }
          isGuess = guesses[item.place] != nil
          // Without a place, a later error could not be traced to a wrong guess.
          let guess = failure.place == nil ? nil : guesses[item.place]?.popLast()
          if guess == nil, Placeholders.occur(in: item.key) {
            let place = Self.name(of: item.place) ?? subject
            report.add(.unchecked, place, "A template chooses this key; check the rendered file")
          }
          return guess
        }
      }
      let isKeyUnknown = failure.message.hasPrefix("unknown key") && Placeholders.occur(in: failure.message)
      let verdict: MigrationReport.Verdict = isKeyUnknown ? .unchecked : .blocks
      if !isGuess { report.add(verdict, Self.name(of: failure.place) ?? subject, failure.message) }
      guard changed != documents else { return [] }
      documents = changed
    }
  }

  /// Nomad can elect a leader in spite of a wrong join address, so such a mistake may never have shown.
  private mutating func checkJoining(_ subject: String, _ configuration: AgentConfiguration, _ warnings: [String]) {
    for warning in warnings where warning.contains("joining needs") {
      report.add(.needsLine, subject, "\(warning) Correct or remove it, or a new cluster may get no leader:")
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
  private static func isUnknown(_ text: String) -> Bool { blank.matches(String(text.prefix { $0 != " " })) }

  /// For files that leave the role to the command line.
  private static var bothRoles: Block {
    func item(_ key: String, _ kind: ConfigurationValue.Kind) -> Block.Item {
      Block.Item(key: key, place: .developmentMode, value: ConfigurationValue(kind, at: .developmentMode))
    }
    return Block(items: ["server", "client"].map { item($0, .block(Block(items: [item("enabled", .boolean(true))]))) })
  }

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
  private mutating func note(_ warning: String, of subject: String) {
    let place = Self.position.all(in: warning).first.map { $0[1] + $0[2] }
    guard place != nil || warning.hasPrefix("ignored"), !Self.aboutBlank.matches(warning) else { return }
    report.add(.differs, place ?? subject, Self.position.replacing(in: warning) { _ in "" })
  }
}

extension Block {
  /// Replaces the value of every item at any depth, or removes the item for nil.
  fileprivate func rewriting(_ change: (Item) -> ConfigurationValue.Kind?) -> Block {
    func rewritten(_ kind: ConfigurationValue.Kind) -> ConfigurationValue.Kind {
      switch kind {
      case .block(let inner): .block(inner.rewriting(change))
      case .list(let values): .list(values.map { ConfigurationValue(rewritten($0.kind), at: $0.place) })
      case .text, .number, .boolean: kind
      }
    }
    var result = Block()
    for var item in items {
      guard let kind = change(item) else { continue }
      item.value.kind = rewritten(kind)
      result.items.append(item)
    }
    return result
  }

  /// An outline takes conditions together that exclude each other, and so may have a key twice.
  fileprivate var mergingRepeats: Block {
    var result = Block()
    let groups = Dictionary(grouping: items) { [$0.key] + $0.labels.map(\.text) }
    for var item in items {
      guard let group = groups[[item.key] + item.labels.map(\.text)], group[0].place == item.place else { continue }
      if case .block = item.value.kind {
        item.value.kind = .block(Block(items: group.flatMap { $0.value.asBlock?.items ?? [] }).mergingRepeats)
      }
      result.items.append(item)
    }
    return result
  }
}

extension Block.Item {
  private var values: [ConfigurationValue] { if case .list(let list) = value.kind { [value] + list } else { [value] } }

  fileprivate var texts: [String] {
    [key] + values.compactMap { if case .text(let text) = $0.kind { text } else { nil } }
  }

  /// The drivers' errors have no place, but quote the value.
  fileprivate func isCause(of error: ConfigurationError) -> Bool {
    guard let found = error.place else { return texts.dropFirst().contains { error.message.contains($0.quoted) } }
    return ([place] + labels.map(\.place) + values.map(\.place)).contains(found)
  }
}
