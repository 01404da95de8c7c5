import Base
import JSON
import JobSchema

/// A service's ingress gateway, which lets callers from outside into Consul's service mesh. Its rules were recorded
/// from Nomad 1.11.3 (Tests/Model/JobRules/Corpus/connect.jsonl).
public struct IngressGateway {
  private static let protocols = ["tcp", "http", "http2", "grpc"]

  private let name: String
  private let block: JobBlock<GatewayFields>

  /// Nil if the service is no ingress gateway.
  public init?(_ service: ServiceBlock) {
    guard let gateway = service.connect?.gateway, gateway.has(\.ingress) else { return nil }
    name = service.name
    block = gateway
  }

  private var listeners: [JSONValue] { block.ingress["Listeners"]?.array ?? [] }

  // MARK: Admission

  /// Whether the gateway limits TLS versions or ciphers, which a Consul before 1.11.2 would not do.
  var restrictsTLS: Bool {
    ["TLSMinVersion", "TLSMaxVersion", "CipherSuites"].contains { block.ingress["TLS"]?[$0]?.isZero == false }
  }

  /// The gateway as it is stored. Outside the host's network it cannot bind the host's address, so it listens on all of
  /// its own, unless the job says where.
  func stored(onHostNetwork: Bool) -> JobBlock<GatewayFields> {
    var proxy = block.proxy.object ?? JSONObject()
    let keys = ["EnvoyGatewayBindAddresses", "EnvoyGatewayBindTaggedAddresses", "EnvoyGatewayNoDefaultBind"]
    if !onHostNetwork, keys.allSatisfy({ proxy[$0]?.isZero ?? true }) {
      var ports: [String: Int64] = [:]
      for listener in listeners {
        for service in listener.services { ports[service.text(of: "Name")] = listener["Port"]?.integer ?? 0 }
      }
      let addresses = ports.sorted { $0.key < $1.key }.map {
        JSONObject.Member(name: $0.key, value: ["Address": "0.0.0.0", "Port": .integer($0.value)])
      }
      proxy.put("EnvoyGatewayBindAddresses", .object(JSONObject(members: addresses)))
      proxy.put("EnvoyGatewayNoDefaultBind", true)
    }
    var result = block
    result.proxy = .object(proxy)
    result = result.stored()
    // Nomad keeps this map even if it is empty.
    if !onHostNetwork, var stored = result.proxy.object, stored[keys[0]]?.isZero ?? true {
      stored.put(keys[0], .object(JSONObject()))
      result.proxy = .object(stored)
    }
    return result
  }

  // MARK: Validation

  /// The first thing that is wrong, in Nomad's words.
  var problem: String? {
    if !["", "STRICT_DNS", "LOGICAL_DNS"].contains(block.proxy.text(of: "EnvoyDNSDiscoveryType")) {
      return "Consul Gateway Proxy Envoy DNS Discovery type must be STRICT_DNS or LOGICAL_DNS"
    }
    for address in block.proxy["EnvoyGatewayBindAddresses"]?.object?.members.map({ $0.value }) ?? [] {
      if address.text(of: "Address").isEmpty { return "Consul Gateway Bind Address must be set" }
      if !address.hasValidPort { return "Consul Gateway Bind Address must set valid Port" }
    }
    if listeners.isEmpty { return "Consul Ingress Gateway requires at least one listener" }
    return listeners.lazy.compactMap { Self.problem(inListener: $0) }.first
  }

  private static func problem(inListener listener: JSONValue) -> String? {
    let scheme = listener.text(of: "Protocol")
    if !listener.hasValidPort { return "Consul Ingress Listener requires valid Port" }
    if !protocols.contains(scheme) {
      return "Consul Ingress Listener requires protocol of \(protocols.joined(separator: ", ")), got \(scheme.quoted)"
    }
    if listener.services.isEmpty { return "Consul Ingress Listener requires one or more services" }
    for service in listener.services {
      let subject = "Consul Ingress Service "
      switch (service.text(of: "Name"), scheme, hasHosts: service["Hosts"]?.isZero == false) {
      case ("", _, _): return subject + "requires a name"
      case ("*", "tcp", _): return subject + "doesn't support wildcard name for \"tcp\" protocol"
      case (_, "tcp", true): return subject + "doesn't support associating hosts to a service for the \"tcp\" protocol"
      case ("*", _, true): return subject + "with a wildcard \"*\" service name can not also specify hosts"
      default: continue
      }
    }
    return nil
  }

  // MARK: Consul

  /// The body for Consul's `PUT /v1/config`. Unlike Nomad's it has no empty members, since Consul refuses the keys that
  /// its version does not know.
  public var configurationEntry: JSONValue {
    let listeners = listeners.map { listener -> JSONValue in
      let services = listener.services.map { service -> JSONValue in
        var entry = service.object ?? JSONObject()
        // In Consul, a service can have its own certificate, but no other TLS settings.
        entry.put("TLS", ["SDS": service["TLS"]?["SDS"] ?? .null])
        return .object(entry)
      }
      return [
        "Port": listener["Port"] ?? .null, "Protocol": listener["Protocol"] ?? .null, "Services": .array(services),
      ]
    }
    let entry: JSONValue = [
      "Kind": "ingress-gateway", "Name": .string(name), "TLS": block.ingress["TLS"] ?? .null,
      "Listeners": .array(listeners),
    ]
    return Self.withoutEmptyMembers(entry)
  }

  private static func withoutEmptyMembers(_ value: JSONValue) -> JSONValue {
    if let elements = value.array { return .array(elements.map(withoutEmptyMembers)) }
    guard let object = value.object else { return value }
    let members = object.members.map { member in
      // These are maps of headers, whose values may be empty.
      ["Add", "Set"].contains(member.name) ? member : .init(name: member.name, value: withoutEmptyMembers(member.value))
    }
    return .object(JSONObject(members: members.filter { !$0.value.isZero }))
  }
}

extension JSONValue {
  fileprivate var services: [JSONValue] { self["Services"]?.array ?? [] }
  fileprivate var hasValidPort: Bool { (1...65535).contains(self["Port"]?.integer ?? 0) }

  fileprivate func text(of name: String) -> String { self[name]?.string ?? "" }
}
