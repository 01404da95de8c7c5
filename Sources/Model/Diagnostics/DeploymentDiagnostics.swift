import Base
import Wire
import Workload

/// The diagnostics on the deployments of one job.
struct DeploymentDiagnostics {
  let observed: JobObservations
  let now: ScanClock

  /// How much longer than `min_healthy_time` an instance may take to become healthy before it is reported.
  private static let gracePeriod = Interval.seconds(30)

  private var isRestart: Bool { observed.job.details?.job.isRestart == true }

  /// The diagnostic for a failed or rolled back deployment. `causes` are the job's other diagnostics. If there are any,
  /// a failed update is reported only if it was rolled back or there is a version to revert to.
  func failure(besides causes: [Diagnostic]) -> Diagnostic? {
    if let failed = observed.rolledBack, let target = failed.rollbackVersion, observed.deployment?.status != .failed {
      let summary = "Version \(failed.jobVersion) failed, and the job went back to version \(target)."
      var diagnostic = failureDiagnostic(failed, .warning, summary)
      diagnostic.remedy = "Correct what changed, and run the job again."
      diagnostic.cause = sentences(diagnostic.cause, keptImages(since: target))
      diagnostic.actions.append(diagnostic.diff(failed.jobVersion))
      return diagnostic
    }
    guard let failed = observed.deployment, failed.status == .failed, !observed.hasOutlived(failed) else { return nil }
    if isRestart {
      var diagnostic = failureDiagnostic(failed, .error, "The rolling restart has stopped.")
      let restart = diagnostic.command("restart", diagnostic.jobID)
      diagnostic.remedy = "The instances that it has not reached keep running. Remove the cause, and run: \(restart)"
      return diagnostic
    }
    if let diagnostic = failureWithData(failed) { return diagnostic }
    let stable = observed.job.details?.stableVersion
    guard stable != nil || causes.isEmpty else { return nil }
    var diagnostic = failureDiagnostic(failed, .error, "The deployment of version \(failed.jobVersion) failed.")
    guard let stable else {
      diagnostic.remedy = "Correct the job, and run it again."
      diagnostic.actions.append(diagnostic.edit)
      return diagnostic
    }
    diagnostic.remedy = "Go back to version \(stable), the last that worked, or correct the job and run it again."
    if failed.wasFailedByHand, failed.waitedForPromotion, causes.isEmpty {
      diagnostic.severity = .notice
      diagnostic.summary = "The canaries of version \(failed.jobVersion) were rejected."
      diagnostic.cause = "The other instances run as before, but the stored job is still the rejected version."
      diagnostic.remedy = "Run a corrected job, or revert so that the stored job equals version \(stable) again."
    }
    diagnostic.actions += [diagnostic.diff(failed.jobVersion), diagnostic.revert(to: stable)]
    return diagnostic
  }

  /// The groups that run another image on their volumes than in an earlier version.
  private func groupsAhead(of version: UInt64) -> [JobGroup] {
    guard let details = observed.job.details, let older = details.versions.first(where: { $0.version == version })
    else { return [] }
    return details.job.groups.ahead(of: older.groups).map(\.newer)
  }

  private func keptImages(since version: UInt64) -> String {
    let names = groupsAhead(of: version).map { $0.name }
    return names.isEmpty ? "" : "The new image of \(listed(names)) stays, because it may have converted its data."
  }

  /// The diagnostic for a failure that a plain revert does not mend: one has been tried, or the data has gone forward.
  private func failureWithData(_ failed: Deployment) -> Diagnostic? {
    guard let details = observed.job.details, let stable = details.stableVersion else { return nil }
    let ahead = groupsAhead(of: stable).filter { failed.groups[$0.name]?.healthy ?? 0 > 0 }
    let wasReverted = details.job.isRollback
    guard wasReverted || !ahead.isEmpty else { return nil }
    let version = failed.jobVersion
    let summary = wasReverted ? "Going back has failed too, in version \(version)." : "Version \(version) has failed."
    var diagnostic = failureDiagnostic(failed, .error, summary)
    let down = observed.groups.filter { $0.running + $0.done == 0 && $0.count ?? 0 > 0 }.map(\.name)
    let state = down.isEmpty ? "" : "\(listed(down)) \(down.count == 1 ? "is" : "are") down."
    diagnostic.cause = sentences(state, diagnostic.cause, ahead.isEmpty ? "" : keptImages(since: stable))
    diagnostic.remedy = "To go forward, correct the job and release it again."
    let suspects = ahead + details.job.groups.filter { down.contains($0.name) }
    if let volume = suspects.flatMap({ $0.writtenVolumes }).min() {
      let revert = ahead.isEmpty ? "" : "\(diagnostic.command("rollback", diagnostic.jobID, "\(stable)")), and "
      diagnostic.remedy +=
        " To go back, the data must go back too: \(revert)\(diagnostic.command("volume restore", volume))"
    }
    diagnostic.actions.append(diagnostic.diff(version))
    return diagnostic
  }

  private func failureDiagnostic(_ failed: Deployment, _ severity: Diagnostic.Severity, _ summary: String) -> Diagnostic
  {
    var diagnostic = makeDiagnostic(failed, .deploymentFailed, severity, summary)
    if failed.wasFailedByHand {
      diagnostic.cause = "An operator marked it as failed."
      diagnostic.severity = .warning
    } else if failed.failureCode != .preparation, let blockingAllocation = observed.blockingAllocation {
      setCause(blockingAllocation, in: &diagnostic)
    } else if failed.failureCode == .progressDeadline {
      diagnostic.cause = "No further instance became healthy within its progress_deadline."
    } else {
      diagnostic.cause = failed.statusDescription.asSentence
    }
    return diagnostic
  }

  /// Says why the allocation is not healthy.
  private func setCause(_ allocation: Allocation, in diagnostic: inout Diagnostic) {
    if let taskProblem = TaskProblem.all(in: allocation, at: now).first {
      diagnostic.cause = sentences(taskProblem.summary, taskProblem.detail)
      return taskProblem.attach(to: &diagnostic)
    }
    let states = allocation.taskStates()
    let reason =
      states.values.flatMap { $0.decodedEvents() }.last { $0.type == TaskEventType.allocUnhealthy }?.message ?? ""
    let hasStarted = states.values.contains { !$0.startedAt.isZero }
    let condition =
      !hasStarted ? "has not started" : allocation.isTerminal ? "did not become healthy" : "runs, but is not healthy"
    let group = allocation.group
    let hasChecks = ((group?.services ?? []) + (group?.tasks ?? []).flatMap(\.services)).contains { !$0.checks.isEmpty }
    var explanation = hasStarted && hasChecks && reason.isEmpty ? "Its checks have not passed." : reason.asSentence
    if let failing = allocation.failingChecks.first, failing.kind != .unready {
      explanation = "Its check \(failing.check.quoted) has not passed: \(failing.problem.asClause)."
    }
    diagnostic.cause = sentences(
      "Its instance on \(allocation.nodeName) \(condition).", allocation.serviceProblem?.asSentence ?? explanation)
    diagnostic.setAllocation(allocation)
    diagnostic.actions.append(
      Diagnostic.Action(.allocation, "Events", diagnostic.command("status", diagnostic.allocationID.shortID)))
  }

  /// The diagnostic for a deployment that waits for an operator, or for an unhealthy instance. The latter is omitted if
  /// `isExplained`, which means that another diagnostic covers it.
  func waitingDiagnostic(isExplained: Bool) -> Diagnostic? {
    guard let deployment = observed.deployment, !deployment.status.isFinal else { return nil }
    let version = deployment.jobVersion
    let groups = deployment.groups.values
    let healthy = groups.reduce(0) { $0 &+ $1.healthy }
    let total = groups.reduce(0) { $0 &+ $1.desiredTotal }
    let progress = total > 1 ? "\(healthy) of \(total) instances \(healthy == 1 ? "is" : "are") healthy." : ""
    if deployment.status == .paused {
      var diagnostic = makeDiagnostic(
        deployment, .deploymentPaused, .notice, "The deployment of version \(version) is paused.")
      diagnostic.cause = progress
      diagnostic.remedy = "Resume the deployment to continue, or fail it to cancel it."
      diagnostic.actions = [diagnostic.deploymentAction(.resume, "Resume"), diagnostic.deploymentAction(.fail, "Fail")]
      return diagnostic
    }
    if !observed.hasFailingCanary, let diagnostic = canary(deployment) { return diagnostic }
    guard !isExplained, let blockingAllocation = observed.blockingAllocation, isOverdue(blockingAllocation) else {
      return isExplained ? nil : heldGroups(of: deployment)
    }
    // A client sets deployment health only once, so the deployment will fail. That matters only if the job then
    // reverts.
    let recoveredLate = observed.hasRecovered && blockingAllocation.health?.isHealthy == false
    let reverts = groups.contains(where: \.autoRevert) && observed.job.details?.stableVersion != nil
    if recoveredLate, !reverts { return nil }
    let subject = isRestart ? "The rolling restart" : "The deployment of version \(version)"
    let isStuck = blockingAllocation.hasMissedDeadline(at: now)
    var diagnostic =
      isStuck
      ? makeDiagnostic(deployment, .deploymentStuck, .warning, "\(subject) is stuck.")
      : makeDiagnostic(deployment, .deploymentWaiting, .notice, "\(subject) waits for an instance.")
    setCause(blockingAllocation, in: &diagnostic)
    if recoveredLate {
      diagnostic.cause =
        "Its instances are healthy now, but some missed the deadline, so auto_revert will roll it back."
    }
    diagnostic.cause = sentences(diagnostic.cause, progress)
    diagnostic.since = blockingAllocation.createTime.unixMilliseconds
    diagnostic.remedy = "Look at that instance. Correct the job and run it again, or fail the deployment."
    if !isStuck { diagnostic.remedy = "It may still be starting. If its check cannot pass, fail the release." }
    diagnostic.setNextEvent(
      "Fails", at: groups.map(\.requireProgressBy).filter { !$0.isZero }.map(\.wall).filter { $0 > now.wall }.min())
    if version > 0 { diagnostic.actions.append(diagnostic.diff(version)) }
    diagnostic.actions.append(diagnostic.deploymentAction(.fail, "Fail"))
    return diagnostic
  }

  /// The notice that groups wait for their turn; nil if none does.
  private func heldGroups(of deployment: Deployment) -> Diagnostic? {
    let held = deployment.groups.filter { $0.value.isHeld }
    guard !held.isEmpty else { return nil }
    let noun = observed.job.isCompose ? "Service" : "Group"
    var diagnostic = makeDiagnostic(
      deployment, .deploymentWaiting, .notice, "Version \(deployment.jobVersion) is released in order.")
    diagnostic.cause = held.prefix(5).map { "\(noun) \($0.name) waits for \($0.value.awaitedPhrase)." }.joined(
      separator: " ")
    diagnostic.remedy = "The release continues by itself."
    if let step = observed.formerStep {
      diagnostic.cause += " The step \(step.groupName) of an earlier version is left to finish first."
      diagnostic.remedy = "If that step hangs, end it: \(diagnostic.command("alloc stop", "\(step.id)".shortID))"
    }
    diagnostic.actions = [diagnostic.deploymentAction(.fail, "Fail")]
    return diagnostic
  }

  private func isOverdue(_ allocation: Allocation) -> Bool {
    if allocation.isTerminal || (allocation.isStep && allocation.clientStatus == .running) { return false }
    let needed = allocation.group?.update?.minHealthyTime ?? .zero
    return allocation.health?.isHealthy == false || now - allocation.deployedAt > needed + Self.gracePeriod
  }

  /// The notice that healthy canaries are waiting for manual promotion; nil if none are.
  private func canary(_ deployment: Deployment) -> Diagnostic? {
    let waiting = deployment.groups.values.filter { $0.desiredCanaries > 0 && !$0.isPromoted && !$0.isHeld }
    guard !waiting.allSatisfy(\.autoPromote), waiting.allSatisfy({ $0.healthy >= $0.desiredCanaries }) else {
      return nil
    }
    let count = waiting.reduce(0) { $0 &+ $1.desiredCanaries }
    let version = deployment.jobVersion
    let summary =
      count == 1
      ? "The canary of version \(version) is healthy, and waits for promotion."
      : "The \(count) canaries of version \(version) are healthy, and wait for promotion."
    var diagnostic = makeDiagnostic(deployment, .canary, .notice, summary)
    diagnostic.cause = "Until then the earlier version keeps running."
    diagnostic.remedy = "Promote to update all instances, or fail the deployment to keep them as they are."
    if deployment.groups.values.contains(where: \.autoRevert), let stable = observed.job.details?.stableVersion {
      diagnostic.remedy =
        "Promote to update all instances, or fail the deployment to revert all groups, with their counts, to "
        + "version \(stable)."
    }
    diagnostic.actions = [
      diagnostic.diff(version), diagnostic.deploymentAction(.promote, "Promote"),
      diagnostic.deploymentAction(.fail, "Fail"),
    ]
    return diagnostic
  }

  private func makeDiagnostic(
    _ deployment: Deployment, _ kind: Diagnostic.Kind, _ severity: Diagnostic.Severity, _ summary: String
  ) -> Diagnostic {
    var diagnostic = observed.diagnostic(kind, severity, summary)
    diagnostic.deploymentID = "\(deployment.id)"
    diagnostic.since = deployment.modifyTime.unixMilliseconds
    return diagnostic
  }
}

extension Allocation {
  /// An allocation that was updated in place is older than the version for which it must become healthy, and may have
  /// waited for its turn.
  fileprivate var deployedAt: WallTime {
    guard let submitted = job?.submitTime, submitted > createTime else { return createTime }
    return max(submitted, modifyTime)
  }

  /// Whether the allocation has used up its time to become healthy in its deployment.
  func hasMissedDeadline(at now: ScanClock) -> Bool {
    let limit = group?.update?.healthyDeadline ?? .zero
    return health?.isHealthy == false || now - deployedAt > (limit > .zero ? limit : .minutes(5))
  }
}

extension Deployment {
  fileprivate var wasFailedByHand: Bool { failureCode == .markedByOperator }

  /// Whether the deployment has placed nothing but canaries.
  fileprivate var waitedForPromotion: Bool { groups.values.allSatisfy { $0.desiredCanaries > 0 && !$0.isPromoted } }
}

extension Diagnostic {
  func revert(to version: UInt64) -> Action {
    Action(.revert, "Revert", command("rollback", jobID, "\(version)"), version: version)
  }

  func diff(_ version: UInt64) -> Action {
    Action(.diff, "Diff", command("job history -p -version=\(version)", jobID), version: version)
  }

  /// An action that runs `nomad deployment SUBCOMMAND`, where the raw value of `kind` is the subcommand.
  func deploymentAction(_ kind: Action.Kind, _ label: String) -> Action {
    Action(kind, label, command("deployment " + kind.rawValue, deploymentID.shortID))
  }
}
