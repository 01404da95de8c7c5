import Base
import Crypto
import Joining

/// What `nomadd init` or `nomadd join` has left on a machine: real keys and certificates, in files that live in memory.
final class VirtualCredentials {
  let key: PrivateKey
  var files: [CertificateUpdate.File: String]
  /// `server/join-uses`, which only the first server has.
  var founderUses: [TokenUse]?
  /// `server/origin`
  var hasFormed = false
  var clientsAwaitedUntil: WallTime?
  /// `server/ca-rotation`
  var rotationPlan: RotationPlan?

  /// What the running agent has loaded from the files.
  private(set) var shown: Certificate
  private(set) var trusted: [Certificate]

  /// A client's, from a grant.
  init(key: PrivateKey, certificate: Certificate, trusted: [Certificate]) {
    self.key = key
    self.trusted = trusted
    shown = certificate
    files = [.trusted: trusted.map(\.pem).joined(), .certificate: certificate.pem]
  }

  /// A server's, which signs its own certificate.
  convenience init(key: PrivateKey, authority: ClusterAuthority, host: IPAddress, at now: WallTime) throws {
    let certificate = try authority.certificate(for: key.publicKey, as: .server, addresses: [host], at: now)
    self.init(key: key, certificate: certificate, trusted: authority.trusted)
    files[.authority] = authority.pem
  }

  /// Nil on a client.
  func authority() throws -> ClusterAuthority? {
    try files[.authority].map { try ClusterAuthority(pem: $0, region: "global") }
  }

  func load() throws {
    shown = try Certificate(pem: files[.certificate] ?? "")
    trusted = try Certificate.all(inPEM: files[.trusted] ?? "")
  }

  /// What a handshake with this machine proves to somebody who trusts these CAs and has this time.
  func peer(seenWith authorities: [Certificate], at now: WallTime) -> Result<TLSPeer, TLSFailure> {
    guard let issuer = authorities.first(where: shown.isSigned) else {
      return .failure(.untrusted("it is signed by an unknown CA"))
    }
    do throws(CryptoError) { try shown.verify(against: authorities, through: [], at: now) } catch {
      return .failure(.untrusted(error.description))
    }
    var peer = TLSPeer(identity: shown.identity, certificate: shown.der)
    peer.keyFingerprint = key.publicKey.fingerprint
    peer.authorityFingerprint = issuer.publicKey.fingerprint
    return .success(peer)
  }
}

extension PrivateKey {
  /// A key that follows from the seed. Machines are ordered and counted by their keys, so random ones would keep a
  /// seed from repeating its run.
  static func drawn(from random: inout RandomSource) throws -> PrivateKey {
    // RFC 5915: the version, a scalar that is below the order of P-256, and the name of that curve.
    let scalar = [0x01] + (1..<32).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    let head: [UInt8] = [0x30, 0x31, 0x02, 0x01, 0x01, 0x04, 0x20]
    let curve: [UInt8] = [0xA0, 0x0A, 0x06, 0x08, 0x2A, 0x86, 0x48, 0xCE, 0x3D, 0x03, 0x01, 0x07]
    let der = head + scalar + curve
    let label = "EC PRIVATE KEY"
    return try PrivateKey(pem: "-----BEGIN \(label)-----\n\(Base64.encode(der.bytes))\n-----END \(label)-----\n")
  }
}
