import Base

/// `plugin "DRIVER" { config { ... } }`: options of the drivers that are built in. They are kept under the names that
/// `client.options` has for them.
extension Settings {
  /// Throws for a key that a built-in driver does not have.
  mutating func merge(plugin item: Block.Item) throws(ConfigurationError) {
    guard let block = item.value.asBlock else {
      throw ConfigurationError("plugin must be a block with a quoted name before the {", at: item.value.place)
    }
    if let name = item.labels.first?.text { return try merge(plugin: name, item.value) }
    // JSON has no labels: there the names are keys.
    for named in block.items { try merge(plugin: named.key, named.value) }
  }

  private mutating func merge(plugin name: String, _ body: ConfigurationValue) throws(ConfigurationError) {
    if case .list(let bodies) = body.kind {
      for body in bodies { try merge(plugin: name, body) }
      return
    }
    guard let block = body.asBlock else {
      throw ConfigurationError("plugin must be a block with a quoted name before the {", at: body.place)
    }
    // Accept `podman` as an alias of the plugin name `nomad-driver-podman`.
    let prefix = name == "podman" ? "nomad-driver-" : ""
    var options: [(path: String, value: ConfigurationValue)] = []
    for item in block.items where item.key != "config" {
      warn("ignored: \(item.key) of plugin \(name.quoted) (\(item.place)): only the keys inside config { } count")
    }
    Self.collect(Block(items: block.items.filter { $0.key == "config" }), name, depth: 0, into: &options)
    var values: [ConfiguredValue.Pair] = []
    var sockets: [String: [String]] = [:]
    for (given, var value) in options {
      let path = prefix + given
      if DriverOption.unusedKeyFiles.contains(path), let file = value.scalarText { unusedKeyFiles.append(file) }
      guard let option = try supportedOption(path, at: value.place) else { continue }
      if case .list = value.kind,
        case .list(let list) = try ConfiguredValue(value, kind: .replacedList, path: path).content
      {
        value = ConfigurationValue(.text(list.map(\.text).joined(separator: ",")), at: value.place)
      }
      if option.isBoolean, value.scalarText?.optionFlag == nil {
        throw ConfigurationError(Self.notBoolean("\(given) is \(value.errorDescription)"), at: value.place)
      }
      let key = option.names[0].hasSuffix("*") ? path : option.names[0]
      if key == "docker.endpoint", let socket = value.scalarText { sockets[path, default: []].append(socket) }
      values.append(ConfiguredValue.Pair(key: key, text: value.scalarText ?? "", place: value.place))
    }
    // `checkDriverOptions` has a more helpful error for several sockets.
    try ConfiguredValue.refuseConflicts(among: values.filter { $0.key != "docker.endpoint" })
    engineSockets.merge(sockets) { _, later in later }
    // An empty `config` replaces `client.options`, but not an earlier block.
    let isFirstConfig = plugins[prefix + name] == nil && block.items.contains { $0.key == "config" }
    if isFirstConfig || block.items.contains(where: { $0.key == "config" && $0.value.asBlock?.items.isEmpty != true }) {
      plugins[prefix + name, default: PluginBlocks(at: body.place)].add(values, at: body.place)
    }
  }

  /// The definition of a plugin's key; nil, with a warning, if the key has no effect.
  private mutating func supportedOption(_ path: String, at place: ConfigurationLocation) throws(ConfigurationError)
    -> DriverOption?
  {
    let plugin = String(path.prefix { $0 != "." })
    let key = String(path.dropFirst(plugin.count + 1))
    let rows = DriverOption.all.filter { $0.pluginPath?.hasPrefix(plugin + ".") == true }
    guard !rows.isEmpty else {
      let hint = Self.hint(Self.driver(misspeltAs: String(plugin.trimmingPrefix("nomad-driver-"))))
      warn("ignored: \(key) of plugin \(plugin.quoted) (\(place)): nomadd does not have this plugin\(hint)")
      return nil
    }
    let option = rows.first { DriverOption.matches(path, $0.pluginPath ?? "") }
    guard option != nil else {
      let keys = rows.compactMap { $0.pluginPath.map { String($0.dropFirst(plugin.count + 1)) } }
      let remedy = Spelling.nearest(to: key, among: keys).map { "did you mean \($0)?" }
      throw ConfigurationError(
        "unknown key \(key.quoted) in plugin \(plugin.quoted): \(remedy ?? "remove it, or correct its spelling")",
        at: place)
    }
    // Only the options that nomadd implements have a help text.
    if option?.help != nil { return option }
    warn("ignored: \(key) of plugin \(plugin.quoted) (\(place)): nomadd does not use this setting")
    return nil
  }

  /// Warns about `client.options` that have no effect, and throws for those that cannot be enforced.
  mutating func checkDriverOptions(_ options: [KeyValue]) throws(ConfigurationError) {
    for option in options {
      let definition = DriverOption.named(option.key)
      // Two denylists can be combined safely, but combining two allowlists would widen each of them.
      if let definition, definition.help != nil, case let name = definition.names[0], name.hasSuffix(".allowlist"),
        name != option.key,
        options.contains(where: { $0.key == name && $0.value != option.value })
      {
        let other = definition.pluginPath.map { "\(name) (\($0) in a plugin block)" } ?? name
        throw invalidSetting(
          "\(option.key) is an older name of \(other), and they differ; keep one of them", "client.options")
      }
      if definition?.isBoolean == true, option.value.optionFlag == nil {
        throw invalidSetting(
          Self.notBoolean("\(option.key) in client.options is \(option.value.quoted)"), "client.options")
      }
      if option.key.hasSuffix(".allowed_modes.network"),
        let mode = option.value.split(separator: ",").first(where: { !$0.contains(":") && !$0.contains("*") })
      {
        throw invalidSetting(
          "allowed_modes.network only adds modes such as \"container:vpn\", so \(String(mode).quoted) would restrict "
            + "nothing; remove it, and set enabled_network_modes in the namespaces", "client.options")
      }
      if DriverOption.unusedKeyFiles.contains(option.key) { unusedKeyFiles.append(option.value) }
      if definition?.help == nil {
        let hint = Self.hint(definition == nil ? DriverOption.misspelt(as: option.key) : nil)
        warn("ignored: \(option.key.quoted) in client.options: nomadd does not use this setting\(hint)")
      }
      if ["env.denylist", "user.denylist", "driver.denylist", "user.checked_drivers"].contains(
        definition?.names.first ?? ""),
        option.value.contains("*")
      {
        warn("\(option.key) takes no patterns, so \"*\" matches nothing; list the names")
      }
      if ["driver.denylist", "driver.allowlist", "user.checked_drivers"].contains(definition?.names.first ?? "") {
        checkDriverNames(in: option)
      }
      guard definition?.names.first == "fingerprint.denylist" else { continue }
      let names = option.value.split { $0 == "," || $0.isWhitespace }.filter { !$0.hasPrefix("env_") }
      if !names.isEmpty {
        warn("ignored: \(names.joined(separator: ", ")) in \(option.key): nomadd always fingerprints the host")
      }
    }
    // Picking one of the sockets could move tasks from a rootless engine to an engine that runs as root.
    if Set(engineSockets.values.joined()).count > 1 {
      throw invalidSetting(
        "there are different sockets in \(engineSockets.keys.sorted().joined(separator: " and ")), but nomadd has one "
          + "engine for all containers; keep one of them", "client.options")
    }
  }

  private static func hint(_ suggestion: String?) -> String { suggestion.map { "; did you mean \($0)?" } ?? "" }

  private static let builtInDrivers = ["docker", "podman", "exec", "raw_exec"]
  private static let unsupportedDrivers = ["exec2", "java", "qemu"]

  private static func driver(misspeltAs name: String) -> String? {
    // Short names of other drivers, such as `lxc` and `ecs`, resemble `exec` but are not typos.
    guard name.count > 3, !unsupportedDrivers.contains(name) else { return nil }
    return Spelling.nearest(to: name, among: builtInDrivers)
  }

  /// Warns about unknown driver names, because a typo leaves the intended driver unrestricted.
  private mutating func checkDriverNames(in option: KeyValue) {
    let builtIn = Self.builtInDrivers
    let names = option.value.split { $0 == "," || $0.isWhitespace }.map(String.init)
    for name in names where !(builtIn + Self.unsupportedDrivers).contains(name) {
      let hint = Self.hint(Self.driver(misspeltAs: name))
      warn("ignored: \(name.quoted) in \(option.key): nomadd has only \(builtIn.joined(separator: ", "))\(hint)")
    }
  }

  /// An invalid boolean is an error: reading it as false would drop a protection like `disable_log_collection = "yes"`.
  private static func notBoolean(_ finding: String) -> String {
    finding + ", which is neither true nor false; use one of them"
  }

  /// Flattens a block into dotted paths and their values. The `config` level is left out of the paths.
  private static func collect(
    _ block: Block, _ path: String, depth: Int, into options: inout [(path: String, value: ConfigurationValue)]
  ) {
    guard depth < 8 else { return }
    for item in block.items {
      let inner = item.key == "config" ? path : path.isEmpty ? item.key : "\(path).\(item.key)"
      if let block = item.value.asBlock {
        collect(block, inner, depth: depth + 1, into: &options)
      } else {
        options.append((item.key == "config" ? "\(path).config" : inner, item.value))
      }
    }
  }
}

extension String {
  /// The value of a boolean driver option, in Go's spellings; nil for other text.
  var optionFlag: Bool? {
    switch lowercased() {
    case "1", "t", "true": true
    case "0", "f", "false": false
    default: nil
    }
  }
}

extension ConfigurationValue {
  /// Nil unless the value reads as true or false.
  package var flag: Bool? {
    guard case .boolean(let flag)? = try? ConfiguredValue(self, kind: .overridableBoolean, path: "").content else {
      return nil
    }
    return flag
  }

  /// The value as a block. A list of blocks is merged into one, because tools that write JSON often wrap blocks in
  /// lists.
  package var asBlock: Block? {
    if case .block(let block) = kind { return block }
    guard case .list(let values) = kind else { return nil }
    let blocks = values.compactMap(\.asBlock)
    return blocks.isEmpty || blocks.count < values.count ? nil : Block(items: blocks.flatMap(\.items))
  }
}
