import Base
import JSON
import Workload

/// The bodies of the Consul-compatible API, in the form in which Consul 1.7.3 returns them.
extension CatalogView {
  private typealias Instance = CatalogShard.Instance

  /// The `X-Consul-Index` of an endpoint. A service has its own, so that one change does not wake all watchers.
  func index(of endpoint: ConsulRequest.Endpoint) -> UInt64 {
    switch endpoint {
    case .catalogService(let name), .healthService(let name), .healthChecks(let name):
      Self.agentServices.contains(name) || !replica.consulNames.contains(name)
        ? replica.consulIndex : replica.services[name]?.index ?? replica.consulIndex
    case .agent, .leader, .peers, .datacenters, .nodes, .services, .healthState: replica.consulIndex
    }
  }

  func body(for request: ConsulRequest) -> JSONValue {
    func instances(_ name: String) -> [Instance] {
      consulInstances(named: name, for: request.caller).filter { instance in
        request.tags.isEmpty || Set(instance.registration.tags.map { $0.lowercased() }).isSuperset(of: request.tags)
      }
    }
    let servers = host.servers.map(\.description)
    switch request.endpoint {
    case .agent: return agent
    case .leader: return .string(servers.first ?? "")
    case .peers: return Self.list(servers)
    case .datacenters: return [datacenter]
    case .nodes: return .array(replica.hosts.map(node))
    case .services: return tagsByService(allConsulInstances(for: request.caller))
    case .catalogService(let name): return .array(instances(name).map(catalogEntry))
    case .healthChecks(let name): return .array(instances(name).map(serviceCheck))
    case .healthService(let name):
      let shown = instances(name).filter { !request.isPassingOnly || ($0.host.isReachable && !$0.isFailing) }
      return .array(shown.map(healthEntry))
    case .healthState(let state):
      let checks = replica.hosts.map(nodeCheck) + allConsulInstances(for: request.caller).map(serviceCheck)
      return .array(checks.filter { check in state == "any" || check["Status"]?.string == state })
    }
  }

  private var datacenter: JSONValue { .string(host.node.datacenter) }

  private var agent: JSONValue {
    let config: JSONValue = [
      "Datacenter": datacenter, "NodeName": .string(host.node.name), "NodeID": .string(host.node.id), "Server": false,
      "Revision": "nomadd", "Version": "1.7.3",
    ]
    let member: JSONValue = ["Name": .string(host.node.name), "Addr": .string(host.node.address), "Status": 1]
    return ["Config": config, "Member": member, "Meta": [:]]
  }

  private func tagsByService(_ instances: [Instance]) -> JSONValue {
    var tags: [String: Set<String>] = [:]
    for instance in instances { tags[instance.registration.name, default: []].formUnion(instance.registration.tags) }
    let members = tags.map { name, tags in JSONObject.Member(name: name, value: Self.list(tags.sorted())) }
    return .object(JSONObject(members: members).sorted)
  }

  private func node(_ node: CatalogShard.Host) -> JSONValue {
    [
      "ID": .string(node.id), "Node": .string(node.name), "Address": .string(node.address), "Datacenter": datacenter,
      "TaggedAddresses": Self.taggedAddresses(of: node), "Meta": [:], "CreateIndex": 1, "ModifyIndex": 1,
    ]
  }

  private func healthEntry(_ instance: Instance) -> JSONValue {
    let record = instance.registration
    let service: JSONValue = [
      "ID": .string(record.key.name), "Service": .string(record.name), "Tags": Self.list(record.tags),
      "Address": .string(record.address), "Meta": Self.meta(of: record), "Port": .integer(record.port),
      "Weights": Self.weights, "EnableTagOverride": false, "Proxy": Self.proxy, "Connect": [:],
      "CreateIndex": .unsigned(record.indexes.create), "ModifyIndex": .unsigned(record.indexes.modify),
    ]
    let checks: JSONValue = [nodeCheck(instance.host), serviceCheck(instance)]
    return ["Node": node(instance.host), "Service": service, "Checks": checks]
  }

  private func catalogEntry(_ instance: Instance) -> JSONValue {
    let record = instance.registration
    let node = instance.host
    return [
      "ID": .string(node.id), "Node": .string(node.name), "Address": .string(node.address), "Datacenter": datacenter,
      "TaggedAddresses": Self.taggedAddresses(of: node), "NodeMeta": [:], "ServiceKind": "",
      "ServiceID": .string(record.key.name), "ServiceName": .string(record.name), "ServiceTags": Self.list(record.tags),
      "ServiceAddress": .string(record.address), "ServiceWeights": Self.weights, "ServiceMeta": Self.meta(of: record),
      "ServicePort": .integer(record.port), "ServiceEnableTagOverride": false, "ServiceProxy": Self.proxy,
      "ServiceConnect": [:], "CreateIndex": .unsigned(record.indexes.create),
      "ModifyIndex": .unsigned(record.indexes.modify),
    ]
  }

  private func nodeCheck(_ node: CatalogShard.Host) -> JSONValue {
    check("serfHealth", name: "Serf Health Status", passes: node.isReachable, on: node, of: ServiceRegistration())
  }

  /// One check stands for all of an instance's checks, of which the servers know only whether any fails.
  private func serviceCheck(_ instance: Instance) -> JSONValue {
    let record = instance.registration
    return check(
      "service:\(record.key.name)", name: "Service '\(record.name)' check", passes: !instance.isFailing,
      on: instance.host, of: record)
  }

  private func check(
    _ id: String, name: String, passes: Bool, on node: CatalogShard.Host, of record: ServiceRegistration
  ) -> JSONValue {
    [
      "Node": .string(node.name), "CheckID": .string(id), "Name": .string(name),
      "Status": .string(passes ? "passing" : "critical"), "Notes": "", "Output": "",
      "ServiceID": .string(record.key.name), "ServiceName": .string(record.name), "ServiceTags": Self.list(record.tags),
      "Type": "", "Definition": [:], "CreateIndex": .unsigned(record.indexes.create),
      "ModifyIndex": .unsigned(record.indexes.modify),
    ]
  }

  private static let weights: JSONValue = ["Passing": 1, "Warning": 1]
  private static let proxy: JSONValue = ["MeshGateway": [:], "Expose": [:]]

  private static func list(_ texts: [String]) -> JSONValue { .array(texts.map(JSONValue.string)) }

  private static func taggedAddresses(of node: CatalogShard.Host) -> JSONValue {
    ["lan": .string(node.address), "wan": .string(node.address)]
  }

  private static func meta(of record: ServiceRegistration) -> JSONValue {
    var meta = JSONObject()
    if record.meta["external-source"] == nil { meta["external-source"] = .string("nomad") }
    // The subscript searches all members, and a node can register tens of thousands of keys.
    for (key, value) in record.meta { meta.members.append(JSONObject.Member(name: key, value: .string(value))) }
    return .object(meta)
  }
}
