import ACL
import Base
import State
import Wire
import Workload

/// Lists that combine several tables.
struct Overviews {
  let query: StateQuery

  /// `NodePool.ListNodes`, and a filtered `Node.List`, which names no pool.
  static func nodes(_ request: borrowing Request, _ core: borrowing ServerCore) throws -> Reading {
    let (query, fields) = (try StateQuery(request, core), try StateStore.stubFields(of: request.body))
    return Reading(.nodes, index: max(1, query.state.nodesIndex), isLong: query.state.nodeCount > LongList.length) {
      try Overviews(query: query).nodes(fields)
    }
  }

  /// `NodePool.ListJobs`.
  static func jobsOfPool(_ query: StateQuery) -> Reading {
    Reading(.jobs, index: query.state.jobsIndex, isLong: query.state.hasMuchWork) { try Overviews(query: query).jobs() }
  }

  /// `Job.Statuses`.
  static func jobStatuses(_ query: StateQuery) -> Reading {
    let state = query.state
    let index = max(state.jobsIndex, state.allocationsIndex, state.deploymentsIndex)
    return Reading(.jobs, index: index, isLong: state.hasMuchWork) { try Overviews(query: query).statuses() }
  }

  /// `Job.GetActions`.
  static func jobActions(_ query: StateQuery) -> Reading {
    Reading(nil, index: query.state.jobsIndex, isLong: query.state.hasMuchWork) {
      try Overviews(query: query).actions()
    }
  }

  private func nodes(_ fields: NodeStubFields) throws -> FieldMap {
    let pool = try query.fields.text("Name")
    let prefix = try NodeIDPrefix(query.options.prefix)
    var nodes: [Node] = []
    query.state.forEachNode {
      if Self.pool(pool, includes: $0.nodePool), prefix.first <= $0.id, $0.id <= prefix.last { nodes.append($0) }
    }
    return try Listing.nodes.reply("Nodes", pageOf: nodes, query.options) { NodeStub($0, fields).pack(into: &$1) }
  }

  private func jobs() throws -> FieldMap {
    let pool = try query.fields.text("Name")
    let withMeta = try query.fields.map("Fields").flag("Meta")
    var jobs: [Job] = []
    query.state.forEachJob {
      if query.shows($0.key.namespace, to: .listJobs), Self.pool(pool, includes: $0.nodePool) { jobs.append($0) }
    }
    return try Listing.jobs.reply("Jobs", pageOf: jobs, query.options) {
      $0.packStub(query.state.summary(of: $0.key), withMeta: withMeta, into: &$1)
    }
  }

  /// Records that predate node pools are in the default pool.
  private static func pool(_ name: String, includes recordPool: String) -> Bool {
    ["", "all", recordPool.isEmpty ? "default" : recordPool].contains(name)
  }

  private func actions() throws -> FieldMap {
    try query.options.refuseFilter()
    let key = try query.jobKey()
    guard let job = query.state.job(key) else { throw RequestError.refused("Unknown job \(key.id.quoted)") }
    var entries: [FieldMap] = []
    for group in job.groups {
      for task in group.tasks {
        for action in task.actions {
          var entry = FieldMap(texts: [
            "Name": action.name, "Command": action.command, "TaskName": task.name, "TaskGroupName": group.name,
          ])
          entry.set("Args", texts: action.arguments.isEmpty ? nil : action.arguments)
          entries.append(entry)
        }
      }
    }
    return FieldMap("Actions", maps: entries)
  }

  // MARK: The web UI's job list

  private func statuses() throws -> FieldMap {
    var named: Set<JobKey> = []
    for one in try query.fields.maps("Jobs") {
      let namespace = try one.text("Namespace")
      let fallback = query.namespace == "*" ? "default" : query.namespace
      named.insert(JobKey(namespace: namespace.isEmpty ? fallback : namespace, id: try one.text("ID")))
    }
    let includesChildren = try query.fields.flag("IncludeChildren")
    var jobs: [Job] = []
    query.state.forEachJob {
      let isWanted = named.isEmpty ? query.covers($0.key.namespace) : named.contains($0.key)
      if isWanted, includesChildren || $0.parentID.isEmpty, query.caller.rights.allows(.readJob, in: $0.key.namespace) {
        jobs.append($0)
      }
    }
    var options = query.options
    options.reverse.toggle()
    // The web UI builds its own tokens from an index alone, meaning all jobs with that index.
    if options.reverse, let index = UInt64(options.nextToken), index < .max { options.nextToken = String(index + 1) }
    // A token without an index counts as index 0.
    if options.nextToken.first?.isNumber == false { options.nextToken = "0" }
    let page = try Listing.jobsByChange.page(jobs, options)
    return FieldMap("Jobs", maps: try page.records.map(status), nextToken: page.next)
  }

  private func status(of job: Job) throws -> FieldMap {
    var entry = FieldMap(texts: [
      "ID": job.key.id, "Name": job.name, "Namespace": job.key.namespace, "NodePool": job.nodePool,
      "ParentID": job.parentID, "Status": job.status, "Type": job.type.rawValue,
    ])
    let allocations = query.state.allocations(of: job.key)
    let meta = job.encodedMeta
    entry.set("Allocs", maps: allocations.isEmpty ? nil : allocations.map(Self.brief(ofAllocation:)))
    entry.set("ChildStatuses", texts: job.isParent ? query.state.children(of: job.key).map(\.status) : nil)
    entry.set("Datacenters", texts: job.datacenters)
    entry.set("GroupCountSum", signed: job.groups.reduce(0) { $0 &+ Int64($1.count) })
    entry.set("IsPack", flag: try FieldMap(meta.bytes).has("pack.name"))
    entry.set("LatestDeployment", map: query.state.latestDeployment(of: job.key).map(Self.brief(ofDeployment:)))
    entry.set("ModifyIndex", unsigned: job.modifyIndex)
    entry.set("Priority", signed: Int64(job.priority))
    entry.set("Stop", flag: job.isStopped)
    entry.set("SubmitTime", signed: job.submitTime.unixNanoseconds)
    entry.set("Version", unsigned: job.version)
    return entry
  }

  private static func brief(ofAllocation allocation: Allocation) -> FieldMap {
    var health = FieldMap("Healthy", map: nil)
    health.set("Canary", flag: allocation.health?.isCanary ?? false)
    if let isHealthy = allocation.health?.isHealthy { health.set("Healthy", flag: isHealthy) }
    var entry = FieldMap(texts: [
      "ID": allocation.id.description, "Group": allocation.groupName, "ClientStatus": allocation.clientStatus.rawValue,
    ])
    entry.set("DeploymentStatus", map: health)
    entry.set("FollowupEvalID", allocation.followUpEvaluation?.description ?? "")
    entry.set("HasPausedTask", flag: false)
    entry.set("JobVersion", unsigned: allocation.job?.version ?? 0)
    entry.set("NodeID", allocation.nodeID?.description ?? "")
    return entry
  }

  private static func brief(ofDeployment deployment: Deployment) -> FieldMap {
    var entry = FieldMap(texts: [
      "ID": deployment.id.description, "Status": deployment.status.rawValue,
      "StatusDescription": deployment.statusDescription,
    ])
    let isRunning = deployment.status == .running
    let isAutomatic = deployment.groups.allSatisfy { $0.value.autoPromote || $0.value.desiredCanaries == 0 }
    entry.set("AllAutoPromote", flag: isRunning && isAutomatic)
    entry.set("IsActive", flag: !deployment.status.isFinal)
    entry.set("JobVersion", unsigned: deployment.jobVersion)
    entry.set("RequiresPromotion", flag: isRunning && deployment.waitsForPromotion)
    return entry
  }
}
