import ACLRecords
import Base
import Crypto
import JSON
import RPC
import State
import Wire

/// Exchanges the JWT of another issuer for a token.
extension ACLService {
  /// Logins are refused once the region has this many tokens. One JWT can be used any number of times, and each token
  /// stays until it has expired and is collected.
  private static let tokensMax = 250_000
  /// An unknown key makes us fetch the JWKS again, in case the issuer has rotated its keys, but at most this often.
  private static let refetchPause = Interval.seconds(10)
  private static let unknownKey = LoginJWT.refusal("no known key successfully validated the token signature")
  private static let noKeys = LoginJWT.refusal(
    "the keys of the auth method cannot be fetched; the leader's log says why")

  /// `ACL.Login`.
  mutating func login(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws
  {
    let login = try LoginRequest(decoding: request.body)
    let missing = [(login.method, "missing auth method name"), (login.token, "missing login token")].filter(\.0.isEmpty)
    guard missing.isEmpty else {
      throw RequestError.invalid("invalid login request: \(RequestError.list(missing.map(\.1)))")
    }
    guard let (method, settings) = try Self.authMethod(login.method, ofType: "JWT", request, &core, &effects) else {
      return
    }
    let jwt = try LoginJWT(login.token, settings)
    if settings.publicKeys.isEmpty {
      guard let keys = try keySet(of: method, settings, request, &core, &effects),
        try verify(jwt, withKeysAt: keys, of: method, request, &core, &effects)
      else { return }
    } else if !jwt.isSigned(byOneOf: settings.publicKeys.map(JWK.pem)) {
      throw Self.unknownKey
    }
    try jwt.check(at: core.now.wall)
    try Self.issueToken(for: jwt, by: method, request, &core, &effects)
  }

  /// The auth method of a login; nil if the request has to wait, and is served again later.
  static func authMethod(
    _ name: String, ofType type: String, _ request: borrowing AuthorizedRequest, _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws(RequestError) -> (AuthMethod, AuthMethod.Settings)? {
    // No token may follow the deletion of its auth method or binding rule in the log.
    if core.deferIfWritePending(request, until: [.accessRules], &effects) { return nil }
    // The auth method and its binding rules are replicated too, and may be just as stale as the tokens.
    if let stop = core.replicationSuspension { throw .forbidden(stop.denial) }
    guard let method = core.replica.state.access.authMethods[name] else {
      throw .invalid("auth-method \(name.quoted) not found")
    }
    guard method.type == type, let settings = method.settings else {
      throw .invalid("auth-method \(name.quoted) is of type \(method.type), and this login needs one of type \(type)")
    }
    return (method, settings)
  }

  /// Stores the token that a verified JWT earns, and answers the request with it.
  static func issueToken(
    for jwt: LoginJWT, by method: AuthMethod, _ request: borrowing AuthorizedRequest, _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws {
    if method.settings?.logsVerbosely == true {
      effects.log.log(
        .info, "nomad.acl", "the claims of a login", ["method": method.name, "claims": jwt.claims.text()])
    }
    let access = core.replica.state.access
    var token = try Self.token(for: jwt.mappedClaims(allowingJSON: method.type == "OIDC"), by: method, access)
    guard access.tokens.count < Self.tokensMax else {
      throw RequestError.coded(
        429, "this region has \(Self.tokensMax) tokens; delete some, or run 'nomad system gc'")
    }
    let now = core.now.wall
    token.accessorID = effects.random.uuid()
    token.secretID = try ACLAdmitter.newSecret()
    let end = Interval.nanoseconds(now.unixNanoseconds) + method.tokenTTL
    token.createTime = GoTime(now)
    token.expirationTime = GoTime(WallTime(unixNanoseconds: end.nanoseconds))
    try ACLWrites.store([token], answering: .login(token.accessorID), request, &core, &effects)
  }

  /// The token that the method's binding rules grant. Roles and policies that do not exist are left out.
  private static func token(
    for claims: MappedClaims, by method: AuthMethod, _ access: ACLTables
  ) throws(RequestError) -> ACLToken {
    var token = ACLToken()
    token.isGlobal = method.tokenLocality == "global"
    token.expirationTTL = method.tokenTTL
    let name = try claims.fill(
      method.tokenNameFormat, ["auth_method_type": method.type, "auth_method_name": method.name])
    token.name = String(String.UnicodeScalarView(name.unicodeScalars.prefix(256)))
    let rules = access.bindingRules.filter { $0.authMethod == method.name && claims.matches($0.selector) }
    token.type = rules.contains { $0.bindType == "management" } ? ACLToken.management : ACLToken.client
    for rule in rules where !token.isManagement {
      let name = try claims.fill(rule.bindName)
      guard name.isName(allowing: "-") else {
        throw .refused("computed \(rule.bindType.quoted) bind name for bind target is invalid: \(name.quoted)")
      }
      if rule.bindType == "policy", access.policies[name] != nil, !token.policies.contains(name) {
        token.policies.append(name)
      } else if rule.bindType == "role", let role = access.role(named: name), !token.roles.contains(.init(id: role.id))
      {
        token.roles.append(ACLToken.RoleLink(id: role.id))
      }
    }
    guard token.isManagement || !token.policies.isEmpty || !token.roles.isEmpty else {
      throw .invalid("no role or policy bindings matched")
    }
    return token
  }

  /// Throws unless a key of the JWKS has signed the JWT. Returns false while the keys are being fetched.
  mutating func verify(
    _ jwt: LoginJWT, withKeysAt keys: Lookup, of method: AuthMethod, _ request: borrowing AuthorizedRequest,
    _ core: inout ServerCore, _ effects: inout Effects
  ) throws(RequestError) -> Bool {
    // Try the cached JWKS first, and then a fresh one.
    for age in [Lookups.lifeMax, Self.refetchPause] {
      guard let answer = try lookups.answer(to: keys, within: age, for: request, &core) else { return false }
      guard let set = Self.parse(answer, "keys", of: method, core, &effects) else { throw Self.noKeys }
      if jwt.isSigned(byOneOf: jwt.keys(in: set)) { return true }
    }
    throw Self.unknownKey
  }

  /// Where the JWKS of a JWT auth method is; nil while its discovery document is being fetched.
  private mutating func keySet(
    of method: AuthMethod, _ settings: AuthMethod.Settings, _ request: borrowing AuthorizedRequest,
    _ core: inout ServerCore, _ effects: inout Effects
  ) throws(RequestError) -> Lookup? {
    func failure(_ reason: String) -> RequestError {
      Self.logFailure(reason, "keys", of: method, core, &effects)
      return Self.noKeys
    }
    guard settings.keySetURL.isEmpty else { return .document(url: settings.keySetURL, authorities: settings.keySetCA) }
    guard let answer = try lookups.answer(to: settings.discoveryDocument, within: Lookups.lifeMax, for: request, &core)
    else { return nil }
    guard let provider = Self.parse(answer, "keys", of: method, core, &effects) else { throw Self.noKeys }
    let issuer = settings.discoveryURL
    guard provider["issuer"]?.string == issuer, let keys = provider["jwks_uri"]?.string else {
      throw failure("it must have a jwks_uri, and an issuer that equals OIDCDiscoveryURL")
    }
    // Whoever can replace the keys on their way can log in as anybody.
    guard keys.isHTTPS || !issuer.isHTTPS else { throw failure("its jwks_uri must use https, like OIDCDiscoveryURL") }
    return .document(url: keys, authorities: settings.discoveryAuthorities)
  }

  /// The JSON of an answer, or nil after logging why there is none. `subject` says what was fetched.
  static func parse(
    _ answer: Lookup.Answer, _ subject: String, of method: AuthMethod, _ core: ServerCore, _ effects: inout Effects
  ) -> JSONValue? {
    switch answer {
    case .failure(let error): logFailure(error.text, subject, of: method, core, &effects)
    case .success(let bytes):
      do { return try JSONValue(parsing: bytes) } catch { logFailure(error.text, subject, of: method, core, &effects) }
    }
    return nil
  }

  /// The caller is unauthenticated, so only the log has reasons that tell of our network. It omits the URL, which may
  /// contain a password or a signature.
  private static func logFailure(
    _ reason: String, _ subject: String, of method: AuthMethod, _ core: ServerCore, _ effects: inout Effects
  ) {
    effects.log.logRateLimited(
      .warn, "nomad.acl", "a request to the issuer of an auth method has failed",
      ["method": method.name, "wanted": subject, "error": reason], at: core.now.instant)
  }
}

extension String {
  /// Whether this URL has the scheme `https`.
  var isHTTPS: Bool { lowercased().hasPrefix("https://") }
  /// Whether this URL has the scheme `http` or `https`.
  var isWebURL: Bool { isHTTPS || lowercased().hasPrefix("http://") }
}
