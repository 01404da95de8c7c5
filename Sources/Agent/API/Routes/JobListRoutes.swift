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

  /// No namespace has a longer name.
  private static let namespaceBytesMax = 128

  /// Lists all jobs, or the jobs of the node pool in the path.
  func jobs() throws(APIFailure) -> RouteAction {
    var request = JobListRequest()
    request.pool = self["name"]
    request.withMeta = try flag("meta")
    return try list(.jobs, of: Shapes.jobStub, request)
  }

  private func registerPosted() throws(APIFailure) -> RouteAction { try register(at: nil) }
  private func validate() throws(APIFailure) -> RouteAction { try submit(.whole(JobValidationReply.shape, .none)) }

  /// Builds the RPC that registers a job; `name` is the ID in the path, if there is one.
  func register(at name: String?) throws(APIFailure) -> RouteAction {
    try submit(.whole(JobRegistrationReply.shape, .index)) { Admission.refusal(ofRegistering: $0, at: name) }
  }

  /// Builds the dry-run RPC for the job in the path.
  func plan() throws(APIFailure) -> RouteAction {
    try submit(.whole(JobPlanReply.shape, .index)) {
      $0.id.isEmpty ? "Job must have a valid ID" : $0.id == id ? nil : "Job ID does not match"
    }
  }

  /// Builds the route's RPC for the job in the body. Fails with status 400 if `refusal` returns a message.
  private func submit(
    _ projection: Projection, refusal: (JobDefinition) -> String? = { _ in nil }
  ) throws(APIFailure) -> RouteAction {
    var parameters = try parameters()
    var body = try PostedBody(http.body, type: "JobRegisterRequest")
    guard let jobJSON = body.object.member(ignoringCase: "Job"), !jobJSON.isNull else {
      throw APIFailure("Job must be specified", status: 400)
    }
    guard let tree = jobJSON.object else { throw body.mismatch(jobJSON, at: ["Job"], wanted: "api.Job") }
    // The job stays a JSON tree; only the other members are decoded as a record.
    body.object.members.removeAll { $0.name.equalsIgnoringCase("Job") }
    var request: JobRegisterRequest = try body.read()
    let posted: WriteRequest = try body.read()
    var job: JobDefinition
    do { job = try Admission.read(tree) } catch { throw APIFailure(error.text, status: 400) }
    if let text = refusal(job) { throw APIFailure(text, status: 400) }
    try check(priority: request.evaluationPriority)
    // The payload is decoded only to reject invalid base64.
    _ = try decodeBase64(job.storedPayload)

    // `global` is also the default of a job that names no region, so it maps to this agent's region.
    let region = [text("region"), posted.region, job.region].first { !$0.isEmpty } ?? "global"
    parameters.region = region == "global" ? settings.region : region
    parameters.namespace = [text("namespace"), posted.namespace, job.namespace].first { !$0.isEmpty } ?? "default"
    // `Admission.read` has not seen a namespace from outside the job, and each scaling policy gets a copy of it.
    guard parameters.namespace.utf8.count <= Self.namespaceBytesMax else {
      throw APIFailure("the namespace has more than \(Self.namespaceBytesMax) bytes; correct its name", status: 400)
    }
    job.region = parameters.region
    job.namespace = parameters.namespace
    request.job = Admission().submitted(job)
    // Tells the server that `Admission.submitted` has already been applied to the job.
    request.isMerged = true
    request.lacksPriority = job.priority == 0
    request.unusedKeyWarnings = UnusedKeys(in: job).warnings
    return try write(projection, request, with: parameters)
  }

  /// Validates an evaluation priority. Zero means that none was given.
  func check(priority: Int64) throws(APIFailure) {
    guard (0...100).contains(priority) else {
      throw APIFailure("Eval priority must be between 1 and 100 inclusively", status: 400)
    }
  }

  private struct JobsParseRequest: Record {
    var source = ""
    var variables = ""
    var isCanonical = false

    mutating func declare(_ field: inout Fields) {
      field("Canonicalize", &isCanonical)
      field("JobHCL", &source)
      field("Variables", &variables)
    }
  }

  private func parse() throws(APIFailure) -> RouteAction {
    // The query parameters are not used, but invalid ones are still rejected.
    _ = try parameters()
    let request: JobsParseRequest = try posted()
    if request.source.isEmpty { throw APIFailure("Job spec is empty", status: 400) }
    let file = APIJobFile(source: Array(request.source.utf8), variables: Array(request.variables.utf8))
    return .call(.parseJob(file), .parsedJob(isCanonical: request.isCanonical))
  }

  private func statuses() throws(APIFailure) -> RouteAction {
    var request = JobStatusesRequest()
    if http.method == .post, !http.body.isEmpty {
      request = try posted(context: "error decoding request: ")
      if request.jobs.isEmpty { throw APIFailure("no jobs in request", status: 400) }
    } else {
      request.includesChildren = try flag("include_children", status: 400)
    }
    return try list(.jobs, request)
  }
}
