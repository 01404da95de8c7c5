import Base
import State
import Wire
import Workload

/// What a rolling restart of a job would do. The CLI and the web UI show this before they ask for one.
struct RestartPlan: Record, Sendable {
  /// Why the restart would be rejected; empty if it is allowed.
  var refusal = ""
  /// Warnings about the requests and the data that the restart may lose.
  var warnings: [String] = []

  private static let warningsMax = 20

  mutating func declare(_ field: inout Fields) {
    field("Refusal", &refusal)
    field("Warnings", &warnings, .neverNil)
  }

  /// `Nomadd.PlanRestart`.
  static func read(_ request: JobQuery, _ query: StateQuery) -> PreparedRead {
    let key = request.key(query)
    let state = query.state
    let isLong = query.isLong(listing: state.workCounts.allocations)
    return PreparedRead(.job(key), index: max(1, state.index(ofJob: key)), isLong: isLong) {
      EncodedFields(reply: .plan, state.job(key).map { plan(for: $0, groups: request.groups, in: state) })
    }
  }

  /// Nil if the job can be restarted now.
  static func refusal(of key: JobKey, in state: StateStore) -> String? {
    guard let job = state.job(key), !job.isStopped else { return "The job is stopped." }
    if job.type.runsToCompletion {
      return "Only service and system jobs have a rolling restart. Restart this one in place."
    }
    let groups = job.groups.filter { $0.count > 0 }
    if groups.isEmpty { return "The job has no instances." }
    if let group = groups.first(where: { ($0.update?.maxParallel ?? 0) <= 0 }) {
      return "Group \(group.name) has max_parallel = 0, so all its instances would stop at once. Restart it in place."
    }
    if state.latestDeployment(of: key)?.status.isFinal == false {
      return "A release is under way. Wait for its end, or go back with 'nomad rollback'."
    }
    // A restart promotes its canaries automatically. The checks below keep it from thereby rolling out a version whose
    // own deployment has failed or not yet begun. A rollback is what is meant to run, even if a bad secret failed it.
    if job.isStable || job.isRestart || job.isRollback { return nil }
    if let deployment = state.latestDeployment(of: key), deployment.jobVersion == job.version {
      if deployment.status != .successful, job.version > 0 {
        return "Version \(job.version) is not fully deployed, because its deployment has not succeeded. Revert the "
          + "job, or run a corrected one."
      }
    } else if state.evaluations(of: key).contains(where: { $0.status == .pending }) {
      return "A deployment of the job may be about to begin. Try again in a moment."
    }
    guard
      let older = state.allocations(of: key).first(where: { $0.isRunning && $0.job?.version != job.version })?.job
    else { return nil }
    return "Version \(job.version) is not fully deployed, and a restart would put it in place of version "
      + "\(older.version). Revert the job, or run a corrected one."
  }

  private static func plan(for job: Job, groups: [String], in state: StateStore) -> RestartPlan {
    if let refusal = refusal(of: job.key, in: state) { return RestartPlan(refusal: refusal) }
    let running = Dictionary(grouping: state.allocations(of: job.key).filter(\.isRunning), by: \.groupName)
    var volumeCounts: [String: Int] = [:]
    for volume in state.hostVolumes where volume.config.namespace == job.key.namespace {
      volumeCounts[volume.config.name, default: 0] += 1
    }
    var warnings: [String] = []
    for group in job.groups where groups.isEmpty || groups.contains(group.name) {
      guard let allocations = running[group.name] else { continue }
      let nodes = allocations.lazy.compactMap { $0.nodeID.flatMap { state.node(NodeID($0)) } }
      if let closed = nodes.first(where: { $0.eligibility == Node.ineligible }), job.type == .service {
        warnings.append(
          "Group \(group.name) has an instance on \(closed.name), which takes no new work. It stays down unless "
            + "another node has room for it\(group.volumes.isEmpty ? "" : ", and its volumes").")
      }
      if job.type == .service, (group.update?.canary ?? 0) > 0 { warnings += canaryWarnings(of: group, in: job) }
      let unkept: Set<String> = Set(allocations.flatMap { $0.taskStates().values.flatMap(\.imageVolumes) })
      for path in unkept.sorted() where group.releaseRules != nil {
        warnings.append(
          "Service \(group.name) loses its files in \(path) if it changes its host. Run 'nomad deploy' first, which "
            + "takes them into a volume.")
      }
      if let outage = outage(of: group, job.type, running: allocations) { warnings.append(outage) }
      for (_, volume) in group.volumes
      where job.type == .service && !volume.isSticky && volumeCounts[volume.source, default: 0] > 1 {
        warnings.append(
          "Group \(group.name) may get another volume named \(volume.source), with other data, because its volume "
            + "block lacks sticky = true.")
      }
    }
    return RestartPlan(warnings: Array(warnings.prefix(warningsMax)))
  }

  /// A canary runs alongside the old allocations, so it can reuse neither their static ports nor their sticky disks.
  private static func canaryWarnings(of group: JobGroup, in job: Job) -> [String] {
    var warnings: [String] = []
    let hasStaticPort = group.networks.contains { !$0.reservedPorts.isEmpty }
    let constraints = job.constraints + group.constraints
    if hasStaticPort || constraints.contains(where: { $0.operand == "distinct_hosts" && $0.right != "false" }) {
      let reason = hasStaticPort ? "a static port" : "distinct_hosts"
      warnings.append(
        "Group \(group.name) has \(reason), so the restart waits for a further node for each of its canaries.")
    }
    if group.disk.isSticky || group.disk.migrates {
      warnings.append(
        "Group \(group.name) loses files in its sticky ephemeral_disk, because a canary starts with an empty one. "
          + "Restart it in place to keep them.")
    }
    return warnings
  }

  /// The most serious reason why the group would drop requests during the restart; nil if there is none.
  private static func outage(of group: JobGroup, _ type: JobType, running: [Allocation]) -> String? {
    // The groups of a Compose application have rules.
    let subject = "\(group.releaseRules == nil ? "Group" : "Service") \(group.name)"
    // The canary of a system job takes the place of an instance, and does not run beside it.
    let hasCanary = type == .service && (group.update?.canary ?? 0) > 0
    if running.count == 1, group.count == 1, !hasCanary {
      return "\(subject) has one instance, so it is down until the new one is ready."
    }
    if type == .system, running.count <= group.update?.maxParallel ?? 0 {
      return "\(subject) has a max_parallel that covers all its instances, so it is down until the new ones are ready."
    }
    let services = group.services + group.tasks.flatMap(\.services)
    // Under `ReleaseRules`, an instance gets requests only while its port accepts them.
    if services.isEmpty || group.releaseRules != nil { return nil }
    if services.flatMap(\.checks).allSatisfy({ $0.onUpdate == "ignore" }) || group.update?.healthCheck == "task_states"
    {
      return "\(subject) waits for no check, so the restart continues whether or not a new instance answers."
    }
    // Only the `shutdown_delay` of the task behind a service matters. If a group's service names no task, that may be
    // any task without a `lifecycle` block.
    let serving = group.tasks.filter { task in
      !task.services.isEmpty
        || group.services.contains { $0.task.isEmpty ? !task.has(\.lifecycle) : $0.task == task.name }
    }
    guard (group.shutdownDelay ?? .zero) == .zero, serving.contains(where: { $0.shutdownDelay == .zero }) else {
      return nil
    }
    return "\(subject) has no shutdown_delay, so a proxy may send requests to an instance that has just stopped."
  }
}

extension Allocation {
  fileprivate var isRunning: Bool { clientStatus == .running && desiredStatus == .run }
}
