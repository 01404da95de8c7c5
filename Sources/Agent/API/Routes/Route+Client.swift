import Base
import HTTP
import Wire

/// Endpoints served by an allocation's client: tasks, files and logs. Servers forward these calls.
extension Route {
  func client() throws(APIFailure) -> RouteAction? {
    switch segments[1] {
    case "stats" where segments.count == 2: return try statistics()
    case "gc" where segments.count == 2:
      let node = request.query.first("node_id") ?? ""
      if node.isEmpty, !settings.isClient { throw Self.noNode }
      return try read("ClientAllocations.GarbageCollectAll", .nothing(.none)) {
        $0.add("NodeID", node)
        $0.add("SecretID", "")
      }
    case "metadata" where segments.count == 2: return try nodeMeta()
    case "identity": throw APIFailure("nomadd does not issue node identities; nodes use their secret", status: 501)
    case "allocation" where segments.count > 2: return try clientAllocation()
    case "fs" where segments.count > 2: return try files()
    default: return nil
    }
  }

  static let noNode = APIFailure("No local Node and node_id not provided", status: 400)

  private func statistics() throws(APIFailure) -> RouteAction {
    let parameters = try parameters()
    let node = request.query.first("node_id") ?? ""
    if node.isEmpty, !settings.isClient { throw Self.noNode }
    var body = RPCBody()
    body.add("NodeID", node)
    body.addQuery(parameters)
    let rpc = APIRPC(
      method: "ClientStats.Stats", body: body.bytes, region: parameters.region, allowStale: parameters.allowStale)
    return .call(.clientStats(nodeID: node, rpc: rpc), .member("HostStats", .any, .none, missing: nil))
  }

  // MARK: Allocations

  private func clientAllocation() throws(APIFailure) -> RouteAction {
    let id = segments[2]
    let operation = segments.count == 4 ? segments[3] : ""
    guard ["stats", "checks", "restart", "signal", "gc", "exec", "snapshot", "pause"].contains(operation) else {
      throw APIFailure("resource not found", status: 404)
    }
    try checkID(id, "alloc lookup failed: ")
    switch operation {
    case "stats":
      return try read("ClientAllocations.Stats", .member("Stats", .any, .none, missing: nil)) {
        $0.add("AllocID", id)
        $0.add("Task", request.query.first("task") ?? "")
      }
    case "checks": return try checks(id)
    case "restart":
      let body = request.body.isEmpty ? nil : try RequestBody(request.body, type: "AllocRestartRequest")
      let task = try body?.string("TaskName") ?? ""
      let isAll = try body?.bool("AllTasks") ?? false
      return try read("ClientAllocations.Restart", .whole(Shapes.index, .none)) {
        $0.add("AllocID", id)
        $0.add("TaskName", task)
        $0.add("AllTasks", isAll)
      }
    case "signal":
      try requireWrite()
      let signal: String
      let task: String
      do throws(APIFailure) {
        let body = try RequestBody(request.body, type: "AllocSignalRequest")
        signal = try body.string("Signal")
        task = try body.string("Task")
      } catch {
        throw APIFailure("Failed to decode body: " + error.text, status: 400)
      }
      return try read("ClientAllocations.Signal", .whole(Shapes.index, .none)) {
        $0.add("AllocID", id)
        $0.add("Signal", signal)
        $0.add("Task", task)
      }
    case "gc":
      return try read("ClientAllocations.GarbageCollect", .nothing(.none)) { $0.add("AllocID", id) }
    case "exec": throw APIFailure("websocket connection not found in context")
    case "pause":
      if request.method != .get {
        let state = try RequestBody(request.body, type: "AllocPauseRequest").string("ScheduleState")
        guard ["pause", "run", "scheduled"].contains(state) else {
          throw APIFailure("Not a valid task schedule state", status: 400)
        }
      }
      throw APIFailure("Enterprise only")
    default:
      guard settings.isClient else { throw APIFailure("node is not running a Nomad Client", status: 400) }
      return try fileStream("FileSystem.Stream", isPlain: true, hidesFailures: false) {
        $0.add("AllocID", id)
        $0.add("Path", diskSnapshotPath)
        $0.add("PlainText", true)
      }
    }
  }

  // MARK: Files

  private func files() throws(APIFailure) -> RouteAction {
    let operation = segments[2]
    let id = segments.dropFirst(3).joined(separator: "/")
    switch operation {
    case "ls", "stat": return try listing(operation, id)
    case "cat", "readat":
      do throws(APIFailure) {
        return try content(operation, id)
      } catch {
        // Nomad sends the status before it checks the parameters.
        return .response(HTTPResponse(status: 200, text: error.text))
      }
    case "stream": return try stream(id)
    case "logs": return try logs(id)
    default: throw APIFailure("Invalid method", status: 404)
    }
  }

  private func check(allocation id: String) throws(APIFailure) {
    if id.isEmpty { throw APIFailure("must provide a valid alloc id", status: 400) }
    try checkID(id, "alloc lookup failed: ")
  }

  private func filePath() throws(APIFailure) -> String {
    guard let path = request.query.first("path"), !path.isEmpty else {
      throw APIFailure("must provide a file name", status: 400)
    }
    return path
  }

  private func listing(_ operation: String, _ id: String) throws(APIFailure) -> RouteAction {
    let isList = operation == "ls"
    if id.isEmpty { throw APIFailure("must provide a valid alloc id", status: 400) }
    let given = request.query.first("path") ?? ""
    let path = isList && given.isEmpty ? "/" : try filePath()
    try check(allocation: id)
    let projection =
      isList
      ? Projection.member("Files", .rows(Shapes.file), .none, missing: nil)
      : .member("Info", .any, .none, missing: nil)
    return try read(isList ? "FileSystem.List" : "FileSystem.Stat", projection) {
      $0.add("AllocID", id)
      $0.add("Path", path)
    }
  }

  private func number(_ name: String, status: Int? = nil) throws(APIFailure) -> Int64 {
    let text = request.query.first(name) ?? ""
    guard let number = Int64(text) else {
      throw APIFailure(
        "error parsing \(name): strconv.ParseInt: parsing \(text.goQuoted): invalid syntax", status: status)
    }
    return number
  }

  private func optionalNumber(_ name: String, status: Int? = nil) throws(APIFailure) -> Int64 {
    request.query.first(name)?.isEmpty == false ? try number(name, status: status) : 0
  }

  private func option(_ name: String, default initial: Bool) throws(APIFailure) -> Bool {
    guard let text = request.query.first(name), !text.isEmpty else { return initial }
    guard let flag = Bool(word: text) else {
      throw APIFailure(
        "failed to parse \(name) field to boolean: strconv.ParseBool: parsing \(text.goQuoted): invalid syntax",
        status: 400)
    }
    return flag
  }

  private func origin() throws(APIFailure) -> String {
    let origin = request.query.first("origin") ?? ""
    guard ["", "start", "end"].contains(origin) else { throw APIFailure("origin must be start or end", status: 400) }
    return origin.isEmpty ? "start" : origin
  }

  /// `cat` is the whole file, `readat` a part of it.
  private func content(_ operation: String, _ id: String) throws(APIFailure) -> RouteAction {
    let path = try filePath()
    let readsAll = operation == "cat"
    let offset = readsAll ? 0 : try number("offset")
    let limit = readsAll ? 0 : try optionalNumber("limit")
    try check(allocation: id)
    return try fileStream("FileSystem.Stream", isPlain: true, hidesFailures: true) {
      $0.add("AllocID", id)
      $0.add("Path", path)
      $0.add("Offset") { $0.pack(signed: offset) }
      $0.add("Origin", "start")
      $0.add("Limit") { $0.pack(signed: limit) }
      $0.add("PlainText", true)
      $0.add("Follow", false)
    }
  }

  private func stream(_ id: String) throws(APIFailure) -> RouteAction {
    if id.isEmpty { throw APIFailure("must provide a valid alloc id", status: 400) }
    let path = try filePath()
    let offset = try optionalNumber("offset")
    let origin = try origin()
    let follows = try option("follow", default: true)
    try check(allocation: id)
    return try fileStream("FileSystem.Stream", isPlain: false, hidesFailures: false) {
      $0.add("AllocID", id)
      $0.add("Path", path)
      $0.add("Offset") { $0.pack(signed: offset) }
      $0.add("Origin", origin)
      $0.add("Limit") { $0.pack(signed: 0) }
      $0.add("PlainText", false)
      $0.add("Follow", follows)
    }
  }

  private func logs(_ id: String) throws(APIFailure) -> RouteAction {
    if id.isEmpty { throw APIFailure("must provide a valid alloc id", status: 400) }
    let task = request.query.first("task") ?? ""
    if task.isEmpty { throw APIFailure("must provide task name", status: 400) }
    let follows = try option("follow", default: false)
    let isPlain = try option("plain", default: false)
    let type = request.query.first("type") ?? ""
    guard ["stdout", "stderr"].contains(type) else {
      throw APIFailure("must provide log type (stdout/stderr)", status: 400)
    }
    let offset = try optionalNumber("offset", status: 400)
    let origin = try origin()
    try check(allocation: id)
    return try fileStream("FileSystem.Logs", isPlain: isPlain, hidesFailures: false) {
      $0.add("AllocID", id)
      $0.add("Task", task)
      $0.add("LogType", type)
      $0.add("Offset") { $0.pack(signed: offset) }
      $0.add("Origin", origin)
      $0.add("PlainText", isPlain)
      $0.add("Follow", follows)
    }
  }

  private func fileStream(
    _ method: String, isPlain: Bool, hidesFailures: Bool, _ add: (inout RPCBody) -> Void
  ) throws(APIFailure) -> RouteAction {
    let parameters = try parameters()
    var body = RPCBody()
    add(&body)
    body.addQuery(parameters)
    let rpc = APIRPC(method: method, body: body.bytes, region: parameters.region, allowStale: true)
    return .call(.fileStream(APIFileStream(rpc: rpc, isPlain: isPlain, hidesFailures: hidesFailures)))
  }
}
