import Base

/// The `plugin` blocks of one built-in driver, with each value under its name in `client.options`.
struct PluginBlocks: Sendable {
  /// The values of the last block.
  private(set) var last: [ConfiguredValue.Pair] = []
  /// The values of earlier blocks that no later block sets.
  private(set) var earlier: [ConfiguredValue.Pair] = []
  /// The location of the last block.
  private(set) var place: ConfigurationLocation

  init(at place: ConfigurationLocation) { self.place = place }

  mutating func add(_ values: [ConfiguredValue.Pair], at place: ConfigurationLocation) {
    let keys = Set(values.map(\.key))
    earlier = (earlier + last).filter { !keys.contains($0.key) }
    last = values
    self.place = place
  }
}

/// Nomad 1.11.3 configures a driver from its last `plugin` block alone, and ignores earlier blocks and
/// `client.options`. A grant in those places must therefore not take effect, while a restriction that the last block
/// does not replace still applies.
extension Settings {
  /// Combines the `plugin` blocks with `client.options`, and stores the result there. Call this after the last file.
  mutating func resolvePlugins(developmentMode: Bool) throws(ConfigurationError) {
    guard !plugins.isEmpty else { return }
    var resolved: [ConfiguredValue.Pair] = []
    let sorted = plugins.sorted { $0.key < $1.key }.map(\.value)
    for blocks in sorted {
      for value in blocks.earlier where takesEffect(value, missingFromBlockAt: blocks.place) {
        resolved.append(value)
      }
      resolved += blocks.last
    }
    if case .map(let options)? = self["client.options"]?.content {
      let inBlocks = resolved
      for option in options where takesEffect(option, beside: inBlocks) { resolved.append(option) }
    }
    // A block also replaces the default of development mode, which enables the driver.
    let rawExec = "driver.raw_exec.enable"
    if developmentMode, let place = plugins["raw_exec"]?.place, !resolved.contains(where: { $0.key == rawExec }) {
      warn(at: place, "raw_exec is disabled, because its plugin block lacks enabled = true")
      resolved.append(ConfiguredValue.Pair(key: rawExec, text: "false", place: place))
    }
    remove("client.options")
    for pair in resolved {
      let value = ConfigurationValue(.text(pair.text), at: pair.place)
      let item = Block.Item(key: pair.key, place: pair.place, value: value)
      try merge("client.options", .block(Block(items: [item])), from: pair.place)
    }
  }

  /// Whether an entry of `client.options` takes effect.
  private mutating func takesEffect(_ option: ConfiguredValue.Pair, beside inBlocks: [ConfiguredValue.Pair]) -> Bool {
    guard let definition = DriverOption.named(option.key), let path = definition.pluginPath else { return true }
    guard let blockValue = inBlocks.last(where: { $0.key == option.key || $0.key == definition.names[0] }) else {
      guard let blocks = plugins[String(path.prefix { $0 != "." })] else { return true }
      return takesEffect(option, missingFromBlockAt: blocks.place)
    }
    // An entry that repeats the block's value is redundant.
    if definition.isBoolean ? option.text.optionFlag == blockValue.text.optionFlag : option.text == blockValue.text {
      return false
    }
    ignore("\(option.key) in client.options", at: option.place, "\(path) at \(blockValue.place) replaces it")
    return false
  }

  /// Whether a value takes effect although the last block of its plugin does not set it.
  private mutating func takesEffect(_ value: ConfiguredValue.Pair, missingFromBlockAt place: ConfigurationLocation)
    -> Bool
  {
    guard let definition = DriverOption.named(value.key), let path = definition.pluginPath else { return true }
    let reason = "the plugin's last block, at \(place), does not set it; move it there, or remove it"
    switch definition.effect {
    case .other: return true
    case .grant where definition.isBoolean && value.text.optionFlag != true: return true
    case .grant, .allowlist:
      if value.key == "docker.auth.config" { unusedKeyFiles.append(value.text) }
      ignore(path, at: value.place, reason)
      return false
    }
  }
}
