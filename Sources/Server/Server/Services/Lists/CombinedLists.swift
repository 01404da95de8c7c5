import ACL
import Base
import State
import Wire
import Workload

/// Lists that combine several tables.
struct CombinedLists {
  let query: StateQuery

  /// `NodePool.ListNodes`, and a filtered or long `Node.List`, which names no pool.
  static func nodes(_ request: borrowing AuthorizedRequest, _ core: ServerCore) throws -> PreparedRead {
    let query = StateQuery(request, core)
    return .list(.nodes, index: max(1, query.state.nodesIndex), isLong: query.state.nodeCount > LongList.length) {
      try CombinedLists(query: query).nodes()
    }
  }

  /// `NodePool.ListJobs`.
  static func jobsOfPool(_ query: StateQuery) -> PreparedRead {
    .list(.jobs, index: query.state.jobsIndex, isLong: query.state.isSlowToScan) {
      try CombinedLists(query: query).jobs()
    }
  }

  /// `Job.Statuses`.
  static func jobStatuses(_ query: StateQuery) -> PreparedRead {
    let state = query.state
    let index = max(state.jobsIndex, state.allocationsIndex, state.deploymentsIndex)
    let lists = CombinedLists(query: query)
    return .list(.jobs, index: index, isLong: state.isSlowToScan && !lists.isShortStatusPage) { try lists.statuses() }
  }

  /// `Job.GetActions`.
  static func jobActions(_ query: StateQuery) -> PreparedRead {
    PreparedRead(nil, index: query.state.jobsIndex, isLong: query.state.isSlowToScan) {
      try CombinedLists(query: query).actions()
    }
  }

  private func nodes() throws -> Rows {
    let request: NodeListRequest = try query.decoded()
    let pool = request.pool
    let fields = request.fields ?? NodeStubFields()
    let prefix = try NodeIDPrefix(query.options.prefix)
    // Nomad 1.11.3 ignores `reverse` for nodes, and so does the fast path of `NodeReads.list`.
    var options = query.options
    options.reverse = false
    let (rights, state) = (query.caller.rights, query.state)
    let shown: @Sendable (Node) -> Node = { rights.isTenant ? $0.shown(toTenantWith: rights, in: state) : $0 }
    // A filter must not find what the list hides.
    let listing = Listing<Node>(token: Listing.nodes.token, shape: Node.shape) { names in
      let pack = Listing.nodes.packer(names)
      return { pack(shown($0), &$1) }
    }
    return try listing.rows(
      .nodes, pageOf: query.state.nodes(matching: prefix), options,
      where: { Self.pool(pool, includes: $0.nodePool) }, pack: { NodeStub.pack(shown($0), fields, into: &$1) })
  }

  private func jobs() throws -> Rows {
    let request: JobListRequest = try query.decoded()
    let all = query.state.jobs(in: query.namespace, narrowedTo: "")
    return try JobReads.stubs(of: all, request, query) { Self.pool(request.pool, includes: $0.nodePool) }
  }

  /// Records that predate node pools are in the default pool.
  private static func pool(_ name: String, includes recordPool: String) -> Bool {
    ["", "all", recordPool.isEmpty ? "default" : recordPool].contains(name)
  }

  private func actions() throws -> EncodedFields {
    try query.options.refuseFilter()
    let key = try query.jobKey()
    guard let job = query.state.job(key) else { throw RequestError.refused("Unknown job \(key.id.quoted)") }
    var entries: [EncodedFields] = []
    for group in job.groups {
      for task in group.tasks {
        for action in task.actions {
          entries.append(
            EncodedFields { field in
              field.derived("Args", action.arguments)
              field.derived("Command", action.command)
              field.derived("Name", action.name)
              field.derived("TaskGroupName", group.name)
              field.derived("TaskName", task.name)
            })
        }
      }
    }
    return EncodedFields(reply: .actions, entries, .neverNil)
  }

  // MARK: The job list of Nomad's web UI

  /// Whether the request is for the first page, which the web UI polls, and that page reads only a few small records.
  private var isShortStatusPage: Bool {
    let options = query.options
    // A request that cannot be decoded gets its error from `statuses`.
    guard query.isShortPage(), options.nextToken.isEmpty, !options.reverse,
      (try? query.decoded(as: JobStatusesRequest.self))?.jobs.isEmpty == true
    else { return false }
    var allocationCount = 0
    var byteCount = 0
    // One more job is read for the next page's token.
    for job in query.state.jobsByModifyIndex(in: query.namespace).suffix(Int(options.perPage) + 1) {
      allocationCount += query.state.allocationList(of: job.key).count
      byteCount += job.byteCount
      guard allocationCount <= LongList.length, byteCount <= LongList.jobBytes else { return false }
      // A parent lists all its children, and the page may have to skip any number of children.
      if job.isParent || !job.parentID.isEmpty { return false }
    }
    return true
  }

  private func statuses() throws -> Rows {
    let request: JobStatusesRequest = try query.decoded()
    let fallback = query.namespace == "*" ? "default" : query.namespace
    let includesChildren = request.includesChildren
    let named = Set(request.jobs.map { JobKey(namespace: $0.namespace.isEmpty ? fallback : $0.namespace, id: $0.id) })
    func isShown(_ job: Job) -> Bool {
      (named.isEmpty ? query.covers(job.key.namespace) : named.contains(job.key))
        && (includesChildren || job.parentID.isEmpty) && query.caller.rights.allows(.readJob, in: job.key.namespace)
    }
    var options = query.options
    // This endpoint lists the most recently modified jobs first.
    options.reverse.toggle()
    // Nomad's web UI builds its own page tokens from an index alone, meaning all jobs with that index.
    if options.reverse, let index = UInt64(options.nextToken), index < .max { options.nextToken = String(index + 1) }
    // A token without an index counts as index 0.
    if options.nextToken.first?.isNumber == false { options.nextToken = "0" }
    let jobs = query.state.jobsByModifyIndex(in: named.isEmpty ? query.namespace : "*")
    return try Listing.jobsByModifyIndex.rows(.jobs, pageOf: jobs, options, where: isShown) {
      packStatus(of: $0, into: &$1)
    }
  }

  private func packStatus(of job: Job, into out: inout [UInt8]) {
    let allocations = query.state.allocationList(of: job.key)
    Fields.write(into: &out) { field in
      if allocations.isEmpty {
        field.derived("Allocs", Untyped())
      } else {
        field.derived("Allocs", count: allocations.count) { position, out in
          allocations.read(at: position) { Self.packBrief(of: $0, into: &out) }
        }
      }
      field.derived("ChildStatuses", job.isParent ? query.state.children(of: job.key).map(\.status) : nil)
      field.derived("Datacenters", job.datacenters, .neverNil)
      field.derived("GroupCountSum", job.groups.reduce(0) { $0 &+ Int64($1.count) })
      field.derived("ID", job.key.id)
      field.derived("IsPack", job.meta["pack.name"] != nil)
      field.derived(
        "LatestDeployment", query.state.latestDeployment(of: job.key).map(Self.deploymentSummary(ofDeployment:)))
      field.derived("ModifyIndex", job.modifyIndex)
      field.derived("Name", job.name)
      field.derived("Namespace", job.key.namespace)
      field.derived("NodePool", job.nodePool)
      field.derived("ParentID", job.parentID)
      field.derived("Priority", job.priority)
      field.derived("Status", job.status)
      field.derived("Stop", job.isStopped)
      field.derived("SubmitTime", job.submitTime)
      field.derived("Type", job.type)
      field.derived("Version", job.version)
    }
  }

  private static func packBrief(of allocation: Allocation, into out: inout [UInt8]) {
    Fields.write(into: &out) { field in
      field.derived("ClientStatus", allocation.clientStatus)
      field.group("DeploymentStatus") { field in
        field.derived("Canary", allocation.health?.isCanary ?? false)
        field.derived("Healthy", allocation.health?.isHealthy)
      }
      field.derived("FollowupEvalID", allocation.followUpEvaluation)
      field.derived("Group", allocation.groupName)
      field.derived("HasPausedTask", false)
      field.derived("ID", allocation.id)
      field.derived("JobVersion", allocation.job?.version ?? 0)
      field.derived("NodeID", allocation.nodeID)
    }
  }

  private static func deploymentSummary(ofDeployment deployment: Deployment) -> EncodedFields {
    let isRunning = deployment.status == .running
    let isAutomatic = deployment.groups.allSatisfy { $0.value.autoPromote || $0.value.desiredCanaries == 0 }
    return EncodedFields { field in
      field.derived("AllAutoPromote", isRunning && isAutomatic)
      field.derived("ID", deployment.id)
      field.derived("IsActive", !deployment.status.isFinal)
      field.derived("JobVersion", deployment.jobVersion)
      field.derived("RequiresPromotion", isRunning && deployment.waitsForPromotion)
      field.derived("Status", deployment.status)
      field.derived("StatusDescription", deployment.statusDescription)
    }
  }
}
