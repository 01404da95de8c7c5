import Base
import Crypto
import Records

/// The CA of a cluster that `nomadd init` made, and all that follows from its key. Every server has it.
public struct ClusterAuthority: Hashable, Sendable {
  /// The certificate and private key of the CA that signs certificates and tokens.
  public internal(set) var authority: CertificateAuthority
  /// The CAs whose certificates are accepted, oldest first. Except during a rotation, that is the signing one alone.
  public internal(set) var trusted: [Certificate]
  /// The region for which it acts here. Tokens of one region mean nothing in another, which counts its own uses.
  public let region: String

  /// How long the CA's own certificate is valid: ten years.
  public static let life = Interval.hours(10 * 365 * 24)
  /// How long an agent's certificate is valid: two weeks.
  public static let certificateLife = Interval.hours(14 * 24)
  /// Certificates begin this much earlier, for machines whose clocks are behind.
  public static let clockTolerance = Interval.hours(1)
  /// How long after its end a client's certificate can still be renewed.
  public static let latenessMax = Interval.hours(90 * 24)
  /// A clock that shows an earlier time, in seconds since 1970, is wrong: this program did not exist before 2026.
  static let earliestTime: Int64 = 1_767_225_600
  /// The name of such a CA begins with this. It tells a client that its servers renew certificates.
  static let namePrefix = "nomadd cluster CA "

  /// An authority that signs with this CA, and trusts no other.
  public init(_ authority: CertificateAuthority, region: String) {
    self.authority = authority
    self.region = region
    trusted = [authority.certificate]
  }

  /// A new cluster's.
  public static func create(region: String, at now: WallTime) throws(CryptoError) -> ClusterAuthority {
    let name = DistinguishedName([.init("CN", namePrefix + (try random(8).hexadecimal))])
    return ClusterAuthority(try .create(subject: name, from: start(at: now), for: life), region: region)
  }

  /// The secret of the first management token, a UUID. Since all servers know it from the start, there is no moment at
  /// which a stranger could bootstrap the ACLs.
  public func managementSecret() throws(CryptoError) -> String { try secret(for: "management token") }

  /// The one-time token that the first leader gives to that management token, so that `init` can print a link to the
  /// web page before there is a leader.
  public func signInSecret() throws(CryptoError) -> String { try secret(for: "first sign-in") }

  private func secret(for purpose: String) throws(CryptoError) -> String {
    let bytes = try key(for: purpose)
    return RecordID<Self>(high: bytes.bytes.uint64(at: 0), low: bytes.bytes.uint64(at: 8)).description
  }

  /// Makes a token. `beforeQuorum`: the cluster has not formed yet. With the ID of a `server`, only that one accepts
  /// the token. It counts the uses by itself, and so needs no leader.
  public func token(
    for role: PeerIdentity.Role, uses: UInt8, until expiry: WallTime, beforeQuorum: Bool, addresses: [String],
    boundTo server: String? = nil
  ) throws(CryptoError) -> JoinToken {
    let bit = JoinToken.Terms.founderBit
    let random = try Self.random(8)
    let id = random.bytes.uint64(at: 0) & ~bit | (beforeQuorum ? bit : 0)
    let terms = JoinToken.Terms(role: role, id: id, expiry: UInt32(clamping: expiry.unixSeconds), uses: uses)
    return JoinToken(
      terms: terms, pin: authority.certificate.publicKey.fingerprint, secret: try secret(of: terms, boundTo: server),
      addresses: addresses)
  }

  /// Signs an agent's certificate, for its role, for this machine by its loopback names, and for `hosts` and
  /// `addresses`. Hosts that are no DNS names, or could pass for a role, are left out.
  public func certificate(
    for key: PublicKey, as role: PeerIdentity.Role, hosts: [String] = [], addresses: [IPAddress], at now: WallTime
  ) throws(CryptoError) -> Certificate {
    let usable = hosts.filter { host in
      !host.isEmpty && !host.lowercased().hasSuffix(".nomad")
        && host.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-._".contains($0)) }
    }
    let loopback: [IPAddress] = [.loopback, .v6(high: 0, low: 1, zone: 0)]
    return try authority.issue(
      to: key, names: ([role.name(in: region), "localhost"] + usable).distinct,
      addresses: (loopback + addresses.filter { !$0.isUnspecified }).distinct, from: Self.start(at: now),
      for: Self.clockTolerance + Self.certificateLife)
  }

  func secret(of terms: JoinToken.Terms, boundTo server: String? = nil) throws(CryptoError) -> [UInt8] {
    let message = terms.bytes + Array((server ?? "").utf8)
    return Array(try code(of: message, key: key(for: "join")).prefix(JoinToken.secretBytes))
  }

  private func key(for purpose: String) throws(CryptoError) -> [UInt8] {
    guard let key = Digest.sha256.deriveKey(from: authority.key.der, purpose: "nomadd \(purpose) 1 \(region)") else {
      throw CryptoError("OpenSSL cannot derive a key")
    }
    return key
  }

  static func start(at now: WallTime) -> WallTime {
    WallTime(unixNanoseconds: now.unixNanoseconds - clockTolerance.nanoseconds)
  }

  private static func random(_ count: Int) throws(CryptoError) -> [UInt8] {
    guard let bytes = SecureRandom.bytes(count) else { throw CryptoError("the system gives no random bytes") }
    return bytes
  }
}

func code(of message: [UInt8], key: [UInt8]) throws(CryptoError) -> [UInt8] {
  guard let code = Digest.sha256.hmac(of: message, key: key) else { throw CryptoError("OpenSSL has no HMAC") }
  return code
}

extension Certificate {
  /// Whether a CA of `nomadd init` has signed it, by its own account.
  public var isRenewable: Bool { issuer.commonName?.hasPrefix(ClusterAuthority.namePrefix) ?? false }

  /// Whether an agent's certificate must be renewed: half of its life has passed, or it has not begun, or it would
  /// last much longer than one that is signed now.
  public func isDue(at now: WallTime) -> Bool {
    now.unixSeconds >= notBefore + (notAfter - notBefore) / 2 || now.unixSeconds < notBefore
      || notAfter - now.unixSeconds > 2 * Int64(ClusterAuthority.certificateLife.seconds)
  }

  /// Whether the time lies between its first and its last second.
  public func isCurrent(at now: WallTime) -> Bool { notBefore <= now.unixSeconds && now.unixSeconds <= notAfter }

  /// Whether it is itself a CA of `nomadd init` or `nomadd rotate-ca`, by its own account.
  public var isClusterAuthority: Bool { isAuthority && isRenewable && subject == issuer }

  /// The fingerprint of its key. A CA is known by this, because its dates may be written anew.
  var pin: [UInt8] { publicKey.fingerprint }

  /// `2027-01-09T08:00:00Z`
  public var end: String { CalendarTime(clamping: notAfter).text + "Z" }
}

extension PublicKey {
  /// Sixteen hexadecimal digits. An agent keeps its key when its certificate is renewed, so they name the agent.
  public var name: String { fingerprint.prefix(8).hexadecimal }
}

extension Array where Element: Hashable {
  /// In the same order, without repetitions.
  var distinct: [Element] {
    var seen: Set<Element> = []
    return filter { seen.insert($0).inserted }
  }
}
