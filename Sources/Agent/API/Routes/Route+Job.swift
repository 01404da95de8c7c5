import Base
import HTTP
import JobRules
import Wire

/// One job and everything below it. The operation is taken from the end of the path, as in Nomad: an ID may contain
/// slashes.
extension Route {
  func job() throws(APIFailure) -> RouteAction? {
    let last = segments.count > 2 ? segments.last ?? "" : ""
    let path = Array(segments.dropFirst())
    func id(_ operations: Int = 1) -> String { path.dropLast(operations).joined(separator: "/") }
    switch last {
    case "allocations": return try listForJob("Job.Allocations", "Allocations", id(), of: Shapes.allocationStub)
    case "evaluations": return try listForJob("Job.Evaluations", "Evaluations", id(), of: Shapes.evaluation)
    case "deployments": return try listForJob("Job.Deployments", "Deployments", id(), of: Shapes.deployment)
    case "deployment":
      try require(.get)
      let isAll = request.query.first("all").flatMap(Bool.init(word:)) ?? false
      return try read("Job.LatestDeployment", .member("Deployment", Shapes.deployment, .all, missing: nil)) {
        $0.add("JobID", id())
        $0.add("All", isAll)
      }
    case "summary": return try one("Job.Summary", "JobSummary", id())
    case "versions": return try versions(id())
    case "submission": return try submission(id())
    case "services":
      try require(.get)
      return try one("Job.GetServiceRegistrations", "Services", id())
    case "actions":
      try require(.get)
      return try list("Job.GetActions", "Actions") { $0.add("JobID", id()) }
    case "action": throw APIFailure("websocket connection not found in context")
    case "scale": return try scale(id())
    case "plan": return try plan(id())
    case "evaluate": return try evaluate(id())
    case "dispatch": return try dispatch(id())
    case "payload" where path.count > 2 && path[path.count - 2] == "dispatch": return try dispatchRaw(id(2))
    case "force" where path.count > 2 && path[path.count - 2] == "periodic":
      try requireWrite()
      return try write("Periodic.Force", .whole(Shapes.change, .index)) { $0.add("JobID", id(2)) }
    case "revert": return try revert(id())
    case "stable": return try markStable(id())
    case "tag":
      guard path.count > 3, path[path.count - 3] == "versions" else {
        throw APIFailure("invalid job tag endpoint", status: 404)
      }
      return try tag(path[path.count - 2], id(3))
    default: break
    }
    switch request.method {
    case .get: return try one("Job.GetJob", "Job", id(0), of: Shapes.job) { $0.add("All", false) }
    case .put, .post: return try register(at: id(0))
    case .delete: return try deregister(id(0))
    default: throw .invalidMethod
    }
  }

  private func one(
    _ method: String, _ member: StaticString, _ id: String, of shape: Shape = .any,
    _ add: (inout RPCBody) -> Void = { _ in }
  ) throws(APIFailure) -> RouteAction {
    try read(method, .member(member, shape, .all, missing: "job not found")) {
      $0.add("JobID", id)
      add(&$0)
    }
  }

  /// `all` includes what belonged to an earlier job with the same ID.
  private func listForJob(
    _ method: String, _ member: StaticString, _ id: String, of shape: Shape = .any
  ) throws(APIFailure) -> RouteAction {
    let isAll = request.query.first("all").flatMap(Bool.init(word:)) ?? false
    return try list(method, member, of: shape) {
      $0.add("JobID", id)
      $0.add("All", isAll)
    }
  }

  private func versions(_ id: String) throws(APIFailure) -> RouteAction {
    let wantsDiffs = try flag("diffs")
    var version: JSONValue = nil
    if let text = request.query.first("diff_version"), !text.isEmpty {
      guard let number = UInt64(text) else { throw parseFailure("diff_version", text, "uint64", "ParseUint") }
      version = .unsigned(number)
    }
    return try read(
      "Job.GetJobVersions", .wholeWith("Versions", Shapes.versions, .all, missing: "job versions not found")
    ) {
      $0.add("JobID", id)
      $0.add("Diffs", wantsDiffs)
      $0.add("DiffVersion", version)
      $0.add("DiffTagName", request.query.first("diff_tag") ?? "")
    }
  }

  private func submission(_ id: String) throws(APIFailure) -> RouteAction {
    guard let version = request.query.first("version").flatMap({ UInt64($0) }) else {
      throw APIFailure("Unable to parse job submission version parameter", status: 400)
    }
    return try read("Job.GetJobSubmission", .member("Submission", .any, .all, missing: "job source not found")) {
      $0.add("JobID", id)
      $0.add("Version") { $0.pack(unsigned: version) }
    }
  }

  // MARK: Writes

  private func deregister(_ id: String) throws(APIFailure) -> RouteAction {
    let purges = try flag("purge")
    let isGlobal = try flag("global")
    var priority: Int64 = 0
    if let text = request.query.first("eval_priority"), !text.isEmpty {
      guard let number = Int64(text) else { throw parseFailure("eval_priority", text, "int", "Atoi") }
      priority = number
    }
    try check(priority: priority)
    let skipsDelay = try flag("no_shutdown_delay")
    return try write("Job.Deregister", .whole(Shapes.deregistration, .index)) {
      $0.add("JobID", id)
      $0.add("Purge", purges)
      $0.add("Global", isGlobal)
      $0.add("EvalPriority") { $0.pack(signed: priority) }
      $0.add("NoShutdownDelay", skipsDelay)
      $0.add("SubmitTime") { $0.pack(signed: 0) }
      $0.addNil("Eval")
    }
  }

  private func evaluate(_ id: String) throws(APIFailure) -> RouteAction {
    try requireWrite()
    var isForced = false
    if !request.body.isEmpty {
      let body = try RequestBody(request.body, type: "JobEvaluateRequest")
      let named = try body.string("JobID")
      if named.isEmpty { throw APIFailure("Job ID must be specified", status: 400) }
      if named != id { throw APIFailure("JobID not same as job name", status: 400) }
      let options = try body.structure(
        "EvalOptions", type: "JobEvaluateRequest.EvalOptions", goType: "api.EvalOptions")
      isForced = try options?.bool("ForceReschedule") ?? false
    }
    return try write("Job.Evaluate", .whole(Shapes.withMeta, .index)) {
      $0.add("JobID", id)
      $0.add("EvalOptions", ["ForceReschedule": .bool(isForced)] as JSONValue)
    }
  }

  private func dispatch(_ id: String) throws(APIFailure) -> RouteAction {
    try requireWrite()
    let body = try RequestBody(request.body, type: "JobDispatchRequest")
    let named = try body.string("JobID")
    if !named.isEmpty, named != id { throw APIFailure("Job ID does not match", status: 400) }
    let priority = try body.integer("Priority", goType: "int")
    let payload = try body.bytes("Payload")
    let meta = try body.strings("Meta")
    let prefix = try body.string("IdPrefixTemplate")
    return try dispatch(id, payload, meta: meta, prefix: prefix, priority: priority)
  }

  /// The body is the payload itself.
  private func dispatchRaw(_ id: String) throws(APIFailure) -> RouteAction {
    try requireWrite()
    return try dispatch(id, request.body, meta: nil, prefix: "", priority: 0)
  }

  private func dispatch(
    _ id: String, _ payload: [UInt8]?, meta: [(key: String, value: String)]?, prefix: String, priority: Int64
  ) throws(APIFailure) -> RouteAction {
    try write("Job.Dispatch", .whole(Shapes.change, .index)) {
      $0.add("JobID", id)
      $0.add("Payload") { $0.pack(raw: payload) }
      $0.add("Meta", JSONValue(map: meta))
      $0.add("IdPrefixTemplate", prefix)
      $0.add("Priority") { $0.pack(signed: priority) }
    }
  }

  /// The body of a request about one version, which must name the job of the path.
  private func versionBody(_ id: String, type: String) throws(APIFailure) -> (body: RequestBody, version: UInt64) {
    try requireWrite()
    let body = try RequestBody(request.body, type: type)
    let named = try body.string("JobID")
    if named.isEmpty { throw APIFailure("JobID must be specified", status: 400) }
    if named != id { throw APIFailure("Job ID does not match", status: 400) }
    return (body, try body.unsigned("JobVersion"))
  }

  private func revert(_ id: String) throws(APIFailure) -> RouteAction {
    let (body, version) = try versionBody(id, type: "JobRevertRequest")
    let prior: JSONValue = body.has("EnforcePriorVersion") ? .unsigned(try body.unsigned("EnforcePriorVersion")) : nil
    return try write("Job.Revert", .whole(Shapes.withMeta, .all)) {
      $0.add("JobID", id)
      $0.add("JobVersion") { $0.pack(unsigned: version) }
      $0.add("EnforcePriorVersion", prior)
    }
  }

  private func markStable(_ id: String) throws(APIFailure) -> RouteAction {
    let (body, version) = try versionBody(id, type: "JobStabilityRequest")
    let isStable = try body.bool("Stable")
    return try write("Job.Stable", .whole(Shapes.index, .index)) {
      $0.add("JobID", id)
      $0.add("JobVersion") { $0.pack(unsigned: version) }
      $0.add("Stable", isStable)
    }
  }

  private func scale(_ id: String) throws(APIFailure) -> RouteAction {
    if request.method == .get { return try one("Job.ScaleStatus", "JobScaleStatus", id) }
    try requireWrite()
    let body = try RequestBody(request.body, type: "ScalingRequest")
    let count: JSONValue = body.has("Count") ? .integer(try body.integer("Count")) : nil
    let target = try body.strings("Target") ?? []
    if let named = target.first(where: { $0.key == "Job" })?.value, !named.isEmpty, named != id {
      throw APIFailure("job ID in payload did not match URL", status: 400)
    }
    let index = try body.unsigned("JobModifyIndex")
    let message = try body.string("Message")
    let flags: [(StaticString, Bool)] = [
      ("EnforceIndex", try body.bool("EnforceIndex")), ("Error", try body.bool("Error")),
      ("PolicyOverride", try body.bool("PolicyOverride")),
    ]
    return try write("Job.Scale", .whole(Shapes.withMeta, .index)) {
      $0.add("JobID", id)
      $0.add("Count", count)
      $0.add("Target", JSONValue(map: target.filter { $0.key != "Job" } + [("Job", id)]))
      $0.add("Message", message)
      // A free-form value, whose numbers are floats in Go.
      $0.add("Meta", body.any("Meta").withFloats)
      $0.add("JobModifyIndex") { $0.pack(unsigned: index) }
      for (name, value) in flags { $0.add(name, value) }
    }
  }

  private func tag(_ name: String, _ id: String) throws(APIFailure) -> RouteAction {
    var tag: JSONValue = nil
    var version: UInt64 = 0
    var isLatest = false
    switch request.method {
    case .delete: break
    case .put, .post:
      let body = try RequestBody(request.body, type: "TagVersionRequest")
      version = try body.unsigned("Version")
      isLatest = try body.bool("Latest")
      tag = ["Description": .string(try body.string("Description")), "Name": .string(name), "TaggedTime": 0]
    default: throw .invalidMethod
    }
    return try write("Job.TagVersion", .whole(.any, .none)) {
      $0.add("JobID", id)
      $0.add("Name", name)
      $0.add("Tag", tag)
      $0.add("Version") { $0.pack(unsigned: version) }
      $0.add("Latest", isLatest)
    }
  }
}

extension JSONValue {
  /// Names to strings; `nil` is null.
  init(map entries: [(key: String, value: String)]?) {
    guard let entries else {
      self = .null
      return
    }
    self = .object(JSONObject(members: entries.map { .init(name: $0.key, value: .string($0.value)) }))
  }
}
