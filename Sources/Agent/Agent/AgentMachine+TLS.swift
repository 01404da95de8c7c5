import Base
import HTTP
import RPC

/// The I/O layer terminates TLS; the state machines only learn the peer's identity.
extension AgentMachine {
  /// A handshake has succeeded.
  public mutating func handleSecured(_ id: ConnectionID, _ peer: TLSPeer, at now: Moment) {
    self.now = now
    if http.isOpen(id) {
      http.handleSecured(id, peer, at: now.instant)
    } else if enrollment.owns(id) {
      handleJoinSecured(id, peer)
    } else if client?.owns(id) ?? false {
      client?.handleSecured(id, peer, at: now.instant)
    } else {
      server?.handleSecured(id, peer, at: now, effects: &effects)
      // A session secret marks a connection of the `nomadd join` protocol. Its request may follow in the same read, so
      // handle the server's event that passes the connection to the join acceptor right away.
      if !peer.sessionSecret.isEmpty { _ = drainServer() }
    }
  }

  /// Applies a changed `tls` block to new connections. Nil means plain.
  public mutating func setSecurity(rpc: RPCSecurity?, https: TLSHandshake?, at now: Moment) {
    self.now = now
    settings.https = https
    server?.setSecurity(rpc)
    client?.setSecurity(rpc, servesHTTPS: https != nil, at: now.instant, effects: &effects)
  }

  /// Call it after `setSecurity` if the new certificate has another key.
  public mutating func handleKeyReplaced(at now: Moment) {
    self.now = now
    client?.handleKeyReplaced(at: now.instant, effects: &effects)
  }

  /// Logs a TLS failure. Each kind has its own message, so that rate limiting one kind does not hide the others.
  mutating func report(_ failure: TLSFailure, with peer: SocketAddress, isHTTP: Bool) {
    let message: StaticString =
      switch failure {
      case .hungUp, .notTLS: "failed TLS handshake: the peer has no TLS"
      case .timedOut: "failed TLS handshake: timeout"
      case .noCertificate: "failed TLS handshake: no certificate"
      case .untrusted: "failed TLS handshake: untrusted certificate"
      case .misnamed: "failed TLS handshake: invalid role or region for certificate"
      case .refused: "failed TLS handshake: our certificate was refused"
      case .incompatible: "failed TLS handshake: no common version or cipher suite"
      case .broken: "failed TLS connection"
      }
    var remedy = failure.remedy
    if isHTTP, case .refused = failure {
      remedy = "the caller must trust this agent's CA and use a host name listed in tls.cert_file"
    }
    effects.log.logRateLimited(
      .warn, isHTTP ? "http" : "nomad.rpc", message, ["peer": "\(peer)", "error": "\(failure)", "remedy": remedy],
      at: now.instant)
  }
}
