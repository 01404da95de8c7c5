import ACL
import Base
import HTTP
import Wire

/// What a client agent answers: its node, and the tasks, files and logs of its allocations. Servers pass these on.
extension APIRequest {
  static let clientRoutes: [Route] = [
    Route(.any, "/v1/client/stats", .rpc(.clientStatsStats, statistics), "Shows what a node uses."),
    Route(.get, "/v1/client/usage", .rpc(.clientStatsStats, usage), "Its last 15 minutes of that (nomadd only)."),
    Route(
      .any, "/v1/client/gc", .rpc(.clientAllocationsCollectAll, collectAll),
      "Removes the directories of a node's ended allocations."),
    Route(.get, "/v1/client/metadata", .rpc(.nodeMetaRead, describeNode), "Shows the metadata of a node."),
    Route(.post, "/v1/client/metadata", .rpc(.nodeMetaApply, applyMeta), "Changes it while the node runs."),
    Route(.get, "/v1/client/identity", .rpc(.nodeIdentityGet, describeNode), "Shows what the identity of a node says."),
    Route(.write, "/v1/client/identity/renew", .rpc(.nodeIdentityRenew, renewIdentity), "Has the node get a new one."),

    Route(
      .any, "/v1/client/allocation/:id/stats", .rpc(.clientAllocationsStats, allocationStatistics),
      "Shows what the tasks use."),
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

  /// The node that `named` or the parameter names; empty for this agent's own.
  private func node(or named: String = "") throws(APIFailure) -> String {
    let node = query.first("node_id").flatMap { $0.isEmpty ? nil : $0 } ?? named
    if node.isEmpty, !settings.isClient { throw APIFailure("No local Node and node_id not provided", status: 400) }
    return node
  }

  private func statistics() throws(APIFailure) -> RouteAction { try statistics("HostStats", .any) }
  private func usage() throws(APIFailure) -> RouteAction { try statistics("History", .rows(.any)) }

  private func statistics(_ member: StaticString, _ shape: Shape) throws(APIFailure) -> RouteAction {
    let node = try node()
    return try read(.member(member, shape, .none, missing: nil), ofNode: node) { $0.add("NodeID", node) }
  }

  private func collectAll() throws(APIFailure) -> RouteAction {
    let node = try node()
    return try read(.nothing(.none), ofNode: node) {
      $0.add("NodeID", node)
      $0.add("SecretID", "")
    }
  }

  private func describeNode() throws(APIFailure) -> RouteAction {
    let node = try node()
    return try read(.whole(.any, .none), ofNode: node) { $0.add("NodeID", node) }
  }

  private func renewIdentity() throws(APIFailure) -> RouteAction {
    let named = http.body.isEmpty ? "" : try RequestBody(http.body, type: "NodeIdentityRenewReq").string("NodeID")
    let node = try node(or: named)
    return try read(.whole(.any, .none), ofNode: node) { $0.add("NodeID", node) }
  }

  private func applyMeta() throws(APIFailure) -> RouteAction {
    let body = try RequestBody(http.body, type: "NodeMetaApplyRequest")
    let changes = try body.object("Meta", goType: "map[string]*string") ?? JSONObject()
    guard changes.members.allSatisfy({ $0.value.isNull || $0.value.string != nil }) else {
      throw APIFailure("the values of Meta must be strings or null", status: 400)
    }
    let node = try node(or: try body.string("NodeID"))
    return try read(.whole(.any, .none), ofNode: node) {
      $0.add("NodeID", node)
      if !changes.members.isEmpty { $0.add("Meta", .object(changes)) }
    }
  }

  // MARK: Allocations

  private func allocationStatistics() throws(APIFailure) -> RouteAction {
    try checkAllocationID()
    return try read(.member("Stats", .any, .none, missing: nil)) {
      $0.add("AllocID", id)
      $0.add("Task", query.first("task") ?? "")
    }
  }

  private func clientChecks() throws(APIFailure) -> RouteAction {
    try checkAllocationID()
    return try checks()
  }

  private func restart() throws(APIFailure) -> RouteAction {
    try checkAllocationID()
    let body = http.body.isEmpty ? nil : try RequestBody(http.body, type: "AllocRestartRequest")
    let task = try body?.string("TaskName") ?? ""
    let isAll = try body?.bool("AllTasks") ?? false
    return try read(.whole(Shapes.index, .none)) {
      $0.add("AllocID", id)
      $0.add("TaskName", task)
      $0.add("AllTasks", isAll)
    }
  }

  private func signal() throws(APIFailure) -> RouteAction {
    try checkAllocationID()
    let signal: String
    let task: String
    do throws(APIFailure) {
      let body = try RequestBody(http.body, type: "AllocSignalRequest")
      signal = try body.string("Signal")
      task = try body.string("Task")
    } catch {
      throw APIFailure("Failed to decode body: " + error.text, status: 400)
    }
    return try read(.whole(Shapes.index, .none)) {
      $0.add("AllocID", id)
      $0.add("Signal", signal)
      $0.add("Task", task)
    }
  }

  private func collect() throws(APIFailure) -> RouteAction {
    try checkAllocationID()
    return try read(.nothing(.none)) { $0.add("AllocID", id) }
  }

  private func exec() throws(APIFailure) -> RouteAction {
    try checkAllocationID()
    return try run(inAllocation: id)
  }

  /// Plans a program in a task. `add` writes what only a job's action has.
  func run(inAllocation id: String, _ add: (inout Fields) -> Void = { _ in }) throws(APIFailure) -> RouteAction {
    let command = query.first("command").flatMap { try? JSONValue(parsing: Array($0.utf8)) }
    return try stream(.webSocket) {
      add(&$0)
      $0.add("AllocID", id)
      $0.add("Cmd", JSONValue((command?.array ?? []).compactMap(\.string)))
      $0.add("Task", query.first("task") ?? "")
      $0.add("Tty", query.first("tty").flatMap(Bool.init(word:)) ?? false)
    }
  }

  private func pause() throws(APIFailure) -> RouteAction {
    try checkAllocationID()
    if http.method != .get {
      let state = try RequestBody(http.body, type: "AllocPauseRequest").string("ScheduleState")
      guard ["pause", "run", "scheduled"].contains(state) else {
        throw APIFailure("Not a valid task schedule state", status: 400)
      }
    }
    throw APIFailure("Enterprise only")
  }

  private func diskSnapshot() throws(APIFailure) -> RouteAction {
    try checkAllocationID()
    guard settings.isClient else { throw APIFailure("node is not running a Nomad Client", status: 400) }
    return try stream(.body(Self.headers(ofType: "text/plain"))) {
      $0.add("AllocID", id)
      $0.add("Path", diskSnapshotPath)
      $0.add("PlainText", true)
    }
  }

  // MARK: Files

  /// Nothing that a task wrote may run as a page in a browser.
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
    let path = query.first("path") ?? ""
    return try look(at: path.isEmpty ? "/" : path, .member("Files", .rows(Shapes.file), .none, missing: nil))
  }

  private func describeFile() throws(APIFailure) -> RouteAction {
    try requireID()
    return try look(at: try filePath(), .member("Info", .any, .none, missing: nil))
  }

  private func look(at path: String, _ projection: Projection) throws(APIFailure) -> RouteAction {
    try checkAllocationID()
    return try read(projection) {
      $0.add("AllocID", id)
      $0.add("Path", path)
    }
  }

  private func number(_ name: String, status: Int? = nil) throws(APIFailure) -> Int64 {
    let text = query.first(name) ?? ""
    guard let number = Int64(text) else {
      throw APIFailure(
        "error parsing \(name): strconv.ParseInt: parsing \(text.goQuoted): invalid syntax", status: status)
    }
    return number
  }

  private func optionalNumber(_ name: String, status: Int? = nil) throws(APIFailure) -> Int64 {
    query.first(name)?.isEmpty == false ? try number(name, status: status) : 0
  }

  private func option(_ name: String, default initial: Bool) throws(APIFailure) -> Bool {
    guard let text = query.first(name), !text.isEmpty else { return initial }
    guard let flag = Bool(word: text) else {
      throw APIFailure(
        "failed to parse \(name) field to boolean: strconv.ParseBool: parsing \(text.goQuoted): invalid syntax",
        status: 400)
    }
    return flag
  }

  private func origin() throws(APIFailure) -> String {
    let origin = query.first("origin") ?? ""
    guard ["", "start", "end"].contains(origin) else { throw APIFailure("origin must be start or end", status: 400) }
    return origin.isEmpty ? "start" : origin
  }

  private func wholeFile() throws(APIFailure) -> RouteAction { content(readsAll: true) }
  private func partOfFile() throws(APIFailure) -> RouteAction { content(readsAll: false) }

  /// Nomad sends the status before it checks the parameters.
  private func content(readsAll: Bool) -> RouteAction {
    do throws(APIFailure) { return try checkedContent(readsAll: readsAll) } catch {
      return .response(HTTPResponse(status: 200, text: error.text))
    }
  }

  private func checkedContent(readsAll: Bool) throws(APIFailure) -> RouteAction {
    let path = try filePath()
    let offset = readsAll ? 0 : try number("offset")
    let limit = readsAll ? 0 : try optionalNumber("limit")
    try requireID()
    try checkAllocationID()
    return try stream(.body(Self.fileHeaders, .asContent)) {
      $0.add("AllocID", id)
      $0.add("Path", path)
      $0.add("Offset", offset)
      $0.add("Origin", "start")
      $0.add("Limit", limit)
      $0.add("PlainText", true)
      $0.add("Follow", false)
    }
  }

  private func followFile() throws(APIFailure) -> RouteAction {
    try requireID()
    let path = try filePath()
    let offset = try optionalNumber("offset")
    let origin = try origin()
    let follows = try option("follow", default: true)
    try checkAllocationID()
    // Nomad declares the frames of a log as JSON, but not those of a file.
    return try stream(.body(Self.headers(ofType: "text/plain; charset=utf-8"))) {
      $0.add("AllocID", id)
      $0.add("Path", path)
      $0.add("Offset", offset)
      $0.add("Origin", origin)
      $0.add("Limit", Int64(0))
      $0.add("PlainText", false)
      $0.add("Follow", follows)
    }
  }

  private func logs() throws(APIFailure) -> RouteAction {
    try requireID()
    let task = query.first("task") ?? ""
    if task.isEmpty { throw APIFailure("must provide task name", status: 400) }
    let follows = try option("follow", default: false)
    let isPlain = try option("plain", default: false)
    let type = query.first("type") ?? ""
    guard ["stdout", "stderr"].contains(type) else {
      throw APIFailure("must provide log type (stdout/stderr)", status: 400)
    }
    let offset = try optionalNumber("offset", status: 400)
    let origin = try origin()
    try checkAllocationID()
    return try stream(.body(Self.headers(ofType: isPlain ? "text/plain" : "application/json"))) {
      $0.add("AllocID", id)
      $0.add("Task", task)
      $0.add("LogType", type)
      $0.add("Offset", offset)
      $0.add("Origin", origin)
      $0.add("PlainText", isPlain)
      $0.add("Follow", follows)
    }
  }
}
