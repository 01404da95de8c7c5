import Base
import Crypto

/// The joining host's side: asks one server after the other until one admits it or rejects it permanently.
///
/// The dialer sends nothing until the I/O layer has checked that the peer holds a server's certificate of the pinned
/// CA.
///
/// Calling order: the `handle...` methods for connections that it `owns` and `handleTimeout` at `deadline`, until there
/// is an `outcome`.
public struct JoinDialer: Sendable {
  /// The credential with which the host authenticates.
  public enum Credential: Sendable {
    case token(JoinToken)
    /// A client's certificate, expired or not, and the CAs that the client trusts.
    case certificate(Certificate, trusting: [Certificate])
    /// Like `certificate`, after a server has sent `Client.CheckCertificate`. The client then also reports the CAs that
    /// it trusts, and why its last renewal failed.
    case prompted(Certificate, trusting: [Certificate], failure: String)

    /// A client's certificate, and the one CA that must have issued the server's certificate.
    public static func certificate(_ certificate: Certificate, authority: Certificate) -> Credential {
      .certificate(certificate, trusting: [authority])
    }
  }

  /// The kind of request. Each succeeds with a grant, the response that holds the host's credentials and settings.
  public enum Purpose: Sendable {
    case admission
    /// The grant comes only from a server that sees this agent in the cluster.
    case confirmation(of: AgentIdentity)
    /// The grant comes when the region has made the replication token. This requires a join token whose uses the leader
    /// counts.
    case federation(NewRegion)
  }

  private enum State {
    /// Waiting between two rounds over the servers. Next: `dialing` or `done`.
    case pausing(until: Instant)
    /// Connecting to a server. Next: `asking`, `declining`, `dialing`, `pausing` or `done`.
    case dialing(ConnectionID, until: Instant)
    /// Waiting for the response. Next: `dialing`, `pausing` or `done`.
    case asking(ConnectionID, JoinFrame, until: Instant)
    /// Telling a server of another region why it is not asked. Next: `dialing`, `pausing` or `done`.
    case declining(ConnectionID, reason: String, until: Instant)
    case done(Result<JoinGrant, JoinFailure>)
  }

  /// By default, no new round over the servers begins after this time.
  public static let retryTimeout = Interval.seconds(12)
  static let pause = Interval.milliseconds(500)
  static let dialTimeout = Interval.seconds(5)
  static let responseTimeout = Interval.seconds(10)
  private static let serversMax = 4 * JoinToken.addressesMax

  private let credential: Credential
  private let purpose: Purpose
  private let key: PrivateKey
  private let name: String
  private let region: String?
  private var servers: [SocketAddress]
  private var position = 0
  /// The errors of this round. `isRetryable` is true if a retry could succeed.
  private var failures: [String] = []
  private var isRetryable = false
  private var state: State
  /// The fingerprint of the CA that has issued the certificate of the server that is being asked.
  private var serverAuthority: [UInt8] = []
  private let retryDeadline: Instant
  /// Whether a request has been sent to a server of the cluster, which may therefore have counted a use of the token.
  public private(set) var hasSentRequest = false
  /// Whether a peer has presented a certificate of the cluster.
  public private(set) var hasMetServer = false
  /// Whether a server has rejected the request permanently, so that a retry with the same credential is pointless.
  public private(set) var isRefused = false
  /// Whether a peer has presented a certificate that is not trusted, or is not valid by this host's clock.
  public private(set) var hasMetUntrustedPeer = false

  /// Dials the first server. `region` is the host's configured region, or nil to adopt the cluster's region.
  public init(
    with credential: Credential, key: PrivateKey, name: String, region: String?, servers: [SocketAddress],
    for purpose: Purpose = .admission, retryTimeout: Interval = Self.retryTimeout, at now: Instant,
    effects: inout Effects
  ) {
    self.credential = credential
    self.purpose = purpose
    self.key = key
    self.name = name
    self.region = region
    self.servers = Array(servers.distinct.prefix(Self.serversMax))
    retryDeadline = now + retryTimeout
    state = .pausing(until: now)
    dial(at: now, &effects)
  }

  /// Nil until the exchange is over. A grant has been checked against the pin and the key.
  public var outcome: Result<JoinGrant, JoinFailure>? { if case .done(let result) = state { result } else { nil } }

  /// The server that is being asked, or that has answered.
  public var server: SocketAddress? { position < servers.count ? servers[position] : nil }

  /// Whether this is the connection to the server that is being asked now.
  public func owns(_ id: ConnectionID) -> Bool { connection == id }

  /// When `handleTimeout` must be called next.
  public var deadline: Instant? {
    switch state {
    case .pausing(let until), .dialing(_, let until), .asking(_, _, let until), .declining(_, _, let until): until
    case .done: nil
    }
  }

  // MARK: Inputs

  /// Sends the request once the TLS handshake is complete, if the peer is a server of the right region.
  public mutating func handleSecured(_ id: ConnectionID, _ session: TLSPeer, at now: Instant, effects: inout Effects) {
    guard case .dialing(id, _) = state else { return }
    hasMetServer = true
    let peer = session.identity
    guard let peerRegion = peer.region(as: .server) else {
      return tryNextServer("it is \(peer), not a server", isRetryable: false, at: now, &effects)
    }
    if let region, !peer.isNamed(.server, of: region) {
      var notice = JoinRequest(name: name)
      notice.wantedRegion = region
      effects.outbox.send(id, bytes: JoinFrame.wrapping(notice))
      let reason: String =
        "it serves the region \(peerRegion.quoted), and this host's region is \(region.quoted); use --region "
        + "\(peerRegion) or region = \(peerRegion.quoted) here, or name a server of \(region.quoted)"
      state = .declining(id, reason: reason, until: now + Self.dialTimeout)
      return
    }
    do throws(CryptoError) {
      effects.outbox.send(id, bytes: JoinFrame.wrapping(try request(in: session.sessionSecret)))
      hasSentRequest = true
      serverAuthority = session.authorityFingerprint
      state = .asking(id, JoinFrame(), until: now + Self.responseTimeout)
    } catch {
      end(.failure(JoinFailure("cannot make a request: \(error)")), &effects)
    }
  }

  /// Takes a chunk of the reply. A valid grant or a final refusal sets `outcome`; otherwise the next server is asked.
  public mutating func handleReceived(_ id: ConnectionID, _ bytes: RawSpan, at now: Instant, effects: inout Effects) {
    if endDeclining(id, at: now, &effects) { return }
    guard case .asking(id, var frame, let until) = state else { return }
    do throws(JoinFailure) {
      guard let reply = try frame.add(bytes, of: JoinReply.self) else {
        state = .asking(id, frame, until: until)
        return
      }
      if let grant = reply.grant {
        try check(grant)
        return end(.success(grant), &effects)
      }
      guard reply.isTemporary else {
        isRefused = true
        return end(.failure(JoinFailure(reply.refusal)), &effects)
      }
      servers = Array((servers + reply.others.compactMap { SocketAddress($0) }).distinct.prefix(Self.serversMax))
      tryNextServer(reply.refusal, isRetryable: true, at: now, &effects)
    } catch {
      tryNextServer(error.description, isRetryable: false, at: now, &effects)
    }
  }

  /// Moves on to the next server if this was the connection to the current one.
  public mutating func handleDisconnected(_ id: ConnectionID, _ end: StreamEnd, at now: Instant, effects: inout Effects)
  {
    guard owns(id), !endDeclining(id, at: now, &effects) else { return }
    // Forgets the closed connection, so that `tryNextServer` does not abort it.
    state = .pausing(until: now)
    switch end {
    case .tls(.untrusted(let reason), _):
      hasMetUntrustedPeer = true
      // The time of day is left out, so that a host that keeps asking can report the same failure once.
      let sentence =
        if let time = reason.firstRange(of: ", and it is ") {
          "its certificate is not valid by this host's clock: \(reason[..<time.lowerBound]); compare the clocks with "
            + "`date -u` on both hosts, and set the wrong one"
        } else if case .token(let token) = credential, token.terms == .ofClientSecret {
          "it has another secret than this host, or `nomadd rotate-ca` has ended this one, and `nomadd join` with a "
            + "token adds hosts: \(reason); nothing was sent to it"
        } else if case .token = credential {
          "it is not a server of the cluster that the token names, or the token was changed or is from before "
            + "`nomadd rotate-ca`: \(reason); nothing was sent to it"
        } else {
          "its certificate is not trusted: \(reason); compare the clocks, and if the CA was replaced while this "
            + "host was away, run `nomadd join` here with a new token"
        }
      tryNextServer(sentence, isRetryable: false, at: now, &effects)
    case .finished, .reset, .tls(.hungUp, _), .tls(.notTLS, _):
      tryNextServer(
        "it hung up; only servers that `nomadd init` or `nomadd join` has set up admit hosts, on their RPC port, and "
          + "those that were started with a secret", isRetryable: true, at: now, &effects)
    case .tls(.timedOut, _):
      tryNextServer("it does not answer; check the address and firewalls", isRetryable: true, at: now, &effects)
    case .tls(let failure, _): tryNextServer("\(failure); check the address", isRetryable: false, at: now, &effects)
    case .refused: tryNextServer("nothing listens there; start that server", isRetryable: true, at: now, &effects)
    case .timedOut, .unreachable, .local:
      tryNextServer("it cannot be reached; check the address and firewalls", isRetryable: true, at: now, &effects)
    }
  }

  /// Gives up on a silent server, or starts the next round after a pause. Does nothing before `deadline`.
  public mutating func handleTimeout(at now: Instant, effects: inout Effects) {
    guard let deadline, deadline <= now else { return }
    if let connection, endDeclining(connection, at: now, &effects) { return }
    guard case .pausing = state else {
      return tryNextServer("it does not answer; check the address and firewalls", isRetryable: true, at: now, &effects)
    }
    position = 0
    failures = []
    isRetryable = false
    dial(at: now, &effects)
  }

  // MARK: Steps

  private var connection: ConnectionID? {
    switch state {
    case .dialing(let id, _), .asking(let id, _, _), .declining(let id, _, _): id
    case .pausing, .done: nil
    }
  }

  /// The public key fingerprints of the CAs that may have issued the server's certificate.
  private var pins: [[UInt8]] {
    switch credential {
    case .token(let token): [token.pin]
    case .certificate(_, let trusted), .prompted(_, let trusted, _): trusted.map(\.pin)
    }
  }

  private mutating func dial(at now: Instant, _ effects: inout Effects) {
    if let server {
      let id = effects.outbox.connect(to: server, within: Self.dialTimeout, securing: .dialToJoin(pins: pins))
      state = .dialing(id, until: now + Self.dialTimeout)
    } else if isRetryable, now < retryDeadline {
      state = .pausing(until: now + Self.pause)
    } else {
      state = .done(.failure(JoinFailure(failures.isEmpty ? "no server is known" : failures.joined(separator: "\n"))))
    }
  }

  private mutating func tryNextServer(_ reason: String, isRetryable: Bool, at now: Instant, _ effects: inout Effects) {
    if let connection { effects.outbox.abort(connection) }
    if let server { failures.append("\(server): \(reason)") }
    self.isRetryable = self.isRetryable || isRetryable
    position += 1
    dial(at: now, &effects)
  }

  /// Whatever a server of another region does with the notice, its region is the cause. False in any other state.
  private mutating func endDeclining(_ id: ConnectionID, at now: Instant, _ effects: inout Effects) -> Bool {
    guard case .declining(id, let reason, _) = state else { return false }
    tryNextServer(reason, isRetryable: false, at: now, &effects)
    return true
  }

  private mutating func end(_ result: Result<JoinGrant, JoinFailure>, _ effects: inout Effects) {
    if let connection { effects.outbox.close(connection) }
    state = .done(result)
  }

  private func request(in sessionSecret: [UInt8]) throws(CryptoError) -> JoinRequest {
    var request = JoinRequest(name: name)
    switch purpose {
    case .admission: break
    case .confirmation(let agent): request.awaited = agent
    case .federation(let region): request.newRegion = region
    }
    switch credential {
    case .token(let token):
      request.terms = token.terms.bytes
      request.request = try CertificateRequest(for: key).der
      request.proof = try code(of: request.challenge(in: sessionSecret), key: token.secret)
    case .certificate(let certificate, _):
      request.certificate = certificate.der
      request.proof = try key.sign(request.challenge(in: sessionSecret))
    case .prompted(let certificate, _, let failure):
      request.certificate = certificate.der
      request.trusted = pins
      request.failure = String(failure.unicodeScalars.prefix(400))
      request.proof = try key.sign(request.challenge(in: sessionSecret))
    }
    return request
  }

  /// Checks the grant against the pinned CA, so that no other CA becomes the host's issuer even if a server's own key
  /// was stolen.
  private func check(_ grant: JoinGrant) throws(JoinFailure) {
    do throws(CryptoError) {
      let authority = try Certificate(der: grant.authority)
      guard pins.contains(authority.pin) else { throw CryptoError("it names another CA") }
      // A rotation keeps every other kind of CA, as one that the operator has added, and no host reports those.
      let offered = try grant.trustedAuthorities()
      let bundled = try Certificate.all(inPEM: grant.authorityKey + authority.pem)
      guard (offered + bundled).allSatisfy(\.isAcceptableAuthority) else {
        throw CryptoError("it has a list of CAs that is not a cluster's")
      }
      if case .token(let token) = credential, token.terms.role == .server {
        _ = try CertificateAuthority(certificate: authority, key: PrivateKey(pem: grant.authorityKey))
        return
      }
      let certificate = try Certificate(der: grant.certificate)
      guard certificate.publicKey == key.publicKey else { throw CryptoError("the certificate is for another key") }
      guard certificate.isSigned(by: authority) else { throw CryptoError("the certificate is not signed by the CA") }
      // A client's grant holds nothing secret, so the thief of a former CA's key can make one for the new CA. If that
      // could end the rotation, he would choose the `serverKeys` whose connections outlast it.
      guard offered.map(\.pin).contains(serverAuthority) else {
        throw CryptoError("it drops the CA of the server's own certificate")
      }
    } catch {
      throw JoinFailure("its answer cannot be used: \(error)")
    }
  }
}
