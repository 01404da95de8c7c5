import ACL
import Base
import State
import Wire
import Workload

/// Queries about allocations.
enum AllocationReads {
  /// `Alloc.List`.
  static func list(_ request: AllocationListRequest, _ query: StateQuery) -> PreparedRead {
    let state = query.state
    let prefix = query.options.prefix
    let count = state.allocations(idPrefix: prefix, in: query.namespace).count
    let isLong = query.isLong(listing: count, of: state.workCounts.allocations)
    return .list(.allocationList, index: max(1, state.allocationsIndex), isLong: isLong && !query.isShortPage()) {
      var isVisible = NamespaceCheck(query)
      let resources = request.extras?.resources ?? false
      let states = request.extras?.taskStates ?? true
      return try Listing.allocations.rows(
        .allocations, pageOf: query.state.allocationsByAge(idPrefix: prefix, in: query.namespace), query.options,
        where: { isVisible($0.jobKey.namespace) },
        pack: { AllocationStub.pack($0, withResources: resources, withTaskStates: states, into: &$1) })
    }
  }

  /// `Alloc.GetAlloc`. A node uses this to wait for the predecessor of one of its allocations to stop. So a node may
  /// see the status of other allocations in its pool, but not their jobs, task states or check results.
  static func allocation(_ request: AllocationRequest, _ query: StateQuery) throws -> PreparedRead {
    let state = query.state
    let id = AllocationID(request.allocation)
    let found = id.flatMap { state.allocation($0) }
    var showsJob = true
    if let found, let node = query.caller.node, found.nodeID.map({ NodeID($0) }) != node {
      let pools = [found.nodeID.map { NodeID($0) }, node].map { $0.flatMap(state.node)?.nodePool ?? "" }.map {
        $0.isEmpty ? "default" : $0
      }
      // The pool of a purged node is unknown, and must not pass for the default one.
      let isNodeKnown = found.nodeID.flatMap { state.createIndex(ofNode: NodeID($0)) } != nil
      guard
        (isNodeKnown && pools[0] == pools[1])
          || state.allocations(on: node).contains(where: { $0.previousAllocation == id })
      else { throw RequestError.unknownAllocation(request.allocation) }
      showsJob = false
    }
    // Without the task states, the other node would take `failed` as the signal to fetch the ephemeral disk.
    let showsAsRunning = !showsJob && found.map { isWritingMigratingDisk($0, query) } == true
    let topic = id.map(WatchTopic.allocation) ?? .allocationList
    return PreparedRead(topic, index: max(1, found?.modifyIndex ?? state.allocationsIndex)) { [showsJob] in
      var record = found
      if !showsJob {
        record?.job = nil
        record?.encodedTaskStates = Encoded(NameMap<TaskState>())
        record?.failingChecks = []
        record?.clientDescription = ""
      }
      if showsAsRunning { record?.clientStatus = .running }
      return EncodedFields(reply: .alloc, record?.forAPIResponse)
    }
  }

  private static func isWritingMigratingDisk(_ allocation: Allocation, _ query: StateQuery) -> Bool {
    guard allocation.group?.disk.migrates == true, let node = allocation.nodeID else { return false }
    return query.state.node(NodeID(node))?.status == Node.ready && allocation.isStillStopping(at: query.now)
  }

  struct GetAllocsRequest: Record {
    var ids: [String] = []
    /// A nomadd client asks again for the allocations that did not fit into this size. Nomad's clients need them all at
    /// once.
    var byteCountMax: Int64 = 0
    /// The root keys that signed the identities that a nomadd client already has, by allocation ID.
    var heldKeyIDs = NameMap<String>()

    mutating func declare(_ field: inout Fields) {
      field("AllocIDs", &ids)
      field("HeldIdentities", &heldKeyIDs)
      field("MaxBytes", &byteCountMax)
    }
  }

  /// `Alloc.GetAllocs`: allocations with the identities of their tasks.
  static func forClient(_ request: GetAllocsRequest, _ query: StateQuery) -> PreparedRead {
    // Each duplicate ID would add another copy of the job to the reply.
    var seen: Set<AllocationID> = []
    let found = request.ids.compactMap { AllocationID($0) }.filter { seen.insert($0).inserted }
      .compactMap(query.state.allocation).map { withoutRevokedIdentities($0, query.state) }
      .map { withoutHeldIdentities($0, request.heldKeyIDs, query.state) }
      .map { withoutEndedIdentities($0, request.heldKeyIDs, query.state) }
    var bytesLeft = request.byteCountMax > 0 ? Int(request.byteCountMax) : .max
    // A client can do nothing with an allocation that lacks its job.
    let sent = found.filter { allocation in
      guard bytesLeft > 0, let job = allocation.job else { return false }
      bytesLeft -= job.byteCount + allocation.byteCount + allocation.encodedTaskStates.bytes.count
      return true
    }
    var prepared = PreparedRead(topic: .allocationList, index: max(1, found.map(\.modifyIndex).max() ?? 0)) {
      UnsignedReply.reply(sent[...], $0, query.state)
    }
    if sent.contains(where: \.awaitsSignatures) { prepared.unsignedAllocations = sent }
    return prepared
  }

  /// Drops stored identities whose root key was removed by force, so that the active key signs new ones.
  private static func withoutRevokedIdentities(_ allocation: Allocation, _ state: StateStore) -> Allocation {
    guard !allocation.signingKeyID.isEmpty, state.rootKey(allocation.signingKeyID) == nil, state.activeRootKey != nil
    else { return allocation }
    var allocation = allocation
    allocation.identities = Encoded()
    return allocation
  }

  /// Gives out no identity of an allocation that has ended. Default identities never expire, and outside verifiers
  /// cannot see the end. The caller may be a later holder of the node's ID, or want to outlast a removed root key.
  private static func withoutEndedIdentities(
    _ allocation: Allocation, _ heldKeyIDs: NameMap<String>, _ state: StateStore
  ) -> Allocation {
    guard allocation.hasIdentities || allocation.awaitsSignatures,
      allocation.clientStatus.hasEnded || state.isEndedByBan(allocation)
    else { return allocation }
    var allocation = allocation
    let placeholders = NameMap((allocation.group?.tasks ?? []).map { ($0.name, IdentitySigner.unsigned) })
    allocation.identities = heldKeyIDs["\(allocation.id)"] == nil ? Encoded(placeholders) : Encoded()
    allocation.signingKeyID = ""
    return allocation
  }

  /// Exempts an allocation from signing if its client has identities from the key that would sign. Their claims still
  /// hold, because a change to a task's name or `identity` block replaces the allocation.
  private static func withoutHeldIdentities(
    _ allocation: Allocation, _ heldKeyIDs: NameMap<String>, _ state: StateStore
  ) -> Allocation {
    guard !heldKeyIDs.isEmpty, allocation.awaitsSignatures, let heldKeyID = heldKeyIDs["\(allocation.id)"],
      heldKeyID == state.signingKey(preferring: allocation.signingKeyID)?.key
    else { return allocation }
    var allocation = allocation
    // Without a key ID, this copy no longer counts as awaiting signatures.
    allocation.signingKeyID = ""
    return allocation
  }

  /// `Node.GetAllocs`.
  static func ofNode(_ request: NodeRequest, _ query: StateQuery) -> PreparedRead {
    let node = try? NodeID(request.nodeID)
    let all = (node.map { query.state.allocations(on: $0) } ?? []).filter {
      query.caller.rights.allows(.readJob, in: $0.jobKey.namespace)
    }
    return .list(
      node.map(WatchTopic.allocations) ?? .allocationList,
      index: max(1, node.map { query.state.index(ofAllocationsOf: $0) } ?? 0),
      isLong: all.reduce(0) { $0 + ($1.job?.byteCount ?? 0) } > LongList.jobBytes
    ) {
      Rows(.allocs, each: try Listing.allocations.filter(all, query.options)) { $0.forAPIResponse }
    }
  }

  /// `Job.Allocations`. A node may ask about the jobs that it runs, so that it can stagger its restarts with those of
  /// their other allocations.
  static func ofJob(_ request: JobQuery, _ query: StateQuery) throws -> PreparedRead {
    let state = query.state
    let key = request.key(query)
    if let node = query.caller.node, !query.caller.may(.namespace([.readJob]), on: .init(namespace: key.namespace)) {
      guard state.allocations(on: node).contains(where: { $0.jobKey == key && !$0.clientStatus.hasEnded }) else {
        throw RequestError.denied
      }
    }
    if request.includesRuns, let groups: [String] = state.job(key)?.schedules.map(\.group), !groups.isEmpty {
      let runs: [Job] = state.children(of: key).sorted { $0.createIndex > $1.createIndex }
      let latest: [JobKey] = groups.compactMap { group in runs.first { $0.scheduledGroup == group }?.key }
      return stubs(of: key, and: latest, query) { _ in true }
    }
    let isLong = state.hasMoreAllocations(than: LongList.length, of: key)
    let newest = isLong ? nil : state.allocationsIndex(of: key)
    return stubs(of: key, query, topic: .job(key), index: newest ?? state.allocationsIndex) { _ in true }
  }

  /// `Eval.Allocations`.
  static func ofEvaluation(_ request: EvaluationQuery, _ query: StateQuery) -> PreparedRead {
    let id = EvaluationID(request.id)
    return stubs(of: id.flatMap(query.state.evaluation)?.jobKey, query) { $0.evaluationID == id }
  }

  /// `Deployment.Allocations`.
  static func ofDeployment(_ request: DeploymentRequest, _ query: StateQuery) -> PreparedRead {
    let id = DeploymentID(request.id)
    return stubs(of: id.flatMap(query.state.deployment)?.jobKey, query) { $0.deploymentID == id }
  }

  private static func stubs(
    of job: JobKey?, and runs: [JobKey] = [], _ query: StateQuery, topic: WatchTopic = .allocationList,
    index: UInt64? = nil, where isWanted: @escaping @Sendable (Allocation) -> Bool
  ) -> PreparedRead {
    let state = query.state
    let isLong = job.map { state.hasMoreAllocations(than: LongList.length, of: $0) } ?? false
    return .list(topic, index: max(1, index ?? state.allocationsIndex), isLong: isLong) {
      // Without a job, the empty key yields an empty list.
      let all = runs.reduce(query.state.allocationsByAge(of: job ?? JobKey())) {
        $0 + query.state.allocationsByAge(of: $1)
      }
      let readsJob = job.map { query.caller.rights.allows(.readJob, in: $0.namespace) } ?? true
      // A caller without `read-job` may filter only on the stub's fields, or a filter could reveal the job.
      let listing = readsJob ? Listing.allocations : Listing.allocationStubs
      return try listing.rows(.allocations, pageOf: all, query.options.withoutPaging, where: isWanted) {
        AllocationStub.pack($0, withResources: false, withTaskStates: true, into: &$1)
      }
    }
  }
}
