import ACLRecords
import Base
import JSON
import State
import Testing
import Wire

@testable import Server

/// What needs control of the clock, or of the order of requests. `Tests/Clusters` compares the answers with Nomad's.
@Suite struct ACLServiceTests {
  private static let secret = "11111111-1111-1111-1111-111111111111"
  private let server: LoneServer

  init() throws {
    server = try LoneServer {
      $0.acl.isEnabled = true
      $0.initialManagementSecret = Self.secret
    }
  }

  @discardableResult
  private func call(_ method: RPCMethod, _ fields: JSONObject = [:], as token: String = secret) throws -> JSONObject {
    var fields = fields
    fields["AuthToken"] = .string(token)
    return try server.call(method, fields)
  }

  private func refusal(_ method: RPCMethod, _ fields: JSONObject = [:], as token: String = secret) -> String {
    #expect(throws: RPCErrorMessage.self) { try call(method, fields, as: token) }?.text ?? ""
  }

  private func makeToken(life: Interval = .zero) throws -> ACLToken {
    let posted: JSONValue = ["Type": "management", "ExpirationTTL": .integer(life.nanoseconds)]
    let accessor = try call(.aclUpsertTokens, ["Tokens": [posted]])["Tokens"]?.array?.first?["AccessorID"]?.string
    return try #require(server.state.access.tokens[accessor ?? ""])
  }

  private func oneTimeSecret(of token: ACLToken) throws -> JSONObject {
    ["OneTimeSecretID": try call(.aclUpsertOneTimeToken, as: token.secretID)["OneTimeToken"]?["OneTimeSecretID"] ?? ""]
  }

  @Test func `the first token of a replaced CA does not return with a snapshot without ACLs`() throws {
    let next = "22222222-2222-2222-2222-222222222222"
    server.drive { $0.authorityReplaced(secrets: (next, nil), at: $1, effects: &$2) }
    _ = try server.restore(records: LoneServer().snapshotRecords(), as: Self.secret)
    #expect(refusal(.aclListTokens).contains("Permission denied"))
    try call(.aclListTokens, as: next)
  }

  @Test(arguments: ["self", ""]) func `a snapshot with a token that could not be deleted is refused`(id: String) throws
  {
    var token = try makeToken()
    token.accessorID = id
    let tokenRecord: UInt8 = 12
    let answer = try server.restore(records: server.snapshotRecords() + [tokenRecord] + token.packed, as: Self.secret)
    #expect(answer.contains("the snapshot was edited"))
    #expect(server.state.access.tokens[id] == nil)
  }

  @Test func `the first leader makes the configured token before anybody can bootstrap`() throws {
    #expect(server.state.access.token(secret: Self.secret)?.isManagement == true)
    let index = server.state.bootstrapIndex
    #expect(refusal(.aclBootstrap, as: "").hasSuffix("ACL bootstrap already done (reset index: \(index))"))
    server.lookups[.bootstrapReset] = Array("\(index)\n".utf8)
    server.pass(.seconds(1))
    try call(.aclBootstrap, as: "")
    #expect(refusal(.aclBootstrap, as: "").contains("Invalid bootstrap reset index"))
    #expect(server.state.access.tokens.count == 2)
  }

  @Test func `of two bootstraps at once, one succeeds`() throws {
    let fresh = try LoneServer { $0.acl.isEnabled = true }
    #expect(
      fresh.together([(.aclBootstrap, [:]), (.aclBootstrap, [:])]).map { (try? $0.get()) != nil } == [true, false])
    #expect(fresh.state.access.tokens.count == 1)
  }

  private func deletion(of token: ACLToken) -> JSONObject {
    ["AccessorIDs": [.string(token.key)], "AuthToken": .string(Self.secret)]
  }

  @Test func `a token that is being deleted makes no successor`() throws {
    let stolen = try makeToken()
    let successor: JSONObject = ["Tokens": [["Type": "management"]], "AuthToken": .string(stolen.secretID)]
    let results = server.together([(.aclDeleteTokens, deletion(of: stolen)), (.aclUpsertTokens, successor)])
    #expect(results.map { (try? $0.get()) != nil } == [true, false])
    #expect(server.state.access.tokens.count == 1)
  }

  @Test func `the deletion of a token does not queue behind its one-time tokens`() throws {
    let stolen = try makeToken()
    let once: (RPCMethod, JSONObject) = (.aclUpsertOneTimeToken, ["AuthToken": .string(stolen.secretID)])
    let results = server.together([once, once, (.aclDeleteTokens, deletion(of: stolen))])
    #expect(results.map { (try? $0.get()) != nil } == [true, false, true])
  }

  @Test func `a login waits for the deletion of its auth method`() throws {
    try call(.aclUpsertAuthMethods, method(["JWKSURL": "https://a"]))
    let removal: JSONObject = ["Names": ["m"], "AuthToken": .string(Self.secret)]
    let login: JSONObject = ["AuthMethodName": "m", "LoginToken": "x"]
    let results = server.together([(.aclDeleteAuthMethods, removal), (.aclLogin, login)])
    let error = #expect(throws: RPCErrorMessage.self) { try results[1].get() }
    #expect(error?.text.contains("not found") == true)
  }

  @Test func `a token is refused from its expiry on, and collected by its age`() throws {
    let (short, long) = (try makeToken(life: .minutes(1)), try makeToken(life: .hours(2)))
    try call(.aclListTokens, as: short.secretID)
    server.pass(.seconds(61))
    #expect(refusal(.aclListTokens, as: short.secretID) == "the token is unknown or has expired: Permission denied")
    #expect(try call(.aclResolveToken, ["SecretID": .string(short.secretID)])["Token"]?.object == nil)
    server.pass(.minutes(50))
    #expect(server.state.access.tokens[short.key] != nil)
    server.pass(.minutes(15))
    #expect(server.state.access.tokens[short.key] == nil && server.state.access.tokens[long.key] != nil)
    let young = try makeToken(life: .minutes(1))
    server.pass(.seconds(61))
    try call(.systemGarbageCollect)
    #expect(server.state.access.tokens[young.key] == nil && server.state.access.tokens.count == 2)
  }

  @Test func `a change keeps a token's secret and expiry, and does not overtake its deletion`() throws {
    let token = try makeToken(life: .hours(1))
    let changed: JSONValue = [
      "AccessorID": .string(token.key), "Name": "new", "Type": "management",
      "ExpirationTTL": .integer(token.expirationTTL.nanoseconds),
    ]
    try call(.aclUpsertTokens, ["Tokens": [changed]])
    let stored = server.state.access.token(secret: token.secretID)
    #expect(stored?.name == "new" && stored?.expiry == token.expiry && stored?.hash != token.hash)
    let results = server.together([
      (.aclDeleteTokens, ["AccessorIDs": [.string(token.key)], "AuthToken": .string(Self.secret)]),
      (.aclUpsertTokens, ["Tokens": [changed], "AuthToken": .string(Self.secret)]),
    ])
    #expect(results.map { (try? $0.get()) != nil } == [true, false] && server.state.access.tokens[token.key] == nil)
  }

  @Test func `a one-time token is good for one exchange, for ten minutes, and while its token is`() throws {
    let token = try makeToken(life: .minutes(15))
    let once = try oneTimeSecret(of: token)
    let results = server.together([(.aclExchangeOneTimeToken, once), (.aclExchangeOneTimeToken, once)])
    #expect(results.map { (try? $0.get())?["Token"]?["SecretID"]?.string } == [token.secretID, nil])
    for wait in [Interval.minutes(11), .minutes(5)] {
      let late = try oneTimeSecret(of: token)
      server.pass(wait)
      #expect(refusal(.aclExchangeOneTimeToken, late, as: "").hasSuffix("used or expired: Permission denied"))
    }
    #expect(refusal(.aclUpsertOneTimeToken, as: "") == "no token was sent: Permission denied")
  }

  @Test func `a change to an auth method counts if it only moves a value, and keeps the secret`() throws {
    for (field, secret) in [("ClaimMappings", "hidden"), ("ListClaimMappings", "")] {
      let settings: JSONValue = ["JWKSURL": "https://a", field: ["groups": "g"], "OIDCClientSecret": .string(secret)]
      let method: JSONValue = [
        "Name": "m", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": 600_000_000_000, "Config": settings,
      ]
      try call(.aclUpsertAuthMethods, ["AuthMethods": [method]])
    }
    let stored = server.state.access.authMethods["m"]?.settings
    #expect(stored?.claims == [:] && stored?.listClaims == ["groups": "g"] && stored?.clientSecret == "hidden")
  }

  @Test func `a selector with a name that is not mapped selects nobody`() {
    let claims = MappedClaims(values: ["who": "ada"], lists: ["groups": ["dev"], "none": []])
    let selectors = [
      #"value.who != "bob""#, #""dev" in list.groups"#, "list.none is empty", #"value.how != "bob""#,
      #""ops" not in list.group"#, #"value.who == "bob""#,
    ]
    #expect(selectors.map(claims.matches) == [true, true, true, false, false, false])
  }

  @Test func `a login takes no claim whose name only looks right, and no critical extension`() throws {
    func text(header: String) -> String {
      let claims = #"{"K":"real","\u212a":"forged"}"#
      return [header, claims, "signature"].map { Base64.encodeForURL(Array($0.utf8)) }.joined(separator: ".")
    }
    var settings = AuthMethod.Settings()
    settings.claims = ["K": "name", "/K": "pointer"]
    let mapped = try LoginJWT(text(header: #"{"alg":"RS256"}"#), settings).mappedClaims()
    #expect(mapped.values == ["name": "real", "pointer": "real"])
    let critical = text(header: #"{"alg":"RS256","crit":["x"],"x":1}"#)
    #expect(throws: RequestError.self) { _ = try LoginJWT(critical, settings) }
  }

  @Test func `a filter cannot ask for a secret`() throws {
    #expect(refusal(.aclListTokens, ["Filter": #"SecretID matches "^1""#]).contains("SecretID"))
    #expect(try call(.aclListTokens, ["Filter": #"Type == "management""#])["Tokens"]?.array?.count == 1)
  }

  @Test func `without ACLs every method says so`() throws {
    let open = try LoneServer()
    let error = #expect(throws: RPCErrorMessage.self) { try open.call(.aclBootstrap, [:]) }
    #expect(error?.text == "RPC Error:: 400,ACL support disabled" && open.state.bootstrapIndex == 0)
  }

  private func method(_ settings: JSONValue) -> JSONObject {
    let method: JSONValue = [
      "Name": "m", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": 600_000_000_000, "Config": settings,
    ]
    return ["AuthMethods": [method]]
  }

  @Test func `a written object's hash covers its whole content, and not its indexes`() throws {
    var token = try makeToken(life: .hours(1))
    token.modifyIndex += 1
    #expect(token.computedHash == token.hash)
    token.expirationTime = nil
    #expect(token.computedHash != token.hash)
  }

  @Test func `a restriction of an auth method that would not be enforced is refused`() throws {
    let cases: [(key: String, settings: JSONValue)] = [
      ("BoundSubject", ["JWKSURL": "https://a", "BoundSubject": "x"]),
      ("JWKSCACert needs", ["JWKSURL": "http://a", "JWKSCACert": "x"]),
      ("JWKSCACert needs", ["OIDCDiscoveryURL": "https://a", "JWKSCACert": "x"]),
      ("DiscoveryCaPem needs", ["JWKSURL": "https://a", "DiscoveryCaPem": ["x"]]),
    ]
    for (key, settings) in cases { #expect(refusal(.aclUpsertAuthMethods, method(settings)).contains(key)) }
    try call(.aclUpsertAuthMethods, method(["JWKSURL": "https://a", "JWKSCACert": "x", "BoundSubject": ""]))
  }

  private func unsignedJWT(_ claims: String) -> String {
    [#"{"alg":"RS256"}"#, claims, "x"].map { Base64.encodeForURL(Array($0.utf8)) }.joined(separator: ".")
  }

  @Test(arguments: [("https", "no known key"), ("http", "cannot be fetched")])
  func `the keys of an issuer with TLS are fetched only with TLS`(scheme: String, expected: String) throws {
    try call(.aclUpsertAuthMethods, method(["OIDCDiscoveryURL": "https://a"]))
    let document = #"{"issuer": "https://a", "jwks_uri": "\#(scheme)://a/keys"}"#
    server.lookups[.document(url: "https://a/.well-known/openid-configuration", authorities: "")] = Array(document.utf8)
    server.lookups[.document(url: "\(scheme)://a/keys", authorities: "")] = Array("{}".utf8)
    #expect(refusal(.aclLogin, ["AuthMethodName": "m", "LoginToken": .string(unsignedJWT("{}"))]).contains(expected))
  }

  @Test func `a failed fetch does not discard the cached keys`() throws {
    try call(.aclUpsertAuthMethods, method(["JWKSURL": "https://a"]))
    let lookup = Lookup.document(url: "https://a", authorities: "")
    server.lookups[lookup] = Array("{}".utf8)
    let token = unsignedJWT("{}")
    #expect(refusal(.aclLogin, ["AuthMethodName": "m", "LoginToken": .string(token)]).contains("no known key"))
    server.failLookup(lookup)
    #expect(refusal(.aclLogin, ["AuthMethodName": "m", "LoginToken": .string(token)]).contains("no known key"))
  }

  @Test func `another spelling is not the bound issuer or audience`() throws {
    var settings = AuthMethod.Settings()
    settings.issuers = ["K"]
    settings.audiences = ["K"]
    for (issuer, audience, isValid) in [("K", "K", true), ("\u{212A}", "K", false), ("K", "\u{212A}", false)] {
      let jwt = try LoginJWT(unsignedJWT(#"{"iss": "\#(issuer)", "aud": "\#(audience)", "iat": 0}"#), settings)
      #expect(((try? jwt.check(at: WallTime(unixNanoseconds: 0))) != nil) == isValid)
    }
  }
}
