import ACL
import Base
import HTTP
import JobRules
import Wire
import Workload

/// Job lists, registration, and endpoints for jobs that are not stored yet.
extension APIRequest {
  static let jobListRoutes: [Route] = [
    Route(.get, "/v1/jobs", .rpc(.jobList, jobs), "Lists jobs."),
    Route(.write, "/v1/jobs", .rpc(.jobRegister, registerPosted), "Registers or updates a job."),
    Route([.get, .post], "/v1/jobs/statuses", .rpc(.jobStatuses, statuses), "Lists jobs with their allocations."),
    Route(.write, "/v1/jobs/parse", .agent(.namespace([.parseJob, .submitJob]), parse), "Turns a job file into JSON."),
    Route(.write, "/v1/validate/job", .rpc(.jobValidate, validate), "Checks a job."),
  ]

  private func jobs() throws(APIFailure) -> RouteAction {
    let hasMeta = try flag("meta")
    return try list("Jobs", of: Shapes.jobStub) { $0.add("Fields", ["Meta": .bool(hasMeta)] as JSONValue) }
  }

  private func registerPosted() throws(APIFailure) -> RouteAction { try register(at: nil) }

  /// Plans a registration; `name` is the ID in the path, if there is one.
  func register(at name: String?) throws(APIFailure) -> RouteAction {
    let posted = try PostedJob(self, type: "JobRegisterRequest") { Admission.refusal(ofRegistering: $0, at: name) }
    let body = posted.body
    let priority = try body.integer("EvalPriority", goType: "int")
    try check(priority: priority)
    let index = try body.unsigned("JobModifyIndex")
    let flags: [(StaticString, Bool)] = [
      ("EnforceIndex", try body.bool("EnforceIndex")), ("PolicyOverride", try body.bool("PolicyOverride")),
      ("PreserveCounts", try body.bool("PreserveCounts")), ("PreserveResources", try body.bool("PreserveResources")),
    ]
    let source = try submission(body)
    return try write(.whole(JobRegistrationReply.shape, .index), with: posted.parameters) {
      posted.add(to: &$0)
      for (name, value) in flags { $0.add(name, value) }
      $0.add("JobModifyIndex", index)
      $0.add("EvalPriority", priority)
      $0.add("Submission", source)
      $0.add("Eval", JSONValue.null)
      $0.add("Deployment", JSONValue.null)
    }
  }

  /// The job's source, stored for later inspection. The leader fills in the rest.
  private func submission(_ body: RequestBody) throws(APIFailure) -> JSONValue {
    guard
      let submission = try body.structure(
        "Submission", type: "JobRegisterRequest.Submission", goType: "api.JobSubmission")
    else { return nil }
    let flags = try submission.strings("VariableFlags")
    return [
      "Format": .string(try submission.string("Format")), "JobID": "", "JobModifyIndex": 0, "Namespace": "",
      "Source": .string(try submission.string("Source")),
      "VariableFlags": JSONValue(map: flags?.isEmpty == false ? flags : nil),
      "Variables": .string(try submission.string("Variables")), "Version": 0,
    ]
  }

  func check(priority: Int64) throws(APIFailure) {
    guard priority == 0 || (1...100).contains(priority) else {
      throw APIFailure("Eval priority must be between 1 and 100 inclusively", status: 400)
    }
  }

  /// Plans a dry run for the job in the path.
  func plan() throws(APIFailure) -> RouteAction {
    let posted = try PostedJob(self, type: "JobPlanRequest") { job in
      guard let job else { return nil }
      let given = job.member(ignoringCase: "ID")?.string ?? ""
      if given.isEmpty { return JobRejection("Job must have a valid ID", status: 400) }
      return given == id ? nil : JobRejection("Job ID does not match", status: 400)
    }
    let wantsDiff = try posted.body.bool("Diff")
    let overrides = try posted.body.bool("PolicyOverride")
    return try write(.whole(Shapes.plan, .index), with: posted.parameters) {
      posted.add(to: &$0)
      $0.add("Diff", wantsDiff)
      $0.add("PolicyOverride", overrides)
    }
  }

  private func validate() throws(APIFailure) -> RouteAction {
    let posted = try PostedJob(self, type: "JobValidateRequest")
    return try write(.whole(JobValidationReply.shape, .none), with: posted.parameters) { posted.add(to: &$0) }
  }

  private func parse() throws(APIFailure) -> RouteAction {
    _ = try parameters()
    let body = try RequestBody(http.body, type: "JobsParseRequest")
    let source = Array(try body.string("JobHCL").utf8)
    if source.isEmpty { throw APIFailure("Job spec is empty", status: 400) }
    return .call(
      .parseJob(APIJobFile(source: source, variables: Array(try body.string("Variables").utf8))),
      .parsedJob(isCanonical: try body.bool("Canonicalize")))
  }

  private func statuses() throws(APIFailure) -> RouteAction {
    var jobs: JSONValue = nil
    var includesChildren = false
    if http.method == .post, !http.body.isEmpty {
      do throws(APIFailure) {
        let body = try RequestBody(http.body, type: "JobStatusesRequest")
        jobs = .array(
          try body.structures("Jobs", goType: "api.NamespacedID").map { job throws(APIFailure) in
            ["ID": .string(try job.string("ID")), "Namespace": .string(try job.string("Namespace"))]
          })
        includesChildren = try body.bool("IncludeChildren")
      } catch {
        throw APIFailure("error decoding request: " + error.text, status: 400)
      }
      if jobs.array?.isEmpty != false { throw APIFailure("no jobs in request", status: 400) }
    } else {
      do throws(APIFailure) {
        includesChildren = try flag("include_children")
      } catch {
        throw APIFailure(error.text, status: 400)
      }
    }
    return try read(.member("Jobs", .rows(.any), .all, missing: nil)) {
      $0.add("Jobs", jobs)
      $0.add("IncludeChildren", includesChildren)
    }
  }
}
