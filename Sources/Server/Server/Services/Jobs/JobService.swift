import ACL
import Base
import JSON
import JobRules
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

  func register(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) throws {
    try request.from.requireOpenScheduler(core.replica.state)
    try store(request, &core, &effects) { (drafter, body) throws(JobRejection) in try drafter.register(body) }
  }

  func revert(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) throws {
    try request.from.requireOpenScheduler(core.replica.state)
    try store(request, &core, &effects) { (drafter, body) throws(JobRejection) in try drafter.revert(body) }
  }

  func deregister(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) throws {
    guard let body = try settled(request, &core, &effects) else { return }
    if body.flag("Purge") {
      try request.from.require(.namespace([.submitJob, .purgeJob]), on: .init(namespace: body.key.namespace))
    }
    JobRemoval(body).proceed(for: request.caller, &core, &effects)
  }

  /// The body of a request about a stored job; nil while a change to that job is on its way.
  func settled(
    _ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(JobRejection) -> JobRequest? {
    let body = try JobRequest(request.body)
    var subjects: [PendingWrites.Subject] = [.job(body.key)]
    if request.method == .jobDispatch { subjects.append(.dispatch(body.key, token: body.idempotencyToken)) }
    return core.defers(request, until: subjects, &effects) ? nil : body
  }

  // MARK: Registration

  private func store(
    _ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects, _ step: @escaping DraftWork.Step
  ) throws {
    guard case .draft(let draft) = try core.draft(request, &effects, step) else { return }
    try request.from.requireResources(of: draft.job)
    store(draft, Trigger.jobRegister, for: request.caller, &core, &effects)
  }

  /// Writes the child of a periodic job.
  func launch(
    _ child: JobDefinition, for caller: CallerID?, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(JobRejection) {
    var drafter = JobDrafter(core, &effects)
    store(try drafter.draft(child), Trigger.periodicJob, for: caller, &core, &effects)
  }

  /// Writes a job and its evaluation. An unchanged job is not rewritten.
  @discardableResult
  private func store(
    _ draft: JobDraft, _ trigger: String, for caller: CallerID?, _ core: inout ServerCore, _ effects: inout Effects
  ) -> EvaluationID? {
    var job = draft.job
    job.submitTime = core.now.wall
    core.keyOrders.wantKey(for: job.identityUses.values, in: core.replica.state)
    let stored = core.replica.state.job(job.key)
    var evaluation: Evaluation?
    if !job.isParent {
      var created = EvaluationCauses.evaluation(of: job, trigger, at: core.now.wall, using: &effects.random)
      if draft.priority > 0 { created.priority = Int(clamping: draft.priority) }
      if draft.isUnchanged { created.jobModifyIndex = stored?.jobModifyIndex ?? 0 }
      evaluation = created
    }
    var answer = JobReply(evaluation: evaluation?.id, warnings: draft.warnings)
    answer.dispatchedID = job.isDispatched ? job.key.id : ""
    if draft.isUnchanged {
      answer.jobModifyIndex = stored?.jobModifyIndex
      guard let evaluation else {
        core.respond(answer, index: 0, to: caller, &effects)
        return nil
      }
      core.write(.evaluationUpdate, answer, caller, &effects) { EvaluationUpdate([evaluation]).pack($0, into: &$1) }
    } else {
      core.write(.jobRegister, answer, caller, &effects) {
        JobRegistration(job, evaluation, submission: draft.file).pack($0, into: &$1)
      }
    }
    core.noteChange(to: [.job(job.key), .namespaceUse(job.key.namespace), .nodePoolUse(job.nodePool)])
    return evaluation?.id
  }

  func validate(
    _ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(JobRejection) {
    let result = try core.draft(request, &effects) { (drafter, body) throws(JobRejection) in try drafter.validate(body)
    }
    guard case .verdict(let errors, let warnings) = result else { return }
    core.respond(request.caller, &effects) { out in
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

  func evaluate(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let caller = request.caller
    guard let request = try settled(request, &core, &effects) else { return }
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

  func scale(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) throws {
    try request.from.requireOpenScheduler(core.replica.state)
    guard let body = try settled(request, &core, &effects) else { return }
    guard let job = core.replica.state.job(body.key) else {
      throw JobRejection("job \"\(body.key.id)\" not found", status: 404)
    }
    let wanted = try ScalingRequest(body.fields, job: job.key.id)
    if let meta = body.fields["Meta"], !meta.isNull, meta.object == nil {
      throw JobRejection("the Meta of a scaling action must be an object", status: 400)
    }
    var event: [UInt8] = []
    wanted.event(previousCount: 0, evaluation: nil, now: core.now.wall).packJob(into: &event)
    guard event.count <= Self.scalingEventBytesMax else {
      throw JobRejection(
        "the Message and Meta of a scaling action have \(event.count) bytes, the limit is \(Self.scalingEventBytesMax)",
        status: 400)
    }
    if wanted.count == nil { return try record(wanted, of: job, evaluation: nil, for: request.caller, &core, &effects) }
    let result = try core.draft(request, &effects) { (drafter, body) throws(JobRejection) in try drafter.scale(body) }
    guard case .draft(let draft) = result else { return }
    // Other refusals come first, because waiting for the deployment would not help.
    if core.replica.state.latestDeployment(of: job.key)?.status.isFinal == false {
      throw JobRejection("job scaling blocked due to active deployment", status: 400)
    }
    let evaluation = store(draft, Trigger.jobScaling, for: request.caller, &core, &effects)
    try record(wanted, of: job, evaluation: evaluation, for: nil, &core, &effects)
  }

  func dispatch(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) throws {
    try request.from.requireOpenScheduler(core.replica.state)
    guard let body = try settled(request, &core, &effects) else { return }
    let token = body.idempotencyToken
    if !token.isEmpty, core.replica.state.job(body.key) != nil,
      let child = core.replica.state.children(of: body.key).first(where: { $0.idempotencyToken == token })
    {
      var answer = JobReply(evaluation: nil)
      answer.dispatchedID = child.key.id
      return core.respond(answer, index: child.createIndex, to: request.caller, &effects)
    }
    let result = try core.draft(request, &effects) { (drafter, body) throws(JobRejection) in try drafter.dispatch(body)
    }
    guard case .draft(let draft) = result else { return }
    store(draft, Trigger.jobRegister, for: request.caller, &core, &effects)
    if !token.isEmpty { core.noteChange(to: [.dispatch(body.key, token: token)]) }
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

  /// What a draft for this request depends on.
  func subjects(in state: StateStore) -> [PendingWrites.Subject] {
    guard let job = object("Job") else {
      let pools = fields["JobVersion"] == nil ? [] : state.versions(of: key).map(\.nodePool)
      return [.job(key), .namespace(key.namespace)] + pools.map { .nodePool($0) }
    }
    func name(_ field: String) -> String {
      let text = job.member(ignoringCase: field)?.string ?? ""
      return text.isEmpty ? "default" : text
    }
    let namespace = name("Namespace")
    return [.job(JobKey(namespace: namespace, id: name("ID"))), .namespace(namespace), .nodePool(name("NodePool"))]
  }

  var idempotencyToken: String { fields["IdempotencyToken"]?.string ?? "" }

  func object(_ name: String) -> JSONObject? { fields[name]?.object }
  func flag(_ name: String) -> Bool { fields[name]?.bool ?? false }
  func unsigned(_ name: String) -> UInt64 { fields[name]?.unsigned ?? 0 }
  func integer(_ name: String) -> Int64 { fields[name]?.integer ?? 0 }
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
    _ type: MessageType, _ answer: JobReply, _ caller: CallerID?, _ effects: inout Effects,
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

  mutating func respond(_ answer: JobReply, index: UInt64, to caller: CallerID?, _ effects: inout Effects) {
    if let caller { respond(caller, &effects) { answer.pack(index: index, into: &$0) } }
  }
}
