import Base
import Crypto

/// An agent's next certificate and the CAs that the agent will trust. A renewal or a step of a CA rotation produces it.
public struct CertificateUpdate: Sendable {
  /// The files that an update may replace.
  public enum File: Hashable, Sendable {
    /// `tls.ca_file`
    case trusted
    /// `server/ca-key.pem`
    case authority
    /// `tls.cert_file`
    case certificate
  }

  /// The agent's new certificate, for the key that it has.
  public let certificate: Certificate
  /// The cluster's CAs, oldest first.
  public let trusted: [Certificate]
  /// The CA that a server signs with once the update is stored; nil on a client.
  public let authority: ClusterAuthority?
  /// Whether `authority` differs from what the server has stored.
  private let changesAuthority: Bool
  /// Set when a rotation drops the former CAs: the key fingerprints of the hosts whose connections stay open.
  let keptKeys: Set<[UInt8]>?
  /// Whether an order of `nomadd rotate-ca` waits for this update.
  var isOrdered = false

  /// Makes the update of a server, which signs its own certificate with `authority`. The CA's validity period is
  /// renewed first if necessary. `stored` is the authority in the server's `ca-key.pem`.
  public init(
    signedBy authority: ClusterAuthority, stored: ClusterAuthority, key: PublicKey, hosts: [String],
    addresses: [IPAddress], keptKeys: Set<[UInt8]>? = nil, at now: WallTime
  ) throws(CryptoError) {
    var current = authority
    if current.needsValidityRenewal(at: now) { try current.renewValidity(at: now) }
    certificate = try current.certificate(for: key, as: .server, hosts: hosts, addresses: addresses, at: now)
    trusted = current.trusted
    self.authority = current
    changesAuthority = current != stored
    self.keptKeys = keptKeys
  }

  /// Makes a client's update from a server's verified response. `known` are the CAs that the client has trusted so far.
  /// CAs are compared by `pin`, the fingerprint of their public key.
  init(_ grant: JoinGrant, trusting known: [Certificate], at now: WallTime) throws(CryptoError) {
    let signer = try Certificate(der: grant.authority)
    let offered = try grant.trustedAuthorities()
    guard offered.allSatisfy(\.isAcceptableAuthority), offered.contains(where: { $0.pin == signer.pin }) else {
      throw CryptoError("the server has sent a list of CAs that is not a cluster's")
    }
    certificate = try Certificate(der: grant.certificate)
    guard certificate.isCurrent(at: now) else {
      throw CryptoError("the new certificate, which ends at \(certificate.end), is not valid now; compare the clocks")
    }
    // A server that was left out of a rotation knows nothing of the newer CA, and its response must not remove that CA
    // from the client.
    let newer = known.drop { $0.pin != signer.pin }.filter { own in !offered.contains { $0.pin == own.pin } }
    // A full list that ends with an unknown CA is not behind: the server has forgotten abandoned CAs to make room.
    let hasMadeRoom = offered.count == ClusterAuthority.trustedMax && !known.contains { $0.pin == offered.last?.pin }
    let all = hasMadeRoom ? offered : offered + newer
    trusted = all
    authority = nil
    changesAuthority = false
    keptKeys = known.allSatisfy { own in all.contains { $0.pin == own.pin } } ? nil : Set(grant.serverKeys)
  }

  /// Whether this is the last step of a rotation.
  public var dropsFormerAuthority: Bool { keptKeys != nil }

  /// Whether a server that starts with this certificate and these CAs in `tls.ca_file` must store the update first:
  /// the certificate is due or lacks a name, or the last update was interrupted.
  public func isNeeded(having old: Certificate, trusting known: [Certificate], at now: WallTime) -> Bool {
    changesAuthority || old.isDue(at: now) || old.issuer != certificate.issuer
      || old.addresses != certificate.addresses || old.dnsNames != certificate.dnsNames
      || !trusted.allSatisfy(known.contains)
  }

  /// The files to replace and their texts. Written in this order, they let the agent start after a crash between any
  /// two: the CA of its certificate is always trusted, and a server always has the key of a trusted CA. `known` is what
  /// `tls.ca_file` holds.
  public func files(trusting known: [Certificate]) -> [(file: File, text: String)] {
    var files: [(file: File, text: String)] = []
    let all = trustFile(from: known)
    if all != known { files.append((.trusted, all.map(\.pem).joined())) }
    if changesAuthority, let authority { files.append((.authority, authority.pem)) }
    return files + [(.certificate, certificate.pem)]
  }

  /// Returns a predicate for the open connections that must be closed once the update is in use; nil if there are none.
  ///
  /// A connection is closed if a dropped CA issued the peer's certificate, unless the peer has taken part in the
  /// rotation. Such a peer has proved that it holds the key which the new CA now certifies, so closing its connection
  /// would only fail the requests in progress.
  public func connectionsToClose(trusting known: [Certificate]) -> ((TLSPeer) -> Bool)? {
    guard let keptKeys else { return nil }
    let pins = trustFile(from: known).map(\.pin)
    return { !pins.contains($0.authorityFingerprint) && !keptKeys.contains($0.keyFingerprint) }
  }

  /// The new content of `tls.ca_file`. CAs that the operator has added to the file are kept.
  private func trustFile(from known: [Certificate]) -> [Certificate] {
    trusted
      + known.filter { own in
        !trusted.contains { $0.pin == own.pin } && !(keptKeys != nil && own.isClusterAuthority)
      }
  }
}
