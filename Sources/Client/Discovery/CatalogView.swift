import Base
import Workload

/// The catalog as this client presents it: the replica, limited by the settings, and with the agents' own services.
struct CatalogView: Sendable {
  let settings: DiscoverySettings
  var host = DiscoveryHost()
  var replica: CatalogReplica
  var declaredServices: [String: Set<String>] = [:]
  var privateNames = PrivateNames()

  /// The names that Consul and Nomad register for their agents. Callers send tokens there, so no job may have them.
  static let agentServices = ["consul", "nomad", "nomad-client"]

  /// Whether `name` refers to this region. The whole region is presented as one Consul datacenter, which can be called
  /// `dc1` (Consul's default) or by the datacenter of any node.
  func hasDatacenter(_ name: String) -> Bool {
    name == "dc1" || name == host.node.datacenter.lowercased() || replica.datacenters[name] != nil
  }

  /// Returns the instances to list for the service `name`, which must be in lower case. If no healthy instance is on a
  /// reachable node, all nodes are reported as reachable, because their instances may still be running.
  func consulInstances(named name: String, for caller: IPAddress) -> [CatalogShard.Instance] {
    let isAgent = Self.agentServices.contains(name)
    var shown = isAgent ? agents(named: name, for: caller) : replica.services[name]?.consulInstances ?? []
    shown.removeAll { instance in
      instance.address.map { address in !host.leads(address, to: instance.host, from: caller) } ?? false
    }
    if !isAgent, !shown.contains(where: { instance in instance.host.isReachable && !instance.isFailing }) {
      for index in shown.indices { shown[index].host.isReachable = true }
    }
    return shown
  }

  /// The instances of all services, in the order of their names.
  func allConsulInstances(for caller: IPAddress) -> [CatalogShard.Instance] {
    replica.consulNames.union(Self.agentServices).sorted().flatMap { name in
      consulInstances(named: name, for: caller)
    }
  }

  func agents(named name: String, for caller: IPAddress) -> [CatalogShard.Instance] {
    func instance(on node: CatalogShard.Host, port: Int64, tags: [String]) -> CatalogShard.Instance {
      var instance = CatalogShard.Instance()
      instance.host = node
      instance.registration.key = ScopedName("\(name)-\(node.address)-\(port)", in: "default")
      instance.registration.name = name
      instance.registration.address = node.address
      instance.registration.port = port
      // By default Traefik publishes every service that it finds, which would expose the agents' APIs.
      instance.registration.tags = tags + ["traefik.enable=false"]
      return instance
    }
    switch name {
    case "consul":
      let nearest = caller.isLoopback ? [.loopback] : host.network(of: caller).map { [$0.gateway] }
      guard let address = (nearest ?? host.nodeAddresses).first(where: host.catalogAddresses.contains) else {
        return []
      }
      var node = host.node
      node.address = "\(address)"
      return [instance(on: node, port: Int64(settings.catalogPort), tags: [])]
    case "nomad":
      return host.servers.flatMap { server in
        var node = CatalogShard.Host()
        node.address = "\(server.host)"
        node.name = node.address
        if host.isOwn(server.host) { node.id = host.node.id }
        // In a container a loopback address would lead to the container itself, so it gets the node's address.
        if server.host.isLoopback, !host.isOwn(caller) { node.address = host.node.address }
        // Clients do not learn the HTTP port of a server, which is as a rule the same as their own.
        let http = instance(on: node, port: host.node.port, tags: ["http"])
        return [http, instance(on: node, port: Int64(server.port), tags: ["rpc"])]
      }
    default: return replica.hosts.map { node in instance(on: node, port: node.port, tags: ["http"]) }
    }
  }
}
