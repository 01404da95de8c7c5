import Base
import JSON

/// A request that the agent makes of Consul on its own behalf.
public enum ConsulCall: Hashable, Sendable {
  case listServices
  case register(id: String, definition: JSONValue)
  case deregister(id: String)
  case listDatacenters
  /// An empty `datacenter` is that of the local Consul agent.
  case listInstances(service: String, tag: String, datacenter: String)

  /// The path and the query below `/v1/`, percent-encoded.
  public var path: String {
    switch self {
    case .listServices: "agent/services"
    case .register: "agent/service/register?replace-existing-checks=true"
    case .deregister(let id): "agent/service/deregister/\(id.percentEncoded())"
    case .listDatacenters: "catalog/datacenters"
    // A stale read works while Consul has no leader.
    case .listInstances(let service, let tag, let datacenter):
      "catalog/service/\(service.percentEncoded())?stale=&tag=\(tag)&dc=\(datacenter.percentEncoded())"
    }
  }

  /// With a body the method is PUT, otherwise GET. JSON null stands for an empty body.
  public var body: JSONValue? {
    switch self {
    case .register(_, let definition): .some(definition)
    case .deregister: .some(.null)
    case .listServices, .listDatacenters, .listInstances: .none
    }
  }

  /// The pause before the next attempt. It is short at first, because Consul and the agents often start together.
  static func pause(afterTryingFor time: Interval) -> Interval { .milliseconds(200) + time / 8 }
}
