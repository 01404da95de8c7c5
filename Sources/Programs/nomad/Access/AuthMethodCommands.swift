import Base
import Flags
import HTTP

/// `nomad acl auth-method`.
enum AuthMethodCommands {
  static var all: [Subcommand] {
    [
      kind.command(
        "create", "Add a way to log in, such as OIDC", help: "Configures an issuer for 'nomad login'.", takesKey: false,
        options: [Option(.name, .string, "<name>", "Its name."), JobCommands.json] + options, run: create),
      kind.command(
        "update", "Change a way to log in", help: "Changes an auth method.", takesKey: true,
        options: options + [JobCommands.json], run: update),
      kind.list, kind.info(), kind.delete(),
    ]
  }

  private static let options = [
    Option(.type, .string, "<type>", "OIDC for people with a browser, or JWT for CI systems."),
    Option(.maxTokenTTL, .duration, "<duration>", "How long the token of a login lives."),
    Option(.tokenLocality, .string, "<locality>", "Whether such a token is local or global."),
    Option(.tokenNameFormat, .string, "<format>", "Its name. Default: ${auth_method_type}-${auth_method_name}"),
    Option(.default, help: "Use this method when a login names none."),
    Option(.config, .string, "<json>", "Keys, issuers and claims, as JSON, @file, or - for standard input."),
  ]

  private static var kind: ACLKind<AuthMethodView, AuthMethodField> {
    let columns = ["Name", "Type", "Default"]
    return ACLKind(
      word: "auth-method", noun: "ACL auth method", argument: "<acl_auth_method_name>", columns: columns,
      row: { method, _ in [method.name, method.type, "\(method.isDefault)"] }, details: details)
  }

  /// The keys of `-config` that are shown, by their labels.
  private static let settings: KeyValuePairs<String, String> = [
    "JWT Validation Public Keys": "JWTValidationPubKeys", "JWKS URL": "JWKSURL",
    "OIDC Discovery URL": "OIDCDiscoveryURL", "OIDC Client ID": "OIDCClientID",
    "OIDC Client Secret": "OIDCClientSecret", "OIDC Enable PKCE": "OIDCEnablePKCE",
    "OIDC Disable UserInfo": "OIDCDisableUserInfo", "OIDC Scopes": "OIDCScopes", "Bound audiences": "BoundAudiences",
    "Bound issuer": "BoundIssuer", "Allowed redirects URIs": "AllowedRedirectURIs",
    "Discovery CA pem": "DiscoveryCaPem", "JWKS CA cert": "JWKSCACert", "Signing algorithms": "SigningAlgs",
    "Expiration Leeway": "ExpirationLeeway", "NotBefore Leeway": "NotBeforeLeeway",
    "ClockSkew Leeway": "ClockSkewLeeway", "Claim mappings": "ClaimMappings",
    "List claim mappings": "ListClaimMappings",
  ]

  private static func details(_ method: AuthMethodView) -> String {
    let own: [(key: String, value: String)] = [
      ("Name", method.name), ("Type", method.type), ("Locality", method.tokenLocality),
      ("Max Token TTL", method.maxTokenTTL), ("Token Name Format", method.tokenNameFormat),
      ("Default", "\(method.isDefault)"),
    ]
    let config = method.config
    func shown(_ name: String) -> String {
      switch config[name] {
      case .array: config.texts(name).joined(separator: ",").trimmed()
      case .object: config.members(name).map { "{\($0.name): \($0.value.string ?? "")}" }.joined(separator: "; ")
      case .string("") where name.hasSuffix("Leeway"): "0s"
      default: config.text(name).trimmed()
      }
    }
    return keyValues(own + method.indexPairs) + "\n\nAuth Method Config\n\n"
      + keyValues(settings.map { ($0.key, shown($0.value)) })
  }

  private static func create(_ call: Invocation, _ client: APIClient) throws(ClientError) -> Int32 {
    let name = call.flags.string(.name)
    guard !name.isEmpty else { return call.fail("ACL auth method name must be specified using the -name flag") }
    return try kind.save(try applyingFlags([.name: .string(name)], call) { _ in true }, call, client)
  }

  private static func update(_ call: Invocation, _ client: APIClient) throws(ClientError) -> Int32 {
    var method = try kind.current(call, client)
    guard options.contains(where: { call.flags.parsed.isGiven($0.name) }) else {
      return call.fail("Please provide at least one flag to update the ACL auth method")
    }
    // Without a config, the servers keep the stored one, including the secrets that they do not show.
    method[.config] = nil
    return try kind.save(try applyingFlags(method, call, sets: call.flags.isGiven), call, client)
  }

  /// Returns `old` with the values of the flags for which `sets` returns true. Throws if such a value is invalid.
  private static func applyingFlags(
    _ old: RequestBody<AuthMethodField>, _ call: Invocation, sets: (FlagName) -> Bool
  ) throws(ClientError) -> RequestBody<AuthMethodField> {
    var method = old
    let flags = call.flags
    func set(
      _ option: FlagName, _ field: AuthMethodField, _ value: JSONValue, if isValid: Bool = true, else text: String = ""
    )
      throws(ClientError)
    {
      guard sets(option) else { return }
      guard isValid else { throw ClientError(text: text) }
      method[field] = value
    }
    let locality = flags.string(.tokenLocality)
    let type = flags.string(.type).uppercased()
    try set(
      .tokenLocality, .tokenLocality, .string(locality), if: ["local", "global"].contains(locality),
      else: "Token locality must be set to either 'local' or 'global'")
    try set(
      .maxTokenTTL, .maxTokenTTL, .string(flags.string(.maxTokenTTL)),
      if: flags.duration(.maxTokenTTL) > .zero,
      else: "Max token TTL must be set to a value between min and max TTL configured for the server.")
    try set(
      .type, .type, .string(type), if: ["OIDC", "JWT"].contains(type),
      else: "ACL auth method type must be set to 'OIDC' or 'JWT'")
    try set(.tokenNameFormat, .tokenNameFormat, .string(flags.string(.tokenNameFormat)))
    try set(.default, .default, .bool(flags.bool(.default)))
    guard sets(.config) else { return method }
    var text = flags.string(.config)
    guard !text.isEmpty else { throw ClientError(text: "Must provide ACL auth method config in JSON format") }
    if text == "-" || text.hasPrefix("@") {
      let path = text == "-" ? text : String(text.dropFirst())
      text = try call.text(ofFile: path, failing: "Error loading configuration: Failed to read file")
    }
    do { method[.config] = try JSONValue(parsing: Array(text.utf8)) } catch {
      throw ClientError(text: "Unable to parse config: \(error.text)")
    }
    try checkKeys(of: method[.config] ?? .null)
    return method
  }

  /// Refuses an unknown key, which may be a misspelt restriction. The agent may be one that does not check keys.
  private static func checkKeys(of config: JSONValue) throws(ClientError) {
    guard let members = config.object?.members else { throw ClientError(text: "-config must be a JSON object") }
    let known = settings.map(\.value) + ["OIDCClientAssertion", "VerboseLogging"]
    for key in members.map(\.name) where !known.contains(where: { $0.equalsIgnoringCase(key) }) {
      let remedy = Spelling.nearest(to: key, among: known).map { "did you mean \($0)?" } ?? "correct or remove it"
      throw ClientError(text: "Unknown key \(key.quoted) in -config; \(remedy)")
    }
  }
}

/// `nomad acl binding-rule`.
enum BindingRuleCommands {
  static var all: [Subcommand] {
    let options = [
      Option(.description, .string, "<text>", "A description for people."),
      Option(.selector, .string, "<expression>", "The logins that the rule matches, by value.<name> and list.<name>."),
      Option(.bindType, .string, "<type>", "What a matching login is granted: role, policy or management."),
      Option(.bindName, .string, "<name>", "The role or policy. May contain ${value.<name>}."), JobCommands.json,
    ]
    return [
      kind.command(
        "create", "Add a rule that gives rights to those who log in",
        help: "Grants roles or policies to matching logins.",
        takesKey: false,
        options: [Option(.authMethod, .string, "<name>", "The auth method.")] + options, run: create),
      kind.command(
        "update", "Change which rights a login gets, or who gets them", help: "Changes a binding rule.", takesKey: true,
        options: options + [Option(.noMerge, help: "Replace all of the rule.")], run: update),
      kind.list, kind.info(), kind.delete(),
    ]
  }

  private static var kind: ACLKind<BindingRuleView, BindingRuleField> {
    ACLKind(
      word: "binding-rule", noun: "ACL binding rule", argument: "<acl_binding_rule_id>",
      columns: ["ID", "Description", "Auth Method"],
      row: { rule, _ in [rule.id, rule.description, rule.authMethod] },
      details: { rule in
        let pairs: [(key: String, value: String)] = [
          ("ID", rule.id), ("Description", rule.description), ("Auth Method", rule.authMethod),
          ("Selector", rule.selector.goQuoted), ("Bind Type", rule.bindType),
          ("Bind Name", rule.bindName), ("Create Time", rule.createTime),
          ("Modify Time", rule.modifyTime),
        ]
        return keyValues(pairs + rule.indexPairs)
      })
  }

  private static let fields: [(option: FlagName, name: BindingRuleField)] = [
    (.description, .description), (.selector, .selector), (.bindType, .bindType),
    (.bindName, .bindName),
  ]

  private static func create(_ call: Invocation, _ client: APIClient) throws(ClientError) -> Int32 {
    let method = call.flags.string(.authMethod)
    guard !method.isEmpty else {
      return call.fail("ACL binding rule auth method must be specified using the -auth-method flag")
    }
    return try save([.authMethod: .string(method)], merging: false, call, client)
  }

  private static func update(_ call: Invocation, _ client: APIClient) throws(ClientError) -> Int32 {
    try save(try kind.current(call, client), merging: !call.flags.bool(.noMerge), call, client)
  }

  private static func save(
    _ old: RequestBody<BindingRuleField>, merging: Bool, _ call: Invocation, _ client: APIClient
  ) throws(ClientError) -> Int32 {
    try call.refuseEmpty(.selector)
    try call.refuseNamespace(for: "binding rule")
    let changed = fields.filter { !merging || !call.flags.string($0.option).isEmpty }
    guard !changed.isEmpty else {
      return call.failWithUsage("Please provide at least one update for the ACL binding rule")
    }
    guard merging || !call.flags.string(.bindType).isEmpty else {
      return call.fail("ACL binding rule bind type must be specified using the -bind-type flag")
    }
    var rule = old
    for field in changed { rule[field.name] = .string(call.flags.string(field.option)) }
    return try kind.save(rule, call, client)
  }
}
