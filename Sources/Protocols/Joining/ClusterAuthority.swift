import Base
import Crypto
import Records

/// The CA of a cluster that `nomadd init` or a secret made, and the secrets derived from its key. Every server has it.
public struct ClusterAuthority: Hashable, Sendable {
  /// The certificate and private key of the CA that signs certificates and tokens.
  public internal(set) var authority: CertificateAuthority
  /// The CAs whose certificates are accepted, oldest first. Except during a rotation, that is the signing one alone.
  public internal(set) var trusted: [Certificate]
  /// The region of this server. A join token is valid in one region only, because each region counts uses separately.
  public let region: String

  /// How long the CA's own certificate is valid: ten years.
  public static let caLifetime = Interval.hours(10 * 365 * 24)
  /// How long an agent's certificate is valid: two weeks.
  public static let certificateLifetime = Interval.hours(14 * 24)
  /// Certificates are backdated by this much, for hosts whose clocks are behind.
  public static let clockTolerance = Interval.hours(1)
  /// How long after its expiry a client's certificate can still be renewed.
  public static let renewalGracePeriod = Interval.hours(90 * 24)
  /// A clock that shows an earlier time, in seconds since 1970, is wrong: this program did not exist before 2026.
  static let earliestTime: Int64 = 1_767_225_600
  /// The prefix of a cluster CA's common name. The prefix tells a client that its servers renew certificates.
  static let namePrefix = "nomadd cluster CA "

  /// An authority that signs with this CA, and trusts no other.
  public init(_ authority: CertificateAuthority, region: String) {
    self.authority = authority
    self.region = region
    trusted = [authority.certificate]
  }

  /// Creates the CA of a new cluster.
  public static func create(region: String, at now: WallTime) throws(CryptoError) -> ClusterAuthority {
    let name = DistinguishedName([.init("CN", namePrefix + (try random(8).hexadecimal))])
    return ClusterAuthority(try .create(subject: name, from: start(at: now), for: caLifetime), region: region)
  }

  /// The secret of the first management token, a UUID. Since all servers know it from the start, there is no moment at
  /// which an unauthenticated caller could bootstrap the ACLs. A cluster's secret gives all regions the same one.
  public func managementSecret() throws(CryptoError) -> String {
    try secret(for: "management token", in: isFromSecret ? "global" : region)
  }

  /// Every secret that the first management token of a region can have. Stored states have tokens from the time when a
  /// cluster's secret gave each region its own.
  public func possibleManagementSecrets(in region: String) throws(CryptoError) -> [String] {
    try [managementSecret(), secret(for: "management token", in: region)].distinct
  }

  /// The one-time token that the first leader creates for the first management token, so that `init` can print a link
  /// to the web UI before there is a leader.
  public func signInSecret() throws(CryptoError) -> String { try secret(for: "first sign-in", in: region) }

  private func secret(for purpose: String, in region: String) throws(CryptoError) -> String {
    let bytes = try key(for: purpose, in: region)
    return RecordID<Self>(high: bytes.bytes.uint64(at: 0), low: bytes.bytes.uint64(at: 8)).description
  }

  /// Makes a join token. `beforeQuorum` means that the cluster has not formed yet. A token that is bound to a `server`
  /// ID is accepted only by that server, which counts the uses itself and so needs no leader.
  public func token(
    for role: PeerIdentity.Role, uses: UInt8, until expiry: WallTime, beforeQuorum: Bool, addresses: [String],
    boundTo server: String? = nil
  ) throws(CryptoError) -> JoinToken {
    // The highest bit of the ID marks a token whose uses the cluster's first server counts instead of Raft.
    let bit = JoinToken.Terms.founderBit
    let random = try Self.random(8)
    let id = random.bytes.uint64(at: 0) & ~bit | (beforeQuorum ? bit : 0)
    let terms = JoinToken.Terms(role: role, id: id, expiry: UInt32(clamping: expiry.unixSeconds), uses: uses)
    return JoinToken(
      terms: terms, pin: authority.certificate.publicKey.fingerprint, secret: try secret(of: terms, boundTo: server),
      addresses: addresses)
  }

  /// Whether the token is a genuine one of this CA and region, and bound to no server. It may have expired.
  public func hasIssued(_ token: JoinToken) throws(CryptoError) -> Bool {
    try secret(of: token.terms).isEqualInConstantTime(to: token.secret)
  }

  /// Issues an agent's certificate for its role, the loopback names, `hosts` and `addresses`. Host names that are not
  /// valid DNS names, or could be mistaken for a role name, are left out.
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
      for: Self.clockTolerance + Self.certificateLifetime)
  }

  func secret(of terms: JoinToken.Terms, boundTo server: String? = nil) throws(CryptoError) -> [UInt8] {
    let message = terms.bytes + Array((server ?? "").utf8)
    // A client's secret is derived without an agent, and so without knowing the region.
    let joinKey: [UInt8] = try key(for: "join", in: terms == .ofClientSecret ? "" : region)
    return Array(try code(of: message, key: joinKey).prefix(JoinToken.secretBytes))
  }

  func key(for purpose: String, in region: String) throws(CryptoError) -> [UInt8] {
    guard let key = Digest.sha256.deriveKey(from: authority.key.der, purpose: "nomadd \(purpose) 1 \(region)") else {
      throw CryptoError("OpenSSL cannot derive a key")
    }
    return key
  }

  /// The backdated start of validity for a certificate that is issued now.
  static func start(at now: WallTime) -> WallTime {
    WallTime(unixNanoseconds: now.unixNanoseconds - clockTolerance.nanoseconds)
  }

  static func random(_ count: Int) throws(CryptoError) -> [UInt8] {
    guard let bytes = SecureRandom.bytes(count) else { throw CryptoError("cannot read random bytes from the system") }
    return bytes
  }
}

/// The message authentication code: HMAC-SHA-256.
func code(of message: [UInt8], key: [UInt8]) throws(CryptoError) -> [UInt8] {
  guard let code = Digest.sha256.hmac(of: message, key: key) else { throw CryptoError("OpenSSL has no HMAC") }
  return code
}

extension Certificate {
  /// Whether the issuer's name is that of a CA made by `nomadd init`. The signature is not checked.
  public var isRenewable: Bool { issuer.commonName?.hasPrefix(ClusterAuthority.namePrefix) ?? false }

  /// Whether an agent's certificate must be renewed: half of its life has passed, or it is not valid yet, or it would
  /// last much longer than one that is signed now.
  public func isDue(at now: WallTime) -> Bool {
    now.unixSeconds >= notBefore + (notAfter - notBefore) / 2 || now.unixSeconds < notBefore
      || notAfter - now.unixSeconds > 2 * Int64(ClusterAuthority.certificateLifetime.seconds)
  }

  /// Whether `now` is within the certificate's validity period.
  public func isCurrent(at now: WallTime) -> Bool { notBefore <= now.unixSeconds && now.unixSeconds <= notAfter }

  /// Whether the certificate claims to be a CA made by `nomadd init` or `nomadd rotate-ca`. The signature is not
  /// checked.
  public var isClusterAuthority: Bool { isAuthority && isRenewable && subject == issuer }

  /// Whether an agent may store this CA when another host sends it: the agent can read it back at its next start, and
  /// pass it on to joining hosts.
  var isAcceptableAuthority: Bool {
    isClusterAuthority && der.count <= ClusterAuthority.certificateBytesMax && isSigned(by: self)
  }

  /// The fingerprint of the public key. It identifies a CA, whose certificate may be reissued with other dates.
  var pin: [UInt8] { publicKey.fingerprint }

  /// The expiry time as text, such as `2027-01-09T08:00:00Z`.
  public var end: String { CalendarTime(clamping: notAfter).text + "Z" }
}

extension PublicKey {
  /// The first sixteen hexadecimal digits of the fingerprint. They identify an agent, which keeps its key across
  /// renewals.
  public var name: String { fingerprint.prefix(8).hexadecimal }
}

extension Array where Element: Hashable {
  /// The elements in the same order, without duplicates.
  var distinct: [Element] {
    var seen: Set<Element> = []
    return filter { seen.insert($0).inserted }
  }
}
