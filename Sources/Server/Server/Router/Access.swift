import ACL
import Base
import RPC
import Region
import State
import Wire

/// Who may change things over RPC. Until there are tokens and certificates, the caller's address decides. Requests from
/// this agent's HTTP API have been checked there.
extension ServerCore {
  /// Why a request is refused; nil if it is allowed.
  func refusal(of request: borrowing Request) -> String? {
    let audience = request.method.audience
    guard audience != .anyone || request.method.isReport, case .remote(_, let session) = request.caller else {
      return nil
    }
    let host = host(of: request.caller)
    if isTrusted(host) { return nil }
    let own = clients.node(of: session)
    if request.method.isReport { return refusal(ofReport: request, by: own) }
    if audience == .members, let own, replica.state.status(ofNode: own) != nil { return nil }
    return refusal(of: request.method, from: host)
  }

  func isTrusted(_ host: IPAddress) -> Bool {
    guard !host.isUnspecified else { return false }
    return host.isLoopback || region.directory.hasServer(at: host)
      || configuration.trustedNetworks.contains { $0.contains(host) }
      // A restarted server can lead before gossip has shown it the others.
      || region.raft.configuration.servers.contains { SocketAddress($0.address)?.host == host }
  }

  /// Why a method is refused to a host; nil if it is allowed.
  func refusal(of method: RPCMethod, from host: IPAddress) -> String? {
    let audience = method.audience
    if audience == .anyone || isTrusted(host) { return nil }
    if audience == .members,
      clients.hasSession(where: { rpc.peer(of: $0)?.host == host && replica.state.node($1) != nil })
    {
      return nil
    }
    // When a client changes servers, its templates ask before its next heartbeat does.
    if [.variablesRead, .variablesList].contains(method), hasNode(at: host) { return nil }
    return RPCErrorText.coded(
      403, "\(method.name) is not allowed from \(host): run this on one of the servers, or set trusted_networks there")
  }

  private func hasNode(at host: IPAddress) -> Bool {
    let prefixes = ["\(host):", "[\(host)]:"]
    var isFound = false
    replica.state.forEachNode { isFound = isFound || prefixes.contains(where: $0.httpAddress.hasPrefix) }
    return isFound && !host.isUnspecified
  }
}
