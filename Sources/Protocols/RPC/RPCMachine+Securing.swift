import Base
import Wire

/// What `tls { rpc = true }` means for the RPC port and for our dials.
public struct RPCSecurity: Hashable, Sendable {
  /// This agent's region.
  public var region: String
  /// `verify_server_hostname`. Without it every certificate of the CA is good for every role.
  public var verifiesNames: Bool
  /// `rpc_upgrade_mode`: plain connections are accepted, and made to peers that do not have TLS yet.
  public var isUpgrading: Bool
  /// Whether hosts without a certificate may ask for one.
  public var acceptsJoiners = false

  public init(region: String, verifiesNames: Bool = true, isUpgrading: Bool = false) {
    self.region = region
    self.verifiesNames = verifiesNames
    self.isUpgrading = isUpgrading
  }

  /// The handshake for dialing a server of the region `other`, or of our own region if that is nil.
  public func dial(into other: String? = nil) -> TLSHandshake {
    .dialServer(region: verifiesNames ? other ?? region : nil, orPlain: isUpgrading)
  }
}

/// The I/O layer performs TLS. This machine decides when a handshake starts, and keeps the peer's verified identity.
extension RPCMachine {
  /// The role in the peer's certificate. It is `.other` if the session has ended and roles are checked.
  public func certificateRole(of session: SessionID) -> CertificateRole {
    guard configuration.tls?.verifiesNames == true else { return .unchecked }
    return connections.find(session.slot).map { connections[$0].certificateRole } ?? .other
  }

  /// The peer's TLS identity; nil if the session does not use TLS or has ended.
  public func certificate(of session: SessionID) -> TLSPeer? {
    connections.find(session.slot).flatMap { connections[$0].certificate }
  }

  /// Changes the TLS settings for future handshakes, and recomputes the certificate role of every session.
  public mutating func setSecurity(_ security: RPCSecurity?) {
    configuration.tls = security
    for slot in 0..<connections.capacity where connections.isUsed(slot) { cacheCertificateRole(slot) }
  }

  /// Sets the region of each server address outside our own region. A dial checks the certificate for that region.
  public mutating func setOtherRegions(_ regions: [SocketAddress: String]) {
    // The comparison is cheap when the caller passes an unchanged dictionary, since both then share their storage.
    guard configuration.tls != nil, regions != otherRegions else { return }
    // A connection must not be used for a region that its certificate was not checked for.
    let moved = pool.filter { regions[$0.key] != otherRegions[$0.key] }.values.sorted()
    otherRegions = regions
    for slot in moved { retire(slot) }
  }

  /// The handshake of one of our connections has succeeded.
  public mutating func handleSecured(_ id: ConnectionID, _ peer: TLSPeer, at now: Instant) {
    guard let slot = slots[id] else { return }
    // A dialer's handshake succeeds before the peer has judged its certificate.
    if !connections[slot].isDialer { failedHandshakes.forget(connections[slot].peer.host) }
    if connections[slot].stage == .securingJoiner {
      pending.events.append(.joinConnection(id, from: connections[slot].peer, peer))
      return forget(slot)
    }
    connections[slot].certificate = peer
    cacheCertificateRole(slot)
    guard connections[slot].stage == .securing else { return }
    // Inside TLS the peer sends another first byte, which selects the protocol.
    connections[slot].stage = .accepted
    awaitFirstByte(slot, at: now)
  }

  /// Computes the connection's certificate role and caches it, because every request needs it.
  mutating func cacheCertificateRole(_ slot: Int) {
    connections[slot].certificateRole = certificateRole(of: connections[slot].certificate?.identity)
  }

  private func certificateRole(of identity: PeerIdentity?) -> CertificateRole {
    guard let tls = configuration.tls else { return .unchecked }
    guard let identity else { return tls.isUpgrading ? .unchecked : .other }
    guard tls.verifiesNames else { return .unchecked }
    if identity.isNamed(.server, of: tls.region) { return .server }
    return identity.isNamed(.client, of: tls.region) ? .client : .other
  }

  /// Applies the TLS rules to a connection's first byte. Returns false if the byte needs no further handling, because a
  /// handshake has begun or the connection was closed.
  mutating func admit(_ slot: Int, _ bytes: RawSpan, at now: Instant, effects: inout Effects) -> Bool {
    let peer = connections[slot].peer
    let certificate = connections[slot].certificate
    func refuse(_ message: StaticString, _ remedy: String) -> Bool {
      effects.log.logRateLimited(.warn, Self.logModule, message, ["from": "\(peer)", "remedy": remedy], at: now)
      close(slot, .ended, effects: &effects)
      return false
    }
    func secure(_ handshake: TLSHandshake, _ stage: RPCConnection.Stage) -> Bool {
      connections[slot].stage = stage
      // Unlike the wait for a first byte, a handshake always has a timeout.
      let limit = configuration.handshakeTimeout > .zero ? configuration.handshakeTimeout : configuration.messageTimeout
      let rest = bytes.extracting(1..<bytes.byteCount)
      effects.outbox.secure(connections[slot].id, handshake, received: rest, within: limit)
      return false
    }
    switch bytes.byte(at: 0) {
    case TLSHandshake.agentByte where certificate == nil:
      guard let tls = configuration.tls else {
        failedHandshakes.record(peer.host, .serverLacksTLS, at: now)
        return refuse(
          "TLS connection attempted, server not configured for TLS", "set tls.rpc on all agents, or on none")
      }
      return secure(.acceptAgent(region: tls.verifiesNames ? tls.region : nil), .securing)
    case TLSHandshake.joinerByte where certificate == nil:
      guard configuration.tls?.acceptsJoiners == true else {
        failedHandshakes.record(peer.host, .serverLacksTLS, at: now)
        return refuse("a host wants to join, but this server has no CA key", "join at a server made by nomadd init")
      }
      return secure(.acceptJoiner, .securingJoiner)
    case _ where certificate == nil && configuration.tls?.isUpgrading == false:
      // Anything else is no agent, but a health check or a port scanner.
      if FirstByte(rawValue: bytes.byte(at: 0)) != nil { failedHandshakes.record(peer.host, .peerLacksTLS, at: now) }
      return refuse(
        "non-TLS connection attempted with RequireTLS set",
        "give that agent a certificate and tls.rpc, or set tls.rpc_upgrade_mode here until it has them")
    case FirstByte.raft.rawValue where ![.server, .unchecked].contains(connections[slot].certificateRole):
      let wanted = PeerIdentity.Role.server.name(in: configuration.tls?.region ?? "")
      return refuse(
        "refusing Raft to a peer that is not a server of this region",
        "its certificate is for \(certificate?.identity.description ?? "nobody"); a server needs one for \(wanted)")
    default: return true
    }
  }
}
