import Base
import HTTP
import JobRules
import Wire
import Workload

/// One job and everything below it. The operation is taken from the end of the path, as observed with Nomad 1.11.3: an
/// ID may contain slashes.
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
    Route(.write, "/v1/job/*id/evaluate", .rpc(.jobEvaluate, evaluate), "Creates an evaluation for it."),
    Route(.write, "/v1/job/*id/dispatch", .rpc(.jobDispatch, dispatch), "Starts a child of a parameterized job."),
    Route(
      .write, "/v1/job/*id/dispatch/payload", .rpc(.jobDispatch, dispatchBody),
      "The same, with the body as its payload."),
    Route(
      .write, "/v1/job/*id/periodic/force", .rpc(.periodicForce, forcePeriodicLaunch),
      "Starts a child of a periodic job now."),
    Route(.write, "/v1/job/*id/revert", .rpc(.jobRevert, revert), "Goes back to an earlier version."),
    Route(
      .get, "/v1/job/*id/risks", .rpc(.nomaddJobRisks, risks),
      "Lists the risks of a revert to `version`, or of a `group`'s new `count` (nomadd only)."),
    Route(
      .get, "/v1/job/*id/rolling-restart", .rpc(.nomaddPlanRestart, planRestart),
      "Reports the impact of a rolling restart (nomadd only)."),
    Route(
      .write, "/v1/job/*id/rolling-restart", .rpc(.nomaddRestartJob, restart),
      "Replaces its allocations, or each `group`'s, in a deployment (nomadd only)."),
    RebootRoutes.spreadJob,
    Route(.write, "/v1/job/*id/stable", .rpc(.jobStable, markStable), "Marks a version as stable, or not."),
    Route(
      [.write, .delete], "/v1/job/*id/versions/:name/tag", .rpc(.jobTagVersion, tag),
      "Tags a version, or removes the tag."),
    Route(refusing: "/v1/job/*id/tag", with: APIFailure("invalid job tag endpoint", status: 404)),
    Route(.get, "/v1/job/*id", .rpc(.jobGetJob, job), "Shows a job."),
    Route(.write, "/v1/job/*id", .rpc(.jobRegister, registerNamed), "Registers or updates it."),
    Route(.delete, "/v1/job/*id", .rpc(.jobDeregister, deregister), "Stops it; `purge` also forgets it."),
  ]

  /// The query for the job in the path. With `?all`, it also covers an earlier job with the same ID.
  private var jobQuery: JobQuery {
    var request = JobQuery(id)
    request.includesEarlier = Bool(word: text("all")) ?? false
    request.groups = query.all("group")
    return request
  }

  private func readJobField(_ member: ReplyField, of shape: Shape = .any) throws(APIFailure) -> RouteAction {
    try read(.member(member, shape, .all, missing: "job not found"), jobQuery)
  }

  private func job() throws(APIFailure) -> RouteAction { try readJobField(.job, of: Shapes.job) }
  private func summary() throws(APIFailure) -> RouteAction { try readJobField(.jobSummary) }
  private func jobServices() throws(APIFailure) -> RouteAction { try readJobField(.services) }
  private func scaleStatus() throws(APIFailure) -> RouteAction { try readJobField(.jobScaleStatus) }
  private func planRestart() throws(APIFailure) -> RouteAction { try readJobField(.plan) }
  private func actions() throws(APIFailure) -> RouteAction { try list(.actions, jobQuery) }

  private func jobAllocations() throws(APIFailure) -> RouteAction {
    try list(.allocations, of: Shapes.allocationStub, jobQuery)
  }

  private func jobEvaluations() throws(APIFailure) -> RouteAction {
    try list(.evaluations, of: Shapes.evaluation, jobQuery)
  }

  private func jobDeployments() throws(APIFailure) -> RouteAction {
    try list(.deployments, of: Shapes.deployment, jobQuery)
  }

  private func latestDeployment() throws(APIFailure) -> RouteAction {
    try read(.member(.deployment, Shapes.deployment, .all, missing: nil), jobQuery)
  }

  private func versions() throws(APIFailure) -> RouteAction {
    var request = JobVersionsRequest()
    request.jobID = id
    request.wantsDiffs = try flag("diffs")
    request.baseVersion = try value("diff_version")
    request.baseTag = text("diff_tag")
    request.wantsReleases = try flag("releases")
    return try read(.wholeRequiring(.versions, Shapes.versions, .all, missing: "job versions not found"), request)
  }

  private func risks() throws(APIFailure) -> RouteAction {
    var request = JobRiskQuery()
    request.jobID = id
    request.version = try value("version", status: 400)
    request.skipsCanaries = try flag("skip_canaries", status: 400)
    request.group = text("group")
    request.count = Int64(try value("count", status: 400) as Int? ?? 0)
    return try read(.member(.plan, .any, .all, missing: "job not found"), request)
  }

  private func submission() throws(APIFailure) -> RouteAction {
    guard let version = UInt64(text("version")) else {
      throw APIFailure("Unable to parse job submission version parameter", status: 400)
    }
    var request = JobQuery(id)
    request.version = version
    return try read(.member(.submission, .any, .all, missing: "job source not found"), request)
  }

  /// Runs a job action. The request has only the action's name, and the client finds the command in the job.
  private func action() throws(APIFailure) -> RouteAction {
    var request = AllocationRequest(text("allocID"))
    request.jobID = id
    request.action = text("action")
    return try run(request)
  }

  // MARK: Writes

  private func registerNamed() throws(APIFailure) -> RouteAction { try register(at: id) }
  private func forcePeriodicLaunch() throws(APIFailure) -> RouteAction {
    try write(.whole(EvaluationReply.shape, .index), jobQuery)
  }
  private func revert() throws(APIFailure) -> RouteAction {
    try changeVersion(.whole(JobRegistrationReply.shape, .all))
  }
  private func restart() throws(APIFailure) -> RouteAction {
    try write(.whole(JobRegistrationReply.shape, .index), jobQuery)
  }
  private func markStable() throws(APIFailure) -> RouteAction { try changeVersion(.whole(Shapes.index, .index)) }

  private func changeVersion(_ projection: Projection) throws(APIFailure) -> RouteAction {
    let request: JobVersionRequest = try posted()
    if request.jobID.isEmpty { throw APIFailure("JobID must be specified", status: 400) }
    if request.jobID != id { throw APIFailure("Job ID does not match", status: 400) }
    return try write(projection, request)
  }

  private func deregister() throws(APIFailure) -> RouteAction {
    var request = JobDeregisterRequest()
    request.jobID = id
    request.purges = try flag("purge")
    request.isGlobal = try flag("global")
    request.evaluationPriority = Int64(try value("eval_priority") as Int? ?? 0)
    try check(priority: request.evaluationPriority)
    request.skipsShutdownDelay = try flag("no_shutdown_delay")
    return try write(.whole(JobDeregistrationReply.shape, .index), request)
  }

  private func evaluate() throws(APIFailure) -> RouteAction {
    var request = JobEvaluateRequest()
    if http.body.isEmpty { request.jobID = id } else { request = try posted() }
    if request.jobID.isEmpty { throw APIFailure("Job ID must be specified", status: 400) }
    if request.jobID != id { throw APIFailure("JobID not same as job name", status: 400) }
    return try write(.whole(JobRegistrationReply.shape, .index), request)
  }

  private func dispatch() throws(APIFailure) -> RouteAction {
    var request: DispatchRequest = try posted(as: "JobDispatchRequest")
    guard ["", id].contains(request.jobID) else { throw APIFailure("Job ID does not match", status: 400) }
    request.jobID = id
    return try write(.whole(JobDispatchReply.shape, .index), request)
  }

  private func dispatchBody() throws(APIFailure) -> RouteAction {
    var request = DispatchRequest()
    request.jobID = id
    request.payload = http.body
    return try write(.whole(JobDispatchReply.shape, .index), request)
  }

  private func scale() throws(APIFailure) -> RouteAction {
    var request: ScalingRequest = try posted()
    guard ["", id].contains(request.target["Job"] ?? "") else {
      throw APIFailure("job ID in payload did not match URL", status: 400)
    }
    request.jobID = id
    request.target["Job"] = id
    // Go decodes every number in untyped JSON as a float, so Nomad stores the metadata that way.
    request.meta = request.meta.withFloats
    return try write(.whole(JobRegistrationReply.shape, .index), request)
  }

  private func tag() throws(APIFailure) -> RouteAction {
    // Routes match the decoded path, where a part of a name with slashes would count as a part of the job's ID.
    let sentName = http.target.prefix { $0 != "?" }.split(separator: "/").dropLast().last ?? ""
    if sentName.lowercased().contains("%2f") { throw APIFailure("a tag's name cannot contain a slash", status: 400) }
    var request = VersionTagChange()
    if http.method != .delete {
      let body = try PostedBody(http.body, type: "TagVersionRequest")
      request = try body.read()
      request.tag = try body.read() as VersionTag
      request.tag?.name = self["name"]
    }
    request.job.id = id
    request.name = self["name"]
    return try write(.whole(.any, .none), request)
  }
}
