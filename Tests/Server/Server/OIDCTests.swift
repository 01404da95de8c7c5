import ACLRecords
import Base
import Crypto
import JSON
import State
import Testing
import Wire

@testable import Server

/// What real providers do not do on demand. `Tests/Clusters/security/oidc.py` has the real ones.
@Suite final class OIDCTests {
  private static let secret = "11111111-1111-1111-1111-111111111111"
  private static let seed = [UInt8](repeating: 7, count: 32)
  private let server: LoneServer
  private var request: JSONObject = [
    "AuthMethodName": "sso", "ClientNonce": "mine", "RedirectURI": "http://localhost:4649/back", "Code": "code",
  ]
  private var claims: JSONObject = [
    "iss": "https://id", "aud": "app", "sub": "ada", "iat": 1, "exp": 1_900_000_000, "name": "A",
  ]
  private var userInfo: JSONValue = ["sub": "ada", "name": "Ada"]
  private var signingSeed = seed
  private var calls: [CodeExchange.Call] = []
  /// The errors of the next requests for tokens.
  private var errors: [JSONValue] = []

  init() throws {
    server = try LoneServer {
      $0.acl.isEnabled = true
      $0.initialManagementSecret = Self.secret
    }
    server.provider = { [unowned self] call throws(RPCErrorMessage) in respond(to: call) }
    let key = Base64.encodeForURL(try #require(Ed25519.publicKey(seed: Self.seed)))
    publish(["keys": [["kty": "OKP", "crv": "Ed25519", "x": .string(key)]]], at: "keys")
    discover()
    try configure()
    try manage(.aclUpsertBindingRules, ["ACLBindingRules": [["AuthMethod": "sso", "BindType": "management"]]])
  }

  private func publish(_ document: JSONValue, at path: String) {
    server.lookups[.document(url: "https://id/" + path, authorities: "")] = Array(document.text().utf8)
  }

  private func discover(_ changes: JSONObject = [:]) {
    let document: JSONObject = [
      "issuer": "https://id", "authorization_endpoint": "https://id/auth?p=1", "token_endpoint": "https://id/token",
      "jwks_uri": "https://id/keys", "userinfo_endpoint": "https://id/user",
    ]
    publish(.object(document.changed(changes)), at: ".well-known/openid-configuration")
  }

  private func manage(_ method: RPCMethod, _ fields: JSONObject) throws {
    _ = try server.call(method, fields.changed(["AuthToken": .string(Self.secret)]))
  }

  private func configure(_ changes: JSONObject = [:]) throws {
    let settings: JSONObject = [
      "OIDCDiscoveryURL": "https://id", "OIDCClientID": "app", "OIDCClientSecret": "a+b", "SigningAlgs": ["EdDSA"],
      "AllowedRedirectURIs": ["http://localhost:4649/back"], "ClaimMappings": ["name": "name"],
    ]
    let method: JSONValue = [
      "Name": "sso", "Type": "OIDC", "TokenLocality": "local", "MaxTokenTTL": 600_000_000_000,
      "TokenNameFormat": "${value.name}", "Config": .object(settings.changed(changes)),
    ]
    try manage(.aclUpsertAuthMethods, ["AuthMethods": [method]])
  }

  private var idToken: String {
    let parts = [#"{"alg":"EdDSA"}"#, JSONValue.object(claims).text()]
    let content = parts.map { Base64.encodeForURL(Array($0.utf8)) }.joined(separator: ".")
    return content + "." + Base64.encodeForURL(Ed25519.sign(Array(content.utf8), seed: signingSeed) ?? [])
  }

  private func respond(to call: CodeExchange.Call) -> (status: Int, body: [UInt8]) {
    calls.append(call)
    if call.form == nil { return (200, Array(userInfo.text().utf8)) }
    let status = errors.isEmpty ? 200 : 400
    let body: JSONValue =
      errors.isEmpty ? ["id_token": .string(idToken), "access_token": "t"] : ["error": errors.removeFirst()]
    return (status, Array(body.text().utf8))
  }

  /// Returns the provider's URL.
  @discardableResult
  private func begin() throws -> String {
    let url = try server.call(.aclOIDCAuthURL, request)["AuthURL"]?.string ?? ""
    for pair in url.split(separator: "&").map({ $0.split(separator: "=") }) {
      if pair[0] == "state" { request["State"] = .string(String(pair[1])) }
      if pair[0] == "nonce" { claims["nonce"] = .string(String(pair[1])) }
    }
    return url
  }

  /// The name of the new token, or the error.
  private func outcome(of call: UInt64) -> String {
    do { return try server.answer(to: call)["ACLToken"]?["Name"]?.string ?? "" } catch {
      return (error as? RPCErrorMessage)?.text ?? "\(error)"
    }
  }

  private func complete(_ changes: JSONObject = [:]) -> String {
    outcome(of: server.send(.aclOIDCCompleteAuth, request.changed(changes)))
  }

  @Test func `a login outlasts a new root key, but not ten minutes`() throws {
    let url = try begin()
    #expect(url.hasPrefix("https://id/auth?p=1&client_id=app&nonce=") && !url.contains("=mine"))
    try manage(.keyringRotate, [:])
    server.stepClock(by: .minutes(9))
    #expect(complete() == "Ada" && calls.count == 2)
    server.stepClock(by: .minutes(2))
    #expect(complete().contains("more than 10 minutes"))
  }

  @Test func `only who has begun a login can make the leader ask the provider`() throws {
    discover(["authorization_response_iss_parameter_supported": true])
    try begin()
    let extended = (request["State"]?.string ?? "").replacing("_18000", with: "_19000")
    let forgeries: [JSONObject] = [
      ["ClientNonce": claims["nonce"] ?? ""], ["State": .string(extended)], ["State": "st_"],
      ["RedirectURI": "http://localhost:1/back"],
    ]
    for forgery in forgeries { #expect(complete(forgery).contains("no OIDC request found")) }
    for issuer: JSONValue in ["", "https://other"] { #expect(complete(["Iss": issuer]).contains("issuer parameter")) }
    #expect(complete(["Code": .string(String(repeating: "c", count: 20_000))]).contains("bytes"))
    #expect(calls.isEmpty && complete(["Iss": "https://id"]) == "Ada")
    try configure(["OIDCClientID": "another"])
    #expect(complete(["Iss": "https://id"]).contains("no OIDC request found"))
  }

  @Test func `an ID token counts only for its own login, client, issuer and user`() throws {
    try begin()
    let right = claims
    let wrong: [(String, JSONValue)] = [
      ("nonce", "mine"), ("nonce", nil), ("aud", ["x"]), ("azp", "x"), ("iss", "https://id/"), ("exp", 1), ("sub", nil),
      ("sub", "bob"),
    ]
    for (name, value) in wrong {
      claims = right.changed([name: value])
      let text = complete()
      #expect(text.contains("401") && text.contains(name), "\(name): \(text)")
    }
    claims = right
    let direct = server.send(.aclLogin, request.changed(["LoginToken": .string(idToken)]))
    #expect(outcome(of: direct).contains("is of type OIDC"))
    signingSeed[0] = 0
    #expect(complete().contains("no known key") && server.state.access.tokens.count == 1)
  }

  @Test func `the settings of the method are followed`() throws {
    userInfo = ["sub": "ada", "name": ["x"]]
    for (changes, expected): (JSONObject, String) in [
      (["BoundAudiences": ["x"]], "expected audience"), (["BoundIssuer": ["x"]], "BoundIssuer"),
      (["OIDCDisableUserInfo": true], "A"), ([:], #"["x"]"#),
    ] {
      try configure(changes)
      try begin()
      #expect(complete().hasSuffix(expected))
    }
    #expect(throws: RPCErrorMessage.self) { try self.configure(["AllowedRedirectURIs": []]) }
  }

  @Test func `a provider that offers PKCE gets it unasked`() throws {
    discover(["code_challenge_methods_supported": ["S256"]])
    let url = try begin()
    #expect(complete() == "Ada")
    let verifier = try #require(calls[0].form?.split(separator: "code_verifier=").last?.prefix(43))
    #expect(url.contains("code_challenge=\(Base64.encodeForURL(Digest.sha256.of(Array(verifier.utf8)) ?? []))&"))
  }

  @Test func `the secret goes into the form if the header is refused, and the real refusal is shown`() throws {
    try begin()
    errors = ["invalid_client"]
    #expect(complete() == "Ada" && calls.map(\.authorization) == ["Basic YXBwOmElMkJi", nil, "Bearer t"])
    #expect(calls[1].form?.hasPrefix("client_id=app&client_secret=a%2Bb&") == true)
    errors = ["invalid_client", "invalid_grant"]
    #expect(complete().hasSuffix(#"the provider has refused: "invalid_client""#))
    server.provider = { _ throws(RPCErrorMessage) in throw RPCErrorMessage("no route to 10.0.0.9") }
    #expect(complete().hasSuffix("it does not answer; the leader's log says why"))
  }

  @Test(arguments: ["issuer", "authorization_endpoint", "token_endpoint", "jwks_uri", "userinfo_endpoint"])
  func `a provider with TLS may name no address without it`(name: String) {
    discover([name: "http://id"])
    #expect(outcome(of: server.send(.aclOIDCAuthURL, request)).contains("failed to generate OIDC provider"))
  }

  @Test func `a redirect may differ only in a port of the user's own machine`() {
    var settings = AuthMethod.Settings()
    settings.redirectURIs = ["http://localhost:4649/back", "https://ui:4646/back"]
    let allowed = ["http://localhost:1/back", "https://ui:4646/back"]
    let others = [
      "http://localhost:1@a/back", "http://localhost:1/back/", "http://127.0.0.1/back", "https://ui:1/back",
    ]
    #expect((allowed + others).filter(settings.allows) == allowed)
  }

  @Test func `a flood of invented codes does not keep another address from logging in`() throws {
    try begin()
    server.provider = nil
    let stranger = try #require(IPAddress("10.0.0.9"))
    let flood = (0..<LookupQueue.waitingMax + 3).map { _ in
      server.send(.aclOIDCCompleteAuth, request.changed(["Code": "invented"]), from: stranger)
    }
    #expect(outcome(of: flood[flood.count - 1]).contains("429") && server.heldExchanges.count == 2)
    let own = server.send(.aclOIDCCompleteAuth, request)
    for _ in 0..<4 {
      let next = server.heldExchanges.removeFirst()
      errors = next.code == "invented" ? ["invalid_grant"] : []
      server.drive { $0.lookedUp(.exchange(next), next.perform(respond), at: $1, effects: &$2) }
    }
    #expect(outcome(of: own) == "Ada")
  }

  @Test func `a method that is deleted while the provider answers gives no token`() throws {
    try begin()
    server.provider = nil
    let call = server.send(.aclOIDCCompleteAuth, request)
    try manage(.aclDeleteAuthMethods, ["Names": ["sso"]])
    let held = try #require(server.heldExchanges.first)
    server.drive { $0.lookedUp(.exchange(held), held.perform(respond), at: $1, effects: &$2) }
    #expect(outcome(of: call).hasSuffix("not found"))
  }
}

extension JSONObject {
  fileprivate func changed(_ changes: JSONObject) -> JSONObject {
    JSONObject(members: members.filter { old in !changes.members.contains { $0.name == old.name } } + changes.members)
  }
}
