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
    Route(.write, "/v1/deployment/fail/*id", .rpc(.deploymentFail, change), "Marks it as failed."),
    Route(.write, "/v1/deployment/pause/*id", .rpc(.deploymentPause, change), "Pauses or resumes it."),
    Route(.write, "/v1/deployment/unblock/*id", .rpc(.deploymentUnblock, change), "Unblocks it."),
    Route(.write, "/v1/deployment/promote/*id", .rpc(.deploymentPromote, change), "Promotes its canaries."),
    Route(
      .write, "/v1/deployment/allocation-health/*id", .rpc(.deploymentSetAllocationHealth, change),
      "Sets the health of its allocations by hand."),
    Route(.get, "/v1/deployment/*id", .rpc(.deploymentGetDeployment, deployment), "Shows a deployment."),
  ]

  private func deployments() throws(APIFailure) -> RouteAction {
    try checkIDPrefix("")
    return try list(.deployments, of: Shapes.deployment)
  }

  private func deployment() throws(APIFailure) -> RouteAction {
    if id.isEmpty { throw APIFailure("missing deployment ID") }
    try checkID("deployment lookup failed: ")
    let projection = Projection.member(.deployment, Shapes.deployment, .all, missing: "deployment not found")
    return try read(projection, EncodedFields(.deploymentID, id))
  }

  private func deploymentAllocations() throws(APIFailure) -> RouteAction {
    try checkID("")
    return try list(.allocations, of: Shapes.allocationStub, EncodedFields(.deploymentID, id))
  }

  private func change() throws(APIFailure) -> RouteAction {
    if id.isEmpty { throw APIFailure("missing deployment ID") }
    var request = DeploymentRequest()
    if method == .deploymentFail { request.id = id } else { request = try posted() }
    if request.id.isEmpty { throw APIFailure("DeploymentID must be specified", status: 400) }
    if request.id != id { throw APIFailure("Deployment ID does not match", status: 400) }
    try checkID("deployment lookup failed: ")
    return try write(.whole(DeploymentChangeReply.shape, .index), request)
  }
}
