import Base
import Wire
import Workload

/// The verdicts on one job. A problem gets one verdict, at its cause: a deployment that is held up by a crash has none.
struct JobVerdicts {
  let tally: JobTally
  let nodes: NodeDirectory

  private var now: SurveyClock { tally.now }
  private var job: JobOutline { tally.job }

  var all: [Verdict] {
    guard !job.isStopped else { return [] }
    if job.isParent { return [failedRuns, waitingRun ?? overdueRun].compactMap { $0 } }
    var causes = unplaced + tally.groups.flatMap(troubles) + tally.groups.compactMap(unserved)
    causes += tally.groups.compactMap(outOfReach)
    let deployments = DeploymentVerdicts(tally: tally, now: now)
    if let failure = deployments.failure(besides: causes) {
      if !failure.allocationID.isEmpty, !tally.hasRelapse {
        causes.removeAll {
          [.crashing, .serviceUnhealthy, .checksFailing].contains($0.kind) && $0.deploymentID == failure.deploymentID
        }
      }
      causes.append(failure)
    }
    if causes.isEmpty, let nowhere { causes = [nowhere] }
    let warnings = tally.groups.flatMap { [memoryKill(in: $0), changedVolume(of: $0), templateGap(in: $0)] }
    return causes + (warnings + [deployments.wait(isExplained: !causes.isEmpty)]).compactMap { $0 }
  }

  // MARK: Placement

  private var unplaced: [Verdict] {
    guard let (evaluation, groups) = tally.unplaced else { return [] }
    return groups.map { name, metric in
      let group = tally.groups.first { $0.name == name }
      let missing = metric.unplacedCount(of: job.type)
      let wanted = max(missing, group?.count ?? (group?.live ?? 0) + missing)
      let summary = summary(missing, of: wanted, in: name, areAdded: group?.live ?? 0 >= wanted)
      var verdict = tally.verdict(.unplaced, group?.running ?? 0 > 0 ? .warning : .error, summary)
      verdict.group = name
      verdict.since = evaluation.createTime.unixMilliseconds
      // The scheduler's sentence begins with the counts.
      verdict.cause = (metric.reason.after(" placed; ") ?? Self.cause(from: metric)).asSentence
      verdict.remedy = remedy(forOversized: name, metric) ?? Self.remedy(for: metric)
      verdict.actions = [verdict.edit]
      if let node = nodes.unavailable(namedIn: metric.reason) { _ = recall(node, in: &verdict) }
      blameVolume(in: &verdict)
      return verdict
    }
  }

  /// The scheduler records no failure for a system job that has lost its last node, or whose instance was stopped.
  private var nowhere: Verdict? {
    guard let since = tally.nowhereSince else { return nil }
    var verdict = tally.verdict(.unplaced, .error, "It runs on no node.")
    verdict.since = since.unixMilliseconds
    verdict.cause = "No node that takes work suits it, or its instances were stopped by hand."
    verdict.remedy = "Retry places it, or says what the nodes lack."
    let retry = Verdict.Action(.reschedule, "Retry", verdict.command("job eval -force-reschedule", job.key.id))
    verdict.actions = [retry, verdict.edit]
    return verdict
  }

  /// `areAdded`: the group has all its instances, and these are canaries or replacements.
  private func summary(_ missing: Int, of wanted: Int, in group: String, areAdded: Bool) -> String {
    let whose = tally.groups.count > 1 ? " of group \(group)" : ""
    if job.type.runsEverywhere {
      let subject = whose.isEmpty ? "It" : "Group \(group)"
      return subject
        + (missing < wanted ? " cannot be placed on \(missing) of \(wanted) nodes." : " cannot be placed on any node.")
    }
    if areAdded { return "\(counted(missing, "new instance"))\(whose) cannot be placed." }
    if missing < wanted { return "\(missing) of \(wanted) instances\(whose) cannot be placed." }
    return wanted == 1
      ? "The instance\(whose) cannot be placed." : "None of the \(wanted) instances\(whose) can be placed."
  }

  /// Nomad's scheduler names no node and no amount.
  private static func cause(from metric: PlacementMetric) -> String {
    guard metric.nodesEvaluated > 0 else { return "no node of its datacenters and node pool is ready" }
    let short = metric.dimensionExhausted.map { "\($0.name) is exhausted on \(counted($0.value, "node"))" }
    let ruled = metric.constraintFiltered.map { "\"\($0.name)\" rules out \(counted($0.value, "node"))" }
    return (short + ruled).joined(separator: "; ")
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
    return "No node has more than \(limit), even when it is empty. Ask for less, or add a larger node."
  }

  private static func remedy(for metric: PlacementMetric) -> String {
    let short = metric.dimensionExhausted.names
    let amounts = ["memory", "cpu", "disk", "cores"].filter(short.contains)
    let remedy =
      if !amounts.isEmpty {
        "Ask for less \(listed(amounts)), stop other jobs, or add a node."
      } else if short.contains(where: { $0.after("port") != nil }) {
        "Use another port or a dynamic one, lower the count, or add a node."
      } else if metric.nodesEvaluated == 0 {
        "Bring up a node that may take it, or change the job's datacenters or node pool."
      } else {
        "Change what the job asks for, or provide a node that has it."
      }
    return remedy + " It is placed as soon as it fits."
  }

  // MARK: Tasks

  private func troubles(of group: JobTally.Group) -> [Verdict] {
    var found = group.troubles
    if let gap = group.gap {
      for trouble in TaskTrouble.all(in: gap.newest, at: now) {
        let live = found[trouble.task].flatMap { $0.newest.isWaiting ? nil : $0 }
        found[trouble.task] = (live?.newest ?? trouble, (live?.count ?? 0) + gap.count)
      }
    } else if found.isEmpty, let culprit = tally.culprit, culprit.groupName == group.name, isDeploying(culprit),
      culprit.clientStatus == .failed, culprit.nextAllocation == nil
    {
      // A canary leaves no gap.
      for trouble in TaskTrouble.all(in: culprit, at: now) { found[trouble.task] = (trouble, 1) }
    } else if found.isEmpty, group.starting > 0, let replaced = group.replaced,
      now - replaced.modifyTime < TaskTrouble.probation
    {
      // The verdict must not vanish for the moment between one allocation's failure and that of the next.
      for trouble in TaskTrouble.all(in: replaced, at: now) { found[trouble.task] = (trouble, 1) }
    }
    return found.values.map { verdict(on: $0.newest, count: $0.count, in: group) }
  }

  private func isDeploying(_ allocation: Allocation) -> Bool {
    tally.deployment.map { !$0.status.isFinal && $0.id == allocation.deploymentID } ?? false
  }

  private func verdict(on trouble: TaskTrouble, count: Int, in group: JobTally.Group) -> Verdict {
    var isMild = trouble.isWaiting || group.running > 0
    if case .probation = trouble.phase, trouble.restarts == 1 { isMild = true }
    var verdict = tally.verdict(trouble.isWaiting ? .stalled : .crashing, isMild ? .warning : .error, trouble.summary)
    trouble.name(in: &verdict)
    verdict.deploymentID = trouble.allocation.deploymentID?.description ?? ""
    verdict.since = trouble.since.unixMilliseconds
    verdict.remedy = trouble.remedy
    let all = max(count, group.count ?? group.live + (group.gap?.count ?? 0))
    var spread = count == all ? "All \(all) instances are affected." : "This affects \(count) of \(all) instances."
    if all == 1 { spread = "" }
    let stable = isDeploying(trouble.allocation) ? job.details?.stableVersion : nil
    if stable != nil {
      let version = tally.version
      let isCanary = trouble.allocation.health?.isCanary == true
      spread =
        isCanary ? "It is a canary of version \(version)." : sentences("This began with version \(version).", spread)
    }
    verdict.cause = sentences(trouble.detail, history(of: trouble), spread)
    if let driver = unhealthyDriver(behind: trouble) {
      // The task's attempts say nothing here, and a system job is placed again when the driver returns.
      verdict.cause = sentences("The driver \(driver) is not healthy on that node.", spread)
      verdict.remedy = NodeTally.remedy(forDriver: driver)
    }
    switch trouble.phase {
    case .restarting(let time):
      verdict.expect("Next try", at: time)
      // Only this form of a restart reaches a task that is not running.
      let restart = verdict.command("alloc restart -all-tasks", verdict.allocationID.shortID)
      verdict.actions.append(Verdict.Action(.restart, "Retry", restart))
    case .failed where trouble.allocation.nextAllocation == nil && !trouble.allocation.wasCutShort:
      verdict.expect("Next try", at: tally.nextAttempt)
      if job.type == .system, trouble.ranAt != nil {
        verdict.remedy += #" With restart { mode = "delay" }, a system job keeps trying."#
      }
      verdict.actions.append(
        Verdict.Action(.reschedule, "Retry", verdict.command("job eval -force-reschedule", job.key.id)))
    case .failed, .probation, .waiting: break
    }
    verdict.actions += stable.map { [verdict.diff(tally.version), verdict.revert(to: $0)] } ?? [verdict.edit]
    return verdict
  }

  /// The task's driver, if that is unhealthy on its node.
  private func unhealthyDriver(behind trouble: TaskTrouble) -> String? {
    guard let driver = trouble.allocation.group?.tasks.first(where: { $0.name == trouble.task })?.driver else {
      return nil
    }
    return nodes[trouble.allocation.nodeID]?.unhealthyDrivers[driver] == nil ? nil : driver
  }

  /// A task that runs again is no longer crashing, but its limit is still too low.
  private func memoryKill(in group: JobTally.Group) -> Verdict? {
    guard let kill = group.memoryKill, group.troubles[kill.task] == nil else { return nil }
    var verdict = tally.verdict(.outOfMemory, .warning, kill.summary)
    kill.name(in: &verdict)
    verdict.since = kill.lastAt.unixMilliseconds
    verdict.cause = sentences(kill.detail, "It is running again.")
    verdict.remedy = kill.remedy
    verdict.actions.append(verdict.edit)
    return verdict
  }

  private func outOfReach(in group: JobTally.Group) -> Verdict? {
    guard group.outOfReach > 0, let allocation = group.unknown?.example else { return nil }
    let summary = "The state of \(counted(group.outOfReach, "instance")) is unknown."
    var verdict = tally.verdict(.instancesUnknown, group.running > 0 ? .warning : .error, summary)
    verdict.name(allocation)
    verdict.since = allocation.modifyTime.unixMilliseconds
    verdict.cause = "The node \(allocation.nodeName) is disconnected, and the group's disconnect block waits for it."
    let stop = verdict.command("alloc stop", verdict.allocationID.shortID)
    verdict.remedy = "Bring the node back. If it is off for good, give the instance up: \(stop)"
    return verdict
  }

  private func templateGap(in group: JobTally.Group) -> Verdict? {
    guard let allocation = group.incomplete, let gap = allocation.templateTrouble else { return nil }
    var verdict = tally.verdict(.templateIncomplete, .warning, gap.asSentence)
    verdict.name(allocation)
    verdict.cause = "The task runs without that value, or with an old one."
    verdict.remedy =
      "Correct the name, or provide what it names and let the job read it. If it may be absent, say so in the "
      + "template with 'else', 'or' or 'nomadVarExists'."
    verdict.actions = [verdict.edit]
    return verdict
  }

  /// What has been tried, and whether more will be.
  private func history(of trouble: TaskTrouble) -> String {
    let moves = trouble.allocation.rescheduleTracker?.events.count ?? 0
    var tried = trouble.restarts > 0 ? ["restarted \(times(trouble.restarts))"] : []
    // Only the last few are recorded.
    if moves > 0 { tried.append("rescheduled " + (moves > 5 ? "many times" : times(moves))) }
    let past = tried.isEmpty ? "" : "It has been \(listed(tried))."
    switch trouble.phase {
    case .probation: return sentences(past, "It is running again, for now.")
    case .failed where trouble.allocation.nextAllocation != nil: return sentences(past, "Its replacement is starting.")
    case .failed where tally.nextAttempt == nil && tally.unplaced == nil:
      return sentences(past, "It will not be tried again by itself.")
    case .failed, .restarting, .waiting: return past
    }
  }

  // MARK: Services

  private func unserved(in group: JobTally.Group) -> Verdict? {
    guard let (allocation, count) = group.unserved, let trouble = allocation.serviceTrouble else {
      return outage(of: group)
    }
    let whose = tally.groups.count > 1 ? " of group \(group.name)" : ""
    let subject = group.live == 1 ? "The instance" : "\(count) of \(group.live) instances"
    if let task = allocation.pausedTask { return paused(task, of: allocation, in: group) }
    if let check = allocation.checkTrouble {
      let summary = "\(subject)\(whose) \(count == 1 ? "fails its" : "fail their") checks."
      return failingChecks(summary, check, of: allocation, in: group)
    }
    let summary = "\(subject)\(whose) \(count == 1 ? "is" : "are") not healthy in Consul."
    var verdict = tally.verdict(.serviceUnhealthy, group.running > 0 ? .warning : .error, summary)
    verdict.name(allocation)
    verdict.deploymentID = allocation.deploymentID?.description ?? ""
    verdict.since = allocation.modifyTime.unixMilliseconds
    verdict.cause = "On \(allocation.nodeName), \(trouble.asClause)."
    verdict.remedy = "Correct the service or its check, or look at the Consul agent on that node and at its token."
    let events = Verdict.Action(.allocation, "Events", verdict.command("alloc status", verdict.allocationID.shortID))
    verdict.actions = [events, verdict.edit]
    return verdict
  }

  private func paused(_ task: String, of allocation: Allocation, in group: JobTally.Group) -> Verdict {
    let summary = "The container of task \(task.asClause) is paused on \(allocation.nodeName)."
    var verdict = tally.verdict(.containerPaused, group.running > 0 ? .warning : .error, summary)
    verdict.name(allocation)
    verdict.since = allocation.modifyTime.unixMilliseconds
    verdict.cause = "Somebody has paused it through its engine, so it does no work and answers no request."
    verdict.remedy = "Let it go on with 'docker unpause' or 'podman unpause' on that node."
    let events = verdict.command("alloc status", verdict.allocationID.shortID)
    verdict.actions = [Verdict.Action(.allocation, "Events", events)]
    return verdict
  }

  /// Instances get time to start without a word, unless the group has served before and now has none that does.
  private func outage(of group: JobTally.Group) -> Verdict? {
    let isDown = group.running + group.crashing == 0
    // A deployment that is held up has a verdict of its own.
    let overdue = group.overdue.flatMap { isDeploying($0) ? nil : $0 }
    guard let allocation = (isDown ? group.awaited : nil) ?? overdue, let check = allocation.failingChecks.first else {
      return nil
    }
    let whose = tally.groups.count > 1 ? " of group \(group.name)" : ""
    let problem = "\(check.check.quoted) of the service \(check.service.quoted): \(check.problem)"
    let summary =
      isDown ? "No instance\(whose) passes its checks yet." : "An instance\(whose) does not pass its checks yet."
    var verdict = failingChecks(summary, problem, of: allocation, in: group)
    verdict.severity = .warning
    verdict.remedy = "It may still be starting. If not, its logs and the check's output say what it lacks."
    return verdict
  }

  private func failingChecks(_ summary: String, _ check: String, of allocation: Allocation, in group: JobTally.Group)
    -> Verdict
  {
    var verdict = tally.verdict(.checksFailing, group.running > 0 ? .warning : .error, summary)
    verdict.name(allocation)
    verdict.deploymentID = allocation.deploymentID?.description ?? ""
    verdict.since = (allocation.failingChecks.first?.since ?? allocation.modifyTime).unixMilliseconds
    let isCanary = allocation.health?.isCanary == true && isDeploying(allocation)
    verdict.cause = sentences(
      "On \(allocation.nodeName), the check \(check.asClause).",
      isCanary ? "It is a canary of version \(tally.version)." : "")
    verdict.remedy = "Read the check's output and the logs, and correct the job or what it depends on."
    let id = verdict.allocationID.shortID
    let task = allocation.group.flatMap { Self.task(behind: allocation.failingChecks.first?.service, in: $0) } ?? ""
    verdict.task = task
    // A check only says that requests fail. The reason, such as a database that refuses, is in the task's last lines.
    if !task.isEmpty { verdict.run = "\(allocation.id)/\(task)/\(allocation.modifyTime.unixNanoseconds)" }
    verdict.actions = [
      Verdict.Action(.allocation, "Checks", verdict.command("alloc checks", id)),
      Verdict.Action(
        .logs, "Logs",
        task.isEmpty ? verdict.command("alloc logs -stderr", id) : verdict.command("alloc logs -stderr", id, task)),
    ]
    verdict.actions += isDeploying(allocation) ? [verdict.change(.fail, "Fail")] : [verdict.edit]
    return verdict
  }

  /// The task that has the service or that the service names, or else the first main task.
  private static func task(behind service: String?, in group: JobGroup) -> String? {
    let named = group.services.first { $0.name == service }?.task
    let owner = group.tasks.first { task in task.name == named || task.services.contains { $0.name == service } }
    return (owner ?? group.tasks.first { !$0.has(\.lifecycle) })?.name
  }

  // MARK: Children

  /// With `prohibit_overlap`, a run that hangs ends all later ones. Without it, runs that hang pile up.
  private var overdueRun: Verdict? {
    guard let (run, count) = tally.overdueRun else { return nil }
    let launches = count == 1 ? "1 launch" : "\(count)\(count == JobTally.maximumLaunches ? " or more" : "") launches"
    var verdict: Verdict
    if job.prohibitsOverlap {
      let summary = "A run is still going, so \(launches) \(count == 1 ? "was" : "were") skipped."
      verdict = tally.verdict(.runsBlocked, count > 2 ? .error : .warning, summary)
      verdict.cause = "The job has prohibit_overlap, and \(run.job.key.id) has not ended."
      verdict.remedy = "If the run hangs, stop it; the next launch then takes place. max_run_duration limits every run."
    } else {
      let live = tally.runs.count(where: \.isLive)
      verdict = tally.verdict(.runOverdue, .warning, "A run is still going, \(launches) later.")
      verdict.cause = sentences(
        "The run \(run.job.key.id) has not ended.", live > 1 ? "\(live) runs are going at once." : "")
      verdict.remedy = "If the run hangs, stop it. max_run_duration limits every run."
    }
    verdict.childID = run.job.key.id
    verdict.since = run.job.submitTime.unixMilliseconds
    if let allocation = run.recent.first(where: { !$0.isTerminal }), let task = allocation.group?.tasks.first?.name {
      verdict.name(allocation)
      let logs = verdict.command("alloc logs -stderr", verdict.allocationID.shortID, task)
      verdict.actions.append(Verdict.Action(.logs, "Logs", logs))
    }
    verdict.actions.append(Verdict.Action(.stopRun, "Stop the run", verdict.command("job stop", run.job.key.id)))
    return verdict
  }

  private var failedRuns: Verdict? {
    let failed = tally.failedRuns
    guard let newest = failed.first, let oldest = failed.last else { return nil }
    let isTrying = newest.groups.contains { $0.crashing > 0 } || newest.nextAttempt != nil
    let summary =
      failed.count > 1
      ? "The last \(failed.count) runs failed." : isTrying ? "The last run is failing." : "The last run failed."
    var verdict = tally.verdict(.runsFailed, .error, summary)
    verdict.since = oldest.job.submitTime.unixMilliseconds
    verdict.expect("Next run", at: job.details?.nextLaunch)
    let troubles = newest.groups.flatMap { group in
      group.troubles.values.map(\.newest) + (group.gap.map { TaskTrouble.all(in: $0.newest, at: now) } ?? [])
    }
    if let trouble = troubles.first(where: { !$0.isWaiting }) {
      verdict.cause = sentences(trouble.summary, trouble.detail)
      verdict.remedy = trouble.remedy
      trouble.name(in: &verdict)
    }
    if !job.isParameterized {
      verdict.actions.append(Verdict.Action(.runNow, "Run now", verdict.command("job periodic force", job.key.id)))
    }
    verdict.actions.append(verdict.edit)
    return verdict
  }

  /// Runs that fit nowhere or do not start, as one verdict on their parent.
  private var waitingRun: Verdict? {
    let waiting = tally.runs.filter { $0.row.unplaced + $0.row.starting > 0 }.compactMap { run in
      JobVerdicts(tally: run, nodes: nodes).all.first { $0.kind == .unplaced || $0.kind == .stalled }
    }
    guard var verdict = waiting.first else { return nil }
    verdict.subject = job.key.id
    verdict.jobID = job.key.id
    verdict.since = waiting.last?.since ?? 0
    if verdict.kind == .unplaced {
      let count = waiting.count { $0.kind == .unplaced }
      verdict.summary = "\(count == 1 ? "A run" : "\(count) runs") cannot be placed."
    }
    verdict.actions = verdict.actions.filter { $0.kind != .edit } + [verdict.edit]
    return verdict
  }
}

extension JobTally {
  func verdict(_ kind: Verdict.Kind, _ severity: Verdict.Severity, _ summary: String) -> Verdict {
    var verdict = Verdict(kind, severity, job.key.id, summary)
    verdict.namespace = job.key.namespace
    verdict.jobID = job.key.id
    return verdict
  }
}

extension Verdict {
  var edit: Action {
    Action(.edit, "Edit", "nomad job run " + (jobID.hasPrefix("-") ? "-- " : "") + (jobID + ".nomad.hcl").forShell)
  }
}
