import ACL
import ACLRecords
import Base
import Crypto
import HCL
import Policies
import State
import Wire

/// The one key in the `Config` of an auth method that Nomad has and nomadd refuses.
package let unsupportedAuthKey = "OIDCClientAssertion"

/// Checks a posted ACL object against the state, and fills in the fields that the server assigns.
struct ACLAdmitter {
  private let access: ACLTables
  private let settings: ACLSettings
  private let now: WallTime
  /// Names the object in error messages, such as `token 0`.
  private let subject: String
  private let newID: String

  private static let textBytesMax = 256

  init(_ core: ServerCore, _ subject: String, newID: String) {
    access = core.replica.state.access
    settings = core.configuration.acl
    now = core.now.wall
    self.subject = subject
    self.newID = newID
  }

  /// Throws one error that lists every reason whose condition is true. Does nothing if there is none.
  private func refuse(_ reasons: [(applies: Bool, text: String)]) throws(RequestError) {
    let failures = reasons.filter(\.applies).map(\.text)
    guard failures.isEmpty else { throw .invalid("\(subject) invalid: \(RequestError.list(failures))") }
  }

  private func invalid(name: String) -> (Bool, String) {
    (!name.isName(allowing: "-"), "invalid name '\(name.prefix(Self.textBytesMax))'")
  }

  private func invalid(description: String) -> (Bool, String) {
    (description.utf8.count > Self.textBytesMax, "description longer than \(Self.textBytesMax)")
  }

  // MARK: Tokens

  static func newSecret() throws(RequestError) -> String {
    guard let secret = SecureRandom.uuid() else { throw .refused("the system has no random numbers for a secret") }
    return secret
  }

  func token(_ posted: ACLToken, _ old: ACLToken?) throws(RequestError) -> ACLToken {
    guard old != nil || posted.accessorID.isEmpty else { throw .invalid("cannot find token \(posted.accessorID)") }
    // The size is limited because every request with the token looks up each of its policies.
    try RequestError.checkSize(posted.packed.count, of: "the token")
    var token = old ?? ACLToken()
    token.name = posted.name
    token.type = posted.type
    token.policies = posted.policies
    let isEmpty = posted.policies.isEmpty && posted.roles.isEmpty
    var reasons = [
      (token.name.utf8.count > Self.textBytesMax, "token name too long"),
      (token.type == ACLToken.client && isEmpty, "client token missing policies or roles"),
      (token.isManagement && !isEmpty, "management token cannot be associated with policies or roles"),
      (token.type != ACLToken.client && !token.isManagement, "token type must be client or management"),
    ]
    if let old {
      // The expiration cannot be changed by an update.
      reasons += [
        (posted.isGlobal != old.isGlobal, "cannot toggle global mode"),
        (posted.expirationTTL != old.expirationTTL, "cannot update expiration TTL"),
        (posted.expiry != nil && posted.expiry != old.expiry, "cannot update expiration time"),
      ]
    } else {
      token.accessorID = newID
      // `nomadd rotate-ca` gives this token one secret in all regions, as its predecessor had.
      let isChosen: Bool =
        token.name == JoinService.successorTokenName && token.isManagement
        && RecordID<ACLToken>(posted.secretID) != nil && access.token(secret: posted.secretID) == nil
      token.secretID = isChosen ? posted.secretID : try Self.newSecret()
      token.createTime = GoTime(now)
      token.isGlobal = posted.isGlobal
      token.expirationTTL = posted.expirationTTL
      reasons += setExpiry(of: &token, to: posted.expiry)
    }
    try refuse(reasons)
    token.roles = []
    for link in posted.roles {
      guard let role = link.id.isEmpty ? access.role(named: link.name) : access.roles[link.id] else {
        throw .invalid("cannot find role \(link.id.isEmpty ? link.name : link.id)")
      }
      if !token.roles.contains(where: { $0.id == role.id }) { token.roles.append(ACLToken.RoleLink(id: role.id)) }
    }
    return token
  }

  /// Sets the expiration from `time`, or else from the token's TTL. Returns the checks to pass to `refuse`.
  private func setExpiry(of token: inout ACLToken, to time: WallTime?) -> [(Bool, String)] {
    guard time != nil || token.expirationTTL != .zero else { return [] }
    let start = Interval.nanoseconds(now.unixNanoseconds)
    let life = time.map { .nanoseconds($0.unixNanoseconds) - start } ?? token.expirationTTL
    token.expirationTime = GoTime(WallTime(unixNanoseconds: (start + life).nanoseconds))
    let minTTL = settings.tokenExpirationMin
    let maxTTL = settings.tokenExpirationMax
    let was = GoDuration.text(life)
    return [
      (
        token.expirationTTL < .zero,
        "token expiration TTL '\(GoDuration.text(token.expirationTTL))' should not be negative"
      ),
      (
        token.expirationTTL > .zero && life > token.expirationTTL,
        "ExpirationTime is later than ExpirationTTL allows; set only one of them"
      ),
      (life < .zero, "expiration time cannot be before create time"),
      (
        life > maxTTL,
        "expiration time cannot be more than \(GoDuration.text(maxTTL)) in the future (was \(was)); the servers' "
          + "acl.token_max_expiration_ttl sets that limit"
      ),
      (life < minTTL, "expiration time cannot be less than \(GoDuration.text(minTTL)) in the future (was \(was))"),
    ]
  }

  // MARK: Policies and roles

  func policy(_ posted: ACLPolicy, _ old: ACLPolicy?) throws(RequestError) -> ACLPolicy {
    // The size is limited because every server parses the rules on its event loop.
    try RequestError.checkSize(posted.rules.utf8.count, of: "the text of the rules", limit: 256 << 10)
    var mistake = ""
    do { _ = try PolicyDocument(parsing: posted.rules, as: .submitted) } catch { mistake = error.description }
    let job = posted.job ?? ACLPolicy.JobBinding()
    try refuse([
      invalid(name: posted.name), (!mistake.isEmpty, "failed to parse rules: \(mistake)"),
      invalid(description: posted.description),
      (posted.name == "self" && old == nil, "the HTTP API reserves the name 'self'; choose another"),
      (job.namespace.isEmpty && !job.job.isEmpty, "namespace must be set to set job ID"),
      (job.job.isEmpty && !job.group.isEmpty, "job ID must be set to set group"),
      (job.group.isEmpty && !job.task.isEmpty, "group must be set to set task"),
    ])
    var policy = ACLPolicy()
    policy.name = posted.name
    policy.description = posted.description
    policy.rules = posted.rules
    policy.job = posted.job
    return policy
  }

  func role(_ posted: ACLRole, _ old: ACLRole?) throws(RequestError) -> ACLRole {
    try refuse([
      invalid(name: posted.name), invalid(description: posted.description),
      (posted.policies.isEmpty, "at least one policy should be specified"),
    ])
    guard old != nil || posted.id.isEmpty else { throw .invalid("cannot find role \(posted.id)") }
    guard access.role(named: posted.name)?.id ?? posted.id == posted.id else {
      throw .invalid("role with name \(posted.name) already exists")
    }
    if let missing = posted.policies.first(where: { access.policies[$0] == nil }) {
      throw .invalid("cannot find policy \(missing)")
    }
    var role = old ?? ACLRole()
    var seen = Set<String>()
    role.id = old?.id ?? newID
    role.name = posted.name
    role.description = posted.description
    role.policies = posted.policies.filter { seen.insert($0).inserted }
    return role
  }

  // MARK: Logins

  /// Fields that an update leaves empty keep their stored values.
  func authMethod(_ posted: AuthMethod, _ old: AuthMethod?) throws(RequestError) -> AuthMethod {
    var method = old ?? AuthMethod()
    method.name = posted.name
    method.isDefault = posted.isDefault
    method.settings = posted.settings ?? old?.settings
    for text in [\AuthMethod.type, \.tokenLocality, \.tokenNameFormat] where !posted[keyPath: text].isEmpty {
      method[keyPath: text] = posted[keyPath: text]
    }
    // The API redacts the secrets, so a caller who posts a fetched method back must not overwrite them.
    if let known = old?.settings, ["", "redacted"].contains(method.settings?.clientSecret) {
      method.settings?.clientSecret = known.clientSecret
      method.settings?.clientAssertion = known.clientAssertion
    }
    if posted.tokenTTL != .zero { method.tokenTTL = posted.tokenTTL }
    if method.tokenNameFormat.isEmpty { method.tokenNameFormat = "${auth_method_type}-${auth_method_name}" }
    method.createTime = old?.createTime ?? GoTime(now)
    method.modifyTime = GoTime(now)
    let life = method.tokenTTL
    let minTTL = settings.tokenExpirationMin
    let maxTTL = settings.tokenExpirationMax
    let validationError = Self.validationError(of: method)
    try refuse([
      invalid(name: method.name),
      (!["local", "global"].contains(method.tokenLocality), "invalid token locality '\(method.tokenLocality)'"),
      (!["JWT", "OIDC"].contains(method.type), "invalid token type '\(method.type)'"),
      (validationError != nil, "invalid config: \(validationError ?? "")"),
      (
        life < minTTL || life > maxTTL,
        "invalid MaxTokenTTL value '\(GoDuration.text(life))' (should be between \(GoDuration.text(minTTL)) and "
          + "\(GoDuration.text(maxTTL)))"
      ),
    ])
    guard posted.settings?.clientAssertion.isEmptyValue != false else { throw .unsupported(unsupportedAuthKey) }
    if method.isDefault, let other = access.authMethods.filter({ $0.isDefault && $0.name != method.name }).first {
      throw .invalid("default method already exists: \(other.name)")
    }
    return method
  }

  private static func validationError(of method: AuthMethod) -> String? {
    guard let settings = method.settings else { return "missing auth method Config" }
    if method.type == "OIDC" {
      if settings.discoveryURL.isEmpty { return "missing OIDCDiscoveryURL" }
      if settings.clientID.isEmpty { return "missing OIDCClientID" }
      if !settings.discoveryURL.isWebURL || settings.discoveryURL.contains("/.well-known/") {
        return "OIDCDiscoveryURL must be the issuer, such as https://id.example.com, without /.well-known/..."
      }
      return settings.redirectURIs.isEmpty
        ? "missing AllowedRedirectURIs; 'nomad login' needs http://localhost:4649/oidc/callback" : nil
    }
    if settings.publicKeys.isEmpty, settings.keySetURL.isEmpty, settings.discoveryURL.isEmpty {
      return "JWT auth method requires either OIDCDiscoveryURL, or JWKS URL, or JWTValidationPubKeys set"
    }
    if let unused = unusedAuthority(in: settings) { return unused }
    if settings.publicKeys.count > LoginJWT.keysTriedMax {
      return "JWTValidationPubKeys has more than \(LoginJWT.keysTriedMax) keys; use JWKSURL"
    }
    return settings.publicKeys.firstIndex { !JWK.pem($0).isValid }.map {
      "JWTValidationPubKeys[\($0)] cannot be read; give a public key or a certificate in PEM"
    }
  }

  /// The error for a CA that would not be used to fetch the keys; nil if there is none.
  private static func unusedAuthority(in settings: AuthMethod.Settings) -> String? {
    guard settings.publicKeys.isEmpty else { return nil }
    if !settings.keySetCA.isEmpty, !settings.keySetURL.isHTTPS {
      return "JWKSCACert needs a JWKSURL with https; the CA of OIDCDiscoveryURL is DiscoveryCaPem"
    }
    let usesDiscovery = settings.keySetURL.isEmpty && settings.discoveryURL.isHTTPS
    guard settings.keySetCA.isEmpty, !settings.discoveryCAs.joined().isEmpty, !usesDiscovery else { return nil }
    return "DiscoveryCaPem needs an OIDCDiscoveryURL with https and no JWKSURL; the CA of JWKSURL is JWKSCACert"
  }

  /// Fields that an update leaves empty keep their stored values, except for the description and the selector.
  func bindingRule(_ posted: BindingRule, _ old: BindingRule?) throws(RequestError) -> BindingRule {
    guard old != nil || posted.id.isEmpty else { throw .invalid("cannot find binding rule \(posted.id)") }
    guard posted.authMethod.isEmpty || posted.authMethod == old?.authMethod ?? posted.authMethod else {
      throw .invalid("cannot update auth method for binding rule, create a new rule instead")
    }
    var rule = old ?? BindingRule()
    rule.id = old?.id ?? newID
    rule.description = posted.description
    rule.selector = posted.selector
    if posted.bindType == "management" { rule.bindName = "" }
    for text in [\BindingRule.authMethod, \.bindType, \.bindName] where !posted[keyPath: text].isEmpty {
      rule[keyPath: text] = posted[keyPath: text]
    }
    rule.createTime = old?.createTime ?? GoTime(now)
    rule.modifyTime = GoTime(now)
    var mistake = ""
    do { _ = try rule.selector.isEmpty ? nil : FilterParser.parse(rule.selector) } catch { mistake = error.description }
    let isNamed = ["role", "policy"].contains(rule.bindType)
    let isManagement = rule.bindType == "management"
    try refuse([
      (rule.authMethod.isEmpty, "auth method is missing"), invalid(description: rule.description),
      (rule.bindType.isEmpty, "bind type is missing"), (isNamed && rule.bindName.isEmpty, "bind name is missing"),
      (isManagement && !rule.bindName.isEmpty, "bind name should be empty"),
      (!isNamed && !isManagement && !rule.bindType.isEmpty, "unsupported bind type: \(rule.bindType.quoted)"),
      (!mistake.isEmpty, "selector is invalid: \(mistake)"),
    ])
    guard let method: AuthMethod = access.authMethods[rule.authMethod] else {
      throw .invalid("ACL auth method \(rule.authMethod) not found")
    }
    // These sign a token for anybody's pipeline, with any audience.
    let sources: [String] = [method.settings?.keySetURL, method.settings?.discoveryURL].compactMap { $0 }
    let isPublic: Bool = ["https://token.actions.githubusercontent.com", "https://gitlab.com"].contains { issuer in
      method.type == "JWT" && sources.contains { ($0 + "/").hasPrefix(issuer + "/") }
    }
    if isPublic, rule.selector.isEmpty {
      throw .invalid("without a selector, this rule would admit everybody's pipelines; name your repository in one")
    }
    return rule
  }
}
