import Base
import Crypto

/// Keeps an agent's certificate fresh. When half of its life has passed, a server signs itself a new one, and a client
/// asks a server; both also do that after it has expired. The key stays, so only one file is ever replaced.
///
/// Calling order: `handleTimeout` at `deadline`, `drive` with the events of connections that it `owns`, and
/// after each of them `takeCertificate()`.
public struct CertificateRenewal: Sendable {
  /// Who signs.
  public enum Signer: Sendable {
    /// This agent is a server, and is reached by these names and addresses.
    case own(ClusterAuthority, hosts: [String], addresses: [IPAddress])
    /// This agent is a client of the CA with this certificate.
    case servers(Certificate, name: String, region: String)
  }

  /// The wall clock may jump, so it is looked at regularly instead of computing the moment.
  static let checkInterval = Interval.minutes(1)
  /// The pause after a failure doubles between these.
  static let retryMin = Interval.seconds(2)
  static let retryMax = Interval.minutes(5)

  private let signer: Signer
  private let key: PrivateKey
  private var certificate: Certificate
  private var renewed: Certificate?
  private var dialer: JoinDialer?
  private var checksAt: Instant
  private var pause = retryMin

  public init(_ certificate: Certificate, key: PrivateKey, signedBy signer: Signer, at now: Instant) {
    self.certificate = certificate
    self.key = key
    self.signer = signer
    checksAt = now
  }

  /// Whether the connection belongs to a renewal that is under way.
  public func owns(_ id: ConnectionID) -> Bool { dialer?.owns(id) ?? false }

  /// When `handleTimeout` must be called next.
  public var deadline: Instant { dialer?.deadline ?? checksAt }

  /// A new certificate for the shell to store and to use. Answered by `handleStored`.
  public mutating func takeCertificate() -> Certificate? { renewed.take() }

  /// `servers` are the RPC addresses that a client knows.
  public mutating func handleTimeout(servers: [SocketAddress], at now: Moment, effects: inout Effects) {
    guard deadline <= now.instant else { return }
    guard dialer == nil else {
      return drive(at: now.instant, &effects) { $0.handleTimeout(at: now.instant, effects: &$1) }
    }
    checksAt = now.instant + Self.checkInterval
    guard certificate.isDue(at: now.wall) else { return }
    switch signer {
    case .own(let authority, let hosts, let addresses):
      do throws(CryptoError) {
        renewed = try authority.certificate(
          for: key.publicKey, as: .server, hosts: hosts, addresses: addresses, at: now.wall)
      } catch {
        failed("\(error)", at: now.instant, &effects)
      }
    case .servers(let authority, let name, let region):
      dialer = JoinDialer(
        with: .certificate(certificate, authority: authority), key: key, name: name, region: region, servers: servers,
        at: now.instant, effects: &effects)
      drive(at: now.instant, &effects) { _, _ in }
    }
  }

  /// Passes an event of a connection that this machine `owns` to its exchange.
  public mutating func drive(
    at now: Instant, _ effects: inout Effects, _ step: (inout JoinDialer, inout Effects) -> Void
  ) {
    guard var current = dialer.take() else { return }
    step(&current, &effects)
    switch current.outcome {
    case nil: dialer = current
    case .failure(let failure): failed(failure.description, at: now, &effects)
    case .success(let grant):
      do throws(CryptoError) { renewed = try Certificate(der: grant.certificate) } catch {
        failed("\(error)", at: now, &effects)
      }
    }
  }

  /// `failure`: why the certificate is not on disk and in use.
  public mutating func handleStored(_ new: Certificate, failure: String?, at now: Instant, effects: inout Effects) {
    if let failure { return failed(failure, at: now, &effects) }
    (certificate, pause) = (new, Self.retryMin)
    effects.log.log(.info, "agent", "renewed the certificate", ["valid_until": new.end, "key": new.publicKey.name])
  }

  private mutating func failed(_ reason: String, at now: Instant, _ effects: inout Effects) {
    effects.log.logSparingly(
      .warn, "agent", "cannot renew the certificate; trying again", ["error": reason, "valid_until": certificate.end],
      at: now)
    checksAt = now + pause
    pause = min(pause * 2, Self.retryMax)
  }
}
