import HTTP
import History
import Wire

/// The search in logs (docs/reference/monitoring.md).
enum LogRoutes {
  static let all = [
    Route(
      .get, "/v1/history/logs", .rpc(.nomaddSearchLogs) { request in { () throws(APIFailure) in try search(request) } },
      "Searches the present and past output of a job on the nodes (nomadd only).")
  ]

  private static func search(_ request: APIRequest) throws(APIFailure) -> RouteAction {
    var asked = LogQuery()
    asked.since = request.text("since")
    asked.until = request.text("until")
    asked.token = request.text("next_token")
    asked.search.job.id = request.text("job")
    asked.search.group = request.text("group")
    asked.search.task = request.text("task")
    asked.search.stream = request.text("type")
    asked.search.allocation = request.text("allocation")
    asked.search.pattern = request.text("grep")
    asked.search.ignoresCase = try request.flag("ignore_case", status: 400)
    asked.search.isBackward = try request.flag("reverse", status: 400)
    asked.search.linesMax = try request.value("per_page", status: 400) ?? asked.search.linesMax
    return try request.read(.whole(LogPage.shape, .none), asked)
  }
}
