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

/// Job operations: register, stop, scale, restart, revert, dispatch. Each change is one entry holding the job and its
/// evaluation.
struct JobService {
  /// The size of a scaling event is limited because twenty events are kept for each group.
  private static let scalingEventBytesMax = 64 << 10

  /// Runs job admission. Its result, a draft, is a validated job that is ready to be written.
  var admissions = DraftQueue()
  /// One job at a time, so that Consul gets the entries in the order in which the jobs are stored.
  var consulWrites = LookupQueue(runningMax: 1, refusal: "too many jobs are waiting for Consul; try again")

  mutating func register(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    try request.from.requireRegistrationEnabled(core.replica.state)
    try store(request, &core, &effects) { try $0.register($1.body) }
  }

  mutating func revert(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    try request.from.requireRegistrationEnabled(core.replica.state)
    try store(request, &core, &effects) { try $0.revert($1) }
  }

  static func deregister(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    guard let wanted = try decodeUnlessDeferred(request, as: JobDeregisterRequest.self, &core, &effects) else { return }
    // Stopping a job that does not exist succeeds, so the wildcard would seem to have stopped the job everywhere.
    guard wanted.key.namespace != "*" else {
      throw JobRejection("cannot stop a job in the wildcard namespace \"*\"; name the job's namespace", status: 400)
    }
    if wanted.body.purges {
      try request.from.require(.namespace([.submitJob, .purgeJob]), on: .init(namespace: wanted.key.namespace))
    }
    let removal = JobRemoval(key: wanted.key, request: wanted.body, author: core.author(request.from))
    if removal.isLargePurge(in: core.replica.state), core.deferIfWritePending(request, until: [.purge], &effects) {
      return
    }
    removal.proceed(for: request.caller, &core, &effects)
  }

  /// Decodes a request about a stored job. Returns nil, and defers the request, while a change to that job is pending.
  static func decodeUnlessDeferred<Body>(
    _ request: borrowing AuthorizedRequest, as _: Body.Type, _ core: inout ServerCore, _ effects: inout Effects
  ) throws -> JobRequest<Body>? {
    let wanted = try JobRequest<Body>(request.body)
    return core.deferIfWritePending(request, until: wanted.subjects(in: core.replica.state), &effects) ? nil : wanted
  }

  // MARK: Registration

  private mutating func store<Body>(
    _ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects,
    _ step: @escaping DraftQueue.Step<Body>
  ) throws {
    guard case .draft(let draft) = try admissions.draft(request, &core, &effects, step) else { return }
    try request.from.requireResources(of: draft.job, isPosted: request.method == .jobRegister)
    try request.from.requireIngressPorts(of: draft.job, in: core.replica.state)
    try request.from.requireAutoRevert(of: draft.job, in: core.replica.state)
    if !draft.gatewayEntries.isEmpty {
      let entries = Lookup.gateways(GatewayEntries(caller: request.caller, bodies: draft.gatewayEntries))
      guard let answer = try consulWrites.takeAnswer(to: entries, for: request, &core) else { return }
      if case .failure(let error) = answer { throw JobRejection(error.text) }
    }
    Self.store(draft, Trigger.jobRegister, for: request.caller, &core, &effects)
  }

  mutating func forceLaunch(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    guard case .draft(var draft) = try admissions.draft(request, &core, &effects, { try $0.force($1) }) else { return }
    // Another launch in the same second has created this child meanwhile.
    if draft.job.version == 0, core.replica.state.job(draft.job.key) != nil { draft.isUnchanged = true }
    Self.launch(draft, for: request.caller, &core, &effects)
  }

  /// Writes the child of a periodic job.
  static func launch(_ child: JobDraft, for caller: CallerID?, _ core: inout ServerCore, _ effects: inout Effects) {
    store(child, Trigger.periodicJob, for: caller, &core, &effects) { EvaluationReply($1) }
    if let parent = child.job.parentKey { core.recordChange(to: [.job(parent)]) }
  }

  /// Stores a version that the leader has made by itself.
  static func register(_ draft: JobDraft, _ core: inout ServerCore, _ effects: inout Effects) {
    _ = store(draft, Trigger.jobRegister, for: nil, &core, &effects)
  }

  /// Writes a job and its evaluation. An unchanged job is not rewritten.
  @discardableResult
  private static func store(
    _ draft: JobDraft, _ trigger: String, for caller: CallerID?, _ core: inout ServerCore, _ effects: inout Effects,
    reply: (JobRegistrationReply, EvaluationID?) -> any WriteReply = { reply, _ in reply }
  ) -> EvaluationID? {
    var job = draft.job
    job.submitTime = core.now.wall
    core.keyringRequests.ensureRootKey(for: job.identityUses.values, in: core.replica.state)
    let stored = core.replica.state.job(job.key)
    var evaluation: Evaluation?
    if !job.isParent {
      var created = EvaluationTriggers.evaluation(of: job, trigger, at: core.now.wall, using: &effects.random)
      if draft.priority > 0 { created.priority = Int(clamping: draft.priority) }
      if draft.isUnchanged { created.jobModifyIndex = stored?.jobModifyIndex ?? 0 }
      evaluation = created
    }
    let unchangedAt = draft.isUnchanged ? stored?.jobModifyIndex : nil
    let answer = reply(
      JobRegistrationReply(evaluation?.id, jobModifyIndex: unchangedAt ?? 0, warnings: draft.warnings), evaluation?.id)
    if draft.isUnchanged {
      guard let evaluation else {
        core.respond(answer, index: 0, to: caller, &effects)
        return nil
      }
      core.write(.evaluationUpdate, EvaluationUpdate([evaluation]), answer, caller, &effects)
    } else {
      core.write(.jobRegister, JobRegistration(job, evaluation, submission: draft.file), answer, caller, &effects)
    }
    core.recordChange(to: [.job(job.key), .namespaceUse(job.key.namespace), .nodePoolUse(job.nodePool)])
    return evaluation?.id
  }

  mutating func validate(
    _ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    let result = try admissions.draft(request, &core, &effects) { try $0.validate($1.body) }
    guard case .validationResult(let errors, let warnings) = result else { return }
    var reply = JobValidationReply()
    reply.summary = errors.isEmpty ? "" : RequestError.list(errors)
    reply.errors = errors
    reply.warnings = warnings
    core.respond(request.caller, &effects, with: reply)
  }

  // MARK: Other changes

  static func evaluate(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let caller = request.caller
    guard let request = try decodeUnlessDeferred(request, as: JobEvaluateRequest.self, &core, &effects) else { return }
    guard let job = core.replica.state.job(request.key) else { throw JobRejection("job not found") }
    if job.isPeriodic { throw JobRejection("can't evaluate periodic job") }
    if job.isParent { throw JobRejection("can't evaluate parameterized job") }
    let created = EvaluationTriggers.evaluation(of: job, Trigger.jobRegister, at: core.now.wall, using: &effects.random)
    let answer = JobRegistrationReply(created.id, jobModifyIndex: job.jobModifyIndex)
    var writer = DesiredTransitionWriter(job: job.key) { $0.clientStatus == .failed && $0.nextAllocation == nil }
    writer.transition.forcesReschedule = true
    if request.body.forcesReschedule { writer.rest = core.replica.state.allocationIDs(of: job.key, limit: .max)[...] }
    writer.write(last: [created], answer: .reply(answer), for: caller, &core, &effects)
  }

  mutating func scale(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws
  {
    try request.from.requireRegistrationEnabled(core.replica.state)
    guard let asked = try Self.decodeUnlessDeferred(request, as: ScalingRequest.self, &core, &effects) else { return }
    guard let job = core.replica.state.job(asked.key) else {
      throw JobRejection("job \"\(asked.key.id)\" not found", status: 404)
    }
    let wanted = asked.body
    try wanted.check(job: job.key.id)
    var event: [UInt8] = []
    wanted.event(previousCount: 0, evaluation: nil, now: core.now.wall).packJob(into: &event)
    guard event.count <= Self.scalingEventBytesMax else {
      throw JobRejection(
        "the Message and Meta of a scaling action have \(event.count) bytes, the limit is \(Self.scalingEventBytesMax)",
        status: 400)
    }
    if wanted.count == nil {
      return try Self.record(wanted, of: job, evaluation: nil, for: request.caller, &core, &effects)
    }
    let result = try admissions.draft(request, &core, &effects) { try $0.scale($1) }
    guard case .draft(let draft) = result else { return }
    // Other refusals come first, because waiting for the deployment would not help.
    if let deployment = core.replica.state.latestDeployment(of: job.key), !deployment.status.isFinal,
      deployment.status != .running || !Self.makesRoom(wanted, in: job, core.replica.state)
    {
      throw JobRejection("job scaling blocked due to active deployment", status: 400)
    }
    let evaluation = Self.store(draft, Trigger.jobScaling, for: request.caller, &core, &effects)
    try Self.record(wanted, of: job, evaluation: evaluation, for: nil, &core, &effects)
  }

  /// Whether the request lowers a count of a job that does not fit. Its deployment would otherwise have to fail first.
  private static func makesRoom(_ wanted: ScalingRequest, in job: Job, _ state: StateStore) -> Bool {
    guard let count = wanted.count, let group = job.specification.group(wanted.group), count < group.count else {
      return false
    }
    return state.evaluations(of: job.key).contains { $0.modifyIndex >= job.jobModifyIndex && !$0.failedGroups.isEmpty }
  }

  /// A rolling restart is a new version, whose deployment is watched like any other, by whichever server leads.
  mutating func restart(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    try request.from.requireRegistrationEnabled(core.replica.state)
    guard case .draft(let draft) = try admissions.draft(request, &core, &effects, { try $0.restart($1) }) else {
      return
    }
    if let refusal = RestartPlan.refusal(of: draft.job.key, in: core.replica.state) {
      throw JobRejection(refusal, status: 400)
    }
    Self.store(draft, Trigger.jobRegister, for: request.caller, &core, &effects)
  }

  mutating func dispatch(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    try request.from.requireRegistrationEnabled(core.replica.state)
    guard let asked = try Self.decodeUnlessDeferred(request, as: DispatchRequest.self, &core, &effects) else { return }
    let token = asked.body.idempotencyToken
    if !token.isEmpty, core.replica.state.job(asked.key) != nil,
      let child = core.replica.state.children(of: asked.key).first(where: { $0.idempotencyToken == token })
    {
      let answer = JobDispatchReply(nil, child: child.key.id)
      return core.respond(answer, index: child.createIndex, to: request.caller, &effects)
    }
    let result = try admissions.draft(request, &core, &effects) { try $0.dispatch($1) }
    guard case .draft(let draft) = result else { return }
    Self.store(draft, Trigger.jobRegister, for: request.caller, &core, &effects) {
      JobDispatchReply($1, child: draft.job.key.id)
    }
    if !token.isEmpty { core.recordChange(to: [.dispatch(asked.key, token: token)]) }
  }
}
