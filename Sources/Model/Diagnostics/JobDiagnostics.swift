import Base
import Wire
import Workload

/// Derives the diagnostics of one job. Each problem is reported once, at its cause: if a crashing task holds up a
/// deployment, only the crash is reported. An "instance" is an allocation, and a "run" is a child of a periodic or
/// parameterized job.
struct JobDiagnostics {
  let observed: JobObservations
  let nodes: NodeDirectory

  private var now: ScanClock { observed.now }
  private var job: JobOutline { observed.job }

  var all: [Diagnostic] {
    guard !job.isStopped else { return [] }
    if job.isParent { return [failedRuns, waitingRun ?? overdueRun].compactMap { $0 } }
    var causes = unplaced + observed.groups.flatMap(taskProblems) + observed.groups.compactMap(notServing)
    causes += observed.groups.compactMap(disconnectedInstances)
    let deployments = DeploymentDiagnostics(observed: observed, now: now)
    if let failure = deployments.failure(besides: causes) {
      // The deployment's diagnostic already describes a failing allocation, so those that repeat it are dropped.
      if !failure.allocationID.isEmpty, !observed.hasFailedAfterHealthy {
        causes.removeAll {
          [.crashing, .serviceUnhealthy, .checksFailing].contains($0.kind) && $0.deploymentID == failure.deploymentID
        }
      }
      causes.append(failure)
    }
    if causes.isEmpty, let systemJobWithoutInstances { causes = [systemJobWithoutInstances] }
    let warnings = observed.groups.flatMap {
      [memoryKill(in: $0), changedVolume(of: $0), unkeptFolder(of: $0), incompleteTemplate(in: $0)]
    }
    causes += (warnings + [deployments.waitingDiagnostic(isExplained: !causes.isEmpty)]).compactMap { $0 }
    let ofRuns: [Diagnostic] = ScheduleDiagnostics.all(of: observed, nodes: nodes)
    guard !causes.isEmpty else { return ofRuns }
    let emptyGroups = job.details?.job.groups.filter { $0.count == 0 && $0.schedule == nil }.map { $0.name } ?? []
    let told: [Diagnostic] = SiteOutage(observed: observed, nodes: nodes).telling(causes)
    return told.map { naming(emptyGroups: emptyGroups, in: $0) } + ofRuns
  }

  /// A count of zero is no problem by itself, but the failing instances may depend on that group.
  private func naming(emptyGroups names: [String], in diagnostic: Diagnostic) -> Diagnostic {
    let kinds: [Diagnostic.Kind] = [
      .crashing, .stalled, .serviceUnhealthy, .checksFailing, .templateIncomplete, .deploymentFailed, .deploymentStuck,
      .deploymentWaiting,
    ]
    guard kinds.contains(diagnostic.kind), !names.isEmpty else { return diagnostic }
    let noun = job.isCompose ? "Service" : "Group"
    let subject = names.count == 1 ? "\(noun) \(listed(names)) is" : "\(noun)s \(listed(names)) are"
    var extended = diagnostic
    extended.cause = sentences(diagnostic.cause, "\(subject) scaled to zero.")
    return extended
  }

  // MARK: Placement

  private var unplaced: [Diagnostic] {
    guard let (evaluation, groups) = observed.unplaced else { return [] }
    let byName = Dictionary(observed.groups.map { ($0.name, $0) }) { first, _ in first }
    let isSkipped = !job.parentID.isEmpty && !observed.awaitsPlacement
    let outlook = isSkipped ? "This run does not wait for such a host." : "It is placed as soon as it fits."
    return groups.map { name, metric in
      let group = byName[name]
      let missing = metric.unplacedCount(of: job.type)
      let wanted = max(missing, group?.count ?? (group?.live ?? 0) + missing)
      let summary = summary(missing, of: wanted, in: name, areAdded: group?.live ?? 0 >= wanted)
      var diagnostic = observed.diagnostic(.unplaced, group?.running ?? 0 > 0 ? .warning : .error, summary)
      diagnostic.group = name
      diagnostic.since = evaluation.createTime.unixMilliseconds
      diagnostic.cause = (metric.cause.isEmpty ? Self.cause(from: metric) : metric.cause).asSentence
      guard !metric.awaitsVolume else { return pause(of: name, instead: diagnostic) }
      diagnostic.remedy = remedy(forOversized: name, metric) ?? sentences(remedy(for: metric), outlook)
      diagnostic.actions = [diagnostic.edit]
      if let node = nodes.unavailable(named: metric.unavailableNode) { _ = suggestReactivation(node, in: &diagnostic) }
      setVolumeCause(in: &diagnostic, use: group?.volumeUse)
      return diagnostic
    }
  }

  /// The scheduler records no failure for a system job that has lost its last node, or whose instance was stopped.
  private var systemJobWithoutInstances: Diagnostic? {
    guard let since = observed.withoutInstancesSince else { return nil }
    var diagnostic = observed.diagnostic(.unplaced, .error, "It runs on no host.")
    diagnostic.since = since.unixMilliseconds
    diagnostic.cause = "No eligible host matches the job, or its instances were stopped manually."
    diagnostic.remedy = "Retry to place the job, or to see why no host matches."
    let retry = Diagnostic.Action(.reschedule, "Retry", diagnostic.command("job eval -force-reschedule", job.key.id))
    diagnostic.actions = [retry, diagnostic.edit]
    return diagnostic
  }

  /// `areAdded`: the group has all its instances, and these are canaries or replacements.
  private func summary(_ missing: Int, of wanted: Int, in group: String, areAdded: Bool) -> String {
    let ofGroup = observed.groups.count > 1 ? " of \(job.groupNoun) \(group)" : ""
    if job.type.runsEverywhere {
      let subject = ofGroup.isEmpty ? "It" : "Group \(group)"
      return subject
        + (missing < wanted ? " cannot be placed on \(missing) of \(wanted) hosts." : " cannot be placed on any host.")
    }
    if areAdded { return "\(counted(missing, "new instance"))\(ofGroup) cannot be placed." }
    if missing < wanted { return "\(missing) of \(wanted) instances\(ofGroup) cannot be placed." }
    return wanted == 1
      ? "The instance\(ofGroup) cannot be placed." : "None of the \(wanted) instances\(ofGroup) can be placed."
  }

  /// The fallback for a failure recorded by Nomad's scheduler, which gives counts of nodes but no `cause`.
  private static func cause(from metric: PlacementMetric) -> String {
    guard metric.nodesEvaluated > 0 else { return "no host of its datacenters and node pool is ready" }
    let exhausted = metric.dimensionExhausted.map { "\($0.name) is exhausted on \(counted($0.value, "host"))" }
    let filtered = metric.constraintFiltered.map { "\"\($0.name)\" rules out \(counted($0.value, "host"))" }
    return (exhausted + filtered).joined(separator: "; ")
  }

  /// Stopping other jobs does not help a group that is larger than every node.
  private func remedy(forOversized name: String, _ metric: PlacementMetric) -> String? {
    guard !metric.dimensionExhausted.isEmpty, let largest = nodes.largest,
      let tasks = job.details?.job.specification.group(name)?.tasks.filter({ !$0.has(\.lifecycle) })
    else { return nil }
    let memory = tasks.reduce(Int64(0)) { $0 &+ Int64($1.resources.memoryMB) }
    let cpu = tasks.reduce(Int64(0)) { $0 &+ Int64($1.resources.cpu) }
    guard memory > largest.memoryMB || cpu > largest.cpu else { return nil }
    let limit = memory > largest.memoryMB ? "\(largest.memoryMB) MB of memory" : "\(largest.cpu) MHz"
    let resource = [memory > largest.memoryMB ? "memory" : "cpu"]
    return "No host has more than \(limit), even when it is empty. \(askForLess(of: resource)), or add a larger host."
  }

  /// A Compose application has keys of its own for what a service reserves.
  private func askForLess(of resources: [String]) -> String {
    let keys = resources.compactMap { ["memory": "mem_reservation", "cpu": "cpus"][$0] }
    return job.isCompose && !keys.isEmpty
      ? "Set a lower \(listed(keys)) in the Compose file" : "Ask for less \(listed(resources))"
  }

  private func remedy(for metric: PlacementMetric) -> String {
    let exhausted = metric.dimensionExhausted.names
    let amounts = ["memory", "cpu", "disk", "cores"].filter(exhausted.contains)
    return if !amounts.isEmpty {
      "\(askForLess(of: amounts)), stop other jobs, or add a host."
    } else if metric.lacksPorts {
      job.isCompose
        ? "Change ports or lower deploy.replicas in the Compose file, or add a host."
        : "Use another port or a dynamic one, lower the count, or add a host."
    } else if metric.lacksDevices {
      "A device serves one task at a time. Stop the job that holds it, do without canaries, or add a device."
    } else if metric.nodesEvaluated == 0 {
      "Bring up a host that is eligible for the job, or change the job's datacenters or node pool."
    } else {
      "Change what the job asks for, or provide a host that has it."
    }
  }

  // MARK: Tasks

  private func taskProblems(of group: JobObservations.Group) -> [Diagnostic] {
    var found = group.taskProblems
    if let unreplacedFailures = group.unreplacedFailures {
      for taskProblem in TaskProblem.all(in: unreplacedFailures.newest, at: now) {
        let live = found[taskProblem.task].flatMap { $0.newest.isWaiting ? nil : $0 }
        found[taskProblem.task] = (live?.newest ?? taskProblem, (live?.count ?? 0) + unreplacedFailures.count)
      }
    } else if found.isEmpty, let blockingAllocation = observed.blockingAllocation,
      blockingAllocation.groupName == group.name, isDeploying(blockingAllocation),
      blockingAllocation.clientStatus == .failed, blockingAllocation.nextAllocation == nil
    {
      // A failed canary does not show up in `unreplacedFailures`, because the group still has its full count.
      for taskProblem in TaskProblem.all(in: blockingAllocation, at: now) { found[taskProblem.task] = (taskProblem, 1) }
    } else if found.isEmpty, group.starting > 0, let replaced = group.replaced,
      now - replaced.modifyTime < TaskProblem.probation
    {
      // The diagnostic must not vanish for the moment between one allocation's failure and that of the next.
      for taskProblem in TaskProblem.all(in: replaced, at: now) { found[taskProblem.task] = (taskProblem, 1) }
    }
    return found.values.map { diagnostic(on: $0.newest, count: $0.count, in: group) }
  }

  private func isDeploying(_ allocation: Allocation) -> Bool {
    observed.deployment.map { !$0.status.isFinal && $0.id == allocation.deploymentID } ?? false
  }

  private func diagnostic(on taskProblem: TaskProblem, count: Int, in group: JobObservations.Group) -> Diagnostic {
    var isMild = taskProblem.isWaiting || group.running > 0
    // A task that has failed once and is running again gets only a warning.
    if case .probation = taskProblem.phase, taskProblem.restarts == 1 { isMild = true }
    var diagnostic = observed.diagnostic(
      taskProblem.isWaiting ? .stalled : .crashing, isMild ? .warning : .error, taskProblem.summary)
    taskProblem.attach(to: &diagnostic)
    // Waiting does not help against a cause that is known.
    if taskProblem.isSlowStart, isDeploying(taskProblem.allocation), !taskProblem.allocation.hasMissedDeadline(at: now),
      unhealthyDriver(behind: taskProblem) == nil, missingVolume(of: taskProblem.allocation) == nil
    {
      diagnostic.severity = .notice
    }
    diagnostic.deploymentID = taskProblem.allocation.deploymentID?.description ?? ""
    diagnostic.since = taskProblem.since.unixMilliseconds
    diagnostic.remedy = taskProblem.remedy(in: job)
    let all = max(count, group.count ?? group.live + (group.unreplacedFailures?.count ?? 0))
    var extent = count == all ? "All \(all) instances are affected." : "This affects \(count) of \(all) instances."
    if all == 1 { extent = "" }
    let stable = isDeploying(taskProblem.allocation) ? job.details?.stableVersion : nil
    if stable != nil {
      let version = observed.version
      let isCanary = taskProblem.allocation.health?.isCanary == true
      extent =
        isCanary ? "It is a canary of version \(version)." : sentences("This began with version \(version).", extent)
    }
    diagnostic.cause = sentences(taskProblem.detail, history(of: taskProblem), extent)
    if let driver = unhealthyDriver(behind: taskProblem) {
      // The driver is the real cause, so the history of restarts is left out.
      diagnostic.cause = sentences("The driver \(driver) is not healthy on that host.", extent)
      diagnostic.remedy = NodeObservations.remedy(forDriver: driver)
    }
    if let volume = missingVolume(of: taskProblem.allocation) {
      diagnostic.cause = sentences("Its volume \(volume) is unavailable on that host.", extent)
      diagnostic.remedy = "Bring the volume back. For a dynamic one, see 'cannot restore a volume' in the agent's log."
    }
    switch taskProblem.phase {
    case .restarting(let time):
      diagnostic.setNextEvent("Next try", at: time)
      // Only a restart with `-all-tasks` affects a task that is not running.
      let restart = diagnostic.command("alloc restart -all-tasks", diagnostic.allocationID.shortID)
      diagnostic.actions.append(Diagnostic.Action(.restart, "Retry", restart))
    case .failed where taskProblem.allocation.nextAllocation == nil && !taskProblem.allocation.wasStoppedByDeadline:
      diagnostic.setNextEvent("Next try", at: observed.nextAttempt)
      if job.type == .system, taskProblem.lastRunEndedAt != nil {
        diagnostic.remedy += #" With restart { mode = "delay" }, a system job keeps trying."#
      }
      diagnostic.actions.append(
        Diagnostic.Action(.reschedule, "Retry", diagnostic.command("job eval -force-reschedule", job.key.id)))
    case .failed, .probation, .waiting: break
    }
    diagnostic.actions +=
      stable.map { [diagnostic.diff(observed.version), diagnostic.revert(to: $0)] } ?? [diagnostic.edit]
    return diagnostic
  }

  /// The task's driver, if it is unhealthy on its node.
  private func unhealthyDriver(behind taskProblem: TaskProblem) -> String? {
    guard let driver = taskProblem.allocation.group?.tasks.first(where: { $0.name == taskProblem.task })?.driver else {
      return nil
    }
    return nodes[taskProblem.allocation.nodeID]?.unhealthyDrivers[driver] == nil ? nil : driver
  }

  /// Warns of a recent OOM kill of a task that is running again, since its memory limit is still too low.
  private func memoryKill(in group: JobObservations.Group) -> Diagnostic? {
    guard let kill = group.memoryKill, group.taskProblems[kill.task] == nil else { return nil }
    var diagnostic = observed.diagnostic(.outOfMemory, .warning, kill.summary)
    kill.attach(to: &diagnostic)
    diagnostic.since = kill.lastAt.unixMilliseconds
    let outcome = kill.isOfWorker ? "The kernel has killed one of its processes." : "It is running again."
    diagnostic.cause = sentences(kill.detail, outcome)
    diagnostic.remedy = kill.remedy(in: job)
    diagnostic.actions.append(diagnostic.edit)
    return diagnostic
  }

  private func disconnectedInstances(in group: JobObservations.Group) -> Diagnostic? {
    guard group.disconnectedInstances > 0, let allocation = group.unknown?.example else { return nil }
    let summary = "The state of \(counted(group.disconnectedInstances, "instance")) is unknown."
    var diagnostic = observed.diagnostic(.instancesUnknown, group.running > 0 ? .warning : .error, summary)
    diagnostic.setAllocation(allocation)
    diagnostic.since = allocation.modifyTime.unixMilliseconds
    diagnostic.cause = "The host \(allocation.nodeName) is disconnected, and the group's disconnect block waits for it."
    let stop = diagnostic.command("alloc stop", diagnostic.allocationID.shortID)
    diagnostic.remedy = "Bring the host back. If it is off for good, give the instance up: \(stop)"
    return diagnostic
  }

  private func incompleteTemplate(in group: JobObservations.Group) -> Diagnostic? {
    guard let allocation = group.withIncompleteTemplate, let problem = allocation.templateProblem else { return nil }
    var diagnostic = observed.diagnostic(.templateIncomplete, .warning, problem.asSentence)
    diagnostic.setAllocation(allocation)
    diagnostic.cause = "The task runs without that value, or with an old one."
    diagnostic.remedy =
      "Correct the name, or create the missing data and let the job read it. If it may be absent, say so in the "
      + "template with 'else', 'or' or 'nomadVarExists'."
    if TemplateGap.renderingError.subject(in: problem) != nil {
      diagnostic.cause = "The task keeps the template's last output, but a new instance would fail."
      diagnostic.remedy = "Correct the value that has changed, or the template."
    }
    let service = TemplateGap.serviceWithoutInstance.subject(in: problem)?.filter { character in character != "\"" }
    if let name = service, ["consul", "nomad", "nomad-client"].contains(name) {
      diagnostic.remedy =
        "Without Consul, templates list only the services of jobs. Write the DNS name \(name).service.consul instead."
    }
    diagnostic.actions = [diagnostic.edit]
    return diagnostic
  }

  /// Describes the restarts and reschedules so far, and whether more will follow.
  private func history(of taskProblem: TaskProblem) -> String {
    let reschedules = taskProblem.allocation.rescheduleTracker?.events.count ?? 0
    var tried = taskProblem.restarts > 0 ? ["restarted \(times(taskProblem.restarts))"] : []
    // Only the last few reschedules are recorded.
    if reschedules > 0 { tried.append("rescheduled " + (reschedules > 5 ? "many times" : times(reschedules))) }
    let past = tried.isEmpty ? "" : "It has been \(listed(tried))."
    switch taskProblem.phase {
    case .probation: return sentences(past, "It is running again, for now.")
    case .failed where taskProblem.allocation.nextAllocation != nil:
      return sentences(past, "Its replacement is starting.")
    case .failed where observed.nextAttempt == nil && observed.unplaced == nil:
      return sentences(past, "It will not be tried again by itself.")
    case .failed, .restarting, .waiting: return past
    }
  }

  // MARK: Services

  /// The diagnostic for allocations that run but cannot serve: a paused container, a failing check or a Consul error.
  private func notServing(in group: JobObservations.Group) -> Diagnostic? {
    guard let (allocation, count) = group.notServing, let taskProblem = allocation.serviceProblem else {
      return outage(of: group)
    }
    let ofGroup = observed.groups.count > 1 ? " of \(job.groupNoun) \(group.name)" : ""
    let subject = group.live == 1 ? "The instance" : "\(count) of \(group.live) instances"
    if let task = allocation.pausedTask { return paused(task, of: allocation, in: group) }
    if let check = allocation.checkProblem {
      let summary = "\(subject)\(ofGroup) \(count == 1 ? "fails its" : "fail their") checks."
      return failingChecks(summary, check, of: allocation, in: group)
    }
    let summary = "\(subject)\(ofGroup) \(count == 1 ? "is" : "are") not healthy in Consul."
    var diagnostic = observed.diagnostic(.serviceUnhealthy, group.running > 0 ? .warning : .error, summary)
    diagnostic.setAllocation(allocation)
    diagnostic.deploymentID = allocation.deploymentID?.description ?? ""
    diagnostic.since = allocation.modifyTime.unixMilliseconds
    diagnostic.cause = "On \(allocation.nodeName), \(taskProblem.asClause)."
    diagnostic.remedy = "Correct the service or its check, or look at the Consul agent on that host and at its token."
    let events = Diagnostic.Action(
      .allocation, "Events", diagnostic.command("status", diagnostic.allocationID.shortID))
    diagnostic.actions = [events, diagnostic.edit]
    return diagnostic
  }

  private func paused(_ task: String, of allocation: Allocation, in group: JobObservations.Group) -> Diagnostic {
    let summary = "The container of task \(task.asClause) is paused on \(allocation.nodeName)."
    var diagnostic = observed.diagnostic(.containerPaused, group.running > 0 ? .warning : .error, summary)
    diagnostic.setAllocation(allocation)
    diagnostic.since = allocation.modifyTime.unixMilliseconds
    diagnostic.cause = "Somebody has paused it through its engine, so it does no work and answers no request."
    diagnostic.remedy = "Resume it with 'docker unpause' or 'podman unpause' on that host."
    let events = diagnostic.command("status", diagnostic.allocationID.shortID)
    diagnostic.actions = [Diagnostic.Action(.allocation, "Events", events)]
    return diagnostic
  }

  /// Warns of starting allocations whose checks have not passed yet. They get a grace period, unless they follow a
  /// restart or a replacement and no other allocation of the group is serving.
  private func outage(of group: JobObservations.Group) -> Diagnostic? {
    let isDown = group.running + group.crashing == 0
    // A deployment that is held up has a diagnostic of its own.
    let overdue = group.withOverdueChecks.flatMap { isDeploying($0) ? nil : $0 }
    guard let allocation = (isDown ? group.awaitingChecks : nil) ?? overdue, let check = allocation.failingChecks.first
    else {
      return nil
    }
    let ofGroup = observed.groups.count > 1 ? " of \(job.groupNoun) \(group.name)" : ""
    let problem = "\(check.check.quoted) of the service \(check.service.quoted): \(check.problem)"
    let summary =
      isDown ? "No instance\(ofGroup) passes its checks yet." : "An instance\(ofGroup) does not pass its checks yet."
    var diagnostic = failingChecks(summary, problem, of: allocation, in: group)
    // The client reports the instance as unhealthy once its time to start is over.
    diagnostic.severity = isDown && group.awaitingChecks != nil ? .warning : .notice
    diagnostic.remedy = "It may still be starting. If not, its logs and the check's output say what it lacks."
    return diagnostic
  }

  private func failingChecks(
    _ summary: String, _ check: String, of allocation: Allocation, in group: JobObservations.Group
  )
    -> Diagnostic
  {
    var diagnostic = observed.diagnostic(.checksFailing, group.running > 0 ? .warning : .error, summary)
    diagnostic.setAllocation(allocation)
    diagnostic.deploymentID = allocation.deploymentID?.description ?? ""
    diagnostic.since = (allocation.failingChecks.first?.since ?? allocation.modifyTime).unixMilliseconds
    let isCanary = allocation.health?.isCanary == true && isDeploying(allocation)
    diagnostic.cause = sentences(
      "On \(allocation.nodeName), the check \(check.asClause).",
      isCanary ? "It is a canary of version \(observed.version)." : "")
    let setting = job.isCompose ? "the program, healthcheck in the Compose file," : "the job"
    diagnostic.remedy = "Read the check's output and the logs, and correct \(setting) or what it depends on."
    let id = diagnostic.allocationID.shortID
    let task = allocation.group.flatMap { Self.task(behind: allocation.failingChecks.first?.service, in: $0) } ?? ""
    diagnostic.task = task
    // A check only says that requests fail. The reason, such as a refused database connection, is in the task's last
    // log lines.
    if !task.isEmpty { diagnostic.taskRunKey = "\(allocation.id)/\(task)/\(allocation.modifyTime.unixNanoseconds)" }
    if let failing = allocation.failingChecks.first, failing.kind == .unhealthy, let group = allocation.group {
      // The cause may precede the report by a few runs of the check.
      let checks = (group.services + group.tasks.flatMap(\.services)).flatMap(\.checks)
      let interval = min(checks.map { $0.interval }.max() ?? .zero, .hours(1))
      diagnostic.linesSince = (failing.since - (interval * 3 + .seconds(10))).unixMilliseconds
    }
    diagnostic.actions = [
      Diagnostic.Action(.allocation, "Checks", diagnostic.command("alloc checks", id)),
      Diagnostic.Action(
        .logs, "Logs",
        task.isEmpty ? diagnostic.command("logs -stderr", id) : diagnostic.command("logs -stderr", id, task)
      ),
    ]
    diagnostic.actions += isDeploying(allocation) ? [diagnostic.deploymentAction(.fail, "Fail")] : [diagnostic.edit]
    return diagnostic
  }

  /// The task that has the service or that the service names, or else the first main task.
  private static func task(behind service: String?, in group: JobGroup) -> String? {
    let named = group.services.first { $0.name == service }?.task
    let owner = group.tasks.first { task in task.name == named || task.services.contains { $0.name == service } }
    return (owner ?? group.tasks.first { !$0.has(\.lifecycle) })?.name
  }

  // MARK: Children

  /// Reports a child job that runs for unusually long. With `prohibit_overlap` it blocks all later launches, and
  /// without it such children pile up.
  private var overdueRun: Diagnostic? {
    guard let (run, count) = observed.overdueRun else { return nil }
    let launches =
      count == 1 ? "1 launch" : "\(count)\(count == JobObservations.launchesMax ? " or more" : "") launches"
    var diagnostic: Diagnostic
    if job.prohibitsOverlap {
      let summary = "A run is still going, so \(launches) \(count == 1 ? "was" : "were") skipped."
      diagnostic = observed.diagnostic(.runsBlocked, count > 2 ? .error : .warning, summary)
      diagnostic.cause = "The job has prohibit_overlap, and \(run.job.key.id) has not ended."
      diagnostic.remedy =
        "If the run hangs, stop it; the next launch then takes place. max_run_duration limits every run."
    } else {
      let live = observed.runs.count(where: \.isLive)
      diagnostic = observed.diagnostic(.runOverdue, .warning, "A run is still going, \(launches) later.")
      diagnostic.cause = sentences(
        "The run \(run.job.key.id) has not ended.", live > 1 ? "\(live) runs are going at once." : "")
      diagnostic.remedy = "If the run hangs, stop it. max_run_duration limits every run."
    }
    diagnostic.childID = run.job.key.id
    diagnostic.since = run.job.submitTime.unixMilliseconds
    if let allocation = run.recentAllocations.first(where: { !$0.isTerminal }),
      let task = allocation.group?.tasks.first?.name
    {
      diagnostic.setAllocation(allocation)
      let logs = diagnostic.command("logs -stderr", diagnostic.allocationID.shortID, task)
      diagnostic.actions.append(Diagnostic.Action(.logs, "Logs", logs))
    }
    diagnostic.actions.append(
      Diagnostic.Action(.stopRun, "Stop the run", diagnostic.command("stop", run.job.key.id)))
    return diagnostic
  }

  private var failedRuns: Diagnostic? {
    let failed = observed.failedRuns
    guard let newest = failed.first, let oldest = failed.last else { return nil }
    let isTrying = newest.groups.contains { $0.crashing > 0 } || newest.nextAttempt != nil
    let summary =
      failed.count > 1
      ? "The last \(failed.count) runs failed." : isTrying ? "The last run is failing." : "The last run failed."
    var diagnostic = observed.diagnostic(.runsFailed, .error, summary)
    diagnostic.since = oldest.job.submitTime.unixMilliseconds
    diagnostic.setNextEvent("Next run", at: job.details?.nextLaunch)
    let taskProblems = newest.groups.flatMap { group in
      group.taskProblems.values.map(\.newest)
        + (group.unreplacedFailures.map { TaskProblem.all(in: $0.newest, at: now) } ?? [])
    }
    if let taskProblem = taskProblems.first(where: { !$0.isWaiting }) {
      diagnostic.cause = sentences(taskProblem.summary, taskProblem.detail)
      diagnostic.remedy = taskProblem.remedy(in: job)
      taskProblem.attach(to: &diagnostic)
    }
    if !job.isParameterized {
      diagnostic.actions.append(
        Diagnostic.Action(.runNow, "Run now", diagnostic.command("job periodic force", job.key.id)))
    }
    diagnostic.actions.append(diagnostic.edit)
    return diagnostic
  }

  /// One diagnostic on the parent job for all runs that cannot be placed or do not start.
  private var waitingRun: Diagnostic? {
    // Like a failed run, a sysbatch run that ended without a node counts only until a later one succeeds.
    let lastSuccess = observed.runs.first(where: \.hasSucceeded)?.job.createIndex ?? 0
    let open = observed.runs.filter { $0.isLive || $0.awaitsPlacement || $0.job.createIndex > lastSuccess }
    let waiting = open.filter { $0.row.unplaced + $0.row.starting > 0 }.compactMap { run in
      JobDiagnostics(observed: run, nodes: nodes).all.first { $0.kind == .unplaced || $0.kind == .stalled }
    }
    guard var diagnostic = waiting.first else { return nil }
    diagnostic.subject = job.key.id
    diagnostic.jobID = job.key.id
    diagnostic.releaseWords = job.releaseWords
    diagnostic.since = waiting.last?.since ?? 0
    if diagnostic.kind == .unplaced {
      let count = waiting.count { $0.kind == .unplaced }
      diagnostic.summary = "\(count == 1 ? "A run" : "\(count) runs") cannot be placed."
    }
    diagnostic.actions = diagnostic.actions.filter { $0.kind != .edit } + [diagnostic.edit]
    return diagnostic
  }
}

extension JobObservations {
  func diagnostic(_ kind: Diagnostic.Kind, _ severity: Diagnostic.Severity, _ summary: String) -> Diagnostic {
    var diagnostic = Diagnostic(kind, severity, job.key.id, summary)
    diagnostic.namespace = job.key.namespace
    diagnostic.releaseWords = job.releaseWords
    diagnostic.jobID = job.key.id
    return diagnostic
  }
}

extension Diagnostic {
  var edit: Action {
    let words = releaseWords.joined(separator: " ")
    return Action(.edit, "Edit", releaseWords.first == "deploy" ? command(words) : command(words, jobID + ".nomad.hcl"))
  }
}
