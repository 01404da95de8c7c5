import Base

/// The credential that admits a host to a cluster: `nj1.<s or c>.<82 characters>@<addresses>`.
///
/// The middle is base64url of: ID (8 bytes), expiry (4, seconds since 1970), uses (1), the fingerprint of the CA's
/// public key (32), and a secret (16). The secret is an HMAC of the other terms under a key derived from the CA's, so
/// every server can make and check tokens without having stored them. The secret is never sent to a server.
public struct JoinToken: Hashable, Sendable {
  /// The conditions of a token. A joining host sends them to the server; changing any of them invalidates the secret.
  public struct Terms: Hashable, Sendable {
    /// `server` or `client`.
    public var role: PeerIdentity.Role
    /// Random, except for the highest bit: `isCountedByFounder`.
    public var id: UInt64
    /// The Unix time in seconds from which the token is rejected.
    public var expiry: UInt32
    /// The number of hosts that the token admits; 0 if they are not counted.
    public var uses: UInt8

    static let founderBit: UInt64 = 1 << 63

    /// Whether the token was made before the cluster had a quorum. Only the first server counts the uses of such a
    /// token, even after the cluster has formed. Its count therefore never moves to Raft, and cannot be lost in a
    /// transfer.
    public var isCountedByFounder: Bool { id & Self.founderBit != 0 }

    /// Whether a server has made the token for itself, to ask the others about the region. Only the holder of the CA's
    /// key can make one, and it grants nothing that the key does not, so its uses are not counted.
    var isUncounted: Bool { role == .server && uses == 0 }

    /// Whether the token admits any number of clients, until it expires or the leader knows it as revoked.
    public var isForGroup: Bool { role == .client && uses == 0 }

    /// The ID in hexadecimal, as it appears in logs and in Nomad Variables.
    public var name: String { bytes[1..<9].hexadecimal }

    var bytes: [UInt8] {
      var bytes = [UInt8(ascii: role == .server ? "s" : "c")]
      bytes.append(bigEndian: id)
      bytes.append(bigEndian: expiry)
      return bytes + [uses]
    }
  }

  /// The conditions under which the token admits a host.
  public var terms: Terms
  /// The SHA-256 of the CA's public key.
  public var pin: [UInt8]
  var secret: [UInt8]
  /// Servers to ask, each `host` or `host:port`; the last may be any entry of `retry_join`.
  /// They are hints and prove nothing.
  public var addresses: [String]

  static let secretBytes = 16
  /// The most addresses in a token. More would only make a joining host dial for longer.
  public static let addressesMax = 16

  /// The token itself. Treat it like a password.
  public var text: String {
    let middle = Base64.encodeForURL(Array(terms.bytes[1...]) + pin + secret)
    return "nj1.\(terms.role == .server ? "s" : "c").\(middle)@\(addresses.joined(separator: ","))"
  }
}

extension JoinToken {
  /// Parses a token and checks its format; only a server can tell whether a token is genuine. Errors never repeat the
  /// text.
  public init(_ text: String) throws(JoinFailure) {
    // Only an entry such as `provider=aws ...` has an `=`. It runs to the end, and keeps its commas and spaces.
    let entryStart = text.firstIndex(of: "=").flatMap { text[..<$0].lastIndex { $0 == "@" || $0 == "," } }
    let entry = entryStart.map { [String(text[$0...].dropFirst()).trimmed()] } ?? []
    let head = (entryStart.map { String(text[...$0]) } ?? text).filter { !$0.isWhitespace }
    let halves = head.split(separator: "@", omittingEmptySubsequences: false)
    let parts = halves[0].split(separator: ".", omittingEmptySubsequences: false)
    guard parts.first == "nj1" else {
      throw JoinFailure("this is not a join token, which begins with nj1.; `nomadd join-token` on a server prints one")
    }
    let damaged = JoinFailure("the token is incomplete or was changed; copy all of it, with the address at its end")
    // The 61 bytes are the terms (13), the CA's fingerprint (32) and the secret (16). They are encoded again and
    // compared, because base64 has spare bits in its last character and only one spelling is accepted.
    guard halves.count == 2, parts.count == 3, let bytes = try? Base64.decodeFromURL(parts[2].utf8), bytes.count == 61,
      Base64.encodeForURL(bytes) == parts[2], parts[1].utf8.count == 1,
      let terms = Terms(bytes: Array(parts[1].utf8) + Array(bytes[..<13]))
    else { throw damaged }
    self.init(
      terms: terms, pin: Array(bytes[13..<45]), secret: Array(bytes[45...]),
      addresses: halves[1].split(separator: ",").map(String.init) + entry)
    guard (1...Self.addressesMax).contains(addresses.count) else { throw damaged }
  }
}

extension JoinToken: CustomStringConvertible {
  /// Keeps the secret out of messages.
  public var description: String { "join token \(terms.name)" }
}

extension JoinToken.Terms {
  init?(bytes: [UInt8]) {
    guard bytes.count == 14, [UInt8(ascii: "s"), UInt8(ascii: "c")].contains(bytes[0]) else { return nil }
    self.init(
      role: bytes[0] == UInt8(ascii: "s") ? .server : .client, id: bytes.bytes.uint64(at: 1),
      expiry: bytes.bytes.uint32(at: 9), uses: bytes[13])
  }
}

/// Why a host was not admitted: one sentence for its operator, with the remedy.
public struct JoinFailure: Error, Hashable, Sendable, CustomStringConvertible {
  public let description: String

  public init(_ description: String) { self.description = description }
}
