import ACL
import ACLRecords
import Base
import HTTP
import Wire
import Workload

/// Tokens, policies, roles, and logging in.
extension APIRequest {
  static let aclRoutes: [Route] =
    tokenRoutes + policyRoutes + roleRoutes + loginRoutes + [
      Route(
        .write, "/v1/acl/identity/client-introduction-token",
        .rpc(.aclCreateClientIntroductionToken, createIntroductionToken),
        "Creates a token with which new nodes may register. Works without ACLs, too."),
      Route(.any, "/v1/acl/*rest", .agent(.anyone, unknownACLPath), ""),
    ]

  private static let tokenRoutes: [Route] = [
    Route(.write, "/v1/acl/bootstrap", .rpc(.aclBootstrap, bootstrapACLs), "Creates the first management token, once."),
    Route(.get, "/v1/acl/tokens", .rpc(.aclListTokens, aclTokens.list), "Lists tokens, without their secrets."),
    Route(.write, "/v1/acl/token", .rpc(.aclUpsertTokens, aclTokens.set), "Creates a token."),
    Route(.any, "/v1/acl/token/", .agent(.anyone, failing("Missing Token Accessor")), ""),
    Route(.get, "/v1/acl/token/self", .rpc(.aclWhoAmI, ownToken), "Shows the caller's token."),
    Route(
      .write, "/v1/acl/token/onetime", .rpc(.aclUpsertOneTimeToken, oneTimeToken),
      "Creates a secret that can be exchanged for the caller's token, once and within ten minutes."),
    Route(
      .write, "/v1/acl/token/onetime/exchange", .rpc(.aclExchangeOneTimeToken, exchangeOneTimeToken),
      "Exchanges that secret for the token."),
    Route(.get, "/v1/acl/token/:id", .rpc(.aclGetToken, aclTokens.show), "Shows a token, by its accessor."),
    Route(.write, "/v1/acl/token/:id", .rpc(.aclUpsertTokens, aclTokens.set), "Changes it."),
    Route(.delete, "/v1/acl/token/:id", .rpc(.aclDeleteTokens, aclTokens.delete), "Deletes it."),
  ]

  private static let policyRoutes: [Route] = [
    Route(.get, "/v1/acl/policies", .rpc(.aclListPolicies, aclPolicies.list), "Lists policies."),
    Route(.any, "/v1/acl/policy/", .agent(.anyone, failing("Missing Policy Name")), ""),
    Route(.get, "/v1/acl/policy/self", .rpc(.aclListPolicies, ownPolicies), "Lists the caller's policies."),
    Route(.get, "/v1/acl/policy/:id", .rpc(.aclGetPolicy, aclPolicies.show), "Shows a policy, by its name."),
    Route(.write, "/v1/acl/policy/:id", .rpc(.aclUpsertPolicies, aclPolicies.set), "Creates or changes it."),
    Route(.delete, "/v1/acl/policy/:id", .rpc(.aclDeletePolicies, aclPolicies.delete), "Deletes it."),
  ]

  private static let roleRoutes: [Route] = [
    Route(.get, "/v1/acl/roles", .rpc(.aclListRoles, aclRoles.list), "Lists roles."),
    Route(.write, "/v1/acl/role", .rpc(.aclUpsertRoles, aclRoles.set), "Creates a role."),
    Route(.any, "/v1/acl/role/", .agent(.anyone, failing("missing ACL role ID")), ""),
    Route(.any, "/v1/acl/role/name/", .agent(.anyone, failing("missing ACL role name")), ""),
    Route(.get, "/v1/acl/role/name/:name", .rpc(.aclGetRoleByName, aclRoles.show), "Shows a role, by its name."),
    Route(.get, "/v1/acl/role/:id", .rpc(.aclGetRoleByID, aclRoles.show), "Shows a role."),
    Route(.write, "/v1/acl/role/:id", .rpc(.aclUpsertRoles, aclRoles.set), "Changes it."),
    Route(.delete, "/v1/acl/role/:id", .rpc(.aclDeleteRolesByID, aclRoles.delete), "Deletes it."),
  ]

  private static let loginRoutes: [Route] = [
    Route(.get, "/v1/acl/auth-methods", .rpc(.aclListAuthMethods, aclMethods.list), "Lists auth methods."),
    Route(.write, "/v1/acl/auth-method", .rpc(.aclUpsertAuthMethods, aclMethods.set), "Creates an auth method."),
    Route(.any, "/v1/acl/auth-method/", .agent(.anyone, failing("missing ACL auth-method name")), ""),
    Route(.get, "/v1/acl/auth-method/:id", .rpc(.aclGetAuthMethod, aclMethods.show), "Shows one, by its name."),
    Route(.write, "/v1/acl/auth-method/:id", .rpc(.aclUpsertAuthMethods, aclMethods.set), "Changes it."),
    Route(.delete, "/v1/acl/auth-method/:id", .rpc(.aclDeleteAuthMethods, aclMethods.delete), "Deletes it."),
    Route(.get, "/v1/acl/binding-rules", .rpc(.aclListBindingRules, aclRules.list), "Lists binding rules."),
    Route(.write, "/v1/acl/binding-rule", .rpc(.aclUpsertBindingRules, aclRules.set), "Creates a binding rule."),
    Route(.any, "/v1/acl/binding-rule/", .agent(.anyone, failing("missing ACL binding rule ID")), ""),
    Route(.get, "/v1/acl/binding-rule/:id", .rpc(.aclGetBindingRule, aclRules.show), "Shows a binding rule."),
    Route(.write, "/v1/acl/binding-rule/:id", .rpc(.aclUpsertBindingRules, aclRules.set), "Changes it."),
    Route(.delete, "/v1/acl/binding-rule/:id", .rpc(.aclDeleteBindingRules, aclRules.delete), "Deletes it."),
    Route(.write, "/v1/acl/login", .rpc(.aclLogin, LoginEndpoints.jwt), "Exchanges an external JWT for an ACL token."),
    Route(
      .write, "/v1/acl/oidc/auth-url", .rpc(.aclOIDCAuthURL, LoginEndpoints.beginOIDC),
      "Returns the URL at which a user logs in with an OIDC provider."),
    Route(
      .write, "/v1/acl/oidc/complete-auth", .rpc(.aclOIDCCompleteAuth, LoginEndpoints.completeOIDC),
      "Exchanges that provider's code for an ACL token."),
  ]

  private static let aclTokens = ACLEndpoints<ACLToken>(noun: "token", keyNoun: "accessor")
  private static let aclPolicies = ACLEndpoints<ACLPolicy>(noun: "policy", keyNoun: "name")
  private static let aclRoles = ACLEndpoints<ACLRole>(noun: "role", keyNoun: "ID")
  private static let aclMethods = ACLEndpoints<AuthMethod>(noun: "auth-method", keyNoun: "name")
  private static let aclRules = ACLEndpoints<BindingRule>(noun: "binding rule", keyNoun: "ID")

  fileprivate func requireACLs() throws(APIFailure) {
    guard settings.hasACLs else { throw APIFailure(RPCErrorCode.aclDisabled.rawValue, status: 400) }
  }

  private static func failing(_ text: String) -> Route.Handler {
    requiringACLs { request throws(APIFailure) in throw APIFailure(text, status: 400) }
  }

  private func unknownACLPath() throws(APIFailure) -> RouteAction {
    try requireACLs()
    throw .notFound
  }

  private func bootstrapACLs() throws(APIFailure) -> RouteAction {
    try requireACLs()
    var request = ACLBootstrap()
    request.secret = try postedOrEmpty(ACLBootstrap.self).secret
    return try write(.first(of: ACLToken.self), request)
  }

  /// Tools also call this endpoint to detect whether ACLs are enabled.
  private func ownToken() throws(APIFailure) -> RouteAction {
    guard settings.hasACLs else {
      var reply: [UInt8] = []
      EncodedFields(reply: .token, ACLToken.disabled).pack(with: QueryMeta(index: 0, knownLeader: true), into: &reply)
      return RouteAction(
        action: .answer(.reply(reply)), projection: .member(.token, ACLToken.shape, .all, missing: nil))
    }
    return try read(
      .extracted(ACLToken.shape, .all, missing: RPCErrorCode.tokenNotFound.rawValue) { reply throws(WireError) in
        var token: ACLToken?
        var reader = MessagePackReader(reply.bytes)
        try Fields.read(&reader) { $0.group(ReplyField.identity.name) { $0("ACLToken", &token) } }
        return token?.packed
      })
  }

  private func ownPolicies() throws(APIFailure) -> RouteAction {
    guard settings.hasACLs else { throw .forbidden(.unexplained) }
    guard !token.isEmpty else { throw .forbidden(.missingToken) }
    guard token.contains(".") else { return try Self.aclPolicies.list(self)() }
    // The token is a workload identity (a JWT). Only this RPC returns its policies from Nomad servers too.
    return .call(
      .rpc(APIRPC(method: .aclGetClaimPolicies, body: try readRequest(EncodedFields()))),
      .extracted([ACLStub<ACLPolicy>].shape, .all, missing: nil) { reply throws(WireError) in
        let policies = try ACLReply<ACLPolicy, NameMap<ACLPolicy>>(decoding: reply.bytes).content?.values ?? []
        return policies.isEmpty ? nil : policies.map(ACLStub.init).packed
      })
  }

  private func oneTimeToken() throws(APIFailure) -> RouteAction {
    try requireACLs()
    return try write(.whole(.fields(["Index": .unsigned, "OneTimeToken": OneTimeToken.shape]), .index))
  }

  private func exchangeOneTimeToken() throws(APIFailure) -> RouteAction {
    try requireACLs()
    var request = OneTimeToken()
    request.secretID = try posted(OneTimeToken.self).secretID
    return try write(.whole(.fields(["Index": .unsigned, "Token": ACLToken.shape]), .index), request)
  }

  private func createIntroductionToken() throws(APIFailure) -> RouteAction {
    try write(.whole(.any, .none), postedStrictly(NodeIntroduction.self, as: "ACLCreateClientIntroductionTokenRequest"))
  }
}

/// The endpoints at which a caller without a token gets one.
private enum LoginEndpoints {
  static let jwt = requiringACLs { request throws(APIFailure) in
    try request.write(token, request.posted(LoginRequest.self))
  }

  static let beginOIDC = requiringACLs { request throws(APIFailure) in
    try request.write(.whole(OIDCAuthURL.shape, .none), request.posted(OIDCRequest.self))
  }

  static let completeOIDC = requiringACLs { request throws(APIFailure) in
    try request.write(token, request.posted(OIDCRequest.self))
  }

  private static var token: Projection { .member(.aclToken, ACLToken.shape, .index, missing: nil) }
}

/// The four endpoints that each kind of ACL object has.
private struct ACLEndpoints<Object: ACLObject> {
  /// The names of the object and of its key in error messages.
  let noun: String, keyNoun: String

  var list: Route.Handler {
    requiringACLs { request throws(APIFailure) in
      try request.list(ReplyField(name: Object.names.many), of: ACLStub<Object>.shape)
    }
  }

  var show: Route.Handler {
    requiringACLs { request throws(APIFailure) in
      var wanted = ACLQuery<Object>()
      wanted.key = request.id
      wanted.roleName = request["name"]
      return try request.read(
        .member(ReplyField(name: Object.names.one), Object.shape, .all, missing: "ACL \(noun) not found"), wanted)
    }
  }

  var set: Route.Handler {
    requiringACLs { request throws(APIFailure) in
      var object = try request.postedStrictly(Object.self)
      // Only a binding rule may leave its ID out of the body and take it from the path.
      if var rule = object as? BindingRule, rule.id.isEmpty {
        rule.id = request.id
        object = rule as? Object ?? object
      }
      guard request.id.isEmpty || request.id == object.key else {
        throw APIFailure("ACL \(noun) \(keyNoun) does not match request path", status: 400)
      }
      return try request.write(object is ACLPolicy ? .nothing(.index) : .first(of: Object.self), ACLUpsert([object]))
    }
  }

  var delete: Route.Handler {
    requiringACLs { request throws(APIFailure) in
      try request.write(.nothing(.index), ACLDeletion<Object>([request.id]))
    }
  }
}

/// Runs `body` if ACLs are on.
private func requiringACLs(_ body: @escaping @Sendable (APIRequest) throws(APIFailure) -> RouteAction) -> Route.Handler
{
  { request in
    { () throws(APIFailure) in
      try request.requireACLs()
      return try body(request)
    }
  }
}

extension Projection {
  /// The object that a write has stored.
  fileprivate static func first<Object: ACLObject>(of _: Object.Type) -> Projection {
    .extracted(Object.shape, .index, missing: nil) { reply throws(WireError) in
      try ACLReply<Object, [Encoded<Object>]>(decoding: reply.bytes).content?.first?.bytes
    }
  }
}
