import Base
import State
import Wire
import Workload

enum OverviewRead {
  case poolNodes, poolJobs, jobStatuses, jobActions

  func watch(_ state: StateStore) -> (topic: WatchTopic, index: UInt64) {
    switch self {
    case .poolNodes: (.nodes, max(1, state.nodesIndex))
    case .poolJobs, .jobActions: (.jobs, state.jobsIndex)
    case .jobStatuses: (.jobs, max(state.jobsIndex, state.allocationsIndex, state.deploymentsIndex))
    }
  }
}

/// Lists that combine several tables.
struct Overviews {
  let query: CatalogQuery

  static func pack(
    _ endpoint: OverviewRead, _ request: borrowing Request, _ state: StateStore, _ meta: QueryMeta,
    into out: inout [UInt8]
  ) throws(RequestError) {
    out += try reader(endpoint, request, state, meta)()
  }

  /// Makes the reply from a copy of the state, on any thread.
  static func reader(
    _ endpoint: OverviewRead, _ request: borrowing Request, _ state: StateStore, _ meta: QueryMeta
  ) throws(RequestError) -> LongList.Reader {
    let lists: Overviews
    do throws(WireError) { lists = Overviews(query: try CatalogQuery(request, state)) } catch {
      throw .undecodable(error)
    }
    let fields: NodeStubFields = endpoint == .poolNodes ? try StateStore.stubFields(of: request.body) : []
    var meta = meta
    meta.index = endpoint.watch(state).index
    return { [meta] () throws(RequestError) -> [UInt8] in
      do { return try lists.reply(to: endpoint, fields).encoded(with: meta) } catch { throw RequestError(error) }
    }
  }

  private func reply(to endpoint: OverviewRead, _ fields: NodeStubFields) throws -> FieldMap {
    switch endpoint {
    case .poolNodes: try nodes(fields)
    case .poolJobs: try jobs()
    case .jobStatuses: try statuses()
    case .jobActions: try actions()
    }
  }

  /// Also serves `Node.List`, which names no pool.
  private func nodes(_ fields: NodeStubFields) throws -> FieldMap {
    let pool = try query.fields.text("Name")
    let prefix: NodeIDPrefix
    do throws(NodeIDError) { prefix = try NodeIDPrefix(query.options.prefix) } catch {
      throw RequestError.nodeID(error)
    }
    var nodes: [Node] = []
    query.state.forEachNode {
      if Self.pool(pool, includes: $0.nodePool), prefix.first <= $0.id, $0.id <= prefix.last { nodes.append($0) }
    }
    return try page("Nodes", .nodes, nodes) { $0.packStub(into: &$1, fields: fields) }
  }

  private func jobs() throws -> FieldMap {
    let pool = try query.fields.text("Name")
    let withMeta = try query.fields.map("Fields").flag("Meta")
    var jobs: [Job] = []
    query.state.forEachJob {
      if query.covers($0.key.namespace), Self.pool(pool, includes: $0.nodePool) { jobs.append($0) }
    }
    return try page("Jobs", .jobs, jobs) { $0.packStub(query.state.summary(of: $0.key), withMeta: withMeta, into: &$1) }
  }

  /// Records that predate node pools are in the default pool.
  private static func pool(_ name: String, includes recordPool: String) -> Bool {
    ["", "all", recordPool.isEmpty ? "default" : recordPool].contains(name)
  }

  private func page<Record>(
    _ name: String, _ listing: Listing<Record>, _ all: [Record], pack: (Record, inout [UInt8]) -> Void
  ) throws -> FieldMap {
    let page = try listing.page(all, query.options)
    var reply = FieldMap(name, maps: nil, nextToken: page.next)
    reply.set(name) { out in
      out.packArrayHeader(page.records.count)
      for record in page.records { pack(record, &out) }
    }
    return reply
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
      if isWanted, includesChildren || $0.parentID.isEmpty { jobs.append($0) }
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
