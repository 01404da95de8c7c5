import Base
import Crypto

/// Storing the cluster's CA, rotating it in three steps, and renewing its validity period.
extension ClusterAuthority {
  /// The most CAs that can be trusted at once, since all must fit into one response to a joining host. An abandoned
  /// rotation leaves its CA trusted until a later rotation finishes.
  static let trustedMax = 6
  /// The size limit of a CA in DER, so that `trustedMax` of them fit into that response. Ours have about 415 bytes.
  static let certificateBytesMax = 512
  /// How long a server extends a CA that has expired.
  static let gracePeriod = Interval.hours(30 * 24)

  // MARK: The file

  /// Reads what `pem` has written. Throws unless it holds a key, and that key's certificate before any other.
  public init(pem text: String, region: String) throws(CryptoError) {
    let certificates = try Certificate.all(inPEM: text)
    guard certificates.allSatisfy({ $0.isSigned(by: $0) }) else {
      throw CryptoError("a certificate in it is damaged, or is not a self-signed CA certificate")
    }
    self.init(try CertificateAuthority(certificate: certificates[0], key: PrivateKey(pem: text)), region: region)
    if certificates.count > 1 { trusted = Array(certificates.dropFirst()).distinct }
    guard trusted.contains(where: { $0.pin == pin }) else { throw CryptoError("its own CA is not among the trusted") }
  }

  /// The content of `server/ca-key.pem`, in PEM: the signing CA's key and certificate, and during a rotation all
  /// trusted certificates, oldest first.
  public var pem: String {
    authority.key.pem + authority.certificate.pem + (isRotating ? trusted.map(\.pem).joined() : "")
  }

  // MARK: Rotation

  /// Whether a rotation has begun and not finished.
  public var isRotating: Bool { trusted.count > 1 }

  /// The fingerprint of the signing CA's key.
  public var pin: [UInt8] { authority.certificate.pin }

  /// The fingerprint of the key of the CA that was added last.
  var newestPin: [UInt8] { trusted.last?.pin ?? pin }

  /// The first step of a rotation: adds this CA to the trusted CAs.
  mutating func trust(_ certificate: Certificate) {
    if !trusted.contains(where: { $0.pin == certificate.pin }) { trusted.append(certificate) }
  }

  /// Forgets the oldest CA that is neither needed nor the signing one, if there are too many. Otherwise the thief of a
  /// CA's key could prevent its replacement for good, by beginning rotations that nobody else can finish.
  mutating func makeRoom(keeping needed: [[UInt8]]) {
    let kept = needed + [pin, newestPin]
    guard trusted.count > Self.trustedMax, let unused = trusted.firstIndex(where: { !kept.contains($0.pin) }) else {
      return
    }
    trusted.remove(at: unused)
  }

  /// The second step: this CA, which is trusted already, signs from now on. The former key is forgotten, which
  /// invalidates all join tokens.
  mutating func sign(with next: CertificateAuthority) {
    if next.certificate.pin != pin { authority = next }
  }

  /// The third step: only the signing CA is trusted.
  mutating func dropOthers() { trusted = [authority.certificate] }

  // MARK: Dates

  /// Whether the signing CA's certificate has expired, or was issued under a clock that was far ahead. Always false if
  /// `now` is before `earliestTime`, because our own clock is wrong then.
  func needsValidityRenewal(at now: WallTime) -> Bool {
    guard now.unixSeconds >= Self.earliestTime else { return false }
    let latestEnd = now.unixSeconds + Int64((Self.caLifetime + Self.gracePeriod).seconds)
    return !authority.certificate.isCurrent(at: now) || authority.certificate.notAfter > latestEnd
  }

  /// Reissues the CA's certificate with the same key and name, so that it is valid now and for `gracePeriod` at least.
  /// Agents identify their CA by its key, so all certificates stay valid, and a cluster whose CA has expired recovers
  /// by itself. The period is short enough that the warning about the CA's expiry remains.
  mutating func renewValidity(at now: WallTime) throws(CryptoError) {
    let old = authority.certificate
    let first = max(0, min(old.notBefore, Self.start(at: now).unixSeconds))
    let earliestEnd = now.unixSeconds + Int64(Self.gracePeriod.seconds)
    let last = min(max(old.notAfter, earliestEnd), now.unixSeconds + Int64(Self.caLifetime.seconds))
    authority = try .create(
      subject: old.subject, key: authority.key, from: WallTime(unixNanoseconds: Interval.seconds(first).nanoseconds),
      for: .seconds(last - first))
    trusted = trusted.map { $0.pin == old.pin ? authority.certificate : $0 }
  }
}
