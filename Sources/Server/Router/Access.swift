import Base
import RPC
import Region
import Wire

/// Who may change things, as long as there are no tokens and certificates: callers on this machine or a private
/// network, and the servers that share the gossip pool. Requests of the HTTP API have been checked there.
extension ServerCore {
  /// Why a request is refused; nil: it is served.
  func refusal(of request: borrowing Request) -> String? {
    guard request.method.row.permission.changesWork, case .remote = request.caller else { return nil }
    let host = host(of: request.caller)
    if host.isLoopback || host.isPrivate || host.isLinkLocal
      || region.directory.all.contains(where: {
        $0.address.host == host
      })
    {
      return nil
    }
    return RPCErrorText.coded(
      403,
      "\(request.name) is not allowed from \(host), which is neither a private address nor a server of this pool: send "
        + "it from one of the servers")
  }
}

extension Permission {
  /// This permission allows running and stopping programs on every machine.
  fileprivate var changesWork: Bool {
    switch self {
    case .namespaceWrite, .nodeWrite, .operatorWrite, .management: true
    case .anyone, .server, .node, .nodeRead, .agentRead, .operatorRead, .namespaceRead: false
    }
  }
}
