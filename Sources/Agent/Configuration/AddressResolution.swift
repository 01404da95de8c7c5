import Base

/// Turns `bind_addr`, `addresses`, `advertise` and `ports` into endpoints.
///
/// Nomad does not start without a private address, or on a loopback `bind_addr`, until every `advertise` address is
/// set. Here the agent starts with the best address that it has, and a warning explains the consequences.
struct AddressResolution {
  var host: HostFacts
  var developmentMode: Bool
  var isServer: Bool
  /// Set by `resolve` if it advertises loopback only because the host has no other address yet.
  var awaitsAddress = false
  /// Set by `resolve` if neither a bind nor an advertise address decides where peers reach the agent.
  var choosesAddress = false

  /// The arrays of ports and addresses below use this order: 0 is HTTP, 1 is RPC, and 2 is Serf.
  private static let services = ["http", "rpc", "serf"]

  mutating func resolve(_ settings: inout Settings) throws(ConfigurationError) -> (BindAddresses, AdvertisedAddresses) {
    let ports = [
      UInt16(clamping: settings.integer("ports.http") ?? Int(AgentConfiguration.defaultHTTPPort)),
      UInt16(clamping: settings.integer("ports.rpc") ?? Int(AgentConfiguration.defaultRPCPort)),
      UInt16(clamping: settings.integer("ports.serf") ?? Int(AgentConfiguration.defaultSerfPort)),
    ]
    let common = try hosts("bind_addr", in: settings, default: "0.0.0.0", single: true)
    var binds: [[HostText]] = []
    for service in Self.services {
      let path = "addresses.\(service)"
      binds.append(
        settings.text(path) == nil ? common : try hosts(path, in: settings, default: "", single: service != "http"))
    }
    try checkPorts(ports, binds, settings)

    var advertised: [HostAndPort] = []
    for (index, service) in Self.services.enumerated() {
      if let endpoint = try usableAdvertiseAddress(service, port: ports[index], &settings) {
        advertised.append(endpoint)
      } else if service == "serf", !isServer {
        // A client does not use gossip; the value is only shown.
        advertised.append(HostAndPort(advertised[1].host, port: ports[index]))
      } else {
        advertised.append(
          HostAndPort(defaultAdvertiseAddress(service, bind: &binds[index][0], &settings), port: ports[index]))
      }
    }
    return (
      BindAddresses(
        http: binds[0].map { HostAndPort($0, port: ports[0]) }, rpc: HostAndPort(binds[1][0], port: ports[1]),
        serf: HostAndPort(binds[2][0], port: ports[2])),
      AdvertisedAddresses(http: advertised[0], rpc: advertised[1], serf: advertised[2])
    )
  }

  /// Returns the hosts to listen on, at least one.
  private func hosts(
    _ path: String, in settings: Settings, default value: String, single: Bool
  ) throws(ConfigurationError) -> [HostText] {
    let source = settings.text(path) ?? value
    let evaluated = try evaluate(source, path, settings)
    let words = evaluated.split(whereSeparator: \.isWhitespace)
    guard !words.isEmpty else {
      throw settings.invalidSetting(
        "\(path) = \(source.quoted) matches no address on this host; write an address instead", path)
    }
    guard words.count == 1 || !single else {
      throw settings.invalidSetting(
        "\(path): Multiple addresses found (\(evaluated.quoted)), please configure one.", path)
    }
    var hosts: [HostText] = []
    for word in words {
      do {
        hosts.append(try HostText(String(word)))
      } catch {
        throw settings.invalidSetting("\(path): \(error)", path)
      }
    }
    return hosts
  }

  private func evaluate(_ text: String, _ path: String, _ settings: Settings) throws(ConfigurationError) -> String {
    guard text.contains("{{") else { return text.trimmed() }
    do {
      return try AddressTemplate(text).evaluate(host.interfaces)
    } catch {
      throw settings.invalidSetting("\(path): \(error)", path)
    }
  }

  /// Two services cannot listen on the same port of the same address. A client-only agent only listens for HTTP.
  private func checkPorts(_ ports: [UInt16], _ binds: [[HostText]], _ settings: Settings) throws(ConfigurationError) {
    guard isServer else { return }
    for later in 1..<ports.count {
      for earlier in 0..<later where ports[earlier] == ports[later] && Self.overlap(binds[earlier], binds[later]) {
        let earlierPath = "ports.\(Self.services[earlier])"
        let laterPath = "ports.\(Self.services[later])"
        throw ConfigurationError(
          "\(earlierPath) and \(laterPath) are both \(ports[later]); give each service its own port",
          at: settings.place(laterPath) ?? settings.place(earlierPath))
      }
    }
  }

  private static func overlap(_ some: [HostText], _ others: [HostText]) -> Bool {
    func isWildcard(_ host: HostText) -> Bool {
      if case .address(let address) = host { address.isUnspecified } else { false }
    }
    return (some + others).contains(where: isWildcard) || some.contains { others.contains($0) }
  }

  /// Like `configuredAdvertiseAddress`, but a fault in the address of a port that is not served is only a warning.
  private func usableAdvertiseAddress(
    _ service: String, port: UInt16, _ settings: inout Settings
  ) throws(ConfigurationError) -> HostAndPort? {
    do {
      return try configuredAdvertiseAddress(service, port: port, &settings)
    } catch {
      guard !isServer, service != "http" else { throw error }
      settings.ignore("advertise.\(service)", at: error.place, "it is no usable address, but only servers need one")
      return nil
    }
  }

  /// Returns the configured `advertise` address; `nil` when it is not set.
  private func configuredAdvertiseAddress(
    _ service: String, port: UInt16, _ settings: inout Settings
  ) throws(ConfigurationError) -> HostAndPort? {
    let path = "advertise.\(service)"
    guard let source = settings.text(path) else { return nil }
    let text = try evaluate(source, path, settings)
    guard !text.isEmpty else {
      guard source.contains("{{") else { return nil }
      // Do not fall back to another address: peers would then connect over a network that the operator has not chosen.
      throw settings.invalidSetting(
        "\(path) = \(source.quoted) matches no address on this host; start the agent again when that interface "
          + "has its address, or write an address instead", path)
    }
    guard !text.contains(where: \.isWhitespace) else {
      throw settings.invalidSetting("\(path): Multiple addresses found (\(text.quoted)), please configure one.", path)
    }
    let endpoint: HostAndPort
    do {
      endpoint = try HostAndPort(text, defaultPort: port)
    } catch {
      throw settings.invalidSetting("\(path): \(error)", path)
    }
    if case .address(let address) = endpoint.host, address.isUnspecified, service != "http" {
      throw settings.invalidSetting(
        "\(path) is \(address), which other agents cannot reach; use an address they can reach this host at",
        path)
    }
    return endpoint
  }

  /// The address to advertise for a service without an `advertise` setting. A wildcard `bind` may be adjusted to match
  /// that address.
  private mutating func defaultAdvertiseAddress(_ service: String, bind: inout HostText, _ settings: inout Settings)
    -> HostText
  {
    guard case .address(let bound) = bind else { return bind }
    guard bound.isUnspecified else {
      if bound.isLoopback, !developmentMode {
        settings.warn("the agent advertises \(bound), so only agents on this host can reach it")
      }
      return bind
    }
    if service == (isServer ? "serf" : "http") { choosesAddress = true }
    let preference = settings.text("prefer_network") ?? host.joinNetwork
    let preferred = preference.flatMap(host.address)
    if let preference, preferred == nil {
      let subject = host.joinNetwork == nil ? "prefer_network =" : "the cluster's network"
      settings.warn("\(subject) \(preference.quoted) matches no address; the agent uses another until it does")
    }
    guard let address = preferred ?? host.defaultAddress else {
      if developmentMode { return .address(.loopback) }
      awaitsAddress = true
      settings.warn(
        "this host has no network address, so only agents on this host can reach this one; it starts again by "
          + "itself when an address appears")
      // Bind to loopback, so that no other host can learn the loopback address before the agent restarts.
      if isServer, service != "http" { bind = .address(.loopback) }
      return .address(.loopback)
    }
    if case .v6 = address { bind = .address(.any6) }
    if !address.isPrivate, settings.boolean("tls.rpc") != true {
      settings.warn(
        "this host has no private address, so the agent advertises the public address \(address); there is no TLS, "
          + "so its traffic can be read on the way, and other public addresses are admitted only when they are named; "
          + "a secret (nomadd secret) mends both")
    }
    return .address(address)
  }
}
