import Base
import Flags
import HTTP
import Workload

/// `nomad volume restore`.
struct VolumeRestore {
  private let changes: VolumeChanges
  private let plan: RestorePlan
  /// For the volumes' namespace.
  private let client: APIClient
  private var call: Invocation { changes.call }

  static func run(_ changes: VolumeChanges) throws -> Int32 {
    let call = changes.call
    if call.flags.bool(.steps), call.flags.bool(.rollback) { return call.failWithUsage("Give -steps or -rollback") }
    // After a recovery, the snapshots are known only once the leader has read the repository.
    _ = try changes.surveyedList()
    let revivals: [VolumeRevival] = try call.arguments.compactMap { try VolumeRevival($0, changes) }
    if revivals.count == call.arguments.count { return try revivals.map { try $0.run() }.max() ?? 0 }
    let named = try call.arguments.map(changes.find)
    let disclosures: [String] = named.flatMap(\.disclosures)
    guard ImpactWarnings(changes.client, call).confirm({ _ in disclosures }) else { return 1 }
    guard let node = NodeLookup.fullID(call.flags.string(.node), changes.client, call) else { return 1 }
    var change: RequestBody<VolumeChangeField> = [
      .action: "restore", .nodeID: .string(node), .snapshot: .string(call.flags.string(.snapshot)),
      .name: .string(call.flags.string(.name)), .isForced: .bool(call.flags.bool(.force)),
      .companions: .array(named.dropFirst().map { .string($0.volume.id) }),
    ]
    guard call.flags.string(.name).isEmpty, ["dynamic", "deleted"].contains(named[0].kind) else {
      try changes.perform(change, on: named[0])
      return 0
    }
    let namespace = named[0].volume.namespace
    let plan = try RestorePlan(
      named, snapshot: call.flags.string(.snapshot), takesCompanions: !call.flags.bool(.only),
      changes.list(in: namespace), at: call.system.now())
    change[.afterwards] = call.flags.bool(.steps) ? "steps" : call.flags.bool(.rollback) ? "rollback" : nil
    // The schedule may add a newer snapshot while the question is open.
    change[.snapshot] = .string(plan.snapshot.id)
    change[.companions] = .array(plan.volumes.dropFirst().map { .string($0.volume.id) })
    return try VolumeRestore(changes: changes, plan: plan, client: changes.client(in: namespace)).perform(change)
  }

  /// Restores the plan's volumes to that node, after the caller has asked about it.
  static func run(_ plan: RestorePlan, to node: String, _ changes: VolumeChanges) throws -> Int32 {
    let change: RequestBody<VolumeChangeField> = [
      .action: "restore", .nodeID: .string(node), .snapshot: .string(plan.snapshot.id),
      .isForced: .bool(changes.call.flags.bool(.force)),
      .companions: .array(plan.volumes.dropFirst().map { .string($0.volume.id) }),
    ]
    let client = changes.client(in: plan.volumes[0].volume.namespace)
    return try VolumeRestore(changes: changes, plan: plan, client: client).perform(change, asks: false)
  }

  private func perform(_ change: RequestBody<VolumeChangeField>, asks: Bool = true) throws -> Int32 {
    let first = plan.volumes[0]
    // A token may be allowed to restore, and not to read nodes and jobs. The servers' checks hold all the same.
    let host = try? client.get("/v1/node/" + first.volume.nodeID.percentEncoded(), as: NodeView.self)
    let isSilent = host.map { $0.status != "ready" } ?? false
    if asks, first.kind == "dynamic" {
      let warnings = plan.warnings(
        silentHost: isSilent ? host?.name : nil, versions: plan.jobs.compactMap { try? versions(of: $0) },
        at: call.system.now())
      guard ImpactWarnings(client, call).confirm({ _ in warnings }) else { return 1 }
    }
    var users = try changes.users(of: plan.volumes)
    let before: [JobView] = plan.jobs.compactMap { try? versions(of: $0).first }
    try changes.perform(change, on: first)
    if change[.afterwards] != nil { try changes.awaitSequel(of: first) }

    var code: Int32 = 0
    for id in plan.jobs {
      guard let versions = try? versions(of: id), let job = versions.first, !job.stop else { continue }
      let key = JobKey(namespace: first.volume.namespace, id: id)
      let steps = try undoneSteps(of: job)
      let hasCaughtUp: Bool = change[.afterwards] != nil && before.contains { $0.id == id && $0.version < job.version }
      if !steps.isEmpty || hasCaughtUp {
        users.running.remove(key)
        users.passing.remove(key)
      }
      if hasCaughtUp {
        code = max(code, ReleaseMonitor.followToIngress(job: id, evaluation: "", client, call))
      } else if !steps.isEmpty {
        code = max(code, try catchUp(job, steps: steps, release: plan.release(among: versions)))
      } else if job.type == "service",
        case let groups = job.taskGroups.filter({ usesVolumes($0) && !job.order.ends($0.name) }), !groups.isEmpty
      {
        // What was down before is to run afterwards too, since that is what a restore is for.
        users.running.insert(key)
        users.passing.insert(key)
        users.groups[key] = Set(groups.map(\.name))
      }
    }
    try changes.awaitReturn(of: users, to: plan.volumes)
    return code
  }

  private func versions(of job: String) throws(ClientError) -> [JobView] {
    try client.get("/v1/job/\(job.percentEncoded())/versions", as: JobVersionsView.self).versions
  }

  private func usesVolumes(_ group: TaskGroupView) -> Bool {
    group.count != 0
      && group.volumes.contains { request in plan.volumes.contains { $0.volume.name == request.value.source } }
  }

  private func undoneSteps(of job: JobView) throws -> [String] {
    let list = try changes.list(in: job.namespace)
    let times = list.volumes.filter { list.jobs(of: $0.volume.id).contains(job.id) }.compactMap(\.stepsUndoneAtNanos)
    guard let time = times.max(), let object = job.json.object else { return [] }
    return JobDefinition(object).steps(undoneAt: WallTime(unixNanoseconds: time))
  }

  /// Brings the data forward to the release, or the release back to the data. Neither is done unasked, because the
  /// migration may be the reason for the restore. Returns 2 if the choice is left for later.
  private func catchUp(_ job: JobView, steps: [String], release: JobView?) throws -> Int32 {
    let names = steps.joined(separator: " and ")
    let release = release.flatMap { $0.version == job.version ? nil : $0 }
    call.console.print("==> The data is in place, and is from before the last run of \(names).".withoutControls())
    var (forward, back) = (call.flags.bool(.steps), call.flags.bool(.rollback))
    if !forward, !back, !call.flags.bool(.yes), call.console.isInputTerminal {
      let other = release.map { ", rollback to go back to version \($0.version)," } ?? ""
      let answer = call.ask("Type steps to run that again\(other) or press Enter to decide later:")
      (forward, back) = (answer == "steps", answer == "rollback")
    }
    let reply: WriteReplyView
    if forward {
      do throws(ClientError) { reply = try RollingRestart(job: job.id, groups: steps, client: client).begin() } catch {
        call.console.error("Error running \(names): \(error.text)".withoutControls())
        call.console.printHint("'nomad deploy' runs that again, even if no file has changed.")
        return 2
      }
    } else if back, let release {
      let body: RequestBody<RevertField> = [.jobID: .string(job.id), .jobVersion: .integer(release.version)]
      reply = try client.json(client.put("/v1/job/\(job.id.percentEncoded())/revert", [], body)).as(WriteReplyView.self)
    } else {
      let scope = job.namespace == "default" ? "" : "-namespace \(job.namespace.shellQuoted) "
      let groups = steps.map { " " + $0.shellQuoted }.joined()
      let rollback = release.map { " Or go back with 'nomad rollback \(scope)\(job.id.shellQuoted) \($0.version)'." }
      call.console.error(
        ("\(job.id) may fail until that has run again. The next 'nomad deploy' does so, as does "
          + "'nomad restart \(scope)\(job.id.shellQuoted)\(groups)'."
          + (rollback ?? (back ? " The snapshot's release is no longer kept." : ""))).withoutControls())
      return 2
    }
    return ReleaseMonitor.followToIngress(job: job.id, evaluation: reply.evalID, client, call)
  }
}
