import API
import Base
import Client
import HTTP
import Joining
import Region
import Server

/// Applies `SourceGate` to the HTTP API without TLS, and tells the server of other hosts that are turned away.
extension AgentMachine {
  /// The response for a stranger; nil if the request may be served.
  mutating func refusal(ofStranger request: HTTPRequest) -> HTTPResponse? {
    let host: IPAddress = request.remote.host
    guard !host.isNearby, !request.isEncrypted, !host.isTaskSocket, !host.isLocalUser,
      !settings.hostAddresses.contains(host), !settings.api.addresses.contains(host), !fetchesMigratingDisk(request)
    else { return nil }
    let refusal: String? =
      hasServer ? server?.refusal(ofPlainHTTPFrom: host, at: now, effects: &effects) : refusalByClient(of: host)
    return refusal.map { HTTPResponse(status: 403, text: $0) }
  }

  /// Passes the hosts that were refused a certificate to the server, whose status lists them.
  mutating func listRefusedJoiners() {
    while let refusal = enrollment.acceptor?.refusals.popLast() {
      server?.recordRefusedJoiner(refusal.host, because: refusal.reason, at: now)
    }
  }

  private mutating func refusalByClient(of host: IPAddress) -> String? {
    let servers: [SocketAddress] = (client?.status.servers ?? []) + (client?.configuration.servers ?? [])
    guard !SourceGate(trusting: settings.api.trustedNetworks).admits(host),
      !servers.contains(where: { $0.host == host })
    else { return nil }
    effects.log.logRateLimited(
      .warn, "http", "turning a public address away; trusted_networks admits it", ["from": "\(host)"], at: now.instant)
    return SourceGate.refusal(of: host, isServer: false)
  }

  /// A client does not know the other clients. One shows that it is a member by the whole ID of an allocation whose
  /// disk is to move, which no stranger can have read.
  private func fetchesMigratingDisk(_ request: HTTPRequest) -> Bool {
    guard request.method == .get, let id = APIMachine.allocation(whoseDiskIsAt: request.path) else { return false }
    return client?.hasMigratingDisk(of: id) ?? false
  }
}
