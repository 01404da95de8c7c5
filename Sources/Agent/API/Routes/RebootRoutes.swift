import HTTP
import Wire
import Workload

/// Reboots of hosts, and the spreading of a job afterwards. Nomad has neither.
struct RebootRoutes {
  private let request: APIRequest

  static let all: [Route] = [
    route(.get, "/v1/operator/reboot", .nomaddRebootStatus, status, "Shows the latest reboot (nomadd only)."),
    route(.write, "/v1/operator/reboot", .nomaddReboot, reboot, "Plans, begins or resumes a reboot of hosts."),
    route(.delete, "/v1/operator/reboot", .nomaddReboot, cancel, "Cancels it."),
  ]
  /// It must come before the routes that take the rest of a path as the job's ID.
  static let spreadJob = route(
    .write, "/v1/job/*id/spread", .nomaddSpreadJob, spread,
    "Moves one allocation to an emptier node, or says why not (nomadd only).")

  private static func route(
    _ verbs: Route.Verbs, _ path: String, _ method: RPCMethod,
    _ handler: @escaping @Sendable (Self) -> () throws(APIFailure) -> RouteAction, _ summary: String
  ) -> Route {
    Route(verbs, path, .rpc(method, { handler(Self(request: $0)) }), summary)
  }

  private func status() throws(APIFailure) -> RouteAction { try request.read(.whole(.any, .all)) }

  private func reboot() throws(APIFailure) -> RouteAction {
    try request.write(.whole(.any, .none), request.postedStrictly(RebootRequest.self))
  }

  private func cancel() throws(APIFailure) -> RouteAction {
    var body = RebootRequest()
    body.cancels = true
    return try request.write(.nothing(.index), body)
  }

  private func spread() throws(APIFailure) -> RouteAction {
    try request.write(.whole(.any, .none), EncodedFields(.jobID, request.id))
  }
}
