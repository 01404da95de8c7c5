import Base
import Crypto

/// The secret from which agents make a secure cluster without a first server: `ns1.<s or c>.<base64url>`.
///
/// A server's secret is 32 random bytes, from which HKDF derives the CA's key. Everything else follows from that key,
/// as in a cluster of `nomadd init`. A client's secret is the CA's fingerprint and the secret of a join token. Both end
/// with four bytes of a checksum, so that a damaged secret does not pass for that of another cluster.
public enum ClusterSecret: Hashable, Sendable {
  case server([UInt8])
  case client(pin: [UInt8], proof: [UInt8])

  /// How the text of every secret begins.
  public static let prefix: String = "ns1."
  private static let randomBytes: Int = 32
  private static let pinBytes: Int = 32
  private static let checksumBytes: Int = 4

  /// A new secret for servers.
  public static func generate() throws(CryptoError) -> ClusterSecret {
    .server(try ClusterAuthority.random(randomBytes))
  }

  /// Parses what `text` has written. Errors are clauses about the secret, and never repeat it.
  public init(_ text: String) throws(JoinFailure) {
    guard text.hasPrefix(Self.prefix) else {
      let found: String = text.isEmpty ? "it is empty" : text.hasPrefix("nj1.") ? "it is a join token" : "it is none"
      throw JoinFailure("a secret begins with \(Self.prefix), and \(found); `nomadd secret` prints one")
    }
    let parts: [Substring] = text.split(separator: ".")
    let decoded: [UInt8] = parts.count == 3 ? (try? Base64.decodeFromURL(parts[2].utf8)) ?? [] : []
    let bytes: [UInt8] = decoded.dropLast(Self.checksumBytes)
    if bytes.count == Self.pinBytes + JoinToken.secretBytes {
      self = .client(pin: Array(bytes[..<Self.pinBytes]), proof: Array(bytes[Self.pinBytes...]))
    } else {
      self = .server(bytes)
    }
    guard bytes.count >= Self.randomBytes, self.text == text else {
      throw JoinFailure("the secret is cut short or was changed; copy all of it again")
    }
  }

  /// The secret itself. Treat it like a root password.
  public var text: String {
    let (kind, bytes): (String, [UInt8]) =
      switch self {
      case .server(let bytes): ("s", bytes)
      case .client(let pin, let proof): ("c", pin + proof)
      }
    let checksum: [UInt8] = Array((Digest.sha256.of(bytes) ?? []).prefix(Self.checksumBytes))
    return Self.prefix + kind + "." + Base64.encodeForURL(bytes + checksum)
  }

  /// The cluster's CA; nil for a client's secret. Each server signs a certificate of its own for the same key and name.
  public func authority(region: String, at now: WallTime) throws(CryptoError) -> ClusterAuthority? {
    guard case .server(let bytes) = self else { return nil }
    let key: PrivateKey = try .derive(from: bytes, purpose: "nomadd cluster CA 1")
    let name = DistinguishedName([.init("CN", ClusterAuthority.secretNamePrefix + key.publicKey.name)])
    let start: WallTime = ClusterAuthority.start(at: now)
    return ClusterAuthority(
      try .create(subject: name, key: key, from: start, for: ClusterAuthority.caLifetime), region: region)
  }

  /// The join token with which any number of clients join, in any region.
  public func clientToken(at now: WallTime) throws(CryptoError) -> JoinToken {
    if case .client(let pin, let proof) = self {
      return JoinToken(terms: .ofClientSecret, pin: pin, secret: proof, addresses: [])
    }
    guard let authority = try authority(region: "", at: now) else { preconditionFailure("it is a server's secret") }
    let proof: [UInt8] = try authority.secret(of: .ofClientSecret)
    return JoinToken(terms: .ofClientSecret, pin: authority.pin, secret: proof, addresses: [])
  }

  /// The secret that admits only clients, and recognises the servers.
  public func forClients(at now: WallTime) throws(CryptoError) -> ClusterSecret {
    let token: JoinToken = try clientToken(at: now)
    return .client(pin: token.pin, proof: token.secret)
  }
}

extension ClusterSecret: CustomStringConvertible {
  /// Keeps the secret out of messages.
  public var description: String { "a cluster's secret" }
}

extension JoinToken.Terms {
  /// The terms of every client's secret: a group's token that does not expire.
  public static let ofClientSecret = JoinToken.Terms(role: .client, id: 1, expiry: .max, uses: 0)
}

extension ClusterAuthority {
  /// The name tells every server, and a cluster that is rebuilt from a backup, that a secret has this CA's power.
  static let secretNamePrefix: String = namePrefix + "of secret "

  /// Whether the signing CA follows from a secret.
  public var isFromSecret: Bool { authority.certificate.isFromSecret }

  /// The first gossip key of a cluster that a secret has made. It is the same in all regions.
  public func firstGossipKey() throws(CryptoError) -> [UInt8] { try key(for: "gossip", in: "") }
}

extension Certificate {
  /// Whether the issuer is a CA that follows from a secret.
  public var isFromSecret: Bool { issuer.commonName?.hasPrefix(ClusterAuthority.secretNamePrefix) ?? false }
}
