import ACLRecords
import Base
import JSON
import RPC
import State
import Wire

/// Login in a browser, by the authorization code flow of OpenID Connect Core 1.0, section 3.1.
extension ACLService {
  /// Waiting requests are kept whole. The longest part is the code, which can have a few KiB.
  private static let oidcRequestBytesMax = 16 << 10

  /// `ACL.OIDCAuthURL`.
  mutating func beginOIDC(
    _ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    let login = try Self.decode(request)
    guard let (method, settings) = try Self.authMethod(login.method, ofType: "OIDC", request, &core, &effects) else {
      return
    }
    guard settings.clientAssertion.isEmptyValue else {
      throw RequestError.coded(
        501, "nomadd does not support OIDCClientAssertion; update the auth method with an OIDCClientSecret")
    }
    guard settings.allows(redirect: login.redirectURI) else {
      throw RequestError.invalid(
        "failed to generate auth URL: unauthorized redirect_uri \(login.redirectURI.quoted); add it to the auth "
          + "method's AllowedRedirectURIs, and to the provider's")
    }
    guard let provider = try provider(of: method, settings, request, &core, &effects) else { return }
    let attempt = try OIDCAttempt(beginning: login, by: method, in: core.replica.state, at: core.now.wall)
    let scopes = ["openid"] + settings.scopes.filter { $0 != "openid" }
    var query = [
      "client_id": settings.clientID, "nonce": attempt.nonce, "redirect_uri": login.redirectURI,
      "response_type": "code", "scope": scopes.joined(separator: " "), "state": attempt.state,
    ]
    if provider.usesPKCE {
      query["code_challenge"] = attempt.challenge
      query["code_challenge_method"] = "S256"
    }
    let page = provider.authorizationURL
    var reply = OIDCAuthURL()
    reply.url = page + (page.contains("?") ? "&" : "?") + OIDCProvider.encode(query)
    core.respond(request.caller, &effects, with: reply)
  }

  /// `ACL.OIDCCompleteAuth`. It runs again from the start after each wait, so a token follows the rules of that time.
  mutating func completeOIDC(
    _ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    let login = try Self.decode(request)
    guard let (method, settings) = try Self.authMethod(login.method, ofType: "OIDC", request, &core, &effects) else {
      return
    }
    let attempt = try OIDCAttempt(completing: login, by: method, in: core.replica.state, at: core.now.wall)
    guard let provider = try provider(of: method, settings, request, &core, &effects) else { return }
    guard login.issuer.isEmpty ? !provider.sendsIssuer : login.issuer == settings.discoveryURL else {
      throw RequestError.invalid("invalid or missing issuer parameter in callback")
    }
    let exchange = CodeExchange(
      caller: request.caller, provider: provider, settings: settings, code: login.code, redirectURI: login.redirectURI,
      verifier: attempt.verifier)
    guard let answer = try exchanges.takeAnswer(to: .exchange(exchange), for: request, &core) else { return }
    guard let outcome = Self.parse(answer, "tokens", of: method, core, &effects) else {
      throw RequestError.coded(
        500, "failed to exchange token with provider: it does not answer; the leader's log says why")
    }
    if let refusal = outcome["refusal"]?.string { throw RequestError.coded(401, refusal) }
    var jwt = try LoginJWT(outcome["id_token"]?.string ?? "", settings)
    let keys = Lookup.document(url: provider.keySetURL, authorities: settings.discoveryAuthorities)
    guard try verify(jwt, withKeysAt: keys, of: method, request, &core, &effects) else {
      return exchanges.keep(answer, to: .exchange(exchange), at: core.now.instant)
    }
    try jwt.check(at: core.now.wall)
    try jwt.checkIDToken(nonce: attempt.nonce)
    if let userInfo = outcome["userinfo"] { try jwt.add(userInfo: userInfo) }
    try Self.issueToken(for: jwt, by: method, request, &core, &effects)
  }

  private static func decode(_ request: borrowing AuthorizedRequest) throws -> OIDCRequest {
    try RequestError.checkSize(request.body.byteCount, of: "the request", limit: oidcRequestBytesMax)
    let login = try OIDCRequest(decoding: request.body)
    let completes = request.method == .aclOIDCCompleteAuth
    var fields = [(login.method, "auth method name"), (login.clientNonce, "client nonce")]
    if completes { fields += [(login.state, "state"), (login.code, "code")] }
    fields.append((login.redirectURI, "redirect URI"))
    let missing = fields.filter(\.0.isEmpty).map { "missing \($0.1)" }
    guard missing.isEmpty else {
      throw RequestError.invalid(
        "invalid OIDC \(completes ? "complete-auth" : "auth-url") request: \(RequestError.list(missing))")
    }
    return login
  }

  /// Nil while the discovery document is being fetched.
  private mutating func provider(
    of method: AuthMethod, _ settings: AuthMethod.Settings, _ request: borrowing AuthorizedRequest,
    _ core: inout ServerCore, _ effects: inout Effects
  ) throws(RequestError) -> OIDCProvider? {
    guard let answer = try lookups.answer(to: settings.discoveryDocument, within: Lookups.lifeMax, for: request, &core)
    else { return nil }
    guard let document = Self.parse(answer, "discovery document", of: method, core, &effects) else {
      throw OIDCProvider.failure(
        "its discovery document cannot be fetched; check OIDCDiscoveryURL, DiscoveryCaPem and the leader's log")
    }
    return try OIDCProvider(document, for: settings)
  }
}
