import Base
import Crypto

/// Renews an agent's certificate once half of its lifetime has passed, even if it has expired. A server issues its own
/// certificate, and a client requests one from a server. The private key does not change. A CA rotation uses the same
/// mechanism.
///
/// Calling order: `handleTimeout` at `deadline`, `drive` with the events of connections that it `owns`, and
/// `takeUpdate()` after each of these calls and after each command.
public struct CertificateRenewal: Sendable {
  /// The source of new certificates.
  public enum Signer: Sendable {
    /// This agent is a server, and is reached by these names and addresses.
    case own(ClusterAuthority, hosts: [String], addresses: [IPAddress])
    /// This agent is a client, and trusts these CAs of the cluster, oldest first.
    case servers([Certificate], name: String, region: String)
  }

  /// How often expiry is checked. The wall clock may jump, so the time of renewal cannot be computed in advance.
  static let checkInterval = Interval.minutes(1)
  /// A larger jump of the wall clock triggers a check at once, since it may have made the certificate invalid.
  private static let clockStepMax = Interval.minutes(1)
  /// The retry delay starts here and doubles after each failure, up to `retryMax`.
  static let retryMin = Interval.seconds(2)
  static let retryMax = Interval.minutes(5)
  /// A client that trusts several CAs asks a server this often for the current list, because it may have missed the
  /// last step of a rotation.
  static let rotationCheckInterval = Interval.minutes(15)
  /// The attribute of a node whose agent renews its certificate, and answers `Client.CheckCertificate`.
  public static let attribute = "nomadd.ca_rotation"

  /// The token of a client's secret. It serves once the certificate has been expired for too long to be renewed. The
  /// key stays, so that a banned host stays out.
  public var secretToken: JoinToken?

  private var signer: Signer
  private let key: PrivateKey
  private var certificate: Certificate
  private var update: CertificateUpdate?
  private var dialer: JoinDialer?
  private var nextCheckAt: Instant
  private var checksRotationAt: Instant
  private var retryDelay = retryMin
  /// The clocks at the last call of `handleTimeout`.
  private var lastSeen: Moment?
  /// Why the last attempt has failed, and when; nil after a success.
  private var failure: (reason: String, at: Instant)?

  public init(_ certificate: Certificate, key: PrivateKey, signedBy signer: Signer, at now: Instant) {
    self.certificate = certificate
    self.key = key
    self.signer = signer
    nextCheckAt = now
    checksRotationAt = now
  }

  /// Whether the connection belongs to a renewal that is under way.
  public func owns(_ id: ConnectionID) -> Bool { dialer?.owns(id) ?? false }

  /// When `handleTimeout` must be called next.
  public var deadline: Instant { dialer?.deadline ?? nextCheckAt }

  /// Returns the update that the I/O layer must store and use. Call `handleStored` with the result in the same
  /// iteration of the event loop.
  public mutating func takeUpdate() -> CertificateUpdate? { update.take() }

  /// Whether the certificate is due, and the last attempt to renew it has failed.
  public func isFailing(at now: WallTime) -> Bool { failure != nil && isDue(at: now) }

  /// Whether this agent trusts more than one CA of its cluster, because a rotation has not finished.
  public var isRotating: Bool {
    switch signer {
    case .own(let authority, _, _): authority.isRotating
    case .servers(let trusted, _, _): trusted.count > 1
    }
  }

  // MARK: Inputs

  /// Starts a renewal if one is due. `servers` are the RPC addresses that a client knows. A call before `deadline` only
  /// checks whether the wall clock has jumped.
  public mutating func handleTimeout(servers: [SocketAddress], at now: Moment, effects: inout Effects) {
    recordClock(now)
    guard deadline <= now.instant else { return }
    guard dialer == nil else {
      return drive(at: now, &effects) { dialer, effects in dialer.handleTimeout(at: now.instant, effects: &effects) }
    }
    nextCheckAt = now.instant + Self.checkInterval
    switch signer {
    case .own(let authority, let hosts, let addresses):
      guard isDue(at: now.wall) else { return }
      do throws(CryptoError) {
        update = try CertificateUpdate(
          signedBy: authority, stored: authority, key: key.publicKey, hosts: hosts, addresses: addresses, at: now.wall)
      } catch {
        recordFailure("\(error)", at: now.instant, &effects)
      }
    case .servers(let trusted, _, _):
      guard isDue(at: now.wall) || (isRotating && checksRotationAt <= now.instant && !servers.isEmpty) else { return }
      checksRotationAt = now.instant + Self.rotationCheckInterval
      requestCertificate(servers, with: credential(trusting: trusted, at: now.wall), now, &effects)
    }
  }

  /// Runs `step` to pass an event to the dialer of the current renewal, and handles the result if the dialer has
  /// finished.
  public mutating func drive(
    at now: Moment, _ effects: inout Effects, _ step: (inout JoinDialer, inout Effects) -> Void
  ) {
    guard var current = dialer.take(), case .servers(let trusted, _, _) = signer else { return }
    step(&current, &effects)
    switch current.outcome {
    case nil: dialer = current
    case .failure(let failure): recordFailure(failure.description, at: now.instant, &effects)
    case .success(let grant):
      do throws(CryptoError) {
        let granted = try CertificateUpdate(grant, trusting: trusted, at: now.wall)
        let isChange =
          granted.trusted.map(\.pin) != trusted.map(\.pin) || granted.certificate.issuer != certificate.issuer
        if isChange || isDue(at: now.wall) { update = granted } else { failure = nil }
      } catch {
        recordFailure("\(error)", at: now.instant, &effects)
      }
    }
  }

  /// Takes the result of storing an update. `failure` is nil if the update is on disk and in use.
  public mutating func handleStored(
    _ stored: CertificateUpdate, failure reason: String?, at now: Instant, effects: inout Effects
  ) {
    if let reason { return recordFailure(reason, at: now, &effects) }
    certificate = stored.certificate
    retryDelay = Self.retryMin
    failure = nil
    switch signer {
    case .own(let old, let hosts, let addresses):
      signer = .own(stored.authority ?? old, hosts: hosts, addresses: addresses)
    case .servers(_, let name, let region): signer = .servers(stored.trusted, name: name, region: region)
    }
    effects.log.log(
      .info, "agent", "renewed the certificate",
      [
        "valid_until": certificate.end, "key": certificate.publicKey.name, "ca": certificate.issuer.commonName ?? "",
        "trusted_cas": "\(stored.trusted.count)",
      ])
  }

  // MARK: Commands

  /// Makes a server issue its own certificate with this authority, and use the authority from then on. With `keptKeys`,
  /// connections that were authenticated by a dropped CA are closed, unless the peer has one of these keys. Does
  /// nothing on a client.
  public mutating func adopt(_ authority: ClusterAuthority, keptKeys: Set<[UInt8]>?, at now: WallTime)
    throws(CryptoError)
  {
    guard case .own(let stored, let hosts, let addresses) = signer else { return }
    update = try CertificateUpdate(
      signedBy: authority, stored: stored, key: key.publicKey, hosts: hosts, addresses: addresses, keptKeys: keptKeys,
      at: now)
    update?.isOrdered = true
  }

  /// Makes a client request a renewal from the server that has sent `Client.CheckCertificate`. Servers repeat the call
  /// until they have seen the outcome, so it is ignored during an exchange and just after a failure. Does nothing on a
  /// server.
  public mutating func check(with server: SocketAddress, at now: Moment, effects: inout Effects) {
    guard case .servers(let trusted, _, _) = signer, dialer == nil, update == nil else { return }
    if let failure, now.instant < failure.at + Self.retryMin { return }
    requestCertificate(
      [server], with: .prompted(certificate, trusting: trusted, failure: failure?.reason ?? ""), now, &effects)
  }

  // MARK: Steps

  private mutating func recordClock(_ now: Moment) {
    defer { lastSeen = now }
    guard let lastSeen else { return }
    let elapsed: Interval = now.instant - lastSeen.instant
    let step = Interval.seconds(now.wall.unixSeconds - lastSeen.wall.unixSeconds) - elapsed
    guard step > Self.clockStepMax || step + Self.clockStepMax < .zero else { return }
    nextCheckAt = now.instant
    retryDelay = Self.retryMin
  }

  private func isDue(at now: WallTime) -> Bool {
    if certificate.isDue(at: now) { return true }
    switch signer {
    case .own(let authority, _, _):
      return authority.needsValidityRenewal(at: now) || authority.authority.certificate.subject != certificate.issuer
    case .servers(let trusted, _, _):
      return trusted.contains { $0.subject == certificate.issuer && !$0.isCurrent(at: now) }
    }
  }

  private func credential(trusting trusted: [Certificate], at now: WallTime) -> JoinDialer.Credential {
    let grace: Interval = ClusterAuthority.renewalGracePeriod - ClusterAuthority.clockTolerance
    // A secret that a rotation has ended must not bring its CA back.
    guard now.unixSeconds - certificate.notAfter > Int64(grace.seconds), let secretToken,
      trusted.contains(where: { $0.pin == secretToken.pin })
    else { return .certificate(certificate, trusting: trusted) }
    return .token(secretToken)
  }

  private mutating func requestCertificate(
    _ servers: [SocketAddress], with credential: JoinDialer.Credential, _ now: Moment, _ effects: inout Effects
  ) {
    guard case .servers(_, let name, let region) = signer else { return }
    dialer = JoinDialer(
      with: credential, key: key, name: name, region: region, servers: servers, at: now.instant, effects: &effects)
    // The empty step collects the result of a dialer that has failed at once because no server is known.
    drive(at: now, &effects) { _, _ in }
  }

  private mutating func recordFailure(_ reason: String, at now: Instant, _ effects: inout Effects) {
    effects.log.logRateLimited(
      .warn, "agent", "cannot renew the certificate; trying again", ["error": reason, "valid_until": certificate.end],
      at: now)
    failure = (reason, now)
    nextCheckAt = now + retryDelay
    retryDelay = min(retryDelay * 2, Self.retryMax)
  }
}
