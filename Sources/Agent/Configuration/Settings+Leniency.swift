import Base

/// What Nomad 1.11.3 tolerates in a file. Real files rely on it, above all generated ones.
extension Settings {
  /// The blocks in and below which Nomad skips unknown keys and takes repeated ones.
  private static let lenientBlocks = [
    "limits", "ui", "consul", "vault", "server.search", "server.default_scheduler_config", "client.artifact",
    "client.template", "client.drain_on_shutdown", "client.host_volume", "client.host_network",
  ]

  /// Throws the error about a key of the block at `path`, or makes it a warning if Nomad would start.
  mutating func refuseUnlessLenient(_ error: ConfigurationError, in path: String) throws(ConfigurationError) {
    guard Self.lenientBlocks.contains(where: { (path + ".").hasPrefix($0 + ".") }) else { throw error }
    warn(error.description)
  }
}

extension ConfigurationValue {
  /// The value in the form that the setting at `path` reads; nil if it only spells out that nothing is set.
  func normalized(for setting: Setting, at path: String) -> ConfigurationValue? {
    let convertsTypes = path.hasPrefix("consul.") || path.hasPrefix("vault.")
    switch (setting.kind, kind) {
    case (.duration, .text("")), (.port, .number("0")), (.appendedList, .list([])): return nil
    case (.block, .list([])), (.map, .list([])), (.unchecked, .list([])): return nil
    case (.block, .list), (.map, .list): return asBlock.map { ConfigurationValue(.block($0), at: place) } ?? self
    case (.duration, .text(let text)) where setting.name == "retry_interval":
      return GoDuration.parse(text) == .zero ? nil : self
    case (.integer, .number(let text)) where ["retry_max", "log_rotate_max_files"].contains(setting.name):
      return Int(text) ?? 1 <= 0 ? nil : self
    case (_, .list(let entries)) where setting.name == "retry_join":
      return ConfigurationValue(.list(entries.filter { $0.kind != .text("") }), at: place)
    case (.overridableBoolean, .text("")) where convertsTypes: return nil
    case (.replacedList, .text) where convertsTypes: return ConfigurationValue(.list([self]), at: place)
    default: return self
    }
  }
}
