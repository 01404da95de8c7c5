/// `plugin "DRIVER" { config { ... } }`: options of the drivers that are built in. They are kept under the names that
/// `client.options` has for them.
extension Settings {
  private static let pluginOptions = [
    "docker.allow_privileged": "docker.privileged.enabled", "docker.endpoint": "docker.endpoint",
    "docker.volumes.enabled": "docker.volumes.enabled", "raw_exec.enabled": "driver.raw_exec.enable",
    "docker.allow_caps": "docker.caps.allowlist", "docker.gc.image": "docker.cleanup.image",
    "docker.gc.image_delay": "docker.cleanup.image.delay", "nomad-driver-podman.socket_path": "docker.endpoint",
  ]

  /// Options that keep their names, with everything below them.
  private static let dockerOptions = [
    "allow_runtimes", "allowed_modes", "auth.config", "auth.helper", "extra_labels", "gc.dangling_containers.enabled",
    "image_pull_timeout", "logging", "pids_limit", "pull_activity_timeout", "volumes.selinuxlabel",
  ]

  /// Returns false if any of its options are unsupported.
  mutating func merge(plugin item: Block.Item) throws(ConfigurationError) -> Bool {
    guard let block = item.value.asBlock else { return false }
    var options: [(path: String, value: ConfigurationValue)] = []
    // JSON has no labels.
    Self.collect(block, item.labels.first?.text ?? "", depth: 0, into: &options)
    var isKnown = !options.isEmpty
    for (path, var value) in options {
      let keepsName = Self.dockerOptions.contains { "\(path).".hasPrefix("docker.\($0).") }
      guard let name = keepsName ? path : Self.pluginOptions[path] else {
        isKnown = false
        continue
      }
      if case .list = value.kind, case .list(let list) = try GivenValue(value, kind: .replacedList, path: path).content
      {
        value = ConfigurationValue(.text(list.map(\.text).joined(separator: ",")), at: value.place)
      }
      let pair = Block.Item(key: name, place: value.place, value: value)
      try merge("client.options", .block(Block(items: [pair])), from: value.place)
    }
    return isKnown
  }

  /// The path of each value, without the word `config`.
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

extension ConfigurationValue {
  /// Tools that write JSON often put each block into a list.
  fileprivate var asBlock: Block? {
    if case .block(let block) = kind { return block }
    guard case .list(let values) = kind else { return nil }
    let blocks = values.compactMap(\.asBlock)
    return blocks.isEmpty || blocks.count < values.count ? nil : Block(items: blocks.flatMap(\.items))
  }
}
