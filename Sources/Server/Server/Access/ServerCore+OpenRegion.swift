import ACL
import Base
import RPC
import Region
import State
import Wire

/// Authorizes writes by the caller's address while ACLs are disabled. Requests from this agent's HTTP API have been
/// checked there.
extension ServerCore {
  /// The first Nomad version whose clients always send a token with heartbeats and other status reports.
  private static let firstWithTokens = BuildNumber("1.7.0")

  mutating func admitByAddress(
    _ method: RPCMethod, _ options: QueryOptions, _ body: RawSpan, from origin: Origin
  ) throws(RequestError) {
    // The audience says who may call the method without ACLs; `.members` includes the hosts of client agents.
    let audience = method.audience
    guard audience != .anyone || method.isReport, let session = origin.session else { return }
    if origin.certificate == .server { return }
    // A caller with a client certificate may report only for its own node, even from a trusted address.
    if isTrusted(origin.host), origin.certificate == .unchecked || !method.isReport { return }
    let own = method.isReport ? authenticatedNode(of: session) : clients.node(of: session)
    if method.isReport { return try admit(report: body, options, besides: own) }
    if audience == .members {
      if let own, replica.state.status(ofNode: own) != nil { return }
      if isMember(origin.host, calling: method) { return }
    }
    let remedy = "run this on one of the servers, or set trusted_networks there"
    throw .coded(403, "\(method.name) is not allowed from \(origin.host): \(remedy)")
  }

  func isTrusted(_ host: IPAddress) -> Bool {
    guard !host.isUnspecified else { return false }
    return host.isLoopback || region.directory.hasServer(at: host)
      || configuration.trustedNetworks.contains { $0.contains(host) }
      // A restarted server can lead before gossip has shown it the others.
      || region.raft.configuration.servers.contains { SocketAddress($0.address)?.host == host }
  }

  /// Whether a client agent runs at this address.
  func isMember(_ host: IPAddress, calling method: RPCMethod) -> Bool {
    if clients.hasSession(where: { rpc.peer(of: $0)?.host == host && replica.state.node($1) != nil }) { return true }
    // When a client changes servers, its templates may read variables before a heartbeat has identified the new
    // session.
    guard method == .variablesRead || method == .variablesList, !host.isUnspecified else { return false }
    let prefixes = ["\(host):", "[\(host)]:"]
    var isFound = false
    replica.state.forEachNode { isFound = isFound || prefixes.contains(where: $0.httpAddress.hasPrefix) }
    return isFound
  }

  /// A client may report only for its own node. The server that the client is connected to checks this, because no
  /// other server knows that the connection is authenticated as `own`.
  private mutating func admit(report body: RawSpan, _ options: QueryOptions, besides own: NodeID?) throws(RequestError)
  {
    // Another region would trust the forwarded report as coming from a server.
    guard options.region == configuration.region.name else { throw .denied }
    for id in try nodes(referencedIn: body, besides: own) where !acceptsToken(options.authToken, node: id) {
      throw .denied
    }
  }

  /// Whether `token` may report for the node. If this server cannot verify it, it is accepted, because rejecting
  /// heartbeats by mistake would cost a node its tasks.
  mutating func acceptsToken(_ token: String, node id: NodeID) -> Bool {
    guard let node = replica.state.node(id) else { return true }
    if let version = BuildNumber(node.version), let first = Self.firstWithTokens, version < first { return true }
    if replica.state.unsupportedTables.contains(.variables), JWT(token) != nil { return true }
    return authenticator.isCredential(token, of: id, in: replica.state)
  }
}

extension RPCMethod {
  /// Whether the method is a client's report about its node, its allocations or its services.
  var isReport: Bool {
    switch self {
    case .nodeUpdateStatus, .nodeUpdateAllocation, .nodeEmitEvents, .serviceRegistrationUpsert: true
    default: false
    }
  }
}
