import Base
import Crypto

/// The way between a joining host and the server that has admitted it.
public struct JoinRoute: Hashable, Sendable {
  /// Where the host reaches the server.
  public var server: SocketAddress
  /// The host's address on that way, as the server sees it; nil if the server has not said.
  public var source: IPAddress?
  /// The address that the server advertises, if the host does not reach it there.
  var unreachable: SocketAddress?

  /// Throws if the host and the server could not be peers, which dial each other at their advertised addresses. `own`
  /// are the addresses of the host's interfaces. `choosesAddress` is false if the operator has given one.
  public func checkForServer(own: [IPAddress], choosesAddress: Bool) throws(JoinFailure) {
    if let unreachable {
      let fault = own.contains(unreachable.host) ? "is this host's own address too" : "this host cannot reach"
      throw JoinFailure(
        "the server at \(server) tells its peers to use \(unreachable), which \(fault). Run `nomadd init --advertise "
          + "\(server.host)` there, or open the way, and repeat this command; the token stays valid for that")
    }
    guard choosesAddress, let source, !source.isLoopback, !own.contains(source) else { return }
    throw JoinFailure(
      "this host is behind NAT: \(server) sees it as \(source), and servers must be able to dial each other. If ports "
        + "4647 and 4648 lead here from that address or another, repeat this command with it, as in `--advertise "
        + "\(source)`; the token stays valid for that. A client needs no open port")
  }
}

extension JoinQueries {
  /// Finds the way to the granting server. A token may name a load balancer or a public address, so the address that
  /// the server advertises is tried too, and preferred. That can take five seconds.
  public func route(to received: ReceivedGrant, at now: WallTime) throws -> JoinRoute {
    let grant = received.grant
    var route = JoinRoute(server: received.server, source: IPAddress(grant.source))
    let isClient = grant.authorityKey.isEmpty
    let text = isClient ? grant.servers.first : grant.details.addressesByName[grant.details.serverName]
    guard let advertised = text.flatMap({ SocketAddress($0) }), advertised != received.server else { return route }
    let dialer = try at([advertised]).sendRequest(received.credential(at: now), key: received.key, retryTimeout: .zero)
    if case .success(let direct) = dialer.outcome {
      return JoinRoute(server: advertised, source: IPAddress(direct.source))
    }
    // A server without a leader answers a client, but grants it nothing.
    if dialer.hasSentRequest { return JoinRoute(server: advertised) }
    route.unreachable = advertised
    return route
  }
}
