import Base
import JSON
import Wire
import Workload

/// What a `connect` block adds to the registration of its service, as Nomad 1.11.3 was seen to send it. Empty fields
/// are left out, because older agents of Consul reject those that they do not know.
struct ConnectRegistration {
  private let block: ServiceBlock
  private let serviceID: String
  private let preparation: TaskPreparation
  private let text: (String) -> String

  /// The name of the check of a sidecar's port.
  static let listeningCheck = "Connect Sidecar Listening"

  /// The members that join the service's definition. `text` interpolates the variables in a string of the job. Throws
  /// for what this client cannot run, so that no service is registered without its protection.
  static func members(
    of block: ServiceBlock, id: String, _ preparation: TaskPreparation, text: @escaping (String) -> String
  ) throws(TaskFailure) -> JSONObject {
    guard let connect = block.connect else { return [:] }
    let registration = Self(block: block, serviceID: id, preparation: preparation, text: text)
    guard preparation.host.rules.consul.isEnabled else {
      throw registration.failure("Consul Connect needs Consul; set consul.address on this client")
    }
    if connect.isNative { return ["Connect": ["Native": true]] }
    if let sidecar = connect.sidecarService {
      return ["Connect": ["SidecarService": try registration.sidecar(sidecar)]]
    }
    guard let gateway = connect.gateway, gateway.has(\.ingress) else {
      throw registration.failure("this client runs no mesh or terminating gateway")
    }
    return ["Kind": "ingress-gateway", "Proxy": ["Config": registration.config(ofGateway: gateway.proxy)]]
  }

  private func sidecar(_ sidecar: JobBlock<SidecarServiceFields>) throws(TaskFailure) -> JSONValue {
    guard sidecar.proxy?.has(\.transparent) != true else { throw failure("this client runs no transparent_proxy") }
    guard preparation.group.tasks.contains(where: { $0.kind == "connect-proxy:" + block.name }) else {
      throw failure("the job was stored without its sidecar, while the region had no Consul; run its file again")
    }
    let port = try port(sidecar.port.isEmpty ? "connect-proxy-" + block.name : text(sidecar.port))
    let inner = port.to > 0 ? port.to : port.value
    // As with any service, callers in the private network reach the group at its own address.
    let (host, number) = preparation.address(of: .group).map { ($0, inner) } ?? (port.hostIP, port.value)
    var checks: [JSONValue] = [
      ["Name": .string("Connect Sidecar Aliasing \(serviceID)"), "AliasService": .string(serviceID)]
    ]
    if !sidecar.disablesCheck {
      let address = host.contains(":") ? "[\(host)]:\(number)" : "\(host):\(number)"
      checks.append(["Name": .string(Self.listeningCheck), "Interval": "10s", "TCP": .string(address)])
    }
    let meta = sidecar.meta.map { JSONObject.Member(name: $0.name, value: .string($0.value)) }
    return Self.withoutEmpty([
      "Tags": .array(sidecar.tags.map { .string(text($0)) }), "Meta": interpolated(.object(JSONObject(members: meta))),
      "Address": .string(host), "Port": .integer(Int64(number)), "Checks": .array(checks),
      "Proxy": try proxy(sidecar.proxy ?? JobBlock(), listeningOn: inner),
    ])
  }

  private func proxy(_ proxy: JobBlock<ProxyFields>, listeningOn inner: Int) throws(TaskFailure) -> JSONValue {
    var config = interpolated(proxy.config).object ?? [:]
    config["bind_address"] = config["bind_address"] ?? "0.0.0.0"
    config["bind_port"] = config["bind_port"] ?? .integer(Int64(inner))
    let key = preparation.job.specification.key
    let own = [
      "nomad.alloc_id=": "\(preparation.allocation.id)", "nomad.group=": preparation.group.name, "nomad.job=": key.id,
      "nomad.namespace=": key.namespace,
    ]
    let given = config["envoy_stats_tags"]?.array?.compactMap(\.string) ?? []
    let added = own.filter { tag in !given.contains { $0.hasPrefix(tag.key) } }.map { $0.key + $0.value }
    config["envoy_stats_tags"] = .array((given + added.sorted()).map(JSONValue.string))
    var paths: [JSONValue] = []
    for path in proxy.expose?.paths ?? [] {
      paths.append(
        Self.withoutEmpty([
          "ListenerPort": .integer(Int64(try port(text(path.listenerPort)).value)), "Path": .string(text(path.path)),
          "LocalPathPort": .integer(path.localPort), "Protocol": .string(text(path.scheme)),
        ]))
    }
    let upstreams = (proxy.upstreams.array ?? []).map { given -> JSONValue in
      var upstream = interpolated(given).object ?? [:]
      upstream["MeshGateway"] = upstream["MeshGateway"]?.object.map(Self.withoutEmpty)
      return Self.withoutEmpty(upstream)
    }
    return Self.withoutEmpty([
      "LocalServiceAddress": .string(text(proxy.localAddress)), "LocalServicePort": .integer(Int64(proxy.localPort)),
      "Config": .object(config), "Upstreams": .array(upstreams), "Expose": Self.withoutEmpty(["Paths": .array(paths)]),
    ])
  }

  private func config(ofGateway proxy: JSONValue) -> JSONValue {
    let own: JSONObject = [
      "connect_timeout_ms": .integer((proxy["ConnectTimeout"]?.integer ?? 0) / 1_000_000),
      "envoy_gateway_bind_addresses": interpolated(proxy["EnvoyGatewayBindAddresses"] ?? .null),
      "envoy_gateway_bind_tagged_addresses": proxy["EnvoyGatewayBindTaggedAddresses"] ?? .null,
      "envoy_gateway_no_default_bind": proxy["EnvoyGatewayNoDefaultBind"] ?? .null,
      "envoy_dns_discovery_type": proxy["EnvoyDNSDiscoveryType"] ?? .null,
    ]
    var config = interpolated(proxy["Config"] ?? .null).object ?? [:]
    for member in Self.withoutEmpty(own).object?.members ?? [] { config[member.name] = member.value }
    return .object(config)
  }

  private func port(_ label: String) throws(TaskFailure) -> AllocatedPort {
    if !preparation.meter.admits(16 * preparation.ports.count) { try preparation.meter.check() }
    guard let port = preparation.ports.last(where: { $0.label == label }) else {
      throw failure("its proxy needs the port \(label.quoted); add that to the group's network")
    }
    return port
  }

  private func interpolated(_ value: JSONValue) -> JSONValue {
    switch value {
    case .string(let string): .string(text(string))
    case .array(let elements): .array(elements.map(interpolated))
    case .object(let object):
      .object(JSONObject(members: object.members.map { .init(name: $0.name, value: interpolated($0.value)) }))
    default: value
    }
  }

  private static func withoutEmpty(_ object: JSONObject) -> JSONValue {
    let empty: [JSONValue] = [.null, false, "", [], [:]]
    return .object(JSONObject(members: object.members.filter { !empty.contains($0.value) && $0.value.integer != 0 }))
  }

  private func failure(_ reason: String) -> TaskFailure {
    TaskFailure(.validation, "service \(block.name.quoted): \(reason)")
  }
}
