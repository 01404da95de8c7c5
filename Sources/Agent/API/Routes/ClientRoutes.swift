import ACL
import Base
import HTTP
import Wire
import Workload

/// The endpoints of a client agent: its node, and the tasks, files and logs of its allocations. Servers forward these
/// requests.
extension APIRequest {
  static let clientRoutes: [Route] = [
    Route(.any, "/v1/client/stats", .rpc(.clientStatsStats, statistics), "Shows a node's resource usage."),
    Route(
      .delete, "/v1/client/former-copy", .rpc(.clientAllocationsCollectAll, deleteFormerCopy),
      "Begins to delete the former copy `name` of a volume."),
    Route(
      .any, "/v1/client/gc", .rpc(.clientAllocationsCollectAll, collectAll),
      "Removes the directories of a node's ended allocations."),
    Route(.get, "/v1/client/metadata", .rpc(.nodeMetaRead, describeNode), "Shows the metadata of a node."),
    Route(.post, "/v1/client/metadata", .rpc(.nodeMetaApply, applyMeta), "Changes it while the node runs."),
    Route(.get, "/v1/client/identity", .rpc(.nodeIdentityGet, describeNode), "Shows the claims of a node's identity."),
    Route(.write, "/v1/client/identity/renew", .rpc(.nodeIdentityRenew, renewIdentity), "Renews a node's identity."),

    Route(
      .any, "/v1/client/allocation/:id/stats", .rpc(.clientAllocationsStats, allocationStatistics),
      "Shows the resource usage of an allocation's tasks."),
    Route(
      .get, "/v1/client/allocation/:id/checks", .rpc(.clientAllocationsChecks, clientChecks),
      "Shows the results of the health checks."),
    Route(.any, "/v1/client/allocation/:id/restart", .rpc(.clientAllocationsRestart, restart), "Restarts tasks."),
    Route(.write, "/v1/client/allocation/:id/signal", .rpc(.clientAllocationsSignal, signal), "Signals tasks."),
    Route(
      .any, "/v1/client/allocation/:id/gc", .rpc(.clientAllocationsCollect, collect),
      "Removes the directory of an ended allocation."),
    Route(.any, "/v1/client/allocation/:id/exec", .upgrade(.allocationsExec, exec), "Runs a command in a task."),
    Route(.get, "/v1/client/allocation/:id/pause", .agent(.namespace([.readJob]), pause), "Nomad Enterprise only."),
    Route(
      .write, "/v1/client/allocation/:id/pause", .agent(.namespace([.submitJob, .pauseAllocation]), pause),
      "Nomad Enterprise only."),
    Route(
      .any, "/v1/client/allocation/:id/snapshot", .stream(.fileSystemStream, diskSnapshot),
      "Sends the ephemeral disk as a tar archive."),
    Route(refusing: "/v1/client/allocation/*rest", with: .notFound),

    Route(.any, "/v1/client/fs/ls/*id", .rpc(.fileSystemList, listDirectory), "Lists a directory of an allocation."),
    Route(.any, "/v1/client/fs/stat/*id", .rpc(.fileSystemStat, describeFile), "Describes a file."),
    Route(.any, "/v1/client/fs/cat/*id", .stream(.fileSystemStream, wholeFile), "Sends a file."),
    Route(.any, "/v1/client/fs/readat/*id", .stream(.fileSystemStream, partOfFile), "Sends a part of a file."),
    Route(.any, "/v1/client/fs/stream/*id", .stream(.fileSystemStream, followFile), "Follows a file."),
    Route(.any, "/v1/client/fs/logs/*id", .stream(.fileSystemLogs, logs), "Sends or follows the output of a task."),
    Route(refusing: "/v1/client/fs/*rest", with: .invalidPath),
  ]

  /// The target node: the `node_id` parameter, or else `postedNodeID`. Empty means this agent's own node.
  private func node(or postedNodeID: String = "") throws(APIFailure) -> String {
    let node = query.first("node_id").flatMap { $0.isEmpty ? nil : $0 } ?? postedNodeID
    if node.isEmpty, !settings.isClient { throw APIFailure("No local Node and node_id not provided", status: 400) }
    return node
  }

  private func callNode(_ node: String, _ projection: Projection = .whole(.any, .none)) throws(APIFailure)
    -> RouteAction
  {
    try read(projection, NodeRequest(node), ofNode: node)
  }

  private func collectAll() throws(APIFailure) -> RouteAction { try callNode(node(), .nothing(.none)) }
  private func describeNode() throws(APIFailure) -> RouteAction { try callNode(node()) }

  private func deleteFormerCopy() throws(APIFailure) -> RouteAction {
    var removal = FormerCopy.Removal()
    removal.nodeID = try node()
    removal.name = text("name")
    guard FormerCopy(name: removal.name) != nil else { throw APIFailure("name must be ID.former-N", status: 400) }
    return try read(.nothing(.none), removal, ofNode: removal.nodeID)
  }

  private func statistics() throws(APIFailure) -> RouteAction {
    try callNode(node(), .member(.hostStats, .any, .none, missing: nil))
  }

  private func renewIdentity() throws(APIFailure) -> RouteAction {
    try callNode(node(or: postedOrEmpty(NodeRequest.self).nodeID))
  }

  private func applyMeta() throws(APIFailure) -> RouteAction {
    var request: NodeMetaApplyRequest = try posted()
    request.nodeID = try node(or: request.nodeID)
    return try read(.whole(.any, .none), request, ofNode: request.nodeID)
  }

  // MARK: Allocations

  /// A request about the allocation in the path.
  private func allocationRequest() throws(APIFailure) -> AllocationRequest {
    try checkAllocationID()
    return AllocationRequest(id)
  }

  private func collect() throws(APIFailure) -> RouteAction { try read(.nothing(.none), allocationRequest()) }
  private func exec() throws(APIFailure) -> RouteAction { try run(allocationRequest()) }

  private func allocationStatistics() throws(APIFailure) -> RouteAction {
    var request = try allocationRequest()
    request.task = text("task")
    return try read(.member(.stats, .any, .none, missing: nil), request)
  }

  private func clientChecks() throws(APIFailure) -> RouteAction {
    try checkAllocationID()
    return try checks()
  }

  private func restart() throws(APIFailure) -> RouteAction {
    var request = try allocationRequest()
    let body: AllocationRequest = try postedOrEmpty()
    request.taskName = body.taskName
    request.isAllTasks = body.isAllTasks
    return try read(.whole(Shapes.index, .none), request)
  }

  private func signal() throws(APIFailure) -> RouteAction {
    var request = try allocationRequest()
    let body: AllocationRequest = try posted(as: "AllocSignalRequest", context: "Failed to decode body: ")
    request.task = body.task
    request.signal = body.signal
    return try read(.whole(Shapes.index, .none), request)
  }

  /// Builds the streaming RPC that executes a command in a task.
  func run(_ request: AllocationRequest) throws(APIFailure) -> RouteAction {
    var request = request
    request.command = (try? JSONValue(parsing: Array(text("command").utf8)))?.array?.compactMap(\.string) ?? []
    request.task = text("task")
    request.hasTerminal = Bool(word: text("tty")) ?? false
    return try stream(.webSocket, request)
  }

  /// Always fails, because pausing needs Nomad Enterprise. An invalid request gets its own error first.
  private func pause() throws(APIFailure) -> RouteAction {
    try checkAllocationID()
    if http.method != .get {
      let state = try PostedBody(http.body, type: "AllocPauseRequest").object.member(ignoringCase: "ScheduleState")
      guard ["pause", "run", "scheduled"].contains(state) else {
        throw APIFailure("Not a valid task schedule state", status: 400)
      }
    }
    throw APIFailure("Enterprise only")
  }

  private func diskSnapshot() throws(APIFailure) -> RouteAction {
    var request = try allocationRequest()
    guard settings.isClient else { throw APIFailure("node is not running a Nomad Client", status: 400) }
    // The client answers a read of this reserved path with an archive of the ephemeral disk.
    request.path = diskSnapshotPath
    request.isPlain = true
    return try stream(.body(Self.headers(ofType: "text/plain")), request)
  }

  // MARK: Files

  /// Disables MIME sniffing, so that a browser never runs a task's output as HTML.
  private static func headers(ofType type: String) -> [HTTPHeader] {
    [HTTPHeader("Content-Type", type), HTTPHeader("X-Content-Type-Options", "nosniff")]
  }

  private static let fileHeaders =
    headers(ofType: "text/plain; charset=utf-8") + [
      HTTPHeader("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; sandbox"),
      HTTPHeader("X-XSS-Protection", "1; mode=block"),
    ]

  private func requireID() throws(APIFailure) {
    if id.isEmpty { throw APIFailure("must provide a valid alloc id", status: 400) }
  }

  private func filePath() throws(APIFailure) -> String {
    guard let path = query.first("path"), !path.isEmpty else {
      throw APIFailure("must provide a file name", status: 400)
    }
    return path
  }

  private func listDirectory() throws(APIFailure) -> RouteAction {
    try requireID()
    let path = text("path")
    return try queryFile(at: path.isEmpty ? "/" : path, .member(.files, .rows(Shapes.file), .none, missing: nil))
  }

  private func describeFile() throws(APIFailure) -> RouteAction {
    try requireID()
    return try queryFile(at: try filePath(), .member(.info, .any, .none, missing: nil))
  }

  private func queryFile(at path: String, _ projection: Projection) throws(APIFailure) -> RouteAction {
    var request = try allocationRequest()
    request.path = path
    request.task = text("written_by")
    request.wantsWritten = !request.task.isEmpty
    return try read(projection, request)
  }

  private func number(_ name: String, status: Int? = nil) throws(APIFailure) -> Int64 {
    try value(name, "error parsing \(name)", status: status) ?? 0
  }

  private func option(_ name: String, default initial: Bool) throws(APIFailure) -> Bool {
    try value(name, "failed to parse \(name) field to boolean", status: 400) ?? initial
  }

  private func origin() throws(APIFailure) -> String {
    let origin = text("origin")
    guard ["", "start", "end"].contains(origin) else { throw APIFailure("origin must be start or end", status: 400) }
    return origin.isEmpty ? "start" : origin
  }

  private func wholeFile() throws(APIFailure) -> RouteAction { content(readsAll: true) }
  private func partOfFile() throws(APIFailure) -> RouteAction { content(readsAll: false) }

  /// Parameter errors are sent with status 200, as recorded from Nomad in Tests/Agent/API/Corpus/answers.jsonl.
  private func content(readsAll: Bool) -> RouteAction {
    do throws(APIFailure) { return try checkedContent(readsAll: readsAll) } catch {
      return .response(HTTPResponse(status: 200, text: error.text))
    }
  }

  private func checkedContent(readsAll: Bool) throws(APIFailure) -> RouteAction {
    var request = AllocationRequest(id)
    request.path = try filePath()
    request.origin = "start"
    request.isPlain = true
    if !readsAll {
      if text("offset").isEmpty {
        throw APIFailure(#"error parsing offset: strconv.ParseInt: parsing "": invalid syntax"#)
      }
      request.offset = try number("offset")
      request.limit = try number("limit")
    }
    try requireID()
    try checkAllocationID()
    return try stream(.body(Self.fileHeaders, .asContent), request)
  }

  private func followFile() throws(APIFailure) -> RouteAction {
    try requireID()
    var request = AllocationRequest(id)
    request.path = try filePath()
    request.offset = try number("offset")
    request.origin = try origin()
    request.follows = try option("follow", default: true)
    try checkAllocationID()
    // Nomad declares the frames of a log as JSON, but not those of a file.
    return try stream(.body(Self.headers(ofType: "text/plain; charset=utf-8")), request)
  }

  private func logs() throws(APIFailure) -> RouteAction {
    try requireID()
    var request = AllocationRequest(id)
    request.task = text("task")
    request.logType = text("type")
    if request.task.isEmpty { throw APIFailure("must provide task name", status: 400) }
    request.follows = try option("follow", default: false)
    request.endsWithTask = try option("until_exit", default: false)
    request.isPlain = try option("plain", default: false)
    guard ["stdout", "stderr"].contains(request.logType) else {
      throw APIFailure("must provide log type (stdout/stderr)", status: 400)
    }
    request.offset = try number("offset", status: 400)
    request.origin = try origin()
    try checkAllocationID()
    return try stream(.body(Self.headers(ofType: request.isPlain ? "text/plain" : "application/json")), request)
  }
}
