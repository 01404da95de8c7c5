import HTTP
import History
import Wire

/// What has happened in the region (docs/guide/logs.md).
enum TimelineRoutes {
  static let all: [Route] = [
    Route(
      .get, "/v1/timeline", .rpc(.nomaddTimeline) { request in { () throws(APIFailure) in try list(request) } },
      "Lists what happened between `since` and `until`, optionally to one `job` or `node_id` (nomadd only).")
  ]

  private static func list(_ request: APIRequest) throws(APIFailure) -> RouteAction {
    var body = TimelineRequest()
    body.since = request.text("since")
    body.until = request.text("until")
    body.jobID = request.text("job")
    body.nodeID = request.text("node_id")
    body.limit = try request.value("limit", status: 400) ?? body.limit
    return try request.read(.whole(Timeline.shape, .none), body)
  }
}
