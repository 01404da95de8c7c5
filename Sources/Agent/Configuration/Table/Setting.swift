import JSON

/// One row of the table of settings: its key, its type, where it goes, and what it is for.
///
/// The default is what that place holds in a new `AgentConfiguration`. From the rows follow the keys that a block
/// accepts, conversion and checks, `GET /v1/agent/self`, the changes that a reload reports, and
/// `docs/reference/settings.md`.
struct Setting: Sendable {
  typealias Place<Value> = any WritableKeyPath<AgentConfiguration, Value> & Sendable

  /// What nomadd does with a key.
  enum Use: Sendable {
    case honoured
    /// Read and checked, but without effect, for a reason that a warning gives.
    case withoutEffect(String)
    /// No effect, and none is expected: no warning.
    case silent
    /// No effect, with a warning.
    case ignored
    /// A protection that nomadd cannot give: an agent does not start if the value asks for it.
    case refused(reason: String, when: Demand)
  }

  /// The values with which a key asks for a protection.
  enum Demand: Sendable {
    case always
    case equals(Bool)
    /// Any text but these.
    case except([String])
    /// A block with a label other than this.
    case labelExcept(String)
    /// A content security policy that withholds from the web page one of the agent's own resources.
    case stricterPagePolicy

    func isMade(by item: Block.Item) -> Bool {
      switch self {
      case .always: true
      case .equals(let flag): item.value.flag != !flag
      case .except(let texts): !texts.contains(item.value.scalarText ?? "")
      // JSON has no labels: there the names are keys.
      case .labelExcept(let label):
        (item.labels.first.map { [$0.text] } ?? item.value.asBlock?.items.map(\.key) ?? []).contains { $0 != label }
      case .stricterPagePolicy: item.value.asBlock?.items.contains(where: Self.excludesOwnOrigin) ?? false
      }
    }

    /// The page's own policy has `'self'` for these four directives, and `'none'` for all others.
    private static func excludesOwnOrigin(_ directive: Block.Item) -> Bool {
      guard ["connect_src", "img_src", "script_src", "style_src"].contains(directive.key.lowercased()) else {
        return false
      }
      var sources = [directive.value]
      if case .list(let values) = directive.value.kind { sources = values }
      return !sources.isEmpty && !sources.contains { ["'self'", "*"].contains($0.scalarText ?? "") }
    }
  }

  var name: String
  var kind = SettingBlock.Kind.unchecked
  var use = Use.honoured
  /// The type, as the reference page names it.
  var typeName = ""
  var help = ""
  /// The name in `/v1/agent/self`, if it is not the key in Go's spelling.
  var answerName: String?
  /// The value never appears in an answer.
  var isSecret = false
  /// Checks what was given for the path and puts it in its place.
  var store: (@Sendable (Settings, _ path: String, inout AgentConfiguration) throws(ConfigurationError) -> Void)?
  /// The value in effect.
  var value: (@Sendable (AgentConfiguration) -> JSONValue)?

  init(_ name: String, use: Use) {
    self.name = name
    self.use = use
  }

  /// A key of Nomad that protects something which nomadd cannot protect. `reason` completes "nomadd ...".
  init(_ name: String, refused when: Demand, _ reason: String) {
    self.init(name, use: .refused(reason: reason, when: when))
  }

  /// A setting that goes to one place.
  init<Value>(_ name: String, _ type: SettingType<Value>, _ place: Place<Value>, _ help: String) {
    self.init(name, type, help)
    store = { settings, path, configuration throws(ConfigurationError) in
      if let value = try type.value(at: path, in: settings) { configuration[keyPath: place] = value }
    }
    value = { type.show($0[keyPath: place]) }
  }

  /// The same for a place that is `nil` unless the setting is given.
  init<Value>(_ name: String, _ type: SettingType<Value>, optional place: Place<Value?>, _ help: String) {
    self.init(name, type, help)
    store = { settings, path, configuration throws(ConfigurationError) in
      if let value = try type.value(at: path, in: settings) { configuration[keyPath: place] = value }
    }
    value = { $0[keyPath: place].map(type.show) ?? type.absent }
  }

  /// A setting that a function reads together with others; `result` finds what became of it.
  init<Value>(
    _ name: String, _ type: SettingType<Value>, result: any KeyPath<AgentConfiguration, Value> & Sendable,
    _ help: String
  ) {
    self.init(name, type, help)
    value = { type.show($0[keyPath: result]) }
  }

  /// A setting that is checked, and has no place of its own.
  init<Value>(_ name: String, _ type: SettingType<Value>, _ help: String) {
    self.name = name
    self.help = help
    kind = type.kind
    typeName = type.name
    store = { settings, path, _ throws(ConfigurationError) in _ = try type.value(at: path, in: settings) }
  }

  /// A block.
  init(_ name: String, _ block: SettingBlock, _ help: String) {
    self.name = name
    self.help = help
    kind = .block(block)
  }

  /// Any number of blocks with a name each, which a function reads.
  init(
    _ name: String, each block: SettingBlock, _ help: String,
    value: @escaping @Sendable (AgentConfiguration) -> JSONValue
  ) {
    self.name = name
    self.help = help
    self.value = value
    kind = .labelled(block)
  }

  /// Gives the name that Nomad has for the setting in `/v1/agent/self`.
  func shown(as name: String) -> Setting {
    var result = self
    result.answerName = name
    return result
  }

  func withoutEffect(_ reason: String) -> Setting {
    var result = self
    result.use = .withoutEffect(reason)
    return result
  }

  var secret: Setting {
    var result = self
    result.isSecret = true
    return result
  }
}

extension SettingBlock {
  /// Every setting in and below this block by its path, in the order of the table.
  func settings(below prefix: String = "") -> [(path: String, setting: Setting)] {
    keys.flatMap { setting -> [(path: String, setting: Setting)] in
      guard case .block(let block) = setting.kind else { return [(prefix + setting.name, setting)] }
      return block.settings(below: prefix + setting.name + ".")
    }
  }

  /// Puts everything that was given for this block in its place.
  func store(_ given: Settings, in configuration: inout AgentConfiguration, below prefix: String = "")
    throws(ConfigurationError)
  {
    guard condition?(configuration) ?? true else { return }
    for setting in keys {
      if case .block(let block) = setting.kind {
        try block.store(given, in: &configuration, below: prefix + setting.name + ".")
      }
      try setting.store?(given, prefix + setting.name, &configuration)
    }
  }
}
