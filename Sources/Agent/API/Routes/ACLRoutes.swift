import ACL
import HTTP

/// Tokens and policies.
extension APIRequest {
  static let aclRoutes: [Route] = [
    Route(.get, "/v1/acl/token/self", .agent(.anyone, ownToken), "Shows the caller's token."),
    Route(refusing: "/v1/acl/*rest", with: APIFailure("ACL support disabled", status: 400)),
  ]

  private func ownToken() throws(APIFailure) -> RouteAction {
    var reply = RPCBody()
    reply.add("Token", Self.tokenWithoutACLs)
    reply.add("KnownLeader", true)
    return RouteAction(action: .answer(.reply(reply.bytes)), projection: .member("Token", .any, .all, missing: nil))
  }

  /// Tools ask for their own token to learn whether ACLs are on.
  private static let tokenWithoutACLs: JSONValue = [
    "AccessorID": "acls-disabled", "CreateIndex": 0, "CreateTime": "0001-01-01T00:00:00Z", "ExpirationTTL": "",
    "ExpirationTime": nil, "Global": false, "Hash": nil, "ModifyIndex": 0, "Name": "ACLs disabled token",
    "Policies": nil, "Roles": nil, "SecretID": "", "Type": "client",
  ]
}
