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

  /// `ACL.Login`.
  mutating func login(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws
  {
    let login = try LoginRequest(decoding: request.body)
    let missing = [(login.method, "missing auth method name"), (login.token, "missing login token")].filter(\.0.isEmpty)
    guard missing.isEmpty else {
      throw RequestError.invalid("invalid login request: \(RequestError.list(missing.map(\.1)))")
    }
    // No token may follow the deletion of its auth method or binding rule in the log.
    if core.deferIfWritePending(request, until: [.accessRules], &effects) { return }
    // The auth method and its binding rules are replicated too, and may be just as stale as the tokens.
    if let stop = core.replicationSuspension { throw RequestError.forbidden(stop.denial) }
    let access = core.replica.state.access
    guard let method = access.authMethods[login.method] else {
      throw RequestError.invalid("auth-method \(login.method.quoted) not found")
    }
    guard method.type == "JWT", let settings = method.settings else {
      throw RequestError.coded(501, LoginRequest.oidcUnsupportedMessage)
    }
    let jwt = try LoginJWT(login.token, settings)
    var isSigned = jwt.isSigned(byOneOf: settings.publicKeys.map(JWK.pem))
    // Try the cached JWKS first, and then a fresh one. If it has to be fetched, the request is served again later.
    for age in [Lookups.lifeMax, Self.refetchPause] where !isSigned && settings.publicKeys.isEmpty {
      guard let set = try keySet(of: method.name, settings, within: age, request, &core, &effects) else { return }
      isSigned = jwt.isSigned(byOneOf: jwt.keys(in: set))
    }
    guard isSigned else { throw LoginJWT.refusal("no known key successfully validated the token signature") }
    try jwt.check(at: core.now.wall)
    var token = try Self.token(for: jwt.mappedClaims(), by: method, access)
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

  /// The auth method's JWKS; nil while it is being fetched.
  private mutating func keySet(
    of method: String, _ settings: AuthMethod.Settings, within age: Interval, _ request: borrowing AuthorizedRequest,
    _ core: inout ServerCore, _ effects: inout Effects
  ) throws(RequestError) -> JSONValue? {
    // The caller is unauthenticated, so the error reveals nothing about our network. The log omits the URL, which may
    // contain a password or a signature.
    func failure(_ reason: String) -> RequestError {
      effects.log.logRateLimited(
        .warn, "nomad.acl", "cannot fetch the keys of an auth method", ["method": method, "error": reason],
        at: core.now.instant)
      return LoginJWT.refusal("the keys of the auth method cannot be fetched; the leader's log says why")
    }
    func fetch(_ url: String, _ authorities: String, within age: Interval) throws(RequestError) -> JSONValue? {
      switch try lookups.answer(to: .document(url: url, authorities: authorities), within: age, for: request, &core) {
      case nil: return nil
      case .failure(let error): throw failure(error.text)
      case .success(let bytes): do { return try JSONValue(parsing: bytes) } catch { throw failure(error.text) }
      }
    }
    guard settings.keySetURL.isEmpty else {
      return try fetch(settings.keySetURL, settings.keySetCA, within: age)
    }
    let issuer = settings.discoveryURL
    let authorities = settings.discoveryCAs.joined(separator: "\n")
    let url = (issuer.hasSuffix("/") ? issuer : issuer + "/") + ".well-known/openid-configuration"
    guard let provider = try fetch(url, authorities, within: Lookups.lifeMax) else { return nil }
    guard provider["issuer"]?.string == issuer, let keys = provider["jwks_uri"]?.string else {
      throw failure("it must have a jwks_uri, and an issuer that equals OIDCDiscoveryURL")
    }
    // Whoever can replace the keys on their way can log in as anybody.
    guard keys.isHTTPS || !issuer.isHTTPS else { throw failure("its jwks_uri must use https, like OIDCDiscoveryURL") }
    return try fetch(keys, authorities, within: age)
  }
}

extension String {
  /// Whether this URL has the scheme `https`.
  var isHTTPS: Bool { lowercased().hasPrefix("https://") }
}
