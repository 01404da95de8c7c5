import Base
import JSON

/// One port of an agent as a service in Consul, with the tags and the check that Nomad 1.11.3 gives it.
public struct AgentService: Sendable {
  /// The raw value is the service's first tag.
  public enum Port: String, Sendable {
    case http, rpc, serf
  }

  enum Role: String, CaseIterable {
    case server, client

    var idPrefix: String { "_nomad-\(rawValue)-" }
  }

  let role: Role
  let port: Port
  let bound: SocketAddress
  let advertised: SocketAddress

  /// The services of an agent's roles; none without `auto_advertise`.
  public static func all(
    of settings: AgentSettings, at addresses: (Port) -> (bound: SocketAddress, advertised: SocketAddress)
  ) -> [AgentService] {
    guard settings.consul.advertises else { return [] }
    var ports: [(Role, Port)] = settings.api.isServer ? [(.server, .serf), (.server, .rpc), (.server, .http)] : []
    if settings.api.isClient { ports.append((.client, .http)) }
    return ports.map { role, port in
      AgentService(role: role, port: port, bound: addresses(port).bound, advertised: addresses(port).advertised)
    }
  }

  /// The ID leaves out the host's address, so that an agent that returns with another one replaces its entry.
  func id(_ settings: AgentSettings) -> String {
    "\(role.idPrefix)\(settings.name).\(settings.region)-\(advertised.port)".replacing("/", with: "-")
  }

  /// Whether an entry of `/v1/agent/services` is an agent's, of either program, at this service's address.
  func hasAddress(of listed: JSONObject.Member) -> Bool {
    Role.allCases.contains { listed.name.hasPrefix($0.idPrefix) }
      && listed.value["Address"]?.string == "\(advertised.host)"
      && listed.value["Port"]?.integer == Int64(advertised.port)
  }

  /// The body of `/v1/agent/service/register`.
  func definition(_ settings: AgentSettings) -> JSONValue {
    let own = role == .server ? settings.consul.server : settings.consul.client
    let tags = [port.rawValue] + settings.consul.tags
    return [
      "ID": .string(id(settings)), "Name": .string(own.serviceName), "Tags": .array(tags.map(JSONValue.string)),
      "Address": .string("\(advertised.host)"), "Port": .integer(Int64(advertised.port)),
      "Meta": ["external-source": "nomad"], "Checks": .array(checks(own, settings)),
    ]
  }

  private func checks(_ own: AgentConsulSettings.Role, _ settings: AgentSettings) -> [JSONValue] {
    let target = settings.consul.checksUseAdvertise ? advertised : bound
    guard port == .http else {
      let name = port == .rpc ? settings.consul.rpcCheckName : settings.consul.serfCheckName
      return [["Name": .string(name), "TCP": .string("\(target)"), "Interval": "10s", "Timeout": "3s"]]
    }
    // Consul has no certificate of this cluster to show.
    if settings.https == .acceptHTTPS(verifiesClient: true) { return [] }
    let url = "\(settings.https == nil ? "http" : "https")://\(target)/v1/agent/health?type=\(role.rawValue)"
    var check: JSONObject = [
      "Name": .string(own.httpCheckName), "HTTP": .string(url), "Interval": "10s", "Timeout": "5s",
      "TLSSkipVerify": .bool(settings.https != nil),
    ]
    // Older versions of Consul reject the keys that they do not know.
    for (level, count) in [("Critical", own.failuresBeforeCritical), ("Warning", own.failuresBeforeWarning)] {
      if count > 0 { check["FailuresBefore" + level] = .integer(Int64(count)) }
    }
    return [.object(check)]
  }
}
