import Base
import Wire
import Workload

/// The services of one allocation and their checks.
struct AllocationServices: Sendable {
  /// All services of the group and its tasks, with their variables interpolated.
  var defined: [ResolvedService] = []
  /// `defined` was made before the group had its network, so its addresses and ports are those of the host.
  var predatesNetwork = false
  /// Why the services cannot be registered.
  var failure: TaskFailure?
  /// Whether `defined` must be rebuilt from the job.
  var isStale = true
  /// The services whose tasks are running.
  var offered: [ResolvedService] = []
  var checks: [CheckRun] = []
  /// The histories of the checks that the client evaluates, by check ID. Stored with the allocation.
  var histories: NameMap<CheckHistory> = [:]
  /// The `number` of the most recently created `CheckRun`.
  var nextNumber = 0
  var consul = AllocationConsul()
  var ports = PortWatch()
  var readiness = ReadinessWatch()
  /// While true, a service is registered only after its checks have passed, since other allocations serve meanwhile.
  /// This period is called probation.
  var awaitsPassingChecks = true
  /// The checks that must pass again after a restart that a user has asked for, or that a new secret causes.
  var restartProbation: RestartProbation?
  /// How many more checks of its job may run on this node. Each holds a descriptor or a process.
  var freeCheckSlots = Int.max
  /// The client's `withdraw_failing_services`.
  var withdrawsNomadServices = false
  /// Set while the allocation goes on serving for the `promotionOverlap`.
  var overlapEndsAt: Instant?

  /// A promotion retags the canaries and stops the former allocations at once, and no message of the protocol tells one
  /// node that another has done its part. The former allocations therefore serve for this much longer.
  static let promotionOverlap = Interval.seconds(2)

  /// The limit on a group's services, and separately on its checks.
  static let countMax = 1024

  /// Tasks must stop even if no server confirms that their services are deregistered.
  static let deregistrationTimeout = Interval.seconds(2)

  /// The interval of a check that is keeping its service out of the catalog.
  static let probationInterval = Interval.milliseconds(500)

  /// The services that belong in the catalog now.
  var listed: [ResolvedService] {
    let offered = offered.filter {
      !awaitsPort($0) && !isWithdrawn($0) && !$0.checks.contains { isAwaitedAfterRestart($0.id) }
    }
    guard awaitsPassingChecks else { return offered }
    let awaited = Set(checks.lazy.filter { $0.check.countsForHealth && !$0.hasPassed }.map(\.check.id))
    return offered.filter { !$0.checks.contains { awaited.contains($0.id) } }
  }

  private func awaitsPort(_ service: ResolvedService) -> Bool {
    ports.awaited.contains(service.id) || (readiness.withholdsServices && !service.socketPorts.isEmpty)
  }

  /// A failing service with the Consul provider gets no traffic, as in Consul. With `provider = "nomad"` it stays
  /// listed unless the operator has chosen otherwise. A check that has never passed may simply be wrong, so it
  /// withdraws nothing.
  private func isWithdrawn(_ service: ResolvedService) -> Bool {
    (service.consul != nil || withdrawsNomadServices)
      && service.checks.contains { check in histories[check.id].map { $0.hasEverPassed && $0.failure != nil } ?? false }
  }

  /// The services to register in Consul. `isAwaited` is true while the allocation's health is being watched.
  func forConsul(isAwaited: Bool) -> [ConsulService] {
    var outcomes: [String: CheckOutcome] = [:]
    for run in checks where run.check.request.kind == .script { outcomes[run.check.id] = run.outcome }
    return offered.compactMap { service in
      // Consul itself keeps traffic from a service whose checks have not passed.
      if service.checks.isEmpty, awaitsPort(service), service.consul?.hasProxy != true { return nil }
      var result = service.consul
      result?.isWatched = isAwaited || service.checks.contains { $0.restartLimit > 0 || isAwaitedAfterRestart($0.id) }
      result?.lastRunNumber = nextNumber
      if let login = service.consul?.identity.flatMap({ consul.logins[$0] }) {
        result?.token = login.phase == .valid ? login.secret : nil
        result?.loginProblem = login.problem
      }
      for check in outcomes.isEmpty ? [] : service.checks {
        if let outcome = outcomes[check.id] { result?.setScriptResult(outcome, of: check) }
      }
      return result
    }
  }

  /// The IDs of the services that are not offered while other services of the allocation are.
  var pausedIDs: Set<String> {
    offered.isEmpty || offered.count == defined.count ? [] : Set(defined.map(\.id)).subtracting(offered.map(\.id))
  }

  /// The checks that the client runs have `nextCheckAt` instead.
  var deadline: Instant? {
    let due = earliest(earliest(consul.problemChangesAt, overlapEndsAt), consul.logins.deadline)
    return checks.reduce(due) { earliest($0, $1.isRunByClient ? nil : $1.nextAt) }
  }

  /// Why the allocation is not healthy.
  var problem: String? {
    if let registrationProblem { return registrationProblem }
    for run in checks where run.check.countsForHealth {
      if let problem = run.problem { return "\(run.check.name): \(problem)" }
    }
    return sidecarProblem?.text
  }

  /// Why the allocation cannot take over from another yet, even if the last result of every check is a success.
  var recoveryProblem: String? {
    checks.first { $0.check.countsForHealth && isRecovering($0) }.map { "\($0.check.name): \(Self.recoveryText)" }
  }

  /// Replaces `offered`, and creates the checks that are new or have changed.
  mutating func offer(_ offered: [ResolvedService], at now: Instant) {
    let usesConsulResult = consul.isUsed && offered.contains { $0.consul != nil }
    guard offered != self.offered || checks.contains(where: { $0.usesConsulResult != usesConsulResult }) else { return }
    self.offered = offered
    var former = Dictionary(checks.map { ($0.check.id, $0) }) { _, last in last }
    checks = []
    for check in offered.flatMap(\.checks) {
      if let run = former.removeValue(forKey: check.id), run.check == check,
        run.usesConsulResult == usesConsulResult
      {
        checks.append(run)
        continue
      }
      nextNumber += 1
      let isAwaited = awaitsPassingChecks || restartProbation?.checks.contains(check.id) == true
      let mayRecover = histories[check.id]?.expectsRecovery(at: now) == true
      let isUrgent = ((isAwaited || mayRecover) && check.restartLimit == 0) || check.request.kind == .script
      let delay = isUrgent ? Self.probationInterval : check.interval / 2
      var run = CheckRun(
        check: check, number: nextNumber, usesConsulResult: usesConsulResult, graceEndsAt: now + check.grace)
      if run.isRunByClient { run.nextAt = now + delay }
      checks.append(run)
    }
  }

  /// Group checks outlive their tasks, and each task that starts needs a new grace period. Those that fail run soon.
  mutating func renewGrace(at now: Instant) {
    for (index, run) in checks.enumerated() where run.check.task.isEmpty {
      checks[index].graceEndsAt = now + run.check.grace
      checks[index].failures = 0
      guard run.isRunByClient, run.check.restartLimit == 0, histories[run.check.id]?.failure != nil else { continue }
      checks[index].nextAt = run.nextAt.map { min($0, now + Self.probationInterval) }
    }
  }

  static let recoveryText = "it has not passed for long enough"

  /// Whether a failure still keeps the check's service out of DNS, or its last success predates a restart.
  func isRecovering(_ run: CheckRun) -> Bool {
    guard run.usesConsulResult else { return run.awaitedTask != nil || histories[run.check.id]?.failure != nil }
    return consul.problemChangesAt != nil && consul.criticalChecks.contains { $0.serviceID == run.check.serviceID }
  }
}

extension AllocationMachine {
  /// If an update is invalid, the previous services stay.
  mutating func defineServices(_ host: TaskHost) {
    guard services.isStale, mayWork() else { return }
    services.isStale = false
    services.failure = nil
    var defined = NameMap<ResolvedService>()
    var scopes: [String: ResolvedService.Scope] = [:]
    var counts = (services: 0, checks: 0)
    let meter = WorkMeter(limit: 2 * WorkMeter.stepLimit)
    defer { remainingBudget -= meter.spent + group.byteCount / 4 }
    do throws(TaskFailure) {
      // Nil stands for the group's own services.
      for index in [nil] + tasks.indices.map(Optional.some) {
        let task = index.map { tasks[$0].task }
        for block in task?.services ?? group.services {
          counts = (counts.services + 1, counts.checks + block.checks.count)
          guard max(counts.services, counts.checks) <= AllocationServices.countMax else {
            throw TaskFailure(
              .validation, "a group can have at most \(AllocationServices.countMax) services, and as many checks")
          }
          // A group service is prepared with the task that it names, or else the first task.
          let name = block.task
          guard let position = index ?? tasks.firstIndex(where: { $0.task.name == name }) ?? tasks.indices.first
          else { continue }
          let scriptTasks = Set(block.checks.filter { $0.type == "script" }.map { $0.task })
          let others = scriptTasks.isEmpty ? [] : tasks.filter { scriptTasks.contains($0.task.name) }
          for run in [tasks[position]] + others where scopes[run.task.name] == nil {
            let preparation = try TaskPreparation(self, run.task, host, meter)
            scopes[run.task.name] = (preparation, try preparation.variables(with: run.rendered))
          }
          guard let scope = scopes[tasks[position].task.name] else { continue }
          let service = try ResolvedService(
            block, of: task?.name ?? "", scope.preparation, variables: scope.variables, scopes: scopes, others: defined)
          try meter.check()
          defined[service.id] = service
        }
      }
      services.defined = defined.values
      services.predatesNetwork = ownNetwork != nil && network.group == nil
      pruneCheckHistories()
    } catch {
      services.failure = error
      // Services from before the network have the host's addresses, and would be offered once a task runs.
      if services.predatesNetwork { services.defined = [] }
    }
  }

  /// Updates `offered` to the services whose tasks run, creates their checks, and starts the checks that are due.
  mutating func offerServices(at now: Instant, into out: inout [TaskDirective]) {
    if services.awaitsPassingChecks { services.awaitsPassingChecks = needsProbation(at: now) }
    if let probation = services.restartProbation, now >= probation.endsAt { services.restartProbation = nil }
    let offered = services.defined.filter { service in
      isOffering(service.owner.task) && !tasks.contains { $0.task.name == service.awaitedTask && $0.isBeforeFirstStart }
    }
    services.offer(offered, at: now)
    let ports = services.ports.advanced(in: self, at: now, into: &out)
    if ports.awaited != services.ports.awaited { isChanged = true }
    services.ports = ports
    // The longest overdue check starts first, in case the job's limit does not allow all of them.
    let due = services.checks.indices.filter { services.checks[$0].isRunByClient }.compactMap { index in
      services.checks[index].nextAt.flatMap { $0 <= now ? (since: $0, index: index) : nil }
    }
    for (_, index) in due.sorted(by: { $0 < $1 }) {
      guard services.freeCheckSlots > 0, mayWork() else { break }
      let run = services.checks[index]
      services.freeCheckSlots -= 1
      remainingBudget -= run.check.request.kind == .script ? WorkMeter.processCost : WorkMeter.connectionCost
      // Each run encodes the path and copies the body anew.
      remainingBudget -= 16 * run.check.request.path.utf8.count + run.check.request.body.utf8.count
      services.checks[index].nextAt = nil
      out.append(.check(TaskID(allocation: id, task: run.check.scriptTask), number: run.number, run.check.request))
    }
  }

  /// Whether services must pass their checks before they are listed. An update's allocations wait indefinitely, and one
  /// that is migrated, rescheduled or added waits until its health is decided. Members of a cluster that look each
  /// other up wait only while they start, because they may have to find each other before any of them passes.
  private func needsProbation(at now: Instant) -> Bool {
    guard allocation.health?.isHealthy != true, !allocation.isListedAtOnce(in: group, of: job) else { return false }
    if isSuccessor, allocation.deploymentID != nil { return true }
    guard joinsOthers, health != nil else { return false }
    if serviceNamesInTemplates.isDisjoint(with: services.defined.map(\.name)) { return true }
    return tasks.contains(where: \.isBeforeFirstStart) || services.histories.values.contains { $0.isInGrace(at: now) }
  }

  private var isSuccessor: Bool { allocation.previousAllocation != nil || allocation.health?.isCanary == true }

  /// Whether the allocation follows another, or may have been added by scaling up a job that was already running.
  var joinsOthers: Bool { isSuccessor || (job.version > 0 && allocation.index ?? 0 > 0) }

  var serviceNamesInTemplates: Set<String> { Set(templates.values.flatMap(\.queries).compactMap(\.serviceName)) }

  /// Whether the task's services should be registered now. An empty name matches no task, and stands for the group.
  private func isOffering(_ task: String) -> Bool {
    guard let run = tasks.first(where: { $0.task.name == task }) else {
      // Without the group's network, checks and callers would reach whatever listens on the host.
      let lacksNetwork = services.predatesNetwork || network.failure != nil
      if lacksNetwork, !tasks.contains(where: { $0.state.state == .running }) { return false }
      // A task's `shutdown_delay` is the time for the group's services to drain too.
      let isDraining = tasks.contains { $0.isRestartWanted && $0.task.shutdownDelay > .zero }
      return ending == nil && groupRestart == .none && !isDraining
        && tasks.contains { $0.kind != .poststop && $0.phase != .waiting && !$0.isDead }
    }
    return run.state.state == .running && run.stop == nil && (ending == nil || run.kind == .poststop)
  }

  /// Whether a stop has to wait for the `promotionOverlap`. A client cannot tell a promotion from another stop, so this
  /// holds for every serving allocation of a group whose canaries have tags of their own.
  mutating func awaitsPromotedCanaries(at now: Instant) -> Bool {
    let endsAt = services.overlapEndsAt ?? now + AllocationServices.promotionOverlap
    services.overlapEndsAt = nil
    guard allocation.desiredStatus == .stop, ending == nil, now < endsAt, !skipsDelays,
      allocation.health?.isCanary != true, !services.offered.isEmpty,
      tasks.allSatisfy({ $0.kind != .main || $0.phase == .running })
    else { return false }
    let blocks = Array(group.services) + tasks.flatMap { Array($0.task.services) }
    guard blocks.contains(where: { !$0.canaryTags.isEmpty }) else { return false }
    services.overlapEndsAt = endsAt
    return true
  }

  /// Delays stopping until the services are deregistered; `shutdown_delay` counts from then.
  mutating func awaitDeregistration(_ context: Context, at now: Instant) {
    guard var ending, !ending.isDeregistered else { return }
    let since = ending.deregisteringSince ?? now
    let isListed = context.isInCatalog || services.consul.statuses.values.contains(where: \.isRegistered)
    if isListed, now < since + AllocationServices.deregistrationTimeout {
      ending.deregisteringSince = since
    } else {
      ending.isDeregistered = true
      ending.startsAt += now - since
      // Callers of a Compose service whose only instance stops first have no other to turn to.
      let stopsFirst: Bool = group.releaseRules != nil && group.count == 1 && group.update?.canary ?? 0 == 0
      if ending.deregisteringSince.take() != nil, !stopsFirst {
        ending.startsAt = max(ending.startsAt, now + rules.shutdownDelayMin)
      }
    }
    self.ending = ending
  }

  // MARK: Checks

  /// When the next check is due to start, provided that its job is below the limit on running checks.
  var nextCheckAt: Instant? {
    let probe = earliest(services.ports.deadline, services.readiness.deadline)
    return hasEnded ? nil : services.checks.reduce(probe) { earliest($0, $1.isRunByClient ? $1.nextAt : nil) }
  }

  mutating func finishCheck(_ number: Int, _ outcome: CheckOutcome, at now: Moment) {
    guard let index = services.checks.firstIndex(where: { $0.number == number }) else { return }
    var run = services.checks[index]
    run.outcome = outcome
    run.finishedAt = now.wall
    recordResult(of: run, at: now)
    if run.problem == nil, services.histories[run.check.id]?.failure == nil {
      run.hasPassed = true
      if let task = run.awaitedTask, !tasks.isBetweenRuns(task) { run.awaitedTask = nil }
    }
    let isFailure = outcome.problem != nil && (run.check.restartsOnWarnings || !outcome.isWarning)
    run.count(isFailure: isFailure, at: now.instant)
    // A check that a deployment or a restart waits for runs more often, unless it has `check_restart`, whose limit it
    // would reach sooner. So does a script at a job's first start, because Compose's `depends_on` waits for its result.
    let isOnProbation = services.awaitsPassingChecks || run.check.request.kind == .script
    let isAwaited = isOnProbation && health != nil || services.isAwaitedAfterRestart(run.check.id)
    let blocksRestart = run.awaitedTask != nil && services.restartProbation?.checks.contains(run.check.id) == true
    let mayRecover = services.histories[run.check.id]?.expectsRecovery(at: now.instant) == true
    let isUrgent = ((isAwaited && !run.hasPassed) || blocksRestart || mayRecover) && run.check.restartLimit == 0
    run.nextAt = now.instant + (isUrgent ? AllocationServices.probationInterval : run.check.interval)
    services.checks[index] = run
  }

  /// The latest result of each check, by check ID. A service without checks has a pending one until its port is open.
  func checkResults(at now: WallTime) -> NameMap<CheckResult> {
    var results = services.checks.map { (name: $0.check.id, value: CheckResult($0, group: allocation.name, at: now)) }
    for service in services.awaitingPorts where service.checks.isEmpty {
      results.append((service.id, CheckResult(awaitingPortOf: service, group: allocation.name, at: now)))
    }
    return NameMap(results)
  }

  /// Applies `check_restart`. Unlike other requested restarts, these count as failures.
  mutating func restartUnhealthy(at now: Moment, into out: inout [TaskDirective]) {
    for (position, run) in services.checks.enumerated() {
      let check = run.check
      guard check.restartLimit > 0, run.failures >= check.restartLimit else { continue }
      services.checks[position].failures = 0
      if check.task.isEmpty, !tasks.hasTaskToProbe(check) { continue }
      if check.task.isEmpty { groupRestart.raise(to: .runningTasks) }
      let reason = TaskEvent.restartReason(forCheck: check.name)
      for index in tasks.indices where check.task.isEmpty || check.task == tasks[index].task.name {
        if restart(tasks[index].task.name, reason: reason, at: now, into: &out) { tasks[index].isUnhealthy = true }
      }
    }
  }

  /// Sends a restart's stop signal once the task's services have had time to deregister.
  mutating func continueRestarts(at now: Instant, into out: inout [TaskDirective]) {
    for index in tasks.indices where tasks[index].isRestartWanted {
      if case .delayed(let until) = tasks[index].stop, now >= until { sendStop(index, into: &out) }
    }
  }
}

extension Allocation {
  /// Whether it is found before its checks pass, as at the job's first start, because the checks of several groups may
  /// need each other. That costs no request if nothing serves in its place, or if callers prefer all others to it.
  fileprivate func isListedAtOnce(in group: JobGroup, of job: Job) -> Bool {
    if isOnStandby { return true }
    guard group.count == 1, job.type == .service, health?.isCanary != true else { return false }
    func names(_ group: JobGroup) -> [String] { (group.services + group.tasks.flatMap(\.services)).map { $0.name } }
    let own = Set(names(group))
    return group.releaseRules != nil
      || job.groups.allSatisfy { $0.name == group.name || own.isDisjoint(with: names($0)) }
  }
}

extension [TaskRun] {
  /// Whether a group check has a running task to probe. It is bound to fail while only prestart tasks run, or while its
  /// service's task waits to start. If the service names no task, that may be any main task.
  fileprivate func hasTaskToProbe(_ check: ServiceCheck) -> Bool {
    let named = filter { $0.task.name == check.servingTask && $0.kind != .poststop }
    let main = filter { $0.kind == .main }
    return main.contains { $0.phase == .running }
      && (named.isEmpty ? main : named).allSatisfy { $0.phase == .running || $0.isDead }
  }
}
