import Base
import JSON
import JobRules
import Patterns
import RPC
import Raft
import Region
import Scheduler
import State
import Wire
import Workload

/// Job operations: register, stop, scale, revert, dispatch. Each change is one entry holding the job and its
/// evaluation.
struct JobService {
  /// Twenty are kept for each group.
  private static let scalingEventBytesMax = 64 << 10

  func answer(_ endpoint: JobWrite, _ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) {
    let caller = request.caller
    do throws(JobRejection) {
      let body = try JobRequest(request.body)
      if core.defers(request, until: subjects(of: body, endpoint, core.replica.state), &effects) { return }
      switch endpoint {
      case .register: try register(body, caller, &core, &effects)
      case .validate: try validate(body, caller, &core, &effects)
      case .deregister: JobRemoval(body).proceed(for: caller, &core, &effects)
      case .evaluate: try evaluate(body, caller, &core, &effects)
      case .revert: try revert(body, caller, &core, &effects)
      case .scale: try scale(body, caller, &core, &effects)
      case .markStable: try markStable(body, caller, &core, &effects)
      case .forceLaunch: try forceLaunch(body, caller, &core, &effects)
      case .dispatch: try dispatch(body, caller, &core, &effects)
      }
    } catch {
      core.fail(caller, error.status == 500 ? error.text : RPCErrorText.coded(error.status, error.text), &effects)
    }
  }

  /// What the decision about a request depends on.
  private func subjects(of request: JobRequest, _ endpoint: JobWrite, _ state: StateStore) -> [PendingWrites.Subject] {
    let key = request.key
    switch endpoint {
    case .validate: return []
    case .register:
      func name(_ field: String) -> String {
        let text = request.object("Job")?.member(ignoringCase: field)?.string ?? ""
        return text.isEmpty ? "default" : text
      }
      let namespace = name("Namespace")
      return [.job(JobKey(namespace: namespace, id: name("ID"))), .namespace(namespace), .nodePool(name("NodePool"))]
    case .revert:
      return [.job(key), .namespace(key.namespace)] + state.versions(of: key).map { .nodePool($0.nodePool) }
    case .dispatch: return [.job(key), .dispatch(key, token: request.idempotencyToken)]
    case .deregister, .evaluate, .scale, .markStable, .forceLaunch: return [.job(key)]
    }
  }

  // MARK: Registration

  private func register(
    _ request: JobRequest, _ caller: Caller, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(JobRejection) {
    guard let posted = request.job else { throw JobRejection("missing job for registration") }
    var (job, warnings) = try admit(posted, core)
    let key = JobKey(namespace: job["Namespace"]?.string ?? "default", id: job["ID"]?.string ?? "")
    let stored = core.replica.state.job(key)
    if request.flag("EnforceIndex"),
      let text = StoredJob.refusal(of: request.unsigned("JobModifyIndex"), stored: stored?.jobModifyIndex)
    {
      throw JobRejection(text)
    }
    if let stored = stored?.json.map(StoredJob.init) {
      if let text = stored.refusal(of: job) { throw JobRejection(text) }
      stored.preserve(
        counts: request.flag("PreserveCounts"), resources: request.flag("PreserveResources"), in: &job)
      if request.flag("PreserveCounts") { try checkLimits(of: job, core) }
    }
    let file = VersionService.submission(
      request.object("Submission"), limit: core.configuration.retention.sourceBytesMax, warnings: &warnings)
    try store(
      job, Trigger.jobRegister, for: caller, priority: request.integer("EvalPriority"), warnings: warnings, file: file,
      &core,
      &effects)
  }

  /// The job with defaults applied, and its warnings.
  func admit(_ posted: JSONObject, _ core: borrowing ServerCore) throws(JobRejection) -> (job: JSONObject, String) {
    var (job, errors, warnings) = try runAdmission(posted, core)
    if !errors.isEmpty { throw JobRejection(RequestError.list(errors)) }
    let key = JobKey(namespace: job["Namespace"]?.string ?? "default", id: job["ID"]?.string ?? "")
    StoredJob.setServerFields(of: &job, like: core.replica.state.job(key)?.json)
    return (job, warnings)
  }

  /// For a job that has changed since its admission.
  private func checkLimits(of job: JSONObject, _ core: borrowing ServerCore) throws(JobRejection) {
    if let text = Admission(settings: core.configuration.admission).exceededLimits(of: job).first {
      throw JobRejection(text, status: 400)
    }
  }

  private func runAdmission(_ posted: JSONObject, _ core: borrowing ServerCore) throws(JobRejection) -> (
    job: JSONObject, errors: [String], warnings: String
  ) {
    var settings = core.configuration.admission
    settings.allowsMemoryOversubscription = SchedulerSettings(core.replica.state.scheduler).allowsMemoryOversubscription
    settings.region = core.configuration.region.name
    let admission = Admission(settings: settings)
    let job: JSONObject
    do throws(JobShapeError) { job = try admission.canonicalize(posted) } catch {
      throw JobRejection(error.text, status: 400)
    }
    let state = core.replica.state
    let patternErrors = Pattern.errors(in: Admission.regularExpressions(in: job))
    let surroundings = ValidationContext(
      hasNamespace: { state.hasNamespace($0) }, hasNodePool: { $0.isEmpty || state.nodePool($0) != nil },
      zones: core.configuration.timeZones, regularExpressionError: { patternErrors[$0] })
    let verdict = admission.verdict(on: job, in: surroundings)
    var errors = verdict.errors
    if let namespace = state.namespace(job["Namespace"]?.string ?? "default") {
      do throws(WireError) {
        errors += try NamespaceCapabilities(of: namespace.fields).violations(to: job, in: namespace.key)
      } catch {
        throw JobRejection("cannot read the capabilities of the namespace: \(error)")
      }
    }
    return (job, errors, verdict.warningText)
  }

  /// The job as the state would keep it.
  func record(of object: JSONObject, _ state: StateStore) throws(JobRejection) -> Job {
    guard let job = Job(object) else { throw JobRejection("the job cannot be encoded") }
    guard job.tagName != nil, state.job(job.key)?.specification.isSame(as: job.specification) != true else {
      return job
    }
    return job.untagged
  }

  /// Writes a job and its evaluation. An unchanged job is not rewritten.
  @discardableResult
  func store(
    _ object: JSONObject, _ trigger: String, for caller: Caller?, priority: Int64 = 0, warnings: String = "",
    file: [UInt8]? = nil, isCopy: Bool = false, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(JobRejection) -> EvaluationID? {
    var job = try record(of: assigningPolicyIDs(object, core.replica.state, &effects.random), core.replica.state)
    job.submitTime = core.now.wall
    core.prepareIdentities(for: job, &effects)
    // A scaled or reverted job is copied from a version that may be stable, and Nomad servers would keep the mark.
    job.isStable = false
    let stored = core.replica.state.job(job.key)
    let isUnchanged = stored.map { $0.specification.isSame(as: job.specification) } ?? false
    // A copy keeps the number of its original, whose job file it gets. Servers count on from the stored version.
    if !isCopy { job.version = stored.map { $0.version &+ 1 } ?? 0 }
    var evaluation: Evaluation?
    if !job.isParent {
      var created = EvaluationCauses.evaluation(of: job, trigger, at: core.now.wall, using: &effects.random)
      if priority > 0 { created.priority = Int(clamping: priority) }
      if isUnchanged { created.jobModifyIndex = stored?.jobModifyIndex ?? 0 }
      evaluation = created
    }
    var answer = JobReply(evaluation: evaluation?.id, warnings: warnings)

    answer.dispatchedID = job.isDispatched ? job.key.id : ""
    if isUnchanged {
      answer.jobModifyIndex = stored?.jobModifyIndex
      guard let evaluation else {
        core.respond(answer, index: 0, to: caller, &effects)
        return nil
      }
      core.write(.evaluationUpdate, answer, caller, &effects) { EvaluationUpdate([evaluation]).pack($0, into: &$1) }
    } else {
      core.write(.jobRegister, answer, caller, &effects) {
        JobRegistration(job, evaluation, submission: file).pack($0, into: &$1)
      }
    }
    core.noteChange(to: [.job(job.key), .namespaceUse(job.key.namespace), .nodePoolUse(job.nodePool)])
    return evaluation?.id
  }

  /// Assigns IDs to the job's scaling policies; they are stable across versions.
  func assigningPolicyIDs(_ job: JSONObject, _ state: StateStore, _ random: inout RandomSource) -> JSONObject {
    if ScalingPolicies.policies(of: job).isEmpty { return job }
    let key = JobKey(namespace: job["Namespace"]?.string ?? "default", id: job["ID"]?.string ?? "")
    var job = job
    ScalingPolicies.identify(in: &job, like: state.job(key)?.json, using: &random)
    return job
  }

  private func validate(
    _ request: JobRequest, _ caller: Caller, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(JobRejection) {
    guard let posted = request.job else { throw JobRejection("missing job for validation") }
    let (_, errors, warnings) = try runAdmission(posted, core)
    core.respond(caller, &effects) { out in
      out.packMapHeader(4)
      out.pack("DriverConfigValidated" as StaticString)
      out.pack(true)
      out.pack("Error" as StaticString)
      out.pack(errors.isEmpty ? "" : RequestError.list(errors))
      out.pack("ValidationErrors" as StaticString)
      if errors.isEmpty { out.packNil() } else { out.pack(errors) }
      out.pack("Warnings" as StaticString)
      out.pack(warnings)
    }
  }

  // MARK: Other changes

  private func stored(_ request: JobRequest, _ core: borrowing ServerCore) throws(JobRejection) -> (Job, StoredJob) {
    guard let job = core.replica.state.job(request.key), let object = job.json else {
      throw JobRejection("job \"\(request.key.id)\" not found", status: 404)
    }
    return (job, StoredJob(object))
  }

  private func evaluate(
    _ request: JobRequest, _ caller: Caller, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(JobRejection) {
    guard let job = core.replica.state.job(request.key) else { throw JobRejection("job not found") }
    if job.isPeriodic { throw JobRejection("can't evaluate periodic job") }
    if job.isParent { throw JobRejection("can't evaluate parameterized job") }
    let created = EvaluationCauses.evaluation(of: job, Trigger.jobRegister, at: core.now.wall, using: &effects.random)
    var answer = JobReply(evaluation: created.id)
    answer.jobModifyIndex = job.jobModifyIndex
    var transitions: [(id: AllocationID, transition: DesiredTransition)] = []
    if request.object("EvalOptions")?["ForceReschedule"]?.bool == true {
      var forced = DesiredTransition()
      forced.forcesReschedule = true
      for allocation in core.replica.state.allocations(of: job.key)
      where allocation.clientStatus == .failed && allocation.nextAllocation == nil {
        transitions.append((allocation.id, forced))
      }
    }
    core.write(.allocationTransition, answer, caller, &effects) {
      TransitionUpdate(transitions, [created]).pack($0, into: &$1)
    }
    core.noteChange(to: [.job(job.key)])
  }

  private func revert(
    _ request: JobRequest, _ caller: Caller, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(JobRejection) {
    if core.replica.state.job(request.key) == nil { throw JobRejection("job \"\(request.key.id)\" not found") }
    let (job, stored) = try stored(request, core)
    let number = request.unsigned("JobVersion")
    let version = core.replica.state.versions(of: job.key).first { $0.version == number }?.json
    var reverted = try stored.reverted(
      to: number, version, enforcing: request.fields["EnforcePriorVersion"]?.unsigned)
    // The new version gets the job file of this one.
    reverted["Version"] = .unsigned(number)
    // Its namespace or pool may be gone, or a limit lower. A dispatched job could never be submitted as it is.
    let (_, errors, warnings) = try runAdmission(reverted, core)
    if !errors.isEmpty, !job.isDispatched { throw JobRejection(RequestError.list(errors)) }
    try store(reverted, Trigger.jobRegister, for: caller, warnings: warnings, isCopy: true, &core, &effects)
  }

  private func scale(
    _ request: JobRequest, _ caller: Caller, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(JobRejection) {
    let (job, stored) = try stored(request, core)
    let wanted = try ScalingRequest(request.fields, job: job.key.id)
    if let meta = request.fields["Meta"], !meta.isNull, meta.object == nil {
      throw JobRejection("the Meta of a scaling action must be an object", status: 400)
    }
    var event: [UInt8] = []
    wanted.event(previousCount: 0, evaluation: nil, now: core.now.wall).packJob(into: &event)
    guard event.count <= Self.scalingEventBytesMax else {
      throw JobRejection(
        "the Message and Meta of a scaling action have \(event.count) bytes, the limit is \(Self.scalingEventBytesMax)",
        status: 400)
    }
    guard let count = wanted.count else {
      return try record(wanted, of: job, evaluation: nil, for: caller, &core, &effects)
    }
    // Scaling down is always allowed. A limit is reported first, because waiting for a deployment would not help.
    if count > Int64(job.specification.group(wanted.group)?.count ?? .max) {
      try checkLimits(of: stored.scaled(group: wanted.group, to: count, hasActiveDeployment: false), core)
    }
    let isDeploying = core.replica.state.latestDeployment(of: job.key).map { !$0.status.isFinal } ?? false
    let scaled = try stored.scaled(group: wanted.group, to: count, hasActiveDeployment: isDeploying)
    let evaluation = try store(scaled, Trigger.jobScaling, for: caller, isCopy: true, &core, &effects)
    try record(wanted, of: job, evaluation: evaluation, for: nil, &core, &effects)
  }

  private func dispatch(
    _ request: JobRequest, _ caller: Caller, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(JobRejection) {
    if core.replica.state.job(request.key) == nil { throw JobRejection("parameterized job not found") }
    let stored = try stored(request, core).1
    let token = request.idempotencyToken
    if !token.isEmpty {
      let children = core.replica.state.children(of: request.key)
      if let child = children.first(where: { $0.idempotencyToken == token }) {
        var answer = JobReply(evaluation: nil)
        answer.dispatchedID = child.key.id
        return core.respond(answer, index: child.createIndex, to: caller, &effects)
      }
    }
    let limit = core.configuration.admission.priorityMax
    guard request.integer("Priority") >= 0, request.integer("Priority") <= limit else {
      throw JobRejection("dispatch job priority must be between [1, \(limit)]")
    }
    let wanted = DispatchRequest(request.fields, idempotencyToken: token)
    let child = try stored.dispatched(wanted, now: core.now.wall, using: &effects.random)
    try checkLimits(of: child, core)
    try store(child, Trigger.jobRegister, for: caller, &core, &effects)
    if !token.isEmpty { core.noteChange(to: [.dispatch(request.key, token: token)]) }
  }
}

/// The body of a job request.
struct JobRequest {
  let fields: JSONObject

  init(_ body: RawSpan) throws(JobRejection) {
    var reader = MessagePackReader(body)
    do throws(WireError) { fields = try JSONObject(encodedJob: &reader) } catch {
      throw JobRejection("msgpack decode error: \(error)")
    }
  }

  var job: JSONObject? {
    var job = object("Job")
    // The agent that received the request does not know this region's `job_default_priority`.
    if flag("LacksPriority") { job?["Priority"] = 0 }
    return job
  }

  var key: JobKey {
    let namespace = fields["Namespace"]?.string ?? ""
    return JobKey(namespace: namespace.isEmpty ? "default" : namespace, id: fields["JobID"]?.string ?? "")
  }

  var idempotencyToken: String { fields["IdempotencyToken"]?.string ?? "" }

  func object(_ name: String) -> JSONObject? { fields[name]?.object }
  func flag(_ name: String) -> Bool { fields[name]?.bool ?? false }
  func unsigned(_ name: String) -> UInt64 { fields[name]?.unsigned ?? 0 }
  func integer(_ name: String) -> Int64 { fields[name]?.integer ?? 0 }
}

extension Job {
  init?(_ object: JSONObject) {
    var bytes: [UInt8] = []
    object.packJob(into: &bytes)
    var reader = MessagePackReader(bytes.bytes)
    do throws(WireError) { try self.init(&reader) } catch { return nil }
  }

  /// The job as the rules read it; nil only if its stored form is corrupt.
  var json: JSONObject? {
    var bytes: [UInt8] = []
    pack(into: &bytes)
    var reader = MessagePackReader(bytes.bytes)
    do throws(WireError) { return try JSONObject(encodedJob: &reader) } catch { return nil }
  }
}

/// The reply to a job write.
struct JobReply: Hashable, Sendable {
  var evaluation: EvaluationID?
  var warnings = ""
  /// Nil: the index of the entry.
  var jobModifyIndex: UInt64?
  /// The ID of a newly dispatched child job.
  var dispatchedID = ""
  var isForDeployment = false
  /// The version that a failed deployment rolls back to.
  var revertedVersion: UInt64?
  /// If set, the reply to `Eval.Delete`, which has no other fields.
  var deletedCount: Int?

  init(evaluation: EvaluationID?, warnings: String = "") {
    self.evaluation = evaluation
    self.warnings = warnings
  }

  func pack(index: UInt64, into out: inout [UInt8]) {
    if let deletedCount {
      let answer: JSONObject = ["Count": .integer(Int64(deletedCount)), "Index": .unsigned(index)]
      return answer.packJob(into: &out)
    }
    let hasEvaluation = evaluation != nil
    out.packMapHeader((dispatchedID.isEmpty ? 7 : 9) + (isForDeployment ? 2 : 0))
    if isForDeployment {
      out.pack("DeploymentModifyIndex" as StaticString)
      out.pack(unsigned: index)
      out.pack("RevertedJobVersion" as StaticString)
      if let revertedVersion { out.pack(unsigned: revertedVersion) } else { out.packNil() }
    }
    if !dispatchedID.isEmpty {
      out.pack("DispatchedJobID" as StaticString)
      out.pack(dispatchedID)
      out.pack("JobCreateIndex" as StaticString)
      out.pack(unsigned: index)
    }
    out.pack("EvalCreateIndex" as StaticString)
    out.pack(unsigned: hasEvaluation ? index : 0)
    out.pack("EvalID" as StaticString)
    out.pack(evaluation.map { "\($0)" } ?? "")
    out.pack("Index" as StaticString)
    out.pack(unsigned: index)
    out.pack("JobModifyIndex" as StaticString)
    out.pack(unsigned: jobModifyIndex ?? index)
    out.pack("KnownLeader" as StaticString)
    out.pack(true)
    out.pack("LastContact" as StaticString)
    out.pack(signed: 0)
    out.pack("Warnings" as StaticString)
    out.pack(warnings)
  }
}

extension ServerCore {
  /// Writes a workload log entry. `caller` is nil if the leader initiated it; no reply is sent then.
  mutating func write(
    _ type: MessageType, _ answer: JobReply, _ caller: Caller?, _ effects: inout Effects,
    _ body: (WriteRequest, inout [UInt8]) -> Void
  ) {
    guard let caller else { return writeOwn(type, &effects, body) }
    propose(workEntry(type, body), .job(answer), caller, &effects)
  }

  mutating func writeOwn(
    _ type: MessageType, _ effects: inout Effects, _ body: (WriteRequest, inout [UInt8]) -> Void
  ) {
    proposeOwn(workEntry(type, body), &effects)
  }

  /// The number of versions to keep is stored in the entry, so that servers with different settings do not diverge.
  func workEntry(_ type: MessageType, _ body: (WriteRequest, inout [UInt8]) -> Void) -> [UInt8] {
    var data = [type.rawValue]
    body(WriteRequest(region: configuration.region.name), &data)
    guard let count = configuration.retention.versions, type.addsJobVersion,
      var fields = try? FieldMap(data.bytes(1..<data.count))
    else { return data }
    fields.set("TrackedVersions", signed: Int64(count))
    return [type.rawValue] + fields.encoded
  }

  mutating func respond(_ answer: JobReply, index: UInt64, to caller: Caller?, _ effects: inout Effects) {
    if let caller { respond(caller, &effects) { answer.pack(index: index, into: &$0) } }
  }
}
