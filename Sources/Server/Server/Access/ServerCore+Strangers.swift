import Base
import RPC
import Region
import State
import Wire
import Workload

/// Applies `SourceGate` to RPC without TLS. A client behind NAT has an address that no record shows, so a request with
/// the secret of a registered node makes its source a member's.
extension ServerCore {
  /// Whether the address is admitted without a proof.
  func admits(_ host: IPAddress) -> Bool {
    host.isNearby || region.admits(host)
      || clientHosts[host].flatMap(replica.state.status(ofNode:)).map { $0 != Node.down } ?? false
  }

  /// Throws unless the request comes over TLS, from an address that is admitted, or from a registered node.
  mutating func admitSource(of method: RPCMethod, _ body: RawSpan, from origin: Origin, _ effects: inout Effects)
    throws(RequestError)
  {
    let host: IPAddress = origin.host
    guard !host.isNearby, let session = origin.session, rpc.certificate(of: session) == nil, !admits(host),
      // A ping tells nothing, and a client that gets no answer to it never reads why its requests are refused.
      method != .statusPing
    else { return }
    // The session has ended, so nobody would read the answer.
    guard !host.isUnspecified else { throw .denied }
    guard let node = provenNode(of: method, body) ?? node(advertising: host) else {
      throw .coded(403, region.turnAway(host, at: .rpc, effects: &effects))
    }
    // Nodes that are gone, or have changed their address, leave entries behind. The others prove themselves again.
    if clientHosts.count > 2 * replica.state.nodeCount + 64 { clientHosts = [:] }
    clientHosts[host] = node
  }

  /// The registered node whose credential the request shows.
  private mutating func provenNode(of method: RPCMethod, _ body: RawSpan) -> NodeID? {
    let names: NodeService.Names? = method == .nodeRegister ? try? NodeService.Names(ofRegistration: body) : nil
    guard let id = try? NodeID(names?.id ?? body.text(at: .nodeID)), let stored = replica.state.secret(ofNode: id)
    else { return nil }
    if method == .nodeUpdateStatus { return acceptsToken(body.text(at: "AuthToken"), node: id) ? id : nil }
    return !stored.isEmpty && stored == names?.secret ?? body.text(at: "SecretID") ? id : nil
  }

  /// A node that is up and has this address. A stranger causes one search, and not one for each of its requests.
  private func node(advertising host: IPAddress) -> NodeID? {
    guard !region.hasTurnedAway(host) else { return nil }
    var found: NodeID?
    replica.state.forEachNode { node in
      if node.status != Node.down, SocketAddress(node.httpAddress)?.host == host { found = node.id }
    }
    return found
  }
}

extension ServerMachine {
  /// Judges a request to the HTTP API that has come without TLS. Returns the refusal, or nil to admit it.
  public mutating func refusal(ofPlainHTTPFrom host: IPAddress, at now: Moment, effects: inout Effects) -> String? {
    core.advance(to: now)
    return core.admits(host) ? nil : core.region.turnAway(host, at: .http, effects: &effects)
  }
}
