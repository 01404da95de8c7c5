import Base
import HTTP

/// Keeps an invitation working while servers fail, come and go.
extension Invitation {
  /// Each URL that leads nowhere can delay a command by two seconds.
  private static let fallbacksMax = 8

  /// Puts the servers with these Raft addresses first among the fallbacks, unless the URLs are fixed.
  package mutating func add(peers: JSONValue) {
    guard let serverPort else { return }
    let hosts = (peers.array ?? []).compactMap { SocketAddress($0.string ?? "")?.host }
    let urls = hosts.map { "\(address.prefix { $0 != ":" })://\(SocketAddress($0, port: serverPort))" }
    var seen: Set = [address]
    fallbacks = Array((urls + fallbacks).filter { seen.insert($0).inserted }.prefix(Self.fallbacksMax))
  }

  /// This invitation with the address of the first server that has a leader, or else of the first that can be reached.
  /// `client` supplies the transport and the TLS settings. No token is sent.
  package func locatingServer(like client: APIClient) -> Invitation {
    var reachable: String?
    for url in [address] + fallbacks {
      guard let candidate = try? Address(url) else { continue }
      let probe = client.probe(at: candidate)
      // The command's own request reports the failure if no server answers.
      guard let leader = try? probe.get("/v1/status/leader", [("stale", "")]) else { continue }
      if leader.string?.isEmpty == false { return moved(to: url) }
      reachable = reachable ?? url
    }
    return moved(to: reachable ?? address)
  }

  private func moved(to url: String) -> Invitation {
    var copy = self
    copy.address = url
    copy.fallbacks = (fallbacks + [address]).filter { $0 != url }
    return copy
  }
}
