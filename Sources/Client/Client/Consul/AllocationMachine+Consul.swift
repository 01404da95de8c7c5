import Base
import Wire
import Workload

/// What an allocation knows about Consul.
struct AllocationConsul: Sendable {
  /// Whether Consul checks the allocation's services and answers its template queries. Stored, so that this does not
  /// change if the agent restarts while Consul is unavailable.
  var isUsed = false
  /// Whether Consul has been fingerprinted, so that services can interpolate its node attributes.
  var hasConsulAttributes = false
  var logins = ConsulLogins()
  /// Keyed by service ID.
  var statuses: [String: ConsulStatus] = [:]
  /// The problem with the allocation's services in Consul, as reported to the servers.
  var syncProblem: String?
  /// The checks that were critical when `syncProblem` last changed.
  var criticalChecks: [FailingCheck] = []
  /// When a change of `syncProblem` is reported, unless it is undone first.
  var problemChangesAt: Instant?

  /// How long a change must last to be reported, so that a flapping check or a Consul restart causes no report.
  static let reportDelay = Interval.seconds(5)

  /// Nil until Consul has reported on this revision of the service.
  func state(of service: ResolvedService) -> ConsulStatus.State? {
    statuses[service.id].flatMap { $0.revision == service.consul?.revision ? $0.state : nil }
  }
}

extension AllocationServices {
  /// The services of running tasks whose health Consul decides.
  private var inConsul: [ResolvedService] { consul.isUsed ? offered.filter { $0.consul != nil } : [] }

  /// The first service that Consul has refused.
  var refusal: (service: ResolvedService, text: String, isFinal: Bool)? {
    for service in inConsul {
      guard case .refused(let message, let isFinal) = consul.state(of: service) else { continue }
      return (service, "Consul has refused the service \(service.name.quoted): \(message)", isFinal)
    }
    return nil
  }

  /// The first service that gets no traffic because of an external setting in Consul, such as maintenance mode.
  var exclusion: (service: ResolvedService, text: String)? {
    for service in inConsul where consul.state(of: service) != nil {
      if let found = consul.statuses[service.id]?.exclusion { return (service, found.text(service: service.name)) }
    }
    return nil
  }

  /// The first service whose sidecar Consul cannot reach.
  var sidecarProblem: (service: ResolvedService, text: String)? {
    inConsul.first { consul.state(of: $0) != nil && consul.statuses[$0.id]?.isSidecarDown == true }.map {
      ($0, "Consul cannot connect to the sidecar of the service \($0.name.quoted)")
    }
  }

  /// Whether Consul is unavailable or has not reported yet, in which case the allocation may still be serving.
  var awaitsConsul: Bool { registrationProblem != nil && refusal == nil }

  /// Why Consul does not list all services yet, whatever their checks say.
  var registrationProblem: String? {
    if let refusal { return refusal.text }
    for service in inConsul {
      switch consul.state(of: service) {
      case .refused: continue
      case .registered:
        guard let finding = consul.statuses[service.id]?.catalog else { return "Consul's catalog has not answered yet" }
        if let problem = finding.problem(service: service.name) { return problem }
      case .unavailable(let reason): return "Consul is not available: \(reason)"
      case nil: return "Consul does not list the service \(service.name.quoted) yet"
      }
    }
    return nil
  }

  /// What keeps Consul from sending traffic to the allocation, and the service that it concerns. While the allocation
  /// `isStarting`, failing checks are expected, and are left to the deployment's health watch.
  fileprivate func currentProblem(isStarting: Bool) -> (service: ResolvedService, text: String)? {
    if let refusal { return (refusal.service, refusal.text) }
    for service in inConsul {
      if case .unavailable = consul.state(of: service) { return (service, "Consul is not available on its node") }
    }
    for run in checks where !isStarting && run.check.countsForHealth && run.consulResult?.status == "critical" {
      guard run.consulResult?.isPending == false, let service = inConsul.first(where: { $0.checks.contains(run.check) })
      else { continue }
      let isUnnamed = run.check.name == "service: \"\(service.name)\" check"
      let check = isUnnamed ? "the check" : "the check \(run.check.name.quoted)"
      return (service, "Consul finds \(check) of the service \(service.name.quoted) critical")
    }
    for service in inConsul where consul.state(of: service) != nil {
      if let text = consul.statuses[service.id]?.catalog?.problem(service: service.name) { return (service, text) }
    }
    return exclusion ?? (isStarting ? nil : sidecarProblem)
  }

  /// Passes Consul's results on to the checks. It goes by `defined`, because an update may just have changed a service,
  /// and the results of its old revision must not make the allocation healthy.
  mutating func takeConsulResults(at now: Moment) {
    guard consul.isUsed else { return }
    var results: [String: ConsulCheck] = [:]
    for service in defined {
      guard case .registered(let listed) = consul.state(of: service) else { continue }
      for (id, check) in listed { results[ConsulService.baseID(ofCheck: id)] = check }
    }
    for (index, run) in checks.enumerated() where run.usesConsulResult {
      // Check runs are numbered in order. A status from before this run began is about the task's previous run.
      let isCurrent = run.number <= consul.statuses[run.check.serviceID]?.lastRunNumber ?? 0
      checks[index].take(isCurrent ? results[ConsulService.checkPrefix + run.check.id] : nil, at: now)
    }
  }

  /// Whether Consul has reported on every service and check, so that the absence of a problem means healthy.
  fileprivate var hasAllConsulResults: Bool {
    registrationProblem == nil && checks.allSatisfy { !$0.usesConsulResult || $0.consulResult?.isPending == false }
  }
}

/// For a service that is registered in Consul, Consul runs the checks, and only its results count.
extension AllocationMachine {
  /// Decides between Consul's catalog and the native one. Call it before services and templates are advanced.
  mutating func chooseCatalog(_ host: TaskHost) {
    let hasConsulAttributes = host.attributes[ConsulMachine.datacenterAttribute] != nil
    if hasConsulAttributes != services.consul.hasConsulAttributes { services.isStale = true }
    services.consul.hasConsulAttributes = hasConsulAttributes
    let settings = host.rules.consul
    // Consul is used if the operator has configured it, if it was detected, or if this allocation has used it before.
    let isUsed = settings.isEnabled && (settings.isConfigured || hasConsulAttributes || services.consul.isUsed)
    guard isUsed != services.consul.isUsed else { return }
    services.consul.isUsed = isUsed
    if !services.isStale { pruneCheckHistories() }
    isChanged = true
    // Setting `changed` to nil re-evaluates all templates, because their service queries now go to the other catalog.
    for name in templates.names { templates[name]?.changed = nil }
  }

  /// Tells the servers what keeps Consul from sending traffic to the allocation, once that has lasted.
  mutating func reportConsulProblem(at now: Moment) {
    guard services.consul.isUsed else { return }
    let found = services.currentProblem(isStarting: health != nil)
    let text = found.map { redactedForAllTasks($0.text) }
    guard text != services.consul.syncProblem, text != nil || services.hasAllConsulResults else {
      services.consul.problemChangesAt = nil
      return
    }
    let due = services.consul.problemChangesAt ?? now.instant + AllocationConsul.reportDelay
    services.consul.problemChangesAt = due
    guard now.instant >= due || services.refusal != nil else { return }
    services.consul.problemChangesAt = nil
    services.consul.syncProblem = text
    let critical = services.checks.filter { text != nil && $0.check.countsForHealth && $0.isCriticalInConsul }
    services.consul.criticalChecks = critical.prefix(FailingCheck.countMax).map { run in
      var failure = describe(run.check, problem: "Consul says critical")
      failure.since = now.wall
      return failure
    }
    isChanged = true
    guard !services.offered.isEmpty else { return }
    addServiceEvent(text ?? "Consul lists the services, and none is critical", of: found?.service, at: now)
  }

  /// Adds a task event about service keys that have no effect because this node has no Consul. Call it when a task
  /// first starts.
  mutating func recordUnusedConsulKeys(of index: Int, at now: Moment) {
    guard !services.consul.isUsed, tasks[index].state.restarts == 0 else { return }
    let blocks = tasks[index].task.services + (index == firstMainTask ? group.services : [])
    let consulKeys = Set(blocks.filter { $0.provider != "nomad" }.flatMap(\.consulOnlyKeys))
    // The native catalog keeps these two.
    let keys = consulKeys.subtracting(["meta", "canary_meta"]).sorted()
    guard !keys.isEmpty else { return }
    let text = "This node has no Consul, so these keys of its services have no effect: \(keys.joined(separator: ", "))"
    tasks[index].addEvent(TaskEventType.consul, text, ["message": text], at: now)
  }

  /// Removes the secrets of all tasks. Consul's errors quote the rejected value, which may contain a secret.
  func redactedForAllTasks(_ text: String) -> String { tasks.reduce(text) { $1.redacted($0) } }

  /// The task that gets the events about group services.
  private var firstMainTask: Int? { tasks.firstIndex { $0.kind == .main && !$0.isDead } }

  private mutating func addServiceEvent(_ text: String, of service: ResolvedService?, at now: Moment) {
    let owner = (service ?? services.offered.first)?.owner.task
    guard let index = tasks.firstIndex(where: { $0.task.name == owner }) ?? firstMainTask,
      // A restarted agent finds the same problem again.
      tasks[index].state.decodedEvents().last?.message != text
    else { return }
    tasks[index].addEvent(TaskEventType.consul, text, ["message": text], at: now)
  }
}

extension CheckRun {
  fileprivate var isCriticalInConsul: Bool { consulResult?.status == "critical" && consulResult?.isPending == false }

  /// Records Consul's current result, which is nil if there is none.
  ///
  /// Consul does not report when it probes. For `check_restart`, a failing status therefore counts as one more failure
  /// for each interval that it lasts. The first repetition waits until Consul's next probe must have been seen.
  fileprivate mutating func take(_ fresh: ConsulCheck?, at now: Moment) {
    let isChange = fresh?.status != consulResult?.status || fresh?.isPending != consulResult?.isPending
    consulResult = fresh
    if fresh != nil, problem == nil { hasPassed = true }
    guard !isRunByClient else { return }
    if isChange { finishedAt = now.wall }
    guard let fresh, !fresh.isPending, fresh.status != "passing", check.restartLimit > 0 else {
      failures = 0
      nextAt = nil
      return
    }
    guard isChange || nextAt.map({ $0 <= now.instant }) == true else { return }
    count(isFailure: check.restartsOnWarnings || fresh.status != "warning", at: now.instant)
    nextAt = now.instant + check.interval + (isChange ? ConsulMachine.watchInterval * 1.5 : .zero)
  }
}
