import Base
import Crypto
import MessagePack
import Records

// The exchange is one request and one reply inside TLS 1.3, each a length of four bytes and a MessagePack map.
// docs/internals/protocol/joining.md has the reasons.

/// A request to join, to renew a certificate or to rotate the CA. Accordingly, one of `terms`, `certificate` and
/// `authority` is present.
struct JoinRequest: Record {
  /// The join token's role, ID, expiry and number of uses, encoded by `JoinToken.Terms.bytes`.
  var terms: [UInt8] = []
  /// The certificate signing request (PKCS #10) for the joiner's key.
  var request: [UInt8] = []
  /// The certificate to renew.
  var certificate: [UInt8] = []
  /// From `nomadd rotate-ca`: the fingerprint of the CA whose key it holds. A `RotationOrder` follows the reply.
  var authority: [UInt8] = []
  /// From a client that a server has prompted: the fingerprints of the CAs that it trusts.
  var trusted: [[UInt8]] = []
  /// From a client that a server has prompted with `Client.CheckCertificate`: why its last renewal failed.
  var failure = ""
  /// The HMAC of `challenge` under the token's secret. Without a token, a signature of `challenge` by the key of
  /// `certificate` or `authority`.
  var proof: [UInt8] = []
  /// The agent's name, used only in logs.
  var name = ""
  /// If set, the server grants the request only once this agent is part of the cluster.
  var awaited: AgentIdentity?
  /// Set by the first server of a new region that federates with this one.
  var newRegion: NewRegion?
  /// Sent without any credential to a server of another region than this one, so that it can tell its operator.
  var wantedRegion: String = ""

  mutating func declare(_ field: inout Fields) {
    field("Authority", &authority, .omitEmpty)
    field("Awaited", &awaited, .sparse)
    field("Certificate", &certificate, .omitEmpty)
    field("Failure", &failure, .omitEmpty)
    field("Name", &name)
    field("NewRegion", &newRegion, .sparse)
    field("Proof", &proof)
    field("Request", &request, .omitEmpty)
    field("Terms", &terms, .omitEmpty)
    field("Trusted", &trusted, .omitEmpty)
    field("WantedRegion", &wantedRegion, .omitEmpty)
  }

  /// Throws if the host has only come to say that it looks for another region.
  func requireRegion(_ own: String) throws(JoinFailure) {
    guard !wantedRegion.isEmpty else { return }
    let wanted: String = JoinAcceptor.printable(wantedRegion, limit: 64).quoted
    throw JoinFailure("its region is \(wanted), and this server's is \(own.quoted); start it with --region \(own)")
  }

  /// The bytes that the proof covers. `sessionSecret` is known to the two ends of one TLS session alone, so a proof is
  /// worthless in any other.
  func challenge(in sessionSecret: [UInt8]) -> [UInt8] {
    var unsigned = self
    unsigned.proof = []
    return Array("nomadd join proof 1".utf8) + sessionSecret + unsigned.packed
  }
}

/// The credentials and settings that an admitted host receives.
public struct JoinGrant: Record, Sendable {
  /// The CA's certificate in DER.
  public var authority: [UInt8] = []
  /// For a client: its certificate in DER. A server signs its own.
  public var certificate: [UInt8] = []
  /// For a server: `ClusterAuthority.pem`, which begins with the CA's key in PEM.
  public var authorityKey = ""
  /// For a server: the key that gossip is encrypted with.
  public var gossipKey: [UInt8] = []
  /// For a server: its `bootstrap_expect`.
  public var bootstrapExpect = 0
  /// The region that the host becomes part of.
  public var region = ""
  /// The datacenter of the server that admits the host.
  public var datacenter = ""
  /// `ip:port` of the servers: their gossip ports for a server, their RPC ports for a client.
  public var servers: [String] = []
  /// The IP address from which the request came, as the server saw it.
  public var source = ""
  /// The state of the region.
  public var details = RegionDetails()
  /// The server's clock, in seconds since 1970.
  public var issuedAt: Int64 = 0
  /// For a client, during a rotation: all CAs that it must trust, in DER and oldest first. Empty means `authority`.
  var trusted: [[UInt8]] = []
  /// For a client, at the end of a rotation: the fingerprints of the keys of the servers that have taken part.
  var serverKeys: [[UInt8]] = []

  public init() {}

  /// The CAs that a client is to trust, oldest first. Throws if one cannot be read.
  public func trustedAuthorities() throws(CryptoError) -> [Certificate] {
    try (trusted.isEmpty ? [authority] : trusted).map(Certificate.init(der:))
  }

  public mutating func declare(_ field: inout Fields) {
    field("Authority", &authority)
    field("AuthorityKey", &authorityKey, .omitEmpty)
    field("BootstrapExpect", &bootstrapExpect, .omitEmpty)
    field("Certificate", &certificate, .omitEmpty)
    field("Datacenter", &datacenter)
    field("Details", &details)
    field("GossipKey", &gossipKey, .omitEmpty)
    field("IssuedAt", &issuedAt)
    field("Region", &region)
    field("ServerKeys", &serverKeys, .omitEmpty)
    field("Servers", &servers)
    field("Source", &source, .omitEmpty)
    field("Trusted", &trusted, .omitEmpty)
  }
}

/// A grant, or why there is none.
struct JoinReply: Record {
  var grant: JoinGrant?
  var refusal = ""
  /// Whether a retry may succeed, later or at another server.
  var isTemporary = false
  /// Further servers to ask, as `ip:port`.
  var others: [String] = []

  mutating func declare(_ field: inout Fields) {
    field("Grant", &grant)
    field("Others", &others, .omitEmpty)
    field("Refusal", &refusal, .omitEmpty)
    field("Temporary", &isTemporary, .omitEmpty)
  }
}

/// Collects the one message of a connection.
struct JoinFrame {
  /// The size limit of a message, including its length prefix.
  static let bytesMax = 8 << 10

  private let limit: Int
  private var bytes: [UInt8] = []

  /// A larger `limit` is only for an authenticated peer.
  init(limit: Int = bytesMax) { self.limit = limit }

  static func wrapping(_ message: some Record) -> [UInt8] {
    let body = message.packed
    var frame: [UInt8] = []
    frame.append(bigEndian: UInt32(body.count))
    return frame + body
  }

  /// Returns the message once it is complete.
  mutating func add<Message: Record>(_ more: RawSpan, of _: Message.Type) throws(JoinFailure) -> Message? {
    let malformed = JoinFailure("the message is not one of nomadd's")
    guard bytes.count + more.byteCount <= limit else { throw malformed }
    bytes.append(contentsOf: more)
    guard bytes.count >= 4 else { return nil }
    let end = 4 + Int(bytes.bytes.uint32(at: 0))
    guard end <= limit, bytes.count <= end else { throw malformed }
    guard bytes.count == end else { return nil }
    do throws(WireError) { return try Message(decoding: bytes.bytes(4..<end)) } catch { throw malformed }
  }
}

/// One host's use of a token: the request of `Nomadd.UseJoinToken`, and an entry in a server's file of token uses.
public struct TokenUse: Record, Hashable, Sendable {
  /// The join token's ID in hexadecimal.
  public var token = ""
  /// The number of hosts that the token admits.
  public var uses = 0
  /// `server` or `client`.
  public var role = ""
  /// `PublicKey.name` of the joiner. A retry with the same key counts as the same use, because the first response may
  /// have been lost.
  public var key = ""
  /// The name that the joining agent reports.
  public var name = ""
  /// The source IP address of the request.
  public var address = ""
  /// Set if the leader is to make the token with which this region replicates the ACLs.
  public var newRegion: NewRegion?

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Address", &address)
    field("Key", &key)
    field("Name", &name)
    field("NewRegion", &newRegion, .sparse)
    field("Role", &role)
    field("Token", &token)
    field("Uses", &uses)
  }
}
