import Base

/// Checks the drivers' options, once those of the `plugin` blocks have joined `client.options`.
extension Settings {
  private static let builtInDrivers = ["docker", "podman", "exec", "raw_exec"]
  private static let unsupportedDrivers = ["exec2", "java", "qemu"]
  private static let listsOfDrivers = ["driver.denylist", "driver.allowlist", "user.checked_drivers"]
  private static let listsWithoutPatterns = [
    "env.denylist", "user.denylist", "driver.denylist", "user.checked_drivers",
  ]

  /// Warns about options that have no effect, and throws for those that cannot be enforced.
  mutating func checkDriverOptions(_ options: [KeyValue]) throws(ConfigurationError) {
    for option in options {
      let definition = DriverOption.named(option.key)
      if let definition { try refuseSecondAllowlist(option, definition, among: options) }
      if definition?.isBoolean == true, option.value.optionFlag == nil {
        throw invalidOption(Self.notBoolean("\(option.key) in client.options is \(option.value.quoted)"))
      }
      try refusePlainNetworkModes(in: option)
      if DriverOption.unusedKeyFiles.contains(option.key) { unusedKeyFiles.append(option.value) }
      if definition?.isImplemented != true {
        let hint = Self.hint(definition == nil ? DriverOption.misspelt(as: option.key) : nil)
        ignore("\(option.key.quoted) in client.options", "nomadd does not use this setting\(hint)")
      }
      if let definition { warnAboutEntries(of: option, named: definition.names[0]) }
    }
    try refuseSeveralEngines()
  }

  /// Two denylists can be combined safely, but combining two allowlists would widen each of them.
  private func refuseSecondAllowlist(_ option: KeyValue, _ definition: DriverOption, among options: [KeyValue])
    throws(ConfigurationError)
  {
    let name = definition.names[0]
    guard definition.isImplemented, name.hasSuffix(".allowlist"), name != option.key,
      options.contains(where: { $0.key == name && $0.value != option.value })
    else { return }
    let other = definition.pluginPath.map { "\(name) (\($0) in a plugin block)" } ?? name
    throw invalidOption("\(option.key) is an older name of \(other), and they differ; keep one of them")
  }

  private func refusePlainNetworkModes(in option: KeyValue) throws(ConfigurationError) {
    guard option.key.hasSuffix(".allowed_modes.network"),
      let mode = option.value.split(separator: ",").first(where: { !$0.contains(":") && !$0.contains("*") })
    else { return }
    throw invalidOption(
      "allowed_modes.network only adds modes such as \"container:vpn\", so \(String(mode).quoted) would restrict "
        + "nothing; remove it, and set enabled_network_modes in the namespaces")
  }

  /// Picking one of the sockets could move tasks from a rootless engine to an engine that runs as root.
  private func refuseSeveralEngines() throws(ConfigurationError) {
    guard Set(engineSockets.values.joined()).count > 1 else { return }
    throw invalidOption(
      "there are different sockets in \(engineSockets.keys.sorted().joined(separator: " and ")), but nomadd has one "
        + "engine for all containers; keep one of them")
  }

  /// An entry that matches nothing leaves unrestricted what it was meant for. `name` is the option's current name.
  private mutating func warnAboutEntries(of option: KeyValue, named name: String) {
    let entries = option.value.split { $0 == "," || $0.isWhitespace }.map(String.init)
    if Self.listsWithoutPatterns.contains(name), option.value.contains("*") {
      warn("\(option.key) takes no patterns, so \"*\" matches nothing; list the names")
    }
    if Self.listsOfDrivers.contains(name) {
      let reason = "nomadd has only \(Self.builtInDrivers.joined(separator: ", "))"
      for driver in entries where !(Self.builtInDrivers + Self.unsupportedDrivers).contains(driver) {
        ignore("\(driver.quoted) in \(option.key)", reason + Self.hint(forDriver: driver))
      }
    }
    if name == "fingerprint.denylist" {
      let ofHost = entries.filter { !$0.hasPrefix("env_") }.joined(separator: ", ")
      if !ofHost.isEmpty { ignore("\(ofHost) in \(option.key)", "nomadd always fingerprints the host") }
    }
  }

  // MARK: Wording

  private func invalidOption(_ message: String) -> ConfigurationError { invalidSetting(message, "client.options") }

  private static func hint(_ suggestion: String?) -> String { suggestion.map { "; did you mean \($0)?" } ?? "" }

  /// The end of a sentence that suggests a built-in driver; empty if `name` is no misspelling of one.
  static func hint(forDriver name: String) -> String {
    // Short names of other drivers, such as `lxc` and `ecs`, resemble `exec` but are not typos.
    guard name.count > 3, !unsupportedDrivers.contains(name) else { return "" }
    return hint(Spelling.nearest(to: name, among: builtInDrivers))
  }

  /// An invalid boolean is an error: reading it as false would drop a protection like `disable_log_collection = "yes"`.
  static func notBoolean(_ finding: String) -> String {
    finding + ", which is neither true nor false; use one of them"
  }
}

extension DriverOption {
  /// The other options are only recognised, and so have no help text.
  var isImplemented: Bool { help != nil }
}
