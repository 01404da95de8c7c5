import ACL
import Base
import Crypto
import JSON
import State
import Wire
import Workload

/// A JSON Web Token presented by a caller.
struct JWT {
  /// Both are empty if the header lacks them.
  let keyID: String, algorithm: String
  /// Whether the header names extensions that a recipient must understand (RFC 7515, 4.1.11).
  let hasCriticalExtensions: Bool
  /// The claims must not be trusted until the signature is verified.
  let claims: JSONValue
  /// The signing input: the encoded header and payload.
  let content: [UInt8]
  let signature: [UInt8]

  /// Nil if the string is not a JWT, such as a node secret.
  init?(_ text: String, bytesMax: Int = Caller.tokenBytesMax) {
    // `eyJ` is the start of a JSON object, `{"`, in base64.
    guard text.hasPrefix("eyJ"), text.utf8.count <= bytesMax else { return nil }
    let bytes = Array(text.utf8)
    let parts = bytes.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
    guard parts.count == 3, let header = try? JSONValue(parsing: Base64.decodeFromURL(parts[0])),
      let claims = try? JSONValue(parsing: Base64.decodeFromURL(parts[1])),
      let signature = try? Base64.decodeFromURL(parts[2])
    else { return nil }
    keyID = header["kid"]?.string ?? ""
    algorithm = header["alg"]?.string ?? ""
    hasCriticalExtensions = header["crit"] != nil
    self.claims = claims
    self.signature = signature
    content = Array(bytes[..<parts[1].endIndex])
  }

  /// The claims, if one of the region's root keys has signed the JWT and it is a known kind of identity.
  func verified(in state: borrowing StateStore) -> IdentityClaims? {
    guard (try? RootKey(state.rootKey(keyID)))?.verifySignature(content, with: signature) == true else { return nil }
    return IdentityClaims(claims, keyID: keyID)
  }

  /// Signs one JWT for each set of claims. This is too slow to run on the event loop.
  static func sign(_ claims: [JSONObject], with key: RootKey) throws(RequestError) -> [String] {
    func encode(_ object: JSONObject) -> String {
      Base64.encodeForURL(Array(JSONValue.object(object.sorted).text().utf8))
    }
    let header = encode(["alg": .string(key.signingAlgorithm), "kid": .string(key.id), "typ": "JWT"])
    let contents = claims.map { header + "." + encode($0) }
    guard let signatures = key.sign(contents.map { Array($0.utf8) }) else {
      throw .refused("root key \(key.id) cannot sign identities; rotate it")
    }
    return zip(contents, signatures).map { $0 + "." + Base64.encodeForURL($1) }
  }
}

/// The claims of a verified identity.
struct IdentityClaims: Sendable {
  enum Subject: Sendable {
    case node(NodeID)
    /// The scope lacks the group, which only the allocation knows.
    case workload(AllocationID, TaskScope)
    case introduction(pool: String, name: String)
  }

  let subject: Subject
  let keyID: String
  /// Unix seconds.
  let notBefore: Int64
  let expiry: Int64
  /// Another audience, such as Vault or a cloud provider, must not be able to replay a task's identity against this
  /// API. The default identity is the task's token for this API, whatever audience the job gives it.
  let isMeantForAPI: Bool
  /// The short fingerprint of the TLS key with which the node was registered when the identity was signed.
  let clientKey: String?
  /// The `createIndex` of the node's record when the identity was signed. Nil if Nomad signed it.
  let nodeCreateIndex: UInt64?
  /// The pool that a node was in when the identity was signed.
  let nodePool: String?
  /// The `digest(ofSecret:)` of the node's secret at that time. Nil if Nomad signed the identity.
  private let secretDigest: String?
  /// The secret that `Authenticator` has found to match, which spares each heartbeat a hash.
  var matchedSecret: String?

  static let secretDigestClaim = "nomadd_node_secret_digest"
  static let clientKeyClaim = "nomadd_client_key"
  static let nodeCreateIndexClaim = "nomadd_node_create_index"

  /// The kind is recognised by the claims that are present.
  fileprivate init?(_ claims: JSONValue, keyID: String) {
    func text(_ name: String) -> String { claims[name]?.string ?? "" }
    if let allocation = AllocationID(text("nomad_allocation_id")) {
      let scope = TaskScope(
        namespace: text("nomad_namespace"), job: text("nomad_job_id"), group: "", task: text("nomad_task"))
      subject = .workload(allocation, scope)
    } else if let node = try? NodeID(text("nomad_node_id")) {
      subject = .node(node)
    } else if claims["nomad_node_id"] == nil, !text("nomad_node_pool").isEmpty {
      subject = .introduction(pool: text("nomad_node_pool"), name: text("nomad_node_name"))
    } else {
      return nil
    }
    self.keyID = keyID
    nodePool = claims["nomad_node_pool"]?.string
    secretDigest = claims[Self.secretDigestClaim]?.string
    clientKey = claims[Self.clientKeyClaim]?.string
    nodeCreateIndex = claims[Self.nodeCreateIndexClaim]?.integer.map { UInt64(clamping: $0) }
    let audiences = (claims["aud"]?.array ?? [claims["aud"] ?? .null]).compactMap(\.string)
    // Only a task has a default identity, but a service's identity may have that name too.
    let isDefault = text("sub").hasSuffix(":default") && text("nomad_service").isEmpty
    isMeantForAPI = audiences.isEmpty || audiences.contains("nomadproject.io") || isDefault
    notBefore = claims["nbf"]?.integer ?? 0
    expiry = claims["exp"]?.integer ?? .max
  }

  /// Names a node's secret without revealing it.
  static func digest(ofSecret secret: String) -> String? {
    Digest.sha256.of(Array("node identity \(secret)".utf8))?.prefix(8).hexadecimal
  }

  /// Whether the identity was signed while its node had this secret, or does not say.
  func isSigned(forSecret secret: String) -> Bool {
    secretDigest == nil || secretDigest == Self.digest(ofSecret: secret)
  }

  /// Whether half of the identity's lifetime has passed.
  func needsRenewal(at now: WallTime) -> Bool { now.unixSeconds >= notBefore / 2 + expiry / 2 }
}
