import ACLRecords
import Base
import Crypto
import JSON
import RPC
import State
import Wire

/// The JWT of a login, validated against an auth method.
struct LoginJWT {
  /// Bounds the work of a login: an unauthenticated caller can make us try every key by omitting the key ID.
  static let keysTriedMax = 16
  private static let bytesMax = 64 << 10

  private let token: JWT
  private let settings: AuthMethod.Settings
  /// Those of the token, and any that `add(userInfo:)` has put over them.
  private(set) var claims: JSONValue

  /// The error for an invalid JWT.
  static func refusal(_ reason: String) -> RequestError {
    .coded(401, "unable to validate provided token: \(reason)")
  }

  init(_ text: String, _ settings: AuthMethod.Settings) throws(RequestError) {
    guard let token = JWT(text, bytesMax: Self.bytesMax), token.claims.object != nil else {
      throw Self.refusal("it is not a signed JWT of at most \(Self.bytesMax) bytes")
    }
    guard !token.algorithm.hasPrefix("HS") else {
      throw Self.refusal(
        "it is signed with a shared secret, which SigningAlgs cannot allow; give the issuer a signing key")
    }
    let allowed = settings.algorithms.isEmpty ? ["RS256"] : settings.algorithms
    guard allowed.contains(token.algorithm) else {
      throw Self.refusal("it is signed with \(token.algorithm.quoted), which is not in the method's SigningAlgs")
    }
    guard !token.hasCriticalExtensions else {
      throw Self.refusal("its header has critical extensions (crit), which are not supported; issue it without them")
    }
    self.token = token
    claims = token.claims
    self.settings = settings
  }

  // MARK: The signature

  func isSigned(byOneOf keys: [JWK]) -> Bool {
    keys.prefix(Self.keysTriedMax).contains {
      $0.verifySignature(token.content, with: token.signature, by: token.algorithm)
    }
  }

  /// The keys of a set (RFC 7517, 5) that the token may be signed with.
  func keys(in set: JSONValue) -> [JWK] {
    (set["keys"]?.array ?? []).compactMap { key in
      func bytes(_ name: String) -> [UInt8] { (try? Base64.decodeFromURL((key[name]?.string ?? "").utf8)) ?? [] }
      guard token.keyID.isEmpty || key["kid"]?.string == token.keyID, key["use"]?.string != "enc" else { return nil }
      return switch key["kty"]?.string {
      case "RSA": .rsa(modulus: bytes("n"), exponent: bytes("e"))
      case "EC": .point(curve: key["crv"]?.string ?? "", x: bytes("x"), y: bytes("y"))
      case "OKP" where key["crv"] == "Ed25519": .ed25519(bytes("x"))
      default: nil
      }
    }
  }

  // MARK: The claims

  /// Checks issuer, audience and times. A missing `exp` or `nbf` is derived from the other time claims and a leeway.
  func check(at wall: WallTime) throws(RequestError) {
    let claims = token.claims
    guard settings.issuers.isEmpty || claims["iss"]?.string.map({ isListed($0, in: settings.issuers) }) == true else {
      throw Self.refusal("invalid issuer (iss) claim: it is not in the method's BoundIssuer")
    }
    guard settings.audiences.isEmpty || audiences.contains(where: { isListed($0, in: settings.audiences) }) else {
      throw Self.refusal("invalid audience (aud) claim: audience claim does not match any expected audience")
    }
    func time(_ name: String) throws(RequestError) -> Double? {
      guard let value = claims[name], !value.isNull else { return nil }
      guard let seconds = value.number else { throw Self.refusal("its claim \(name) is not a number") }
      return seconds
    }
    // In seconds. A setting of zero selects the default, and a negative one means no leeway.
    func leeway(_ setting: Interval, or defaultSeconds: Double) -> Double {
      setting == .zero ? defaultSeconds : max(0, setting.seconds)
    }
    let issued = try time("iat")
    let notBefore = try time("nbf")
    let expiry = try time("exp")
    let latestStart = [issued, notBefore].compactMap(\.self).max()
    guard let end = expiry ?? latestStart.map({ $0 + leeway(settings.expirationLeeway, or: 150) }) else {
      throw Self.refusal("no issued at (iat), not before (nbf), or expiration time (exp) claims in token")
    }
    let now = Double(wall.unixSeconds)
    let skew = leeway(settings.clockSkewLeeway, or: 60)
    guard now + skew >= latestStart ?? end - leeway(settings.notBeforeLeeway, or: 150) else {
      throw Self.refusal("invalid not before (nbf) claim: token not yet valid")
    }
    guard now - skew <= end else { throw Self.refusal("invalid expiration time (exp) claim: token is expired") }
  }

  /// The further checks of OpenID Connect Core 1.0, section 3.1.3.7.
  func checkIDToken(nonce: String) throws(RequestError) {
    let claims = token.claims
    // Google documents both forms of its name.
    let aliases = settings.discoveryURL == "https://accounts.google.com" ? ["accounts.google.com"] : []
    guard isListed(claims["iss"]?.string ?? "", in: [settings.discoveryURL] + aliases) else {
      throw Self.refusal("invalid issuer (iss) claim: it is not the method's OIDCDiscoveryURL")
    }
    let client = settings.clientID
    guard isListed(client, in: audiences), isListed(claims["azp"]?.string ?? client, in: [client]) else {
      throw Self.refusal("invalid audience (aud or azp) claim: it is not the method's OIDCClientID")
    }
    guard isListed(claims["nonce"]?.string ?? "", in: [nonce]) else {
      throw Self.refusal("invalid nonce claim: the ID token belongs to another login")
    }
    guard claims["sub"]?.string?.isEmpty == false, claims["exp"]?.number != nil else {
      throw Self.refusal("an ID token needs the claims sub and exp")
    }
  }

  /// Adds the claims of the provider's UserInfo endpoint, which win over the token's, as in Nomad.
  mutating func add(userInfo: JSONValue) throws(RequestError) {
    guard let subject = userInfo["sub"]?.string, isListed(subject, in: [token.claims["sub"]?.string ?? ""]) else {
      throw .coded(401, "failed to retrieve the user info claims: their subject (sub) is not that of the ID token")
    }
    let added = userInfo.object?.members ?? []
    let names = Set(added.map { Array($0.name.utf8) })
    let kept = (claims.object?.members ?? []).filter { !names.contains(Array($0.name.utf8)) }
    claims = .object(JSONObject(members: kept + added))
  }

  private var audiences: [String] {
    let claim = token.claims["aud"] ?? .null
    return (claim.array ?? [claim]).compactMap(\.string)
  }

  /// RFC 7519, 7.3 compares code points, whereas `String` would take the Kelvin sign for a "K".
  private func isListed(_ claim: String, in names: [String]) -> Bool {
    names.contains { $0.utf8.elementsEqual(claim.utf8) }
  }

  /// The claims that the method maps. Numbers and booleans become text, and a missing claim is empty. A list or an
  /// object in the place of a text is an error, or with `allowingJSON` its JSON text, as in Nomad's login by OIDC.
  func mappedClaims(allowingJSON: Bool = false) throws(RequestError) -> MappedClaims {
    func text(_ value: JSONValue, of claim: String) throws(RequestError) -> String {
      switch value {
      case .null: return ""
      case .string(let text): return text
      case .array where !allowingJSON, .object where !allowingJSON:
        throw .invalid("the claim \(claim.quoted) holds a list or an object where text is expected")
      default: return value.text()
      }
    }
    var mapped = MappedClaims()
    for (claim, name) in settings.claims.sorted(by: <) { mapped.values[name] = try text(self[claim], of: claim) }
    for (claim, name) in settings.listClaims.sorted(by: <) {
      let elements = self[claim].array ?? (self[claim].isNull ? [] : [self[claim]])
      mapped.lists[name] = try elements.map { element throws(RequestError) in try text(element, of: claim) }
    }
    return mapped
  }

  /// Finds a claim by its name, or by a JSON pointer (RFC 6901).
  private subscript(claim: String) -> JSONValue {
    guard claim.hasPrefix("/") else { return Self.member(claim, of: claims) }
    return claim.split(separator: "/", omittingEmptySubsequences: false).dropFirst().reduce(claims) {
      value, part in
      if let list = value.array, let position = Int(part), list.indices.contains(position) { return list[position] }
      return Self.member(String(part.replacing("~1", with: "/").replacing("~0", with: "~")), of: value)
    }
  }

  /// Compares names by their bytes. Where users may add claims, one that only looks like a mapped claim must not count.
  private static func member(_ name: String, of value: JSONValue) -> JSONValue {
    let members = value.object?.members ?? []
    return members.last { $0.name.utf8.elementsEqual(name.utf8) }?.value ?? .null
  }
}

/// What binding rules know about a login: `value.<name>` and `list.<name>`.
struct MappedClaims: Record {
  var values: [String: String] = [:]
  var lists: [String: [String]] = [:]

  mutating func declare(_ field: inout Fields) {
    field("list", &lists, .neverNil)
    field("value", &values, .neverNil)
  }

  /// Whether the claims match a binding rule's selector. A selector that cannot be evaluated matches nobody. That
  /// includes one with an unmapped name, because a typo before `!=` would otherwise match everybody.
  func matches(_ selector: String) -> Bool {
    if selector.isEmpty { return true }
    guard let expression = try? FilterParser.parse(selector) else { return false }
    var filter = ListFilter(expression, shape: .any)
    return (try? filter.matches { pack(into: &$0) }) ?? false
  }

  /// `format` with each `${value.<name>}`, and each name of `others`, filled in. The values are taken literally.
  func fill(_ format: String, _ others: [String: String] = [:]) throws(RequestError) -> String {
    var text = ""
    var rest = format[...]
    while let open = rest.firstRange(of: "${") {
      let name = rest[open.upperBound...].prefix { $0 != "}" }
      let bare = String(name.filter { $0 != " " })
      guard name.endIndex < rest.endIndex,
        let value = bare.hasPrefix("value.") ? values[String(bare.dropFirst(6))] : others[bare]
      else { throw .invalid("\(format.quoted) uses the unknown variable \(bare.quoted); add it to ClaimMappings") }
      text += rest[..<open.lowerBound] + value
      rest = rest[name.endIndex...].dropFirst()
    }
    return text + rest
  }
}
