import Base
import Discovery

extension SettingBlock {
  static let consulCatalog = SettingBlock([
    Setting(
      "namespaces", .list(of: .namespace), \.discovery.namespaces,
      "The namespaces whose services show, also as `.consul` names; `*` is all. They share one set of names."),
    Setting(
      "allow", .list(of: .catalogCaller), \.discovery.allowed,
      "Who may read it, without a token: `host`, `tasks` on the bridges, and networks such as `10.0.0.0/24`."),
    Setting("port", .port, \.discovery.catalogPort, "Its port, on 127.0.0.1 and on the bridges."),
    Setting(
      "listen_on_node_address", .overridableBoolean, \.discovery.listensOnNodeAddress,
      "Listen on the node's own address too."),
  ])
}

extension AgentConfiguration {
  /// Whether `nomadd init` or `nomadd join` has configured this agent.
  var isSetUp: Bool { loadedFiles.contains { file in file.hasSuffix("/secure.hcl") } }

  mutating func completeDiscovery(_ settings: inout Settings) {
    // Task DNS is on by default only where `nomadd init` or `nomadd join` has written `secure.hcl`. A host that was
    // migrated from Nomad keeps its existing DNS setup.
    discovery.servesTasks = taskDNS ?? (isSetUp && dnsAddresses != [])
    guard let place = settings.blocks["client.consul_catalog"] else { return }
    discovery.servesCatalog = !client.rules.consul.isConfigured
    if !discovery.servesCatalog {
      settings.warn(
        at: place, "consul_catalog has no effect, because this client uses a real Consul; remove one of them")
    }
  }
}

extension SettingType where Value == String {
  fileprivate static var namespace: Self {
    text.checked { name in
      name == "*" || (!name.isEmpty && name.utf8.allSatisfy(\.isWordByte))
        ? nil : "{key} has \(name.quoted); write the whole name of a namespace, or \"*\" for all"
    }
  }
}

extension SettingType where Value == DiscoverySettings.Caller {
  fileprivate static var catalogCaller: Self {
    SettingType<String>.text.converted { text throws(InvalidSettingValue) in
      guard let caller = DiscoverySettings.Caller(text) else {
        throw InvalidSettingValue(
          "{key} has \(text.quoted); write \"host\", \"tasks\" or a network like \"10.0.0.0/24\"")
      }
      return caller
    } back: { caller in
      caller.description
    }
  }
}
