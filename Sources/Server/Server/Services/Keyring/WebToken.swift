import Base
import Crypto
import JSON
import State
import Wire

/// A JSON Web Token presented by a caller.
struct WebToken {
  private static let maximumBytes = 8 << 10

  let keyID: String
  /// Not to be trusted before `isSigned`.
  let claims: JSONValue
  private let content: [UInt8]
  private let signature: [UInt8]

  /// Nil if the string is not a token, such as a node secret.
  init?(_ text: String) {
    // That is `{"` in base64.
    guard text.hasPrefix("eyJ"), text.utf8.count <= Self.maximumBytes else { return nil }
    let bytes = Array(text.utf8)
    let parts = bytes.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
    guard parts.count == 3, let keyID = (try? JSONValue(parsing: Base64.decodeFromURL(parts[0])))?["kid"]?.string,
      let claims = try? JSONValue(parsing: Base64.decodeFromURL(parts[1])),
      let signature = try? Base64.decodeFromURL(parts[2])
    else { return nil }
    (self.keyID, self.claims, self.signature) = (keyID, claims, signature)
    content = Array(bytes[..<parts[1].endIndex])
  }

  func isSigned(in state: StateStore) -> Bool {
    (try? RootKey(state.rootKey(keyID)))?.signingKey?.hasSigned(content, with: signature) ?? false
  }

  /// Half of its lifetime has passed.
  func needsRenewal(at now: WallTime) -> Bool {
    guard let start = claims["iat"]?.integer, let end = claims["exp"]?.integer else { return false }
    return now.unixSeconds >= start / 2 + end / 2
  }

  /// One token for each set of claims. Too slow for the loop.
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

extension StateStore {
  /// Refuses a token that is neither the secret nor the signed identity of the node. An expired identity is accepted,
  /// because a client that was disconnected for a day presents nothing else until it is restarted.
  func authenticate(_ token: String, as id: NodeID?) throws(RequestError) {
    if let node = id.flatMap({ node($0) }), !token.isEmpty {
      if token == node.secretID { return }
      if let identity = WebToken(token), identity.claims["nomad_node_id"]?.string == "\(node.id)",
        identity.isSigned(in: self)
      {
        return
      }
    }
    throw .refused("Permission denied")
  }
}
