import Base
import HTTP
import JobRules
import Wire
import Workload

/// One job and everything below it. The operation is taken from the end of the path, as in Nomad: an ID may contain
/// slashes.
extension APIRequest {
  static let jobRoutes: [Route] = [
    Route(.get, "/v1/job/*id/allocations", .rpc(.jobAllocations, jobAllocations), "Lists the allocations of a job."),
    Route(.get, "/v1/job/*id/evaluations", .rpc(.jobEvaluations, jobEvaluations), "Lists its evaluations."),
    Route(.get, "/v1/job/*id/deployments", .rpc(.jobDeployments, jobDeployments), "Lists its deployments."),
    Route(.get, "/v1/job/*id/deployment", .rpc(.jobLatestDeployment, latestDeployment), "Shows the latest one."),
    Route(.any, "/v1/job/*id/summary", .rpc(.jobSummary, summary), "Counts its allocations by status."),
    Route(.any, "/v1/job/*id/versions", .rpc(.jobGetJobVersions, versions), "Lists its versions."),
    Route(.any, "/v1/job/*id/submission", .rpc(.jobGetJobSubmission, submission), "Shows the source of a version."),
    Route(.get, "/v1/job/*id/services", .rpc(.jobGetServiceRegistrations, jobServices), "Lists its services."),
    Route(.get, "/v1/job/*id/actions", .rpc(.jobGetActions, actions), "Lists its actions."),
    Route(.any, "/v1/job/*id/action", .upgrade(.allocationsExec, action), "Runs an action in a task."),
    Route(.get, "/v1/job/*id/scale", .rpc(.jobScaleStatus, scaleStatus), "Shows the counts of its groups."),
    Route(.write, "/v1/job/*id/scale", .rpc(.jobScale, scale), "Changes the count of a group."),
    Route(.write, "/v1/job/*id/plan", .rpc(.jobPlan, plan), "Shows what registering the job would do."),
    Route(.write, "/v1/job/*id/evaluate", .rpc(.jobEvaluate, evaluate), "Has the job planned again."),
    Route(.write, "/v1/job/*id/dispatch", .rpc(.jobDispatch, dispatch), "Starts a child of a parameterized job."),
    Route(
      .write, "/v1/job/*id/dispatch/payload", .rpc(.jobDispatch, dispatchBody),
      "The same, with the body as its payload."),
    Route(.write, "/v1/job/*id/periodic/force", .rpc(.periodicForce, launch), "Starts a child of a periodic job now."),
    Route(.write, "/v1/job/*id/revert", .rpc(.jobRevert, revert), "Goes back to an earlier version."),
    Route(.write, "/v1/job/*id/stable", .rpc(.jobStable, markStable), "Marks a version as stable, or not."),
    Route(
      [.write, .delete], "/v1/job/*id/versions/:name/tag", .rpc(.jobTagVersion, tag),
      "Tags a version, or removes the tag."),
    Route(refusing: "/v1/job/*id/tag", with: APIFailure("invalid job tag endpoint", status: 404)),
    Route(.get, "/v1/job/*id", .rpc(.jobGetJob, job), "Shows a job."),
    Route(.write, "/v1/job/*id", .rpc(.jobRegister, registerNamed), "Registers or updates it."),
    Route(.delete, "/v1/job/*id", .rpc(.jobDeregister, deregister), "Stops it; `purge` also forgets it."),
  ]

  private func jobAllocations() throws(APIFailure) -> RouteAction {
    try listForJob("Allocations", Shapes.allocationStub)
  }
  private func jobEvaluations() throws(APIFailure) -> RouteAction { try listForJob("Evaluations", Shapes.evaluation) }
  private func jobDeployments() throws(APIFailure) -> RouteAction { try listForJob("Deployments", Shapes.deployment) }
  private func summary() throws(APIFailure) -> RouteAction { try one("JobSummary") }
  private func jobServices() throws(APIFailure) -> RouteAction { try one("Services") }
  private func scaleStatus() throws(APIFailure) -> RouteAction { try one("JobScaleStatus") }
  private func actions() throws(APIFailure) -> RouteAction { try list("Actions") { $0.add("JobID", id) } }
  private func job() throws(APIFailure) -> RouteAction { try one("Job", of: Shapes.job) { $0.add("All", false) } }

  private func one(
    _ member: StaticString, of shape: Shape = .any, _ add: (inout Fields) -> Void = { _ in }
  ) throws(APIFailure) -> RouteAction {
    try read(.member(member, shape, .all, missing: "job not found")) {
      $0.add("JobID", id)
      add(&$0)
    }
  }

  /// Whether to include what belonged to an earlier job with the same ID.
  private var wantsAll: Bool { query.first("all").flatMap(Bool.init(word:)) ?? false }

  private func listForJob(_ member: StaticString, _ shape: Shape) throws(APIFailure) -> RouteAction {
    try list(member, of: shape) {
      $0.add("JobID", id)
      $0.add("All", wantsAll)
    }
  }

  private func latestDeployment() throws(APIFailure) -> RouteAction {
    try read(.member("Deployment", Shapes.deployment, .all, missing: nil)) {
      $0.add("JobID", id)
      $0.add("All", wantsAll)
    }
  }

  private func versions() throws(APIFailure) -> RouteAction {
    let wantsDiffs = try flag("diffs")
    var version: JSONValue = nil
    if let text = query.first("diff_version"), !text.isEmpty {
      guard let number = UInt64(text) else { throw parseFailure("diff_version", text, "uint64", "ParseUint") }
      version = .unsigned(number)
    }
    return try read(
      .wholeWith("Versions", Shapes.versions, .all, missing: "job versions not found")
    ) {
      $0.add("JobID", id)
      $0.add("Diffs", wantsDiffs)
      $0.add("DiffVersion", version)
      $0.add("DiffTagName", query.first("diff_tag") ?? "")
    }
  }

  private func submission() throws(APIFailure) -> RouteAction {
    guard let version = query.first("version").flatMap({ UInt64($0) }) else {
      throw APIFailure("Unable to parse job submission version parameter", status: 400)
    }
    return try read(.member("Submission", .any, .all, missing: "job source not found")) {
      $0.add("JobID", id)
      $0.add("Version", version)
    }
  }

  /// The client looks the command up in the job.
  private func action() throws(APIFailure) -> RouteAction {
    try run(inAllocation: query.first("allocID") ?? "") {
      $0.add("Action", query.first("action") ?? "")
      $0.add("JobID", id)
    }
  }

  // MARK: Writes

  private func registerNamed() throws(APIFailure) -> RouteAction { try register(at: id) }

  private func launch() throws(APIFailure) -> RouteAction {
    try write(.whole(EvaluationReply.shape, .index)) { $0.add("JobID", id) }
  }

  private func deregister() throws(APIFailure) -> RouteAction {
    let purges = try flag("purge")
    let isGlobal = try flag("global")
    var priority: Int64 = 0
    if let text = query.first("eval_priority"), !text.isEmpty {
      guard let number = Int64(text) else { throw parseFailure("eval_priority", text, "int", "Atoi") }
      priority = number
    }
    try check(priority: priority)
    let skipsDelay = try flag("no_shutdown_delay")
    return try write(.whole(JobDeregistrationReply.shape, .index)) {
      $0.add("JobID", id)
      $0.add("Purge", purges)
      $0.add("Global", isGlobal)
      $0.add("EvalPriority", priority)
      $0.add("NoShutdownDelay", skipsDelay)
      $0.add("SubmitTime", Int64(0))
      $0.add("Eval", JSONValue.null)
    }
  }

  private func evaluate() throws(APIFailure) -> RouteAction {
    var isForced = false
    if !http.body.isEmpty {
      let body = try RequestBody(http.body, type: "JobEvaluateRequest")
      let named = try body.string("JobID")
      if named.isEmpty { throw APIFailure("Job ID must be specified", status: 400) }
      if named != id { throw APIFailure("JobID not same as job name", status: 400) }
      let options = try body.structure(
        "EvalOptions", type: "JobEvaluateRequest.EvalOptions", goType: "api.EvalOptions")
      isForced = try options?.bool("ForceReschedule") ?? false
    }
    return try write(.whole(JobRegistrationReply.shape, .index)) {
      $0.add("JobID", id)
      $0.add("EvalOptions", ["ForceReschedule": .bool(isForced)] as JSONValue)
    }
  }

  private func dispatch() throws(APIFailure) -> RouteAction {
    let body = try RequestBody(http.body, type: "JobDispatchRequest")
    let named = try body.string("JobID")
    if !named.isEmpty, named != id { throw APIFailure("Job ID does not match", status: 400) }
    let priority = try body.integer("Priority", goType: "int")
    let payload = try body.bytes("Payload")
    let meta = try body.strings("Meta")
    let prefix = try body.string("IdPrefixTemplate")
    return try dispatch(payload, meta: meta, prefix: prefix, priority: priority)
  }

  private func dispatchBody() throws(APIFailure) -> RouteAction {
    try dispatch(http.body, meta: nil, prefix: "", priority: 0)
  }

  private func dispatch(
    _ payload: [UInt8]?, meta: [(key: String, value: String)]?, prefix: String, priority: Int64
  ) throws(APIFailure) -> RouteAction {
    try write(.whole(JobDispatchReply.shape, .index)) {
      $0.add("JobID", id)
      $0.add("Payload", payload)
      $0.add("Meta", JSONValue(map: meta))
      $0.add("IdPrefixTemplate", prefix)
      $0.add("Priority", priority)
    }
  }

  /// The body of a request about one version, which must name the job of the path.
  private func versionBody(type: String) throws(APIFailure) -> (body: RequestBody, version: UInt64) {
    let body = try RequestBody(http.body, type: type)
    let named = try body.string("JobID")
    if named.isEmpty { throw APIFailure("JobID must be specified", status: 400) }
    if named != id { throw APIFailure("Job ID does not match", status: 400) }
    return (body, try body.unsigned("JobVersion"))
  }

  private func revert() throws(APIFailure) -> RouteAction {
    let (body, version) = try versionBody(type: "JobRevertRequest")
    let prior: JSONValue = body.has("EnforcePriorVersion") ? .unsigned(try body.unsigned("EnforcePriorVersion")) : nil
    return try write(.whole(JobRegistrationReply.shape, .all)) {
      $0.add("JobID", id)
      $0.add("JobVersion", version)
      $0.add("EnforcePriorVersion", prior)
    }
  }

  private func markStable() throws(APIFailure) -> RouteAction {
    let (body, version) = try versionBody(type: "JobStabilityRequest")
    let isStable = try body.bool("Stable")
    return try write(.whole(Shapes.index, .index)) {
      $0.add("JobID", id)
      $0.add("JobVersion", version)
      $0.add("Stable", isStable)
    }
  }

  private func scale() throws(APIFailure) -> RouteAction {
    let body = try RequestBody(http.body, type: "ScalingRequest")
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
    return try write(.whole(JobRegistrationReply.shape, .index)) {
      $0.add("JobID", id)
      $0.add("Count", count)
      $0.add("Target", JSONValue(map: target.filter { $0.key != "Job" } + [("Job", id)]))
      $0.add("Message", message)
      // A free-form value, whose numbers are floats in Go.
      $0.add("Meta", body.any("Meta").withFloats)
      $0.add("JobModifyIndex", index)
      for (name, value) in flags { $0.add(name, value) }
    }
  }

  private func tag() throws(APIFailure) -> RouteAction {
    let name = self["name"]
    var tag: JSONValue = nil
    var version: UInt64 = 0
    var isLatest = false
    if http.method != .delete {
      let body = try RequestBody(http.body, type: "TagVersionRequest")
      version = try body.unsigned("Version")
      isLatest = try body.bool("Latest")
      tag = ["Description": .string(try body.string("Description")), "Name": .string(name), "TaggedTime": 0]
    }
    return try write(.whole(.any, .none)) {
      $0.add("JobID", id)
      $0.add("Name", name)
      $0.add("Tag", tag)
      $0.add("Version", version)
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
