import Base
import HTTP

/// Deployments. Here the operation comes before the ID.
extension Route {
  func deployment() throws(APIFailure) -> RouteAction {
    let operation = segments.count > 2 ? segments[1] : ""
    let id = segments.dropFirst(2).joined(separator: "/")
    switch operation {
    case "allocations":
      try require(.get)
      try checkID(id, "")
      return try list("Deployment.Allocations", "Allocations", of: Shapes.allocationStub) {
        $0.add("DeploymentID", id)
      }
    case "fail": return try change("Deployment.Fail", id, hasBody: false) { _ in [] }
    case "pause":
      return try change("Deployment.Pause", id) { body throws(APIFailure) in
        [("Pause", .bool(try body.bool("Pause")))]
      }
    case "unblock": return try change("Deployment.Unblock", id) { _ in [] }
    case "promote":
      return try change("Deployment.Promote", id) { body throws(APIFailure) in
        [("All", .bool(try body.bool("All"))), ("Groups", JSONValue(try body.texts("Groups")))]
      }
    case "allocation-health":
      return try change("Deployment.SetAllocHealth", id) { body throws(APIFailure) in
        [
          ("HealthyAllocationIDs", JSONValue(try body.texts("HealthyAllocationIDs"))),
          ("UnhealthyAllocationIDs", JSONValue(try body.texts("UnhealthyAllocationIDs"))),
        ]
      }
    default: break
    }
    try require(.get)
    let whole = segments.dropFirst().joined(separator: "/")
    if whole.isEmpty { throw APIFailure("missing deployment ID") }
    try checkID(whole, "deployment lookup failed: ")
    return try read(
      "Deployment.GetDeployment", .member("Deployment", Shapes.deployment, .all, missing: "deployment not found")
    ) { $0.add("DeploymentID", whole) }
  }

  /// Plans a write with the fields that `read` takes from the body.
  private func change(
    _ method: String, _ id: String, hasBody: Bool = true,
    _ read: (RequestBody) throws(APIFailure) -> [(String, JSONValue)]
  ) throws(APIFailure) -> RouteAction {
    try requireWrite()
    if id.isEmpty { throw APIFailure("missing deployment ID") }
    var fields: [(String, JSONValue)] = []
    if hasBody {
      let body = try RequestBody(request.body, type: "Deployment\(method.dropFirst("Deployment.".count))Request")
      let named = try body.string("DeploymentID")
      if named.isEmpty { throw APIFailure("DeploymentID must be specified", status: 400) }
      if named != id { throw APIFailure("Deployment ID does not match", status: 400) }
      fields = try read(body)
    }
    try checkID(id, "deployment lookup failed: ")
    return try write(method, .whole(Shapes.change, .index)) {
      $0.add("DeploymentID", id)
      for (name, value) in fields { $0.add(named: name) { $0.pack(json: value) } }
    }
  }
}

extension JSONValue {
  /// `nil` is null.
  init(_ texts: [String]?) { self = texts.map { .array($0.map { .string($0) }) } ?? .null }
}
