import HTTP
import History
import Wire

/// What has happened in the region (docs/guide/history.md).
extension APIRequest {
  static let timelineRoutes: [Route] = [
    Route(
      .get, "/v1/timeline", .rpc(.nomaddTimeline, timeline),
      "Lists what happened between `since` and `until`, optionally to one `job` or `node_id` (nomadd only).")
  ]

  private func timeline() throws(APIFailure) -> RouteAction {
    var request = TimelineRequest()
    request.since = text("since")
    request.until = text("until")
    request.jobID = text("job")
    request.nodeID = text("node_id")
    request.limit = try value("limit", status: 400) ?? request.limit
    return try read(.whole(Timeline.shape, .none), request)
  }
}
