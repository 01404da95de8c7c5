import Agent
import Base

/// What a simulated agent shows in a handshake. It need not be what the agent is.
public struct VirtualCertificate: Hashable, Sendable {
  public var identity: PeerIdentity
  /// Names its CA, which is also the only one that the agent trusts.
  public var authority: String

  public init(_ role: PeerIdentity.Role, of region: String = "global", authority: String = "ours") {
    identity = PeerIdentity(role, of: region)
    self.authority = authority
  }
}

/// What each end of a handshake learns of the other, or why it does not trust it.
typealias HandshakeOutcome = (byDialer: Result<TLSPeer, TLSFailure>, byAcceptor: Result<TLSPeer, TLSFailure>)

/// TLS without the encryption: one round trip, after which each end knows the other or why it has failed.
extension Simulation {
  /// Sets the `tls` block of an agent, from its next start on.
  public func certify(_ agent: VirtualAgent, with certificate: VirtualCertificate?, isUpgrading: Bool = false) {
    agent.plan.certificate = certificate
    agent.plan.isUpgradingToTLS = isUpgrading
  }

  func secure(_ agent: VirtualAgent, _ id: ConnectionID, _ handshake: TLSHandshake, within limit: Interval) {
    guard let handle = agent.streams[id] else { return }
    let stream = handle.stream
    guard handle.side == .acceptor else {
      stream.handshake = handshake
      if case .dialToJoin = handshake { stream.isForJoining = true }
      queue.push(.action { [unowned self] in expireHandshake(of: stream) }, at: now + limit)
      return send(.bytes(handshake.preamble), from: handle)
    }
    func fail(dialer: TLSFailure, acceptor: TLSFailure) {
      enqueue(.end(.tls(dialer, peer: stream.target)), stream, to: .dialer)
      enqueue(.end(.tls(acceptor, peer: stream.source)), stream, to: .acceptor)
    }
    // A client without TLS announces a handshake to find out what kind of port has hung up on it.
    guard let dialed = stream.handshake else { return fail(dialer: .hungUp, acceptor: .notTLS) }
    guard let seen = judge(dialed, from: agents[stream.dialer.agent], to: agent) else {
      return checker.violation("a handshake between agents without certificates")
    }
    let refusal = TLSFailure.refused(alert: "bad certificate")
    /// Returns why that end refuses its peer, or else tells it of its peer.
    func complete(_ side: VirtualStream.Side, _ handshake: TLSHandshake, _ peer: Result<TLSPeer, TLSFailure>)
      -> TLSFailure?
    {
      switch peer {
      case .failure(let failure): return failure
      case .success(let peer):
        if let verificationFailure = handshake.verificationFailure(to: peer.identity) { return verificationFailure }
        stream[side].peer = peer
        enqueue(.secured(peer), stream, to: side)
        return nil
      }
    }
    // As in TLS 1.3, the dialer is done before the acceptor has seen its certificate.
    if let failure = complete(.dialer, dialed, seen.byDialer) { return fail(dialer: failure, acceptor: refusal) }
    if let failure = complete(.acceptor, handshake, seen.byAcceptor) { fail(dialer: refusal, acceptor: failure) }
  }

  /// Nil if one of the agents has no certificate.
  private func judge(_ dialed: TLSHandshake, from dialer: VirtualAgent, to acceptor: VirtualAgent) -> HandshakeOutcome?
  {
    if let real = acceptor.credentials { return judge(dialed, from: dialer, to: acceptor, with: real) }
    guard let theirs = dialer.plan.certificate, let ours = acceptor.plan.certificate else { return nil }
    guard theirs.authority == ours.authority else {
      let distrust = TLSFailure.untrusted("it is signed by an unknown CA")
      return (.failure(distrust), .failure(distrust))
    }
    return (.success(TLSPeer(identity: ours.identity)), .success(TLSPeer(identity: theirs.identity)))
  }

  /// The dial of this stream has had its time.
  private func expireHandshake(of stream: VirtualStream) {
    guard stream.handshake != nil, !stream.isDialing, isOpen(stream, .dialer), let id = stream.dialer.id else { return }
    let agent = agents[stream.dialer.agent]
    release(agent, id, .finished)
    tell(agent, .disconnected(.tls(.timedOut, peer: stream.target)), on: id)
  }
}
