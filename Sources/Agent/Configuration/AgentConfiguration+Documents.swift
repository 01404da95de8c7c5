import Base
import JSON

/// Reads the configuration of an agent that runs elsewhere, for `nomadd migrate check`.
extension AgentConfiguration {
  /// What an agent on `host` makes of these parsed files, in order. Throws what would stop its start.
  package static func resolve(_ documents: [Block], on host: HostFacts) throws(ConfigurationError) -> (
    configuration: AgentConfiguration, warnings: [ConfigurationWarning], plugins: [String: ConfigurationLocation]
  ) {
    var settings = Settings()
    for document in documents { try settings.merge(document) }
    let configuration = try AgentConfiguration(&settings, host: host, developmentMode: false, loadedFiles: [])
    return (configuration, settings.warnings, settings.plugins.mapValues(\.place))
  }

  /// What the options grant to the tasks of a plugin: paths below its `config`, with values in HCL.
  package func grants(of plugin: String) -> [KeyValue] {
    driverOptions.compactMap { option in
      guard let row = DriverOption.named(option.key), row.effect != .other, let path = row.pluginPath,
        path.hasPrefix(plugin + ".")
      else { return nil }
      let value = row.isBoolean ? "\(option.value.optionFlag == true)" : "\"\(option.value)\""
      return KeyValue(key: String(path.dropFirst(plugin.count + 1)), value: value)
    }
  }

  /// The share of a document's keys, from 0 to 1, that are in the table. Only the first two levels count.
  package static func shareOfKnownKeys(in document: Block) -> Double {
    let known = document.items.flatMap { item -> [Bool] in
      guard let setting = SettingBlock.agent.key(item.key) else { return [false] }
      guard case .block(let inner) = setting.kind else { return [true] }
      return item.value.asBlock.map { [true] + $0.items.map { inner.key($0.key) != nil } } ?? [false]
    }
    return Double(known.count { $0 }) / Double(max(1, known.count))
  }

  /// A configuration file in JSON for the `config` that Nomad shows at `/v1/agent/self`. It lacks secrets, and the
  /// settings that have no effect here.
  package static func file(fromShown shown: JSONValue) -> JSONValue {
    func labelled(_ list: String, by name: String, _ body: (JSONValue) -> JSONValue) -> JSONValue {
      let members = (shown[list]?.array ?? []).map { JSONObject.Member(name: $0[name]?.string ?? "", value: body($0)) }
      return .object(JSONObject(members: members))
    }
    var file = SettingBlock.agent.file(fromShown: shown).object ?? [:]
    file["plugin"] = labelled("Plugins", by: "Name") { ["config": $0["Config"] ?? .null] }
    file["keyring"] = labelled("KEKProviders", by: "Provider") { _ in [:] }
    return .object(file)
  }
}

extension SettingBlock {
  fileprivate func file(fromShown shown: JSONValue) -> JSONValue {
    let unset: [JSONValue] = [.null, "", 0, 0.0, [], "<redacted>"]
    var result = JSONObject()
    for setting in keys {
      guard let value = shown.object?.member(ignoringCase: setting.apiName), !unset.contains(value) else { continue }
      switch (setting.use, setting.kind) {
      case (.silent, _), (.ignored, _), (.withoutEffect, _): continue
      case (_, .block(let inner)): result[setting.name] = .array((value.array ?? [value]).map(inner.file))
      case (_, .labelled(let inner)):
        result[setting.name] = .array((value.array ?? []).map { [$0["Name"]?.string ?? "": inner.file(fromShown: $0)] })
      case (_, .duration): result[setting.name] = value.integer.map { .string("\($0)ns") } ?? value
      default: result[setting.name] = value
      }
    }
    return .object(result)
  }
}
