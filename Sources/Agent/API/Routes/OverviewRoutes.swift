import ACL
import Base
import HTTP
import Wire

/// The endpoints that the web UI and `nomad status` need beyond Nomad's API (docs/internals/page.md).
extension APIRequest {
  static let overviewRoutes: [Route] = [
    Route(
      .get, "/v1/overview", .rpc(.nomaddOverview, overview),
      "Lists diagnostics with causes and remedies, and summarizes jobs and nodes (nomadd only)."),
    Route(
      .get, "/v1/overview/live", .upgrade(.nomaddOverview, liveOverview),
      "Streams the overview's changes (nomadd only)."),
    Route(
      .get, "/v1/logs/*id", .upgrade(.fileSystemLogs, mergedLogs),
      "Follows the output of all tasks of a job; also needs read-job (nomadd only)."),
  ]

  private func overview() throws(APIFailure) -> RouteAction { try watch(.overview(isLive: false)) }
  private func liveOverview() throws(APIFailure) -> RouteAction { try watch(.overview(isLive: true)) }

  private func mergedLogs() throws(APIFailure) -> RouteAction {
    var logs = APIWatch.Logs(job: id)
    logs.group = query.first("group") ?? ""
    logs.task = query.first("task") ?? ""
    logs.allocation = query.first("allocation") ?? ""
    logs.includesEnded = query.first("ended").flatMap(Bool.init(word:)) ?? false
    logs.follows = query.first("follow").flatMap(Bool.init(word:)) ?? true
    if let type = query.first("type"), !type.isEmpty {
      guard logs.streams.contains(type) else { throw APIFailure("type must be stdout or stderr", status: 400) }
      logs.streams = [type]
    }
    if let text = query.first("tail"), !text.isEmpty {
      guard let tail = Int64(text), (0...1 << 20).contains(tail) else {
        throw APIFailure("tail must be a number of bytes, at most \(1 << 20)", status: 400)
      }
      logs.tail = tail
    }
    return try watch(.logs(logs))
  }

  private static let watchTargetBytesMax = 8 << 10

  private func watch(_ subject: APIWatch.Subject) throws(APIFailure) -> RouteAction {
    // Servers refuse an oversized query before they check its token. A session would take that for an outage, and stay.
    guard http.target.utf8.count <= Self.watchTargetBytesMax else {
      throw APIFailure("the URL has more than \(Self.watchTargetBytesMax) bytes; shorten it", status: 400)
    }
    if settings.hasACLs, token.utf8.count > Caller.tokenBytesMax { throw .forbidden(.invalidToken) }
    let given = try parameters()
    var options = QueryOptions(region: given.region, allowStale: true)
    options.namespace = given.namespace
    // Overviews are cached per token. Without ACLs the token is dropped, so that all callers share one overview.
    options.authToken = settings.hasACLs ? token : ""
    return .call(.watch(APIWatch(subject: subject, options: options)))
  }
}

/// A request that the agent answers by making many RPCs, each with the caller's token.
public struct APIWatch: Hashable, Sendable {
  /// The data that the caller requests.
  public enum Subject: Hashable, Sendable {
    /// The cluster overview: one response or, if `isLive`, updates over a WebSocket.
    case overview(isLive: Bool)
    /// A job's merged logs, over a WebSocket.
    case logs(Logs)
  }

  /// Which output of a job is wanted.
  public struct Logs: Hashable, Sendable {
    /// The job's ID, without its namespace.
    public var job: String
    /// Filters; an empty string matches everything.
    public var group = "", task = "", allocation = ""
    /// `stdout`, `stderr` or both.
    public var streams = ["stdout", "stderr"]
    /// How many bytes of existing output to show from the end of each log.
    public var tail: Int64 = 16 << 10
    /// Whether allocations that have ended are shown even while others run.
    public var includesEnded = false
    /// Whether the stream stays open for new output.
    public var follows = true

    public init(job: String) { self.job = job }
  }

  public var subject: Subject
  /// Region, namespace and token.
  public var options: QueryOptions

  public init(subject: Subject, options: QueryOptions) {
    self.subject = subject
    self.options = options
  }
}

extension Record {
  /// The record as the API shows it. Throws if it is nested more deeply than replies may be.
  public func json(pretty: Bool = false) throws(WireError) -> [UInt8] {
    let bytes = packed
    var converter = ReplyConverter(pretty: pretty, reserving: bytes.count * 2)
    try converter.convert(bytes.bytes, at: 0, as: Self.shape)
    return converter.finish()
  }
}
