import HTTP

/// Monitors an evaluation and then its deployment, printing progress.
struct EvaluationMonitor {
  let client: APIClient
  let call: Invocation
  /// The submitted job equals the stored one, so a deployment that has ended is not this command's outcome.
  var isJobUnchanged = false
  private let id: IDShortener

  init(_ client: APIClient, _ call: Invocation) {
    self.client = client
    self.call = call
    id = IDShortener(isVerbose: call.flags.bool(.verbose))
  }

  private var time: String { Timestamp(nanoseconds: call.system.now()).text }
  private func printTitle(_ text: String) { call.console.print("==> \(time): \(text)") }
  private func printDetail(_ text: String) { call.console.print("    \(time): \(text)") }

  /// Returns the exit code: 2 if a placement failed and no deployment made up for it, or if no node matches.
  func follow(_ first: String) -> Int32 {
    var evaluation = first
    while true {
      switch followOne(evaluation, isFirst: evaluation == first) {
      case .ended(let code): return code
      case .continued(let next): evaluation = next
      }
    }
  }

  private enum Outcome {
    /// Monitoring has ended with this exit code.
    case ended(Int32)
    /// Continues with the evaluation with this ID.
    case continued(String)
  }

  private func followOne(_ evaluationID: String, isFirst: Bool) -> Outcome {
    printTitle("Monitoring evaluation \"\(id(evaluationID))\"")
    var printed = Progress()
    while true {
      let evaluation: EvaluationView
      let allocations: [AllocationView]
      do throws(ClientError) {
        let path = "/v1/evaluation/\(evaluationID.percentEncoded())"
        evaluation = try client.get(path, [("related", "true")], as: EvaluationView.self)
        allocations = try client.list(path + "/allocations", of: AllocationView.self)
      } catch {
        // A token may be allowed to change a job but not to read it. A denial after a successful read is an error.
        if error.isPermissionDenied, isFirst, !printed.includesTrigger {
          call.console.error(
            "Warning: The change was accepted, but its outcome is unknown: monitoring needs the capability read-job. "
              + "Grant that, or use -detach.")
          return .ended(0)
        }
        return .ended(call.fail("Error reading evaluation: \(error.text)"))
      }
      print(evaluation, allocations, &printed)
      guard ["complete", "failed", "canceled"].contains(evaluation.status) else {
        call.system.pause(1000)
        continue
      }
      return finish(evaluation)
    }
  }

  /// The state that has been printed already, so that only changes are printed.
  private struct Progress {
    var status = "pending"
    var includesTrigger = false
    var includesDeployment = false
    /// Client status by allocation.
    var allocations: [String: String] = [:]
  }

  private func print(_ evaluation: EvaluationView, _ allocations: [AllocationView], _ printed: inout Progress) {
    if !printed.includesTrigger {
      printed.includesTrigger = true
      let node = evaluation.nodeID
      printDetail(
        "Evaluation triggered by "
          + (evaluation.triggeredBy == "node-update" && !node.isEmpty
            ? "node \"\(id(node))\"" : "job \"\(evaluation.jobID)\""))
    }
    let deployment = evaluation.deploymentID
    if !printed.includesDeployment, !deployment.isEmpty {
      printed.includesDeployment = true
      printDetail("Evaluation within deployment: \"\(id(deployment))\"")
    }
    for allocation in allocations {
      let name = allocation.id
      let status = allocation.clientStatus
      if let old = printed.allocations[name] {
        if old != status {
          printDetail(
            "Allocation \"\(id(name))\" status changed: \"\(old)\" -> \"\(status)\" "
              + "(\(allocation.clientDescription))")
        }
      } else if allocation.desiredStatus == "run" {
        let isNew = allocation.createIndex >= evaluation.createIndex
        printDetail(
          "Allocation \"\(id(name))\" \(isNew ? "created" : "modified"): node \"\(id(allocation.nodeID))\", "
            + "group \"\(allocation.taskGroup)\"")
      }
      printed.allocations[name] = status
    }
    let status = evaluation.status
    if status != printed.status { printDetail("Evaluation status changed: \"\(printed.status)\" -> \"\(status)\"") }
    printed.status = status
  }

  private func finish(_ evaluation: EvaluationView) -> Outcome {
    let failed = FailedGroup.all(evaluation.failedTGAllocs)
    printTitle(
      "Evaluation \"\(id(evaluation.id))\" finished with status \"\(evaluation.status)\""
        + (failed.isEmpty ? "" : " but failed to place all allocations:"))
    for group in failed {
      printDetail(group.title)
      group.reasons(indentation: "      ").forEach { call.console.print($0) }
    }
    let blocked = evaluation.blockedEval
    if !failed.isEmpty, !blocked.isEmpty {
      printDetail("Evaluation \"\(id(blocked))\" waiting for additional capacity to place remainder")
    }
    let next = evaluation.nextEval
    if !next.isEmpty {
      let waitMilliseconds = evaluation.wait / 1_000_000
      printDetail("Monitoring next evaluation \"\(id(next))\" in \(waitMilliseconds / 1000)s")
      call.system.pause(Int(clamping: waitMilliseconds))
      return .continued(next)
    }
    do throws(ClientError) {
      if try matchesNoNode(evaluation) {
        // Failed placements have been explained above.
        if failed.isEmpty {
          call.console.error(
            "No node matches job \(evaluation.jobID.goQuoted), so it runs nowhere. "
              + "Check its datacenters and node pool, and that a node there is ready and eligible.")
        }
        return .ended(2)
      }
      if isJobUnchanged, let code = try reportUnchangedJob(of: evaluation) { return .ended(failed.isEmpty ? code : 2) }
      if let (own, deployed) = try differingVersions(evaluation) {
        guard deployed.jobSpecModifyIndex < own.jobModifyIndex else {
          return .ended(call.fail("Job version \(own.version) was replaced by version \(deployed.jobVersion)."))
        }
        printTitle(
          "Job version \(own.version) \(own.stop ? "is stopped" : "has no deployment"); "
            + "deployment \"\(id(deployed.id))\" belongs to an earlier version")
        return .ended(failed.isEmpty ? 0 : 2)
      }
    } catch {
      return .ended(call.fail("Error reading the outcome of the evaluation: \(error.text)"))
    }
    let deployment = evaluation.deploymentID
    guard !deployment.isEmpty else { return .ended(failed.isEmpty ? 0 : 2) }
    // The deployment is that of the last release, and its success would read as if the job ran.
    guard evaluation.triggeredBy != "job-deregister" else {
      printTitle("Job \(evaluation.jobID.goQuoted) is stopped")
      return .ended(0)
    }
    // Only nomadd's servers give a reason, so this hint is never printed for a Nomad cluster.
    if failed.contains(where: { !$0.metrics.reason.isEmpty }) {
      call.console.printHint(
        "The job is registered, and is placed as soon as a node fits. Ctrl-C only ends this command.")
    }
    printTitle("Monitoring deployment \"\(id(deployment))\"")
    switch DeploymentMonitor(client, call).follow(deployment) {
    case .successful: return .ended(0)
    case .unsuccessful: return .ended(failed.isEmpty ? 1 : 2)
    case .failed: return .ended(1)
    }
  }

  /// Says how the job is doing now, and returns the exit code; nil if there is a deployment to follow.
  private func reportUnchangedJob(of evaluation: EvaluationView) throws(ClientError) -> Int32? {
    let reader = reader(for: evaluation)
    var hasFailed = false
    if !evaluation.deploymentID.isEmpty, try differingVersions(evaluation) == nil {
      let path = "/v1/deployment/\(evaluation.deploymentID.percentEncoded())"
      let status = try reader.get(path, as: DeploymentView.self).status
      guard ["successful", "failed", "cancelled"].contains(status) else { return nil }
      hasFailed = status == "failed"
    }
    let state = DiagnosticReport.print(job: evaluation.jobID, in: evaluation.namespace, reader, call)
    if hasFailed, state != "running" {
      return call.fail("The deployment of this version has failed, and is not repeated. Correct the job, or revert it.")
    }
    if let state, ["failing", "degraded"].contains(state) { return call.fail("The job is \(state).") }
    printTitle("Nothing was deployed" + (state.map { "; the job is \($0)" } ?? ""))
    return 0
  }

  /// The triggers of evaluations that are asked to run one version of a job.
  private static let submissions = ["job-register", "job-scaling", "periodic-job"]

  /// Whether a system or sysbatch job is left without any allocation. If its datacenters or its pool have no node, the
  /// scheduler reports no failure.
  private func matchesNoNode(_ evaluation: EvaluationView) throws(ClientError) -> Bool {
    let counts = evaluation.planAnnotations.desiredTGUpdates.map(\.value).flatMap {
      [$0.place, $0.ignore, $0.inPlaceUpdate, $0.destructiveUpdate, $0.canary, $0.disconnect, $0.reconnect]
    }
    guard ["system", "sysbatch"].contains(evaluation.type), Self.submissions.contains(evaluation.triggeredBy),
      !counts.isEmpty, counts.allSatisfy({ $0 == 0 }), evaluation.queuedAllocations.allSatisfy({ $0.count == 0 }),
      let job = try version(of: evaluation)
    else { return false }
    return !job.stop && job.taskGroups.contains { $0.count != 0 }
  }

  /// An evaluation names its job's latest deployment, of whatever version. Returns that and the evaluation's own
  /// version, if the one says nothing about the other.
  private func differingVersions(_ evaluation: EvaluationView) throws(ClientError) -> (JobView, DeploymentView)? {
    // Stopping a job and failing a deployment act on the deployment of the version before.
    guard !evaluation.deploymentID.isEmpty, !["job-deregister", "deployment-watcher"].contains(evaluation.triggeredBy)
    else { return nil }
    let path = "/v1/deployment/\(evaluation.deploymentID.percentEncoded())"
    let deployment = try reader(for: evaluation).get(path, as: DeploymentView.self)
    let index = deployment.jobSpecModifyIndex
    // Equal indexes settle it. Unequal ones do not, since that of an evaluation can also count changes of status.
    guard index != evaluation.jobModifyIndex, let job = try version(of: evaluation),
      deployment.jobVersion != job.version || index < job.createIndex,
      index < job.jobModifyIndex || Self.submissions.contains(evaluation.triggeredBy)
    else { return nil }
    return (job, deployment)
  }

  /// The job as it was when the evaluation was created; `nil` if that version is no longer kept.
  private func version(of evaluation: EvaluationView) throws(ClientError) -> JobView? {
    let path = "/v1/job/\(evaluation.jobID.percentEncoded())/versions"
    return try reader(for: evaluation).get(path, as: JobVersionsView.self).versions
      .first { $0.jobModifyIndex <= evaluation.createIndex }
  }

  private func reader(for evaluation: EvaluationView) -> APIClient {
    var reader = ImpactWarnings(client, call).client
    reader.namespace = evaluation.namespace
    return reader
  }
}
