import HTTP

/// Job-related endpoints. Reads are always RPCs, because the leader of a mixed region, or another region, may know
/// more.
extension Route {
  func scheduling(_ first: String) throws(APIFailure) -> RouteAction? {
    let isLeaf = segments.count == 1
    switch first {
    case "jobs": return try jobs()
    case "job" where !isLeaf: return try job()
    case "validate" where segments == ["validate", "job"]: return try validate()
    case "allocations" where isLeaf: return try allocations()
    case "allocation" where !isLeaf: return try allocation()
    case "evaluations": return try evaluations()
    case "evaluation" where !isLeaf: return try evaluation()
    case "deployments" where isLeaf:
      try checkIDPrefix("")
      return try list("Deployment.List", "Deployments", of: Shapes.deployment)
    case "deployment" where !isLeaf: return try deployment()
    case "namespaces" where isLeaf:
      return try list("Namespace.ListNamespaces", "Namespaces", of: Shapes.namespace)
    case "namespace": return try namespace()
    case "vars" where isLeaf: return try list("Variables.List", "Data", of: Shapes.variable)
    case "var" where !isLeaf: return try variable()
    case "services" where isLeaf: return try list("ServiceRegistration.List", "Services")
    case "service" where !isLeaf: return try service()
    case "scaling": return try scaling()
    case "plugins" where isLeaf:
      try require(.get)
      guard let type = request.query.first("type") else { return .json([]) }
      return type == "csi" ? try list("CSIPlugin.List", "Plugins") : .response(HTTPResponse(status: 200))
    case "volumes" where isLeaf: return try volumes()
    case "volumes", "volume": throw APIFailure("nomadd does not support CSI or dynamic host volumes", status: 501)
    case "acl" where segments == ["acl", "token", "self"]:
      try require(.get)
      var reply = RPCBody()
      reply.add("Token", Self.tokenWithoutACLs)
      reply.add("KnownLeader", true)
      return RouteAction(action: .answer(.reply(reply.bytes)), projection: .member("Token", .any, .all, missing: nil))
    case "acl": throw APIFailure("ACL support disabled", status: 400)
    case "quota", "quotas", "sentinel", "recommendation", "recommendations": throw .enterprise
    default: return nil
    }
  }

  /// Tools ask for their own token to learn whether ACLs are on.
  private static let tokenWithoutACLs: JSONValue = [
    "AccessorID": "acls-disabled", "CreateIndex": 0, "CreateTime": "0001-01-01T00:00:00Z", "ExpirationTTL": "",
    "ExpirationTime": nil, "Global": false, "Hash": nil, "ModifyIndex": 0, "Name": "ACLs disabled token",
    "Policies": nil, "Roles": nil, "SecretID": "", "Type": "client",
  ]

  private func volumes() throws(APIFailure) -> RouteAction {
    try require(.get)
    switch request.query.first("type") {
    // Nomad sends no query metadata for this one.
    case nil: return try read("CSIVolume.List", .member("Volumes", .rows(.any), .none, missing: nil))
    case "csi": return try list("CSIVolume.List", "Volumes")
    case "host": return try list("HostVolume.List", "Volumes")
    default: throw APIFailure("resource not found", status: 404)
    }
  }

  private func service() throws(APIFailure) -> RouteAction {
    guard segments.count <= 3 else { throw APIFailure("invalid URI", status: 400) }
    if segments[1].isEmpty { throw APIFailure("missing service name", status: 400) }
    if segments.count == 3 {
      try require(.delete)
      return try write("ServiceRegistration.DeleteByID", .nothing(.index)) { $0.add("ID", segments[2]) }
    }
    return try list("ServiceRegistration.GetService", "Services") {
      $0.add("ServiceName", segments[1])
      $0.add("Choose", request.query.first("choose") ?? "")
    }
  }

  private func scaling() throws(APIFailure) -> RouteAction? {
    switch segments.dropFirst().first {
    case "policies" where segments.count == 2:
      return try list("Scaling.ListPolicies", "Policies") {
        $0.add("Job", request.query.first("job") ?? "")
        $0.add("Type", request.query.first("type") ?? "")
      }
    case "policy" where segments.count > 2:
      try require(.get)
      return try read("Scaling.GetPolicy", .member("Policy", .any, .all, missing: "policy not found")) {
        $0.add("ID", segments.dropFirst(2).joined(separator: "/"))
      }
    default: return nil
    }
  }
}
