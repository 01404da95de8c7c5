import Base

/// `plugin "DRIVER" { config { ... } }`: options of the drivers that are built in. They are kept under the names that
/// `client.options` has for them.
extension Settings {
  /// A key of a plugin by its dotted path, such as `docker.volumes.enabled`.
  private typealias PluginKey = (path: String, value: ConfigurationValue)

  private static let pluginDepthMax = 8
  private static let socketOption = "docker.endpoint"

  /// Throws for a key that a built-in driver does not have.
  mutating func merge(plugin item: Block.Item) throws(ConfigurationError) {
    let block = try Self.pluginBlock(item.value)
    if let name = item.labels.first?.text { return try merge(plugin: name, item.value) }
    // JSON has no labels: there the names are keys.
    for named in block.items { try merge(plugin: named.key, named.value) }
  }

  private mutating func merge(plugin label: String, _ body: ConfigurationValue) throws(ConfigurationError) {
    let name = DriverOption.pluginName(for: label)
    if case .list(let bodies) = body.kind {
      for body in bodies { try merge(plugin: name, body) }
      return
    }
    let items = try Self.pluginBlock(body).items
    for item in items where item.key != "config" {
      ignore("\(item.key) of plugin \(name.quoted)", at: item.place, "only the keys inside config { } count")
    }
    // `podman` is short for `nomad-driver-podman`.
    let prefix = name == "podman" ? "nomad-driver-" : ""
    let configs = items.filter { $0.key == "config" }
    let options = try readOptions(Self.flattened(configs, below: name), prefix: prefix)
    if name == "usb", options.isEmpty {
      warn(at: body.place, "plugin \(label.quoted) offers no device; set included_vendor_ids in its config { }")
    }
    // An empty `config` replaces `client.options`, but not an earlier block.
    let isEmpty = configs.allSatisfy { $0.value.asBlock?.items.isEmpty == true }
    guard !configs.isEmpty, !isEmpty || plugins[prefix + name] == nil else { return }
    plugins[prefix + name, default: PluginBlocks(at: body.place)].add(options, at: body.place)
  }

  /// Turns the keys of one block into options, and notes the sockets and the secret files that they name.
  private mutating func readOptions(_ keys: [PluginKey], prefix: String) throws(ConfigurationError)
    -> [ConfiguredValue.Pair]
  {
    var options: [ConfiguredValue.Pair] = []
    var sockets: [String: [String]] = [:]
    for key in keys {
      let path = prefix + key.path
      if DriverOption.unusedKeyFiles.contains(path), let file = key.value.scalarText { unusedKeyFiles.append(file) }
      guard let definition = try implementedOption(path, at: key.value.place) else { continue }
      let value = try Self.joiningList(key.value, at: path)
      if definition.isBoolean, value.scalarText?.optionFlag == nil {
        throw ConfigurationError(Self.notBoolean("\(key.path) is \(value.errorDescription)"), at: value.place)
      }
      let name = definition.names[0].hasSuffix("*") ? path : definition.names[0]
      if name == Self.socketOption, let socket = value.scalarText { sockets[path, default: []].append(socket) }
      options.append(ConfiguredValue.Pair(key: name, text: value.scalarText ?? "", place: value.place))
    }
    // `checkDriverOptions` has a more helpful error for several sockets.
    try ConfiguredValue.refuseConflicts(among: options.filter { $0.key != Self.socketOption })
    engineSockets.merge(sockets) { _, later in later }
    return options
  }

  /// The definition of a plugin's key; nil, with a warning, if the key has no effect.
  private mutating func implementedOption(_ path: String, at place: ConfigurationLocation) throws(ConfigurationError)
    -> DriverOption?
  {
    let plugin = String(path.prefix { $0 != "." })
    let key = String(path.dropFirst(plugin.count + 1))
    let subject = "\(key) of plugin \(plugin.quoted)"
    let definitions = DriverOption.all.filter { $0.pluginPath?.hasPrefix(plugin + ".") == true }
    guard !definitions.isEmpty else {
      let hint = Self.hint(forDriver: String(plugin.trimmingPrefix("nomad-driver-")))
      ignore(subject, at: place, "nomadd does not have this plugin\(hint)")
      return nil
    }
    guard let definition = definitions.first(where: { DriverOption.matches(path, $0.pluginPath ?? "") }) else {
      let keys = definitions.compactMap(\.pluginPath).map { String($0.dropFirst(plugin.count + 1)) }
      let remedy = Spelling.nearest(to: key, among: keys).map { "did you mean \($0)?" }
      throw ConfigurationError(
        "unknown key \(key.quoted) in plugin \(plugin.quoted): \(remedy ?? "remove it, or correct its spelling")",
        at: place, unknownKey: path)
    }
    if definition.isImplemented { return definition }
    ignore(subject, at: place, "nomadd does not use this setting")
    return nil
  }

  private static func pluginBlock(_ value: ConfigurationValue) throws(ConfigurationError) -> Block {
    if let block = value.asBlock { return block }
    throw ConfigurationError("plugin must be a block with a quoted name before the {", at: value.place)
  }

  /// The keys in nested blocks. Blocks named `config` are left out of the paths.
  private static func flattened(_ items: [Block.Item], below path: String, depth: Int = 0) -> [PluginKey] {
    guard depth < pluginDepthMax else { return [] }
    return items.flatMap { item -> [PluginKey] in
      let inner = path.isEmpty ? item.key : "\(path).\(item.key)"
      guard let block = item.value.asBlock else { return [(inner, item.value)] }
      return flattened(block.items, below: item.key == "config" ? path : inner, depth: depth + 1)
    }
  }

  /// An option holds a list as a text with commas. Other values stay as they are.
  private static func joiningList(_ value: ConfigurationValue, at path: String) throws(ConfigurationError)
    -> ConfigurationValue
  {
    guard case .list = value.kind,
      case .list(let entries) = try ConfiguredValue(value, kind: .replacedList, path: path).content
    else { return value }
    return ConfigurationValue(.text(entries.map(\.text).joined(separator: ",")), at: value.place)
  }
}
