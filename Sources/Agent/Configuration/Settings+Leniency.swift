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
    warn(at: error.place, error.message)
  }

  /// Such a path is not followed, because the service's working directory is the one that has the agent's secrets.
  mutating func warnAboutRelativePath(_ path: String, of subject: String, at place: ConfigurationLocation) {
    ignore(subject, at: place, "its path is \(path.quoted); tasks get it only with an absolute path", value: path)
  }

  /// Takes an address without a scheme for HTTPS, so that no secret is sent in the clear by a guess.
  mutating func completeVaultAddress() throws(ConfigurationError) {
    let path = "vault.address"
    guard let address = text(path), let place = place(path), (try? HostAndPort(address, defaultPort: 443)) != nil
    else { return }
    try merge(path, .text("https://" + address), from: place)
    warn(
      at: place, "\(path) is \(address.quoted), so HTTPS is assumed; begin it with https:// or http://", value: address)
  }

  /// The list `client.servers` without its URLs, which Nomad skips too. They may hold a password, so none is quoted.
  mutating func withoutURLs(_ servers: ConfigurationValue) -> ConfigurationValue {
    guard case .list(let entries) = servers.kind else { return servers }
    let urls = entries.filter { $0.scalarText?.contains("://") == true }
    for url in urls {
      ignore("a URL in client.servers", at: url.place, "write the host and its RPC port, like \"10.0.0.1:4647\"")
    }
    return ConfigurationValue(.list(entries.filter { !urls.contains($0) }), at: servers.place)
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
    case (_, .list(let entries)) where ["retry_join", "start_join"].contains(setting.name):
      return ConfigurationValue(.list(entries.filter { $0.kind != .text("") }), at: place)
    case (.overridableBoolean, .text("")) where convertsTypes: return nil
    case (.replacedList, .text) where convertsTypes: return ConfigurationValue(.list([self]), at: place)
    default: return self
    }
  }
}
