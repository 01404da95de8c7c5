import ACL
import HTTP
import History
import Wire

/// The usage that nodes record (docs/guide/observe.md).
enum UsageRoutes {
  static let all: [Route] = [
    Route(
      .get, "/v1/usage/job/*id", rpc(.nomaddJobUsage, job),
      "Shows what a job's tasks have used, and its requests, from `since` to `until` (nomadd only)."),
    Route(
      .get, "/v1/usage/node/:id", rpc(.nomaddNodeUsage, node),
      "Shows what a host has used from `since` to `until` (nomadd only)."),
    Route(
      .get, "/v1/usage/tasks", rpc(.nomaddTaskUsage, tasks),
      "Lists the latest sample of each running task, or of those of `job` or on `node_id` (nomadd only)."),
  ]

  private static func rpc(
    _ method: RPCMethod, _ handle: @escaping @Sendable (APIRequest) throws(APIFailure) -> RouteAction
  ) -> Route.Responder {
    .rpc(method) { request in { () throws(APIFailure) in try handle(request) } }
  }

  private static func job(_ request: APIRequest) throws(APIFailure) -> RouteAction {
    try request.read(.whole(UsageReport.shape, .none), body(request, job: request.id, node: ""))
  }

  private static func node(_ request: APIRequest) throws(APIFailure) -> RouteAction {
    try request.read(.whole(UsageReport.shape, .none), body(request, job: "", node: request.id))
  }

  private static func tasks(_ request: APIRequest) throws(APIFailure) -> RouteAction {
    try request.read(
      .whole(TaskSamples.shape, .none), body(request, job: request.text("job"), node: request.text("node_id")))
  }

  private static func body(_ request: APIRequest, job: String, node: String) -> UsageRequest {
    var body = UsageRequest()
    (body.jobID, body.nodeID, body.since, body.until) = (job, node, request.text("since"), request.text("until"))
    return body
  }
}
