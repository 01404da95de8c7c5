import Base
import RPC
import Region
import Wire

/// Who may change things over RPC. Until there are tokens and certificates, the caller's address decides. Requests from
/// this agent's HTTP API have been checked there.
extension ServerCore {
  /// Why a method is refused to a host; nil if it is allowed.
  func refusal(of method: RPCMethod, from host: IPAddress) -> String? {
    let audience = method.row.audience
    if audience == .anyone || host.isLoopback || region.directory.hasServer(at: host) { return nil }
    if configuration.trustedNetworks.contains(where: { $0.contains(host) }) { return nil }
    if audience == .members,
      clients.hasSession(where: { rpc.peer(of: $0)?.host == host && replica.state.node($1) != nil })
    {
      return nil
    }
    return RPCErrorText.coded(
      403, "\(method.name) is not allowed from \(host): run this on one of the servers, or set trusted_networks there")
  }
}

extension MethodRow {
  enum Audience: String {
    case anyone
    /// Clients pass on the requests of their own HTTP API.
    case members = "servers and clients"
    /// Anyone can register as a client, so clients may do nothing that could end the region.
    case servers
  }

  var audience: Audience {
    switch answerer {
    // A Nomad leader applies its own access control.
    case .nomad, .anyReplica: return .anyone
    case .everyServer, .leader, .client, .clientOfAllocation, .stream, .nobody: break
    }
    switch permission {
    case .operatorWrite, .management: return .servers
    case .namespaceWrite, .nodeWrite: return .members
    case .anyone, .server, .node, .nodeRead, .agentRead, .operatorRead, .namespaceRead: return .anyone
    }
  }
}
