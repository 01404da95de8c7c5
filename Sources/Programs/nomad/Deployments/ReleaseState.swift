import HTTP
import Workload

/// One reading of a job with its deployments and allocations, and what that says about a release.
struct ReleaseState {
  let job: JobView
  /// The newest first, as are the other lists.
  let allocations: [AllocationView]
  private let evaluations: [EvaluationView]
  private let deployments: [DeploymentView]

  /// Causes are read before their effects: an evaluation that has ended has made its deployment, and a deployment that
  /// has failed has reverted its job.
  init(of id: String, _ client: APIClient) throws(ClientError) {
    let path = "/v1/job/" + id.percentEncoded()
    evaluations = try client.list(path + "/evaluations", of: EvaluationView.self).newestFirst
    deployments = try client.list(path + "/deployments", of: DeploymentView.self).newestFirst
    allocations = try client.list(path + "/allocations", of: AllocationView.self).newestFirst
    job = try client.get(path, as: JobView.self)
  }

  /// Whether a submission still waits for the scheduler.
  var isScheduling: Bool { evaluations.contains { $0.status == "pending" && $0.triggeredBy == "job-register" } }
  /// Whether the scheduler has seen the job's current version, or has nothing to do.
  var isScheduled: Bool {
    let since = evaluations.filter { $0.createIndex >= job.jobModifyIndex }
    return !isScheduling && (since.isEmpty || since.contains { !["pending", "canceled"].contains($0.status) })
  }

  func deployment(of version: Int64) -> DeploymentView? { deployments.first { $0.jobVersion == version } }

  /// The instances that should run, or have ended by themselves.
  func instances(of group: String, version: Int64) -> [AllocationView] {
    allocations.filter {
      $0.taskGroup == group && $0.jobVersion == version && $0.desiredStatus == "run" && $0.nextAllocation.isEmpty
    }
  }

  /// The groups of the current version that do not run in full.
  var lackingGroups: [String] {
    let isDeployed = deployment(of: job.version)?.status == "successful"
    let order = job.order
    return job.taskGroups.filter { group in
      let all = instances(of: group.name, version: job.version)
      let mayEnd = job.type.hasSuffix("batch") || order.ends(group.name)
      // What has ended under an earlier version stays ended.
      if mayEnd, all.isEmpty, placementFailure(of: group.name) == nil { return false }
      let working = all.count { instance in
        if instance.clientStatus == "complete" { return mayEnd }
        let health = instance.deploymentStatus
        return instance.works(as: group) && (isDeployed || (health.healthy != false && !health.canary))
      }
      let count = Int(clamping: group.count ?? 1)
      return working < (job.type.hasPrefix("sys") && count > 0 ? max(1, all.count) : count)
    }.map { $0.name }
  }

  /// Whether all instances of the current version are healthy, as they can become after its deployment has failed.
  var hasRecovered: Bool {
    !job.stop && lackingGroups.isEmpty
      && job.taskGroups.allSatisfy { group in
        let all = instances(of: group.name, version: job.version)
        return all.count >= group.count ?? 1 && all.allSatisfy { $0.deploymentStatus.healthy == true }
      }
      && !allocations.contains { $0.jobVersion != job.version && $0.clientStatus == "running" }
  }

  /// Why the scheduler found no node for the group when it last tried. `before` is a Raft index.
  func placementFailure(of group: String, before: Int64 = .max) -> String? {
    let last = evaluations.first { $0.status == "complete" && $0.createIndex < before }
    guard let metrics = last?.failedTGAllocs[group] else { return nil }
    return "no host fits: " + PlacementMetrics(metrics).summary
  }

  /// What is known against one of these groups in a version, as `GROUP: REASON`.
  func cause(in groups: [String], version: Int64) -> String? {
    let own = allocations.reversed().filter { $0.jobVersion == version && groups.contains($0.taskGroup) }
    let suspects =
      own.filter { $0.deploymentStatus.healthy == false } + own.filter { $0.deploymentStatus.healthy != true }
    for allocation in suspects {
      if let text = allocation.complaint { return "\(allocation.taskGroup): \(text)" }
    }
    let end = version == job.version ? Int64.max : job.jobModifyIndex
    return groups.compactMap { name in placementFailure(of: name, before: end).map { "\(name): \($0)" } }.first
  }

  func cause(of failed: DeploymentView) -> String {
    guard Deployment.FailureCode(description: failed.statusDescription) != .preparation else {
      return failed.statusDescription
    }
    return cause(in: failed.taskGroups.map { $0.name }, version: failed.jobVersion) ?? failed.statusDescription
  }

  /// The last line about a version that has failed: why, and what runs now.
  func verdict(on version: Int64, cause: String) -> String {
    let head = "Version \(version) has failed (\(cause.withoutControls()))"
    let isReverted = deployment(of: version)?.reverts == true && job.version &- 1 == version
    if isReverted, !job.stop, lackingGroups.isEmpty, deployment(of: job.version)?.status != "failed" {
      return head + ", and the former one runs again, as version \(job.version)."
    }
    let order = job.order
    let parts = job.taskGroups.filter { $0.count != 0 }.compactMap { group -> String? in
      let live = allocations.filter { $0.taskGroup == group.name && $0.desiredStatus == "run" }
      let working = live.filter { $0.works(as: group) && $0.deploymentStatus.healthy != false }
      let versions = Set(working.compactMap { $0.jobVersion }).sorted().map { "\($0)" }
      if !versions.isEmpty { return "\(group.name) runs version \(versions.joined(separator: " and "))" }
      if order.isStep(group.name) || (order.ends(group.name) && live.first?.clientStatus == "complete") { return nil }
      return group.name + (live.contains { $0.clientStatus == "running" } ? " is unhealthy" : " is down")
    }
    return head + ". Now " + (parts.isEmpty ? "nothing runs" : parts.joined(separator: ", ").withoutControls()) + "."
  }
}

extension JobView {
  var order: GroupOrder { GroupOrder(taskGroups.compactMap { $0.json.object }.map { JobGroup($0) }) }
}

extension DeploymentView {
  var hasEnded: Bool { ["successful", "failed", "cancelled"].contains(status) }
  /// What a failure has left on its new image, as a sentence without a full stop.
  var keptImages: String? { Deployment.keptImages(in: statusDescription) }
  /// Whether it has failed, and the servers go back to a stable version if there is one.
  var reverts: Bool { status == "failed" && taskGroups.contains { $0.value.autoRevert } }
}

extension AllocationView {
  private static let startFailures = [
    TaskEventType.driverFailure, TaskEventType.setupFailure, TaskEventType.failedValidation,
    TaskEventType.failedArtifactDownload, TaskEventType.taskHookFailed,
  ]

  /// The first time that a task could not start, or ended although nobody had asked for that.
  var crash: (task: String, text: String)? {
    for (task, state) in taskStates {
      let events = state.events
      var isAsked = false
      for (index, event) in events.enumerated() {
        if Self.startFailures.contains(event.type) { return (task, "could not start: " + event.displayMessage) }
        if [TaskEventType.killing, TaskEventType.restartSignaled].contains(event.type) { isAsked = true }
        if event.type == TaskEventType.started { isAsked = false }
        guard event.type == TaskEventType.terminated, !isAsked else { continue }
        let next = events.dropFirst(index + 1).first?.type
        if event.isOutOfMemory { return (task, "ran out of memory") }
        if event.exitCode != 0 || next == TaskEventType.restarting || next == TaskEventType.notRestarting {
          return (task, "exited with code \(event.exitCode)")
        }
      }
    }
    return nil
  }

  /// The best reason why the allocation is not healthy, if any is known.
  var complaint: String? {
    if let crash { return (crash.task == taskGroup ? "" : "task \(crash.task) ") + crash.text }
    let events = taskStates.flatMap { $0.value.events }
    func message(_ type: String) -> String? { events.last { $0.type == type }?.displayMessage }
    if taskStates.contains(where: { $0.value.startedAt == nil }), let text = message(TaskEventType.template) {
      return text
    }
    return message(TaskEventType.allocUnhealthy) ?? message(TaskEventType.notReady)
      ?? failingChecks.first { $0.kind == "unhealthy" }.map { "its check fails: \($0.problem)" }
  }

  fileprivate func works(as group: TaskGroupView) -> Bool {
    hasStarted(as: group) && failingChecks.allSatisfy { $0.kind == "unready" }
  }

  /// An allocation is called running as soon as any task runs, also one that only prepares the main ones.
  func hasStarted(as group: TaskGroupView) -> Bool {
    clientStatus == "running"
      && group.tasks.allSatisfy { !$0.lifecycle.isNull || taskStates[$0.name]?.state != "pending" }
  }
}
