import Base
import JSON
import JobRules
import Patterns
import Scheduler
import State
import Wire
import Workload

/// A job that is ready to be written or planned. The remaining work costs little more than copying it.
struct JobDraft: Sendable {
  var job: Job
  /// The stored job has the same specification.
  var isUnchanged: Bool
  var warnings = ""
  /// The job file, encoded.
  var file: JobSubmission?
  /// The evaluation's priority; 0 means the job's priority.
  var priority: Int64 = 0
  /// What Consul must accept before the job is stored; see `GatewayEntries`.
  var gatewayEntries: [JSONValue] = []
  /// For a dry run.
  var wantsDiff = false
  var risks: [JobRisk] = []
  var nextLaunch: GoTime?
}

/// Job admission: applies defaults, validates, and builds the job to store. Its cost grows with the job, but it changes
/// no state, so it can run on a worker thread.
struct JobAdmitter: Sendable {
  enum Result: Sendable {
    case draft(JobDraft)
    case validationResult(errors: [String], warnings: String)
  }

  let state: StateStore
  /// Nil for jobs that the leader creates itself, such as periodic launches.
  var submitter: JobSubmitter?
  private let admission: Admission
  private let zones: TimeZones
  private let sourceBytesMax: Int
  private let hasNetwork: Bool
  /// Whether a server of the region would ignore `GroupOrder` if it became the leader.
  private var hasServerWithoutOrder = false
  private var supportsSchedules: Bool = true
  /// Whether all servers of the region trim a job's history by `JobOrigin`.
  private var marksScalings = true
  /// Whether they also trim it by `Release`.
  private var recordsReleases: Bool = true
  /// A planted bug.
  private var restartsSteps: Bool = false
  private let now: WallTime
  private var random: RandomSource

  init(_ core: borrowing ServerCore, _ effects: inout Effects) {
    self.init(core.replica.state, core.configuration, at: core.now.wall, seed: effects.random.next())
    hasServerWithoutOrder = !core.region.directory.allSupport(.orderedGroups)
    supportsSchedules = core.region.directory.allSupport(.schedules)
    marksScalings = core.region.directory.allSupport(.scalingHistory)
    recordsReleases = core.region.directory.allSupport(.releaseRecords)
    if core.hasPlantedBug(.pausesCountAsReleases) { recordsReleases = false }
    restartsSteps = core.hasPlantedBug(.restartRepeatsSteps)
  }

  init(_ state: StateStore, _ configuration: ServerConfiguration, at now: WallTime, seed: UInt64) {
    self.state = state
    hasNetwork = configuration.privateNetwork != nil
    var settings = configuration.admission
    settings.allowsMemoryOversubscription = SchedulerSettings(state.scheduler).allowsMemoryOversubscription
    settings.region = configuration.region.name
    admission = Admission(settings: settings)
    zones = configuration.timeZones
    sourceBytesMax = configuration.retention.sourceBytesMax
    self.now = now
    random = RandomSource(seed: seed)
  }

  /// Whether the records that admission may have read for `subjects` are the same in `current` as in this
  /// admitter's copy of the state.
  func isConsistent(with current: StateStore, about subjects: [PendingWrites.Subject]) -> Bool {
    SchedulerSettings(current.scheduler).allowsMemoryOversubscription == admission.settings.allowsMemoryOversubscription
      && subjects.allSatisfy { subject in
        switch subject {
        case .job(let key):
          current.job(key)?.modifyIndex == state.job(key)?.modifyIndex
            && current.versions(of: key).map(\.modifyIndex) == state.versions(of: key).map(\.modifyIndex)
        case .namespace(let name): current.namespace(name) == state.namespace(name)
        case .nodePool(let name): current.nodePool(name) == state.nodePool(name)
        // Admission does not read these records.
        case .dispatch, .report, .drain, .namespaceUse, .nodePoolUse, .rootKeyUse, .token, .accessRules, .purge,
          .oneTimeToken, .joinToken, .nodeRemoval, .subnets, .ending, .reboot, .namespaceRemoval, .anything:
          true
        }
      }
  }

  // MARK: Posted jobs

  mutating func register(_ request: JobRegisterRequest) throws(JobRejection) -> Result {
    var (job, stored, warnings) = try admit(request, orElse: "missing job for registration")
    if request.enforcesIndex, let text = StoredJob.refusal(of: request.modifyIndex, stored: stored?.jobModifyIndex) {
      throw JobRejection(text)
    }
    if let stored = stored.map(StoredJob.init) {
      if let text = stored.refusal(of: job) { throw JobRejection(text) }
      stored.preserve(counts: request.preservesCounts, resources: request.preservesResources, in: &job)
      if request.preservesCounts { try checkLimits(of: job) }
      if request.preservesResources {
        // The stored resources bring their ports, which the posted job's services and checks may now refer to.
        let errors = try canonicalizeAndValidate(job, isMerged: true).errors
        if !errors.isEmpty { throw JobRejection("with its preserved resources: " + RequestError.list(errors)) }
      }
    }
    try judge(&job, consent: request.consent, warnings: &warnings)
    var draft = try draft(job)
    if repeatsFailedRelease(draft) { draft.isUnchanged = false }
    draft.file = VersionService.submission(request.source, limit: sourceBytesMax, warnings: &warnings)
    for line in PublicPorts.notes(on: job, in: state) { warnings += (warnings.isEmpty ? "" : "\n") + line }
    draft.warnings = warnings
    draft.gatewayEntries = GatewayEntries.bodies(of: job)
    draft.priority = request.evaluationPriority
    return .draft(draft)
  }

  mutating func plan(_ request: JobRegisterRequest) throws(JobRejection) -> Result {
    let (job, stored, warnings) = try admit(request, orElse: "Job required for plan")
    var draft = try draft(job)
    if repeatsFailedRelease(draft) { draft.isUnchanged = false }
    let judge = JobJudge(job: job, stored: stored, state: state)
    draft.risks = judge.risks()
    draft.warnings = draft.risks.isEmpty ? warnings : warnings.adding(judge.risks(withDataRisks: false))
    draft.wantsDiff = request.wantsDiff
    if let periodic = job.periodic, periodic.isEnabled,
      let launch = PeriodicSchedule(periodic, zones: zones)?.next(after: now)
    {
      draft.nextLaunch = GoTime(unixSeconds: launch.unixSeconds)
      if launch.offset != 0 { draft.nextLaunch?.zoneMinutes = Int16(clamping: launch.offset / 60) }
    }
    return .draft(draft)
  }

  func validate(_ request: JobRegisterRequest) throws(JobRejection) -> Result {
    guard let posted = request.job else { throw JobRejection("missing job for validation") }
    let (_, errors, warnings) = try canonicalizeAndValidate(posted, of: request)
    return .validationResult(errors: errors, warnings: warnings)
  }

  // MARK: Copies of stored jobs

  mutating func revert(_ request: JobRequest<JobVersionRequest>) throws(JobRejection) -> Result {
    let job = try stored(request.key, orElse: "job \"\(request.key.id)\" not found")
    let number = request.body.version
    let version = state.versions(of: request.key).first { $0.version == number }?.definition
    var reverted = try job.reverted(to: number, version, enforcing: request.body.priorVersion)
    // The new version gets the job file of the version that is restored.
    reverted.version = number
    if let current: Job = state.job(request.key) { reverted.inheritKeptPaths(from: current.definition) }
    if request.body.skipsCanaries {
      try submitter?.requireSubmitting(in: request.key.namespace)
      reverted.skipCanaries()
    }
    // Validate again: the job's namespace or pool may be gone, or a limit lowered. A dispatched job could never be
    // submitted as it is, so only the restrictions of its namespace apply to it.
    var (_, errors, warnings) = try canonicalizeAndValidate(reverted, isMerged: true)
    var refusals = errors
    if state.job(request.key)?.isDispatched == true {
      refusals = state.namespace(request.key.namespace)?.capabilities?.allViolations(by: reverted) ?? []
    }
    // Errors and warnings quote the stored job, which `revert-job` alone does not show.
    let seesJob = submitter?.seesStoredJobs(in: request.key.namespace) ?? true
    if !refusals.isEmpty, !seesJob { refusals = ["version \(number) is no longer valid; read-job shows why"] }
    if !refusals.isEmpty { throw JobRejection(RequestError.list(refusals)) }
    try repeatUndoneSteps(of: &reverted)
    try judge(&reverted, origin: .revert, consent: request.body.consent, warnings: &warnings)
    var draft = try draft(reverted, isCopy: true, origin: .revert)
    draft.gatewayEntries = GatewayEntries.bodies(of: reverted)
    if seesJob { draft.warnings = warnings }
    return .draft(draft)
  }

  mutating func scale(_ request: JobRequest<ScalingRequest>) throws(JobRejection) -> Result {
    let job = try stored(request.key, orElse: "job \"\(request.key.id)\" not found")
    let wanted = request.body
    if wanted.modifyIndex > 0,
      let text = StoredJob.refusal(of: wanted.modifyIndex, stored: state.job(request.key)?.jobModifyIndex)
    {
      throw JobRejection(text)
    }
    let count = wanted.count ?? 0
    var scaled = try job.scaled(group: wanted.group, to: count)
    // A schedule has no instances, so these counts pause and resume it.
    scaled.changeEach(\.groups) { group in
      guard group.name == wanted.group, let schedule = group.schedule, (0...1).contains(count) else { return }
      group[json: \.count] = .integer(0)
      if schedule.isPaused != (count == 0) { group.meta[GroupSchedule.key] = schedule.text(isPaused: count == 0) }
    }
    if let error: String = ScheduleRules.errors(in: scaled, zones: zones, areSupported: true).first {
      throw JobRejection(error, status: 400)
    }
    // Scaling down is always allowed.
    if count > Int64(state.job(request.key)?.specification.group(wanted.group)?.count ?? .max) {
      try checkLimits(of: scaled)
    }
    var warnings = ""
    try judge(&scaled, origin: .scaling, consent: wanted.consent, warnings: &warnings)
    var draft = try draft(scaled, isCopy: true, origin: marksScalings ? .scaling : nil)
    if submitter?.seesStoredJobs(in: request.key.namespace) ?? true { draft.warnings = warnings }
    return .draft(draft)
  }

  mutating func restart(_ request: JobRequest<JobQuery>) throws(JobRejection) -> Result {
    guard let job = state.job(request.key) else { throw JobRejection("job not found", status: 404) }
    var restarted = job.definition
    if let unknown = request.body.groups.first(where: { !job.runs(group: $0) }) {
      throw JobRejection(
        "The job runs no group \(unknown.quoted). One that is scaled to 0 cannot restart.", status: 400)
    }
    restarted.markRestart(
      of: Set(restartsSteps ? job.groups.map { $0.name } : request.body.groups), as: job.version &+ 1)
    if request.body.groups.contains(where: job.specification.order.isStep) { try repeatUndoneSteps(of: &restarted) }
    // A restart has no way to consent, and must not depend on the backups.
    restarted.releaseBlock?.snapshot = submitter == nil ? "" : MigrationSnapshots.Policy.optional.rawValue
    return .draft(try draft(restarted, isCopy: true))
  }

  mutating func dispatch(_ request: JobRequest<DispatchRequest>) throws(JobRejection) -> Result {
    let parent = try stored(request.key, orElse: "parameterized job not found")
    let limit = admission.settings.priorityMax
    let wanted = request.body
    guard wanted.priority >= 0, wanted.priority <= limit else {
      throw JobRejection("dispatch job priority must be between [1, \(limit)]")
    }
    let child = try parent.dispatched(wanted, now: now, using: &random)
    try checkLimits(of: child)
    return .draft(try draft(child))
  }

  mutating func force(_ request: JobRequest<JobQuery>) throws(JobRejection) -> Result {
    guard let job = state.job(request.key) else { throw JobRejection("job not found") }
    if !job.schedules.isEmpty { return .draft(try forcedRun(of: job, groups: request.body.groups)) }
    guard job.isPeriodic else { throw JobRejection("can't force launch non-periodic job") }
    guard !job.isStopped, !job.isParameterized || job.isDispatched, job.periodic?.isEnabled == true else {
      throw JobRejection("can't force launch a periodic job that is stopped, disabled or not yet dispatched")
    }
    return .draft(try child(of: job, at: now))
  }

  private mutating func forcedRun(of job: Job, groups asked: [String]) throws(JobRejection) -> JobDraft {
    let names: [String] = job.schedules.map(\.group)
    let chosen: [String] = asked.isEmpty ? names : asked
    guard chosen.count == 1, names.contains(chosen[0]) else {
      throw JobRejection("name one of those with a schedule: \(names.joined(separator: ", "))", status: 400)
    }
    guard !job.isStopped, !ScheduleRules.awaitsRelease(job, in: state) else {
      throw JobRejection("\(job.key.id) is stopped, or its release has not succeeded; see 'nomad status'", status: 400)
    }
    if let run: Job = ScheduleRules.runningChild(of: job.key, group: chosen[0], in: state, at: now) {
      throw JobRejection("\(chosen[0]) is still running; to end that run, stop the job \(run.key.id)", status: 400)
    }
    if let lost: Allocation = ScheduleRules.cutOffRun(of: job.key, group: chosen[0], in: state, at: now) {
      let seconds: Int = Int(((lost.cutOffRunEndsBy ?? now) - now).seconds) + 1
      let cause: String = "\(chosen[0]) may still be running on \(lost.nodeName), which does not answer"
      throw JobRejection("\(cause); try again in \(seconds) s", status: 400)
    }
    return try child(of: job, group: chosen[0], at: now)
  }

  /// The launch that is due at `time`, of a periodic job or of a group with a schedule.
  mutating func child(of parent: Job, group: String? = nil, at time: WallTime) throws(JobRejection) -> JobDraft {
    let stored: StoredJob = StoredJob(parent.definition)
    guard let group else { return try draft(stored.launched(at: time.unixSeconds, now: now)) }
    var run: JobDefinition = stored.run(of: group, at: time.unixSeconds, now: now)
    var meta: JSONObject = run[json: \.meta].object ?? JSONObject()
    meta[GroupSchedule.servicesKey] = .string(parent.definition.declaredServices.map(\.name).joined(separator: " "))
    run[json: \.meta] = .object(meta.sorted)
    return try draft(run)
  }

  // MARK: Steps

  /// Refuses an application's change unless each loss has consent, and adds the risks of another job to `warnings`. The
  /// leader's own changes, such as the return to a stable version, must not fail, and are not judged.
  private func judge(_ job: inout JobDefinition, origin: JobOrigin? = nil, consent: [String], warnings: inout String)
    throws(JobRejection)
  {
    job.releaseBlock?.snapshot = ""
    guard let submitter else { return }
    job.origin = origin
    let stored = state.job(job.key)?.definition
    let judge = JobJudge(job: job, stored: stored, state: state)
    guard recordsReleases, job.releaseBlock != nil || state.isApplication(job.key) else {
      // Only a scaling is not validated.
      warnings = warnings.adding(judge.risks(withDataRisks: origin == .scaling))
      return
    }
    try judge.requireConsent(consent, seesJob: submitter.seesStoredJobs(in: job.namespace))
    let mayFail = consent.contains(JobRisk.snapshot) || consent.contains(JobRisk.everything)
    job.releaseBlock?.snapshot = (mayFail ? MigrationSnapshots.Policy.optional : .required).rawValue
  }

  /// Builds the job as the state would store it. `isCopy` marks a job derived from a stored version: it keeps that
  /// version's number for now, which tells the state store whose job file to attach.
  private mutating func draft(_ definition: JobDefinition, isCopy: Bool = false, origin: JobOrigin? = nil)
    throws(JobRejection) -> JobDraft
  {
    var definition = definition
    definition.origin = origin
    let stored = state.job(definition.key)
    if !recordsReleases {
      definition.tree["Release"] = nil
    } else if definition.releaseBlock != nil || stored?.specification.definition.releaseBlock != nil {
      definition.recordRelease(after: state.versions(of: definition.key).map(\.definition))
    }
    if let submitter { definition.author = submitter.author }
    if !definition.scalingPolicies.isEmpty {
      ScalingPolicies.identify(in: &definition, like: stored?.definition, using: &random)
    }
    var job: Job
    do throws(WireError) { job = try Job(definition) } catch { throw JobRejection("the job cannot be encoded") }
    var isUnchanged: Bool { stored?.specification.isSame(as: job.specification) ?? false }
    if !isUnchanged, definition.dropCanaries(forDataIn: state) {
      do throws(WireError) { job = try Job(definition) } catch { throw JobRejection("the job cannot be encoded") }
    }
    if job.tagName != nil, !isUnchanged { job = job.untagged }
    // A scaled or reverted job is copied from a version that may be stable, and Nomad servers would keep the mark.
    job.isStable = false
    if !isCopy { job.version = stored.map { $0.version &+ 1 } ?? 0 }
    return JobDraft(job: job, isUnchanged: isUnchanged)
  }

  /// A failed deployment never releases its held groups, so the same job gets a new version for another attempt.
  private func repeatsFailedRelease(_ draft: JobDraft) -> Bool {
    guard draft.isUnchanged, let job = state.job(draft.job.key), let last = state.latestDeployment(of: job.key) else {
      return false
    }
    return last.isFor(job) && last.status == .failed && !job.specification.order.isEmpty
  }

  private func stored(_ key: JobKey, orElse text: String) throws(JobRejection) -> StoredJob {
    guard let job = state.job(key) else { throw JobRejection(text) }
    return StoredJob(job.definition)
  }

  /// A valid job with its defaults applied, and the job that it would replace.
  private func admit(_ request: JobRegisterRequest, orElse missing: String) throws(JobRejection) -> (
    JobDefinition, stored: JobDefinition?, warnings: String
  ) {
    guard let posted = request.job else { throw JobRejection(missing) }
    var (job, errors, warnings) = try canonicalizeAndValidate(posted, of: request)
    if !errors.isEmpty { throw JobRejection(RequestError.list(errors)) }
    if request.overridesPolicies { try submitter?.requireOverride(in: job.namespace) }
    let stored = state.job(job.key)?.definition
    StoredJob.setServerFields(of: &job, like: stored)
    // Otherwise running an unchanged file after a rolling restart would replace every allocation once more.
    job.copyRestartMarks(from: stored)
    try repeatUndoneSteps(of: &job)
    do {
      for line in try ImageCatalog.pinImages(of: &job, in: state) { warnings += (warnings.isEmpty ? "" : "\n") + line }
    } catch {
      throw JobRejection("cannot read the pushed images: \(RequestError(error).sentence)")
    }
    repeatReturningSteps(of: &job)
    return (job, stored, warnings)
  }

  /// Has a step run again if its release is submitted anew after another, which may have undone its work.
  private func repeatReturningSteps(of job: inout JobDefinition) {
    // A job that cannot be read is refused when it is drafted.
    guard let stored = state.job(job.key), !stored.specification.order.isEmpty, var next = try? Job(job) else { return }
    (next.createIndex, next.version) = (stored.createIndex, stored.version &+ 1)
    let allocations = state.allocations(of: job.key)
    let present = allocations.standing(for: stored)
    let returning = allocations.standing(for: next).filter { run in
      run.isStep && present.contains { $0.name == run.name && $0.id != run.id }
    }
    // A mark with the new version's own number would make that a restart.
    if !returning.isEmpty { job.markRestart(of: Set(returning.map(\.groupName)), as: stored.version) }
  }

  /// Has the steps run again if a restore has taken one of the job's volumes back to before their last run.
  private func repeatUndoneSteps(of job: inout JobDefinition) throws(JobRejection) {
    guard OwnTables.histories.hasRows(in: state), !GroupOrder(job.groups).isEmpty else { return }
    do {
      if let time = try BackupCatalog(state).lastUndoing(of: Job(job))?.stepsUndoneAt {
        job.repeatSteps(undoneAt: time)
      }
    } catch {
      throw JobRejection("cannot tell whether a restore has undone its steps: \(RequestError(error).sentence)")
    }
  }

  /// Rechecks the limits of a job that has changed since its admission.
  private func checkLimits(of job: JobDefinition) throws(JobRejection) {
    if let text = admission.exceededLimits(of: job).first { throw JobRejection(text, status: 400) }
  }

  /// Validates a posted job, and warns about keys that have no effect. If `isMerged`, a nomadd agent has already filled
  /// in inherited settings and sent those warnings along; for other callers they are computed here.
  private func canonicalizeAndValidate(
    _ posted: JobDefinition, of request: JobRegisterRequest
  ) throws(JobRejection) -> (JobDefinition, errors: [String], warnings: String) {
    try JobFieldLimits.check(posted)
    try JobBlockLimits.check(posted)
    let unused = request.isMerged ? request.unusedKeyWarnings : UnusedKeys(in: posted).warnings
    let (job, errors, warnings) = try canonicalizeAndValidate(posted, isMerged: request.isMerged, adding: unused)
    // A job that already has such an ID can be stopped only by registering it again.
    guard let problem = JobPath.problem(withID: job.id), state.job(job.key) == nil else {
      return (job, errors, warnings)
    }
    return (job, errors + ["\(problem); choose another ID"], warnings)
  }

  private func canonicalizeAndValidate(
    _ given: JobDefinition, isMerged: Bool, adding warnings: [String] = []
  ) throws(JobRejection) -> (JobDefinition, errors: [String], warnings: String) {
    var admission = admission
    admission.settings.omitsSidecars = hasNetwork && ConnectWithoutConsul.applies(to: given, in: state)
    var job = admission.admitted(given, isMerged: isMerged) {
      state.job(JobKey(namespace: given.namespace.isEmpty ? "default" : given.namespace, id: given.id))?.definition
    }
    // The HTTP API sets the region, but a direct RPC caller could name another, which would end up in workload
    // identities.
    job.region = admission.settings.region
    try submitter?.requirePermission(in: job.namespace)
    let patternErrors = Pattern.errors(
      in: Admission.regularExpressions(in: job), of: "a job", sizeMax: Pattern.sizePerJobMax)
    let validationContext = ValidationContext(
      hasNamespace: { [state] in state.hasNamespace(spelled: $0) },
      hasNodePool: { [state] in $0.isEmpty || state.nodePool($0) != nil }, zones: zones,
      regularExpressionError: { patternErrors[$0] })
    var validationResult = admission.validationResult(on: job, in: validationContext)
    validationResult.warnings += warnings + DataRisks.all(in: job).map(\.text)
    validationResult.warnings += DiscoveryWarnings.warnings(for: job, in: state)
    validationResult.warnings += AmbiguousNames.warnings(for: job, in: state)
    validationResult.warnings += SeparationService.warnings(for: job, by: submitter, hasNetwork: hasNetwork, in: state)
    var errors = validationResult.errors + PublicPorts.refusals(of: job) + JobAccess.problems(in: job)
    if admission.settings.omitsSidecars {
      errors += ConnectWithoutConsul.refusals(of: job)
      validationResult.warnings += ConnectWithoutConsul.warnings(for: job, isSeparated: state.separation.isClosed)
    }
    let separation = JobSeparation(of: job, by: submitter, hasNetwork: hasNetwork, in: state)
    validationResult.warnings += separation.warnings
    errors += separation.errors + GroupOrder.problems(in: job)
    errors += ScheduleRules.errors(in: job, zones: zones, areSupported: supportsSchedules)
    if hasServerWithoutOrder, !job.isStopped, !GroupOrder(job.groups).isEmpty {
      errors.append(
        "\(GroupOrder.afterKey) and \(GroupOrder.endsKey) need nomadd on every server, and one runs Nomad")
    }
    // The default identity is accepted by the API whatever its audience, and is recognised by this suffix of its `sub`
    // claim.
    var identities = job.groups.flatMap { $0.tasks }.flatMap { $0.identities }
    for group in job.groups { identities += group.allServices.compactMap { $0.identity } }
    for identity in identities where identity.name.hasSuffix(":default") {
      errors.append("the identity \(identity.name.quoted) would be mistaken for the default one; give it another name")
    }
    errors += state.namespace(job.key.namespace)?.capabilities?.allViolations(by: job) ?? []
    // A mesh or terminating gateway gets no task, so an error about a missing task would mislead.
    let hasGateway = job.groups.contains { $0.tasks.isEmpty && $0.services.contains { $0.has(\.connect) } }
    if errors.isEmpty || hasGateway, let text = RequiredFeature.refusal(of: job, in: state) { errors = [text] }
    return (job, errors, validationResult.warningText)
  }
}

extension String {
  /// These warnings, with a further line for each risk.
  fileprivate func adding(_ risks: [JobRisk]) -> String {
    ((isEmpty ? [] : [self]) + risks.map(\.text)).joined(separator: "\n")
  }
}
