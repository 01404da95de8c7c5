import Base
import HTTP
import Wire
import Workload

/// Deployments. Here the operation comes before the ID.
extension APIRequest {
  static let deploymentRoutes: [Route] = [
    Route(.get, "/v1/deployments", .rpc(.deploymentList, deployments), "Lists deployments."),
    Route(
      .get, "/v1/deployment/allocations/*id", .rpc(.deploymentAllocations, deploymentAllocations),
      "Lists the allocations of a deployment."),
    Route(.write, "/v1/deployment/fail/*id", .rpc(.deploymentFail, fail), "Marks it as failed."),
    Route(.write, "/v1/deployment/pause/*id", .rpc(.deploymentPause, pauseDeployment), "Pauses or resumes it."),
    Route(.write, "/v1/deployment/unblock/*id", .rpc(.deploymentUnblock, unblock), "Unblocks it."),
    Route(.write, "/v1/deployment/promote/*id", .rpc(.deploymentPromote, promote), "Promotes its canaries."),
    Route(
      .write, "/v1/deployment/allocation-health/*id", .rpc(.deploymentSetAllocationHealth, setHealth),
      "Sets the health of its allocations by hand."),
    Route(.get, "/v1/deployment/*id", .rpc(.deploymentGetDeployment, deployment), "Shows a deployment."),
  ]

  private func deployments() throws(APIFailure) -> RouteAction {
    try checkIDPrefix("")
    return try list("Deployments", of: Shapes.deployment)
  }

  private func deployment() throws(APIFailure) -> RouteAction {
    if id.isEmpty { throw APIFailure("missing deployment ID") }
    try checkID("deployment lookup failed: ")
    return try read(.member("Deployment", Shapes.deployment, .all, missing: "deployment not found")) {
      $0.add("DeploymentID", id)
    }
  }

  private func deploymentAllocations() throws(APIFailure) -> RouteAction {
    try checkID("")
    return try list("Allocations", of: Shapes.allocationStub) { $0.add("DeploymentID", id) }
  }

  private func fail() throws(APIFailure) -> RouteAction { try change(type: nil) { _ in [:] } }
  private func unblock() throws(APIFailure) -> RouteAction { try change(type: "DeploymentUnblockRequest") { _ in [:] } }

  private func pauseDeployment() throws(APIFailure) -> RouteAction {
    try change(type: "DeploymentPauseRequest") { body throws(APIFailure) in ["Pause": .bool(try body.bool("Pause"))] }
  }

  private func promote() throws(APIFailure) -> RouteAction {
    try change(type: "DeploymentPromoteRequest") { body throws(APIFailure) in
      ["All": .bool(try body.bool("All")), "Groups": JSONValue(try body.texts("Groups"))]
    }
  }

  private func setHealth() throws(APIFailure) -> RouteAction {
    try change(type: "DeploymentSetAllocHealthRequest") { body throws(APIFailure) in
      [
        "HealthyAllocationIDs": JSONValue(try body.texts("HealthyAllocationIDs")),
        "UnhealthyAllocationIDs": JSONValue(try body.texts("UnhealthyAllocationIDs")),
      ]
    }
  }

  /// Plans a write with the fields that `read` takes from the body. `type` is Go's name of the body; nil for none.
  private func change(
    type: String?, _ read: (RequestBody) throws(APIFailure) -> KeyValuePairs<StaticString, JSONValue>
  ) throws(APIFailure) -> RouteAction {
    if id.isEmpty { throw APIFailure("missing deployment ID") }
    var fields: KeyValuePairs<StaticString, JSONValue> = [:]
    if let type {
      let body = try RequestBody(http.body, type: type)
      let named = try body.string("DeploymentID")
      if named.isEmpty { throw APIFailure("DeploymentID must be specified", status: 400) }
      if named != id { throw APIFailure("Deployment ID does not match", status: 400) }
      fields = try read(body)
    }
    try checkID("deployment lookup failed: ")
    return try write(.whole(DeploymentChangeReply.shape, .index)) {
      $0.add("DeploymentID", id)
      for (name, value) in fields { $0.add(name, value) }
    }
  }
}

extension JSONValue {
  /// `nil` is null.
  init(_ texts: [String]?) { self = texts.map { .array($0.map { .string($0) }) } ?? .null }
}
