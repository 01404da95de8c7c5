import Base
import JSON
import Scheduler
import Workload

/// Writes what has changed since an index in the format of the recorded scenarios.
struct Outcome {
  let cluster: Cluster
  /// The index before the event.
  let start: UInt64

  /// Empty, false and 0 are omitted.
  private func object(_ members: [(String, JSONValue?)]) -> JSONValue {
    .object(
      JSONObject(
        members: members.compactMap { name, value in
          guard let value, !value.isNoOp else { return nil }
          return JSONObject.Member(name: name, value: value)
        }))
  }

  /// An object with all its members, including empty ones.
  private func whole(_ members: [(String, JSONValue)]) -> JSONValue {
    .object(JSONObject(members: members.map { JSONObject.Member(name: $0.0, value: $0.1) }))
  }

  private func failures(_ evaluation: Evaluation) -> JSONValue? {
    if evaluation.failedGroups.isEmpty { return nil }
    let cause = evaluation.previousEvaluation.flatMap(cluster.evaluation)
    if evaluation.status == .blocked, cause?.failedGroups == evaluation.failedGroups { return "same" }
    return whole(evaluation.failedGroups.map { ($0.name, metric($0.value, isFailure: true)) })
  }

  private func counts(_ map: NameMap<Int>) -> JSONValue { object(map.map { ($0.name, .integer(Int64($0.value))) }) }

  func json(plan: Plan? = nil, refusal: Player.Refusal? = nil) -> JSONValue {
    let copies = cluster.allocations.values.filter { $0.createIndex > start || $0.allocModifyIndex > start }
    let untouched = cluster.allocations.count - copies.count
    if let plan { return object([("plan", dryRun(plan)), ("untouched", .integer(Int64(untouched)))]) }
    return object([
      ("error", refusal.map { [.integer(Int64($0.status)), .string($0.text)] }),
      ("evals", .array(evaluations)),
      ("copies", .array(copies.map { copy($0, isAfter: true) })),
      ("untouched", .integer(Int64(untouched))),
      ("deployments", .array(cluster.deployments.values.map(deployment))),
      (
        "jobs", object(cluster.jobs.values.map { ($0.key.id, [.integer(Int64($0.version)), .string(status(of: $0))]) })
      ),
    ])
  }

  private func status(of job: Job) -> String {
    JobStatus(
      job, allocations: cluster.allocations(of: job.key),
      evaluations: cluster.evaluations.values.filter { $0.jobKey == job.key },
      deployments: cluster.deployments.values.filter { $0.jobKey == job.key }
    ).rawValue
  }

  // MARK: Evaluations

  private var evaluations: [JSONValue] {
    cluster.evaluations.values.filter { $0.modifyIndex > start && !isIdle($0) }.map(evaluation)
  }

  /// The recordings omit completed ones that the server created itself and that changed nothing.
  private func isIdle(_ evaluation: Evaluation) -> Bool {
    let own = [
      Trigger.deploymentWatcher, Trigger.nodeUpdate, Trigger.nodeDrain, Trigger.reconnect, Trigger.allocationReschedule,
      Trigger.allocationFailure, Trigger.disconnectTimeout,
    ]
    return evaluation.status == .complete && own.contains(evaluation.triggeredBy)
      && cluster.idle.contains(evaluation.id)
      && evaluation.failedGroups.isEmpty
  }

  private func evaluation(_ evaluation: Evaluation) -> JSONValue {
    let delay = evaluation.waitUntil.isZero ? 0 : (evaluation.waitUntil.wall - evaluation.createTime).seconds
    return object([
      ("job", .string(evaluation.jobKey.id)),
      ("by", .string(evaluation.triggeredBy)),
      ("status", .string(evaluation.status.rawValue)),
      // Nomad leaves it empty where we report what is missing.
      ("text", evaluation.status == .complete ? nil : .string(withoutIDs(evaluation.statusDescription))),
      ("type", evaluation.type == .service ? nil : .string(evaluation.type.rawValue)),
      ("priority", evaluation.priority == 50 ? nil : .integer(Int64(evaluation.priority))),
      ("old", .bool(evaluation.createIndex <= start)),
      ("blocked", .bool(evaluation.blockedEvaluation != nil)),
      ("next", .bool(evaluation.nextEvaluation != nil)),
      ("node", evaluation.nodeID.flatMap(nodeName).map { .string($0) }),
      ("after", .integer(Int64((delay / 5).rounded() * 5))),
      ("queued", counts(evaluation.queuedAllocations)),
      ("updates", updates(evaluation.annotations?.desiredUpdates, of: evaluation.type)),
      ("failed", failures(evaluation)),
    ])
  }

  private func updates(_ updates: NameMap<DesiredUpdates>?, of type: JobType) -> JSONValue {
    object(
      (updates ?? [:]).map { name, updates in
        var updates = updates
        // Nomad counts all nodes of a system job there, whether or not they have an allocation.
        if type == .system { updates.place = 0 }
        return (name, counts((try? NameMap<Int>(decoding: updates.packed.bytes)) ?? [:]))
      })
  }

  private func dryRun(_ plan: Plan) -> JSONValue {
    object([
      ("updates", updates(plan.evaluation.annotations?.desiredUpdates, of: plan.evaluation.type)),
      ("failed", failures(plan.evaluation)),
      ("evals", .integer(Int64(plan.followUps.count { $0.status == .blocked }))),
    ])
  }

  private func withoutIDs(_ text: String) -> String {
    text.replacing(/[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/, with: "ID")
  }

  private func nodeName(_ id: RecordID<NodeProfile>) -> String? {
    cluster.nodes.values.first { $0.id == id }?.name ?? cluster.allocations.values.first { $0.nodeID == id }?.nodeName
  }

  // MARK: Allocations

  func copy(_ copy: Allocation, isAfter: Bool) -> JSONValue {
    let isNew = copy.createIndex > start
    let resources = copy.resources()
    let desired = copy.desiredStatus == .run ? nil : copy.desiredStatus.rawValue
    var members: [(String, JSONValue?)] = [
      ("name", .string(copy.name)),
      ("node", .string(copy.nodeName)),
      ("want", desired.map { .string($0) }),
      ("is", .string(copy.clientStatus.rawValue)),
      ("version", .integer(Int64(copy.job?.version ?? 0))),
    ]
    guard isAfter else { return object(members + [("healthy", copy.health?.isHealthy.map { .bool($0) })]) }
    members += [
      ("new", .bool(isNew)),
      ("changed", .bool(!isNew)),
      ("why", .string(withoutIDs(copy.desiredDescription))),
      ("client_why", copy.clientDescription == "" ? nil : .string(copy.clientDescription)),
      ("previous", copy.previousAllocation.flatMap(place).map { .string($0) }),
      ("evicts", .array(copy.preemptedAllocations.compactMap(place).map { .string($0) })),
      ("canary", .bool(copy.health?.isCanary == true)),
      ("follow_up", .bool(copy.followUpEvaluation != nil)),
      ("attempts", .integer(Int64(copy.rescheduleTracker?.events.count ?? 0))),
      ("ports", object((resources?.ports ?? []).map { ($0.label, port($0, of: copy)) })),
      ("resources", tasks(resources)),
      ("metrics", isNew ? copy.metric().map { metric($0, isFailure: false) } : nil),
    ]
    return object(members)
  }

  private func place(_ id: AllocationID) -> String? {
    cluster.allocations[id].map { "\($0.name) on \($0.nodeName)" }
  }

  private func port(_ port: AllocatedPort, of copy: Allocation) -> JSONValue {
    let network = copy.group?.networks.first
    let isDynamic = network?.dynamicPorts.contains { $0.label == port.label } == true
    let isSame = isDynamic && port.to == port.value
    return [
      isDynamic ? "dynamic" : .integer(Int64(port.value)), isSame ? "same" : .integer(Int64(port.to)),
      .string(port.hostIP),
    ]
  }

  /// Only resources other than CPU shares and memory.
  private func tasks(_ resources: AllocatedResources?) -> JSONValue {
    let special = (resources?.tasks ?? [:]).filter {
      !$0.value.cores.isEmpty || !$0.value.devices.isEmpty || $0.value.memoryMaxMB != 0
    }
    return object(
      special.map { name, task in
        let devices = task.devices.map { device in
          let kind = device.kind
          return ("\(kind.vendor)/\(kind.type)/\(kind.name)", JSONValue.integer(Int64(device.ids.count)))
        }
        return (
          name,
          object([
            ("cpu", .integer(task.cpu)), ("mem", .integer(task.memoryMB)), ("mem_max", .integer(task.memoryMaxMB)),
            ("cores", .integer(Int64(task.cores.count))), ("devices", object(devices)),
          ])
        )
      })
  }

  // MARK: Reasons

  private func metric(_ metric: PlacementMetric, isFailure: Bool) -> JSONValue {
    let scores = metric.scores.map { score in
      let parts = score.scores.map { ($0.name, JSONValue.number($0.value)) } + [("final", .number(score.final))]
      return (score.node.flatMap(nodeName) ?? "", object(parts))
    }
    let wanted = metric.resourcesExhausted.map { task, amount in
      (task, object([("CPU", .integer(amount.cpu)), ("MemoryMB", .integer(amount.memoryMB))]))
    }
    let members: [(String, JSONValue?)] = [
      ("evaluated", .integer(Int64(metric.nodesEvaluated))),
      ("filtered", .integer(Int64(metric.nodesFiltered))),
      ("in_pool", isFailure ? .integer(Int64(metric.nodesInPool)) : nil),
      ("available", isFailure ? counts(metric.nodesAvailable) : nil),
      ("constraints", counts(metric.constraintFiltered)),
      ("classes", counts(metric.classFiltered)),
      ("exhausted", .integer(Int64(metric.nodesExhausted))),
      ("dimensions", counts(metric.dimensionExhausted)),
      ("classes_exhausted", isFailure ? counts(metric.classExhausted) : nil),
      ("more", .integer(Int64(metric.coalescedFailures))),
      ("pool", metric.nodePool == "default" || isFailure ? nil : .string(metric.nodePool)),
      ("scores", object(scores)),
    ]
    var result = object(members)
    // Tasks are listed even if none of their resources was exhausted.
    if !wanted.isEmpty { result[member: "wanted"] = whole(wanted) }
    return result
  }

  private func deployment(_ deployment: Deployment) -> JSONValue {
    let groups = deployment.groups.map { name, group in
      (
        name,
        object([
          ("total", .integer(Int64(group.desiredTotal))), ("canaries", .integer(Int64(group.desiredCanaries))),
          ("placed", .integer(Int64(group.placed))), ("healthy", .integer(Int64(group.healthy))),
          ("unhealthy", .integer(Int64(group.unhealthy))), ("promoted", .bool(group.isPromoted)),
        ])
      )
    }
    return object([
      ("job", .string(deployment.jobKey.id)), ("version", .integer(Int64(deployment.jobVersion))),
      ("status", .string(deployment.status.rawValue)), ("text", .string(deployment.statusDescription)),
      ("groups", object(groups)),
    ])
  }
}

extension JSONValue {
  fileprivate var isNoOp: Bool {
    switch self {
    case .null, .bool(false), .integer(0), .string(""), .array([]): true
    case .number(let number): number == 0
    case .object(let object): object.members.isEmpty
    default: false
    }
  }
}
