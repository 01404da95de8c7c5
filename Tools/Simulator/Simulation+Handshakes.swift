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

/// TLS without the cryptography: one round trip, after which each end knows the other or why it has failed.
extension Simulation {
  /// Sets the `tls` block of an agent, from its next start on.
  public func certify(_ agent: VirtualAgent, with certificate: VirtualCertificate?, isUpgrading: Bool = false) {
    (agent.plan.certificate, agent.plan.isUpgradingToTLS) = (certificate, isUpgrading)
  }

  func secure(_ agent: VirtualAgent, _ id: ConnectionID, _ handshake: TLSHandshake, within limit: Interval) {
    guard let handle = agent.streams[id] else { return }
    let stream = handle.stream
    guard handle.side == .acceptor else {
      stream.handshake = handshake
      queue.push(.action { [unowned self] in expireHandshake(of: stream) }, at: now + limit)
      return send(.bytes(handshake.preamble), from: handle)
    }
    guard let dialed = stream.handshake, let theirs = agents[stream.dialer.agent].plan.certificate,
      let ours = agent.plan.certificate
    else { return checker.violation("a handshake between agents without certificates") }
    let distrust: TLSFailure? = theirs.authority == ours.authority ? nil : .untrusted("it is signed by an unknown CA")
    let refusal = TLSFailure.refused(alert: "bad certificate")
    func fail(dialer: TLSFailure, acceptor: TLSFailure) {
      enqueue(.end(.tls(dialer, peer: stream.target)), stream, to: .dialer)
      enqueue(.end(.tls(acceptor, peer: stream.source)), stream, to: .acceptor)
    }
    if let failure = distrust ?? dialed.objection(to: ours.identity) { return fail(dialer: failure, acceptor: refusal) }
    // As in TLS 1.3, the dialer is done before the acceptor has seen its certificate.
    enqueue(.secured(TLSPeer(identity: ours.identity)), stream, to: .dialer)
    if let failure = handshake.objection(to: theirs.identity) { return fail(dialer: refusal, acceptor: failure) }
    enqueue(.secured(TLSPeer(identity: theirs.identity)), stream, to: .acceptor)
  }

  /// The dial of this stream has had its time.
  private func expireHandshake(of stream: VirtualStream) {
    guard stream.handshake != nil, !stream.isDialing, isOpen(stream, .dialer), let id = stream.dialer.id else { return }
    let agent = agents[stream.dialer.agent]
    release(agent, id, .finished)
    turn(agent) { $0.handleDisconnected(id, .tls(.timedOut, peer: stream.target), at: $1) }
  }
}
