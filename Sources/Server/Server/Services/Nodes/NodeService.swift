import ACL
import Base
import RPC
import Raft
import Region
import State
import Wire
import Workload

/// Client nodes: registration, heartbeats, drains, events. The leader tracks their liveness.
struct NodeService: Service {
  /// Registrations are limited in size, because every server keeps one for as long as its node exists.
  private static let registrationBytesMax = 256 << 10
  /// With this many node pools, a registration creates no further one. Pools outlast their nodes.
  static let automaticPoolsMax = 1024

  /// The heartbeat timers and overdue nodes. Empty unless this server leads.
  var livenessTracker = NodeLivenessTracker()
  var clones = CloneChecks()
  /// When each node was last issued an identity. This rate-limits signing for a node that keeps presenting its secret.
  var identityIssuedAt: [NodeID: Instant] = [:]
  /// The bans that this server has already enforced.
  var knownBans: [String] = []
  /// The nodes that have just announced a shutdown, for the `RebootService` to take.
  var shuttingDown: Set<NodeID> = []
  /// The servers in the last reply to a heartbeat.
  private var servers = (list: [ServerInfo](), encoded: Encoded([ServerInfo]()))

  /// The number of nodes whose heartbeats the leader tracks; 0 on every other server.
  var watchedCount: Int { livenessTracker.timers.count }

  func deadline(_ core: ServerCore) -> Instant? { core.region.isEstablished ? livenessTracker.deadline : nil }

  /// `Node.Register`.
  mutating func register(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    try Self.requireOwnCluster(request.body, core)
    core.rememberClient(request.received)
    let change = try prepareRegistration(request.received, core)
    let signedPool = core.authenticator.claims(of: request.options.authToken, in: core.replica.state)?.nodePool
    try Self.requireIntroduction(of: change, by: request.from, signedPool: signedPool, core, &effects)
    if let refusal = refusal(of: change, bytes: request.body.byteCount, core) { throw RequestError.refused(refusal) }
    if core.deferIfWritePending(request, until: [.nodePool(change.nodePool)], &effects) { return }
    if let id = change.nodeID, core.deferIfWritePending(request, until: [.nodeRemoval(id)], &effects) { return }
    if Self.isNewLease(change, request.body, core), try awaitsSubnet(request, &core, &effects) { return }
    if change.previousRegistrant != nil || change.nodeID.flatMap({ clones.registering[$0] }) != nil {
      return checkForClone(change, request, &core, &effects)
    }
    accept(request.received, change, &core, &effects)
  }

  /// Checks the secret and the key of a registration, and builds its log entry. A registration that has waited must be
  /// checked again.
  func prepareRegistration(_ request: borrowing Request, _ core: ServerCore) throws -> PreparedChange {
    let state = core.replica.state
    let change = try state.prepareRegister(request.body, at: core.now.wall)
    guard let id = change.nodeID else { return change }
    let key = change.links[StateStore.keyLink]
    try Self.rejectBannedKey(key, state)
    try Self.rejectBannedSecret(request.body, state)
    try Self.requireNewSecret(withNewKey: key, in: request, of: id, state)
    // While a new secret is proposed but not applied, the state still has the old one, which must no longer be
    // accepted.
    if let pending = clones.newSecrets[id], pending.index > state.lastIndex {
      let former = try request.body.field(NodeSecret.formerField, or: [String]())
      guard change.secret == pending.secret || former.contains(pending.secret) else {
        throw RequestError.refused("the secret of node \(id) is being replaced; try again")
      }
    }
    var body = try core.registrationWithFormerKeys(request, change.links, of: id)
    if let network = core.configuration.privateNetwork {
      let given = body ?? request.body.copy()
      body = try network.leasing(given.bytes, in: state) ?? body
    }
    guard let body else { return change }
    return try state.prepareRegister(body.bytes, at: core.now.wall)
  }

  /// `Node.UpdateStatus`, the heartbeat.
  mutating func updateStatus(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    try Self.requireOwnCluster(request.body, core)
    core.rememberClient(request.received)
    // If the closure captured `core`, the compiler would copy the whole state store for each heartbeat.
    let appliedIndex = core.replica.state.lastIndex
    let change: PreparedChange
    do throws(RequestError) {
      change = try core.replica.state.prepareUpdateStatus(request.body, at: core.now.wall) { id in
        livenessTracker.proposedStatus(of: id, applied: appliedIndex)
      }
    } catch {
      throw error == .nodeNotFound ? RequestError.refused(Self.notFoundText(for: request.body)) : error
    }
    let credential = credential(forHeartbeat: request, of: change.nodeID, &core)
    propose(change, .update(change.nodeID, status: change.status, credential), request.caller, &core, &effects)
  }

  mutating func updateDrain(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    var change = try core.replica.state.prepareDrain(request.body, at: core.now.wall)
    guard let id = change.nodeID else { throw RequestError.nodeNotFound }
    // A node may start its own drain, but must not undo a decision of the operator.
    let operatorRight = Permission.level(.write, on: .node)
    if !request.from.may(operatorRight) {
      if core.deferIfWritePending(request, until: [.drain(id)], &effects) { return }
      let drain = try NodeDrainUpdate(request: request.body).drain
      let isDraining = core.replica.state.node(id)?.isDraining == true
      if drain.strategy == nil, isDraining || drain.marksEligible { try request.from.require(operatorRight) }
      // A client that shuts down waits for the drain that is under way. After a refusal it would exit too early.
      if isDraining { change.data = nil }
    }
    propose(change, .change(id, fillsModifyIndex: true), request.caller, &core, &effects)
    if change.data != nil { core.recordChange(to: [.drain(id)]) }
  }

  mutating func updateEligibility(
    _ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects
  )
    throws
  {
    let change = try core.replica.state.prepareEligibility(request.body, at: core.now.wall)
    propose(change, .change(change.nodeID, fillsModifyIndex: false), request.caller, &core, &effects)
  }

  mutating func deregister(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let change = try core.replica.state.prepareDeregister(request.body)
    if let id = change.nodeID { livenessTracker.forget(id) }
    propose(change, .update(nil, status: ""), request.caller, &core, &effects)
    if let id = change.nodeID { core.recordChange(to: [.nodeRemoval(id)]) }
  }

  mutating func deregisterBatch(
    _ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    let (change, ids) = try core.replica.state.prepareBatchDeregister(request.body)
    for id in ids { livenessTracker.forget(id) }
    propose(change, .update(nil, status: ""), request.caller, &core, &effects)
    core.recordChange(to: ids.map { .nodeRemoval($0) })
  }

  /// The "node not found" error. It names the cluster, because a client registers again only with its own cluster.
  static func notFoundText(for heartbeat: RawSpan) -> String {
    let cluster = heartbeat.text(at: ClusterMismatch.field)
    return RequestError.nodeNotFound.text + (cluster.isEmpty ? "" : " in cluster \(cluster)")
  }

  /// Refuses a node that names another cluster.
  static func requireOwnCluster(_ body: RawSpan, _ core: ServerCore) throws(RequestError) {
    let cluster = body.text(at: ClusterMismatch.field)
    guard !cluster.isEmpty else { return }
    guard let own = core.replica.state.cluster?.clusterID else { throw .refused(core.noLeaderText) }
    let ownRaft = core.region.raft.cluster ?? ""
    let raft = body.text(at: ClusterMismatch.raftField)
    if own == cluster, raft.isEmpty || ownRaft.isEmpty || raft == ownRaft { return }
    let servers = core.region.serversForClients.compactMap(\.socketAddress)
    let absent = core.region.serversNotFollowing(at: core.now.instant)
    throw .refused(ClusterMismatch(cluster: own, raftCluster: ownRaft, servers: servers, absent: absent).text)
  }

  /// Why a node is not accepted; nil if it is.
  private func refusal(of change: PreparedChange, bytes: Int, _ core: ServerCore) -> String? {
    if bytes > Self.registrationBytesMax {
      return "the registration has \(bytes) bytes, the limit is \(Self.registrationBytesMax): "
        + "shorten the node's meta and attributes"
    }
    if !change.nodePool.isEmpty, core.replica.state.nodePool(change.nodePool) == nil,
      core.replica.state.nodePools.count >= Self.automaticPoolsMax
    {
      return "nodes create no pool in a region that has \(Self.automaticPoolsMax); "
        + "create \(change.nodePool.quoted) with `nomad node pool apply`"
    }
    let known = core.replica.state.nodeCount
    let limit = core.configuration.nodesMax
    guard known + clones.registering.count >= limit, let id = change.nodeID, core.replica.state.node(id) == nil
    else { return nil }
    // New nodes that are in the log but not in the state yet count too.
    var count = known
    for other in clones.registering.keys where other != id && core.replica.state.status(ofNode: other) == nil {
      count += 1
    }
    guard count >= limit else { return nil }
    return "this region has \(count) nodes, which is its limit; "
      + "purge old ones, or raise max_nodes on its servers"
  }

  mutating func accept(
    _ request: borrowing Request, _ change: PreparedChange, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    let before = core.region.raft.lastLogIndex
    let caller = request.caller
    let secret = change.secret
    let credential = Self.credential(forRegistrationWith: request.body.text(at: "AuthToken"), secret: secret, &core)
    propose(change, .update(change.nodeID, status: change.status, credential), caller, &core, &effects)
    // The log has grown only if Raft accepted the proposal.
    if let id = change.nodeID, core.region.raft.lastLogIndex > before {
      clones.registering[id] = change.registrant
      if let stored = core.replica.state.secret(ofNode: id), stored != secret {
        clones.newSecrets[id] = (secret, core.region.raft.lastLogIndex.value)
      }
    }
    core.recordChange(to: [.nodePoolUse(change.nodePool)])
    if Self.isNewLease(change, request.body, core) { core.recordChange(to: [.subnets]) }
  }

  /// Whether a registration takes a free subnet of the private network, which only one may do at a time.
  private static func isNewLease(_ change: PreparedChange, _ body: RawSpan, _ core: ServerCore) -> Bool {
    guard let network = core.configuration.privateNetwork, let id = change.nodeID,
      network.subnet(core.replica.state.node(id)?.attribute(PrivateNetwork.Attribute.subnet)) == nil
    else { return false }
    return (try? NodeRegistration(decoding: body).node.decoded())?.attribute(PrivateNetwork.Attribute.range) != nil
  }

  /// Proposes a checked change, or answers at once if nothing has to be written.
  mutating func propose(
    _ change: PreparedChange, _ answer: NodeAnswer, _ caller: CallerID, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    if let data = change.data {
      keepAllocations(returningWith: change, &core, &effects)
      let before = core.region.raft.lastLogIndex
      core.propose(data, .node(answer), caller, &effects)
      let index = core.region.raft.lastLogIndex
      if let id = change.nodeID, !change.status.isEmpty, index > before {
        livenessTracker.proposed(change.status, of: id, at: index.value, applied: core.replica.state.lastIndex)
      }
    } else {
      respond(caller, answer, index: 0, &core, &effects)
    }
  }

  /// Responds to the caller of an applied change. `index` is 0 if nothing was written.
  mutating func respond(
    _ caller: CallerID, _ answer: NodeAnswer, index: UInt64, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    switch answer {
    case .update(let id, let status, let credential):
      respondUpdate(caller, nodeID: id, status: status, index: index, credential: credential, &core, &effects)
    case .evaluations(let ids):
      respondUpdate(caller, nodeID: nil, status: "", index: index, evaluations: ids, &core, &effects)
    case .change(_, let fillsModifyIndex):
      core.respond(caller, &effects) {
        NodeChangeResponse(index: index, nodeModifyIndex: fillsModifyIndex ? index : 0).pack(into: &$0)
      }
    }
  }

  /// The answer to registrations and heartbeats: the time until the next one, and every server of the region.
  private mutating func respondUpdate(
    _ caller: CallerID, nodeID: NodeID?, status: String, index: UInt64, evaluations: [String] = [],
    credential: NodeCredential = .unchanged,
    _ core: inout ServerCore, _ effects: inout Effects
  ) {
    var response = NodeUpdateResponse()
    response.index = index
    if !evaluations.isEmpty {
      response.evalIDs = evaluations
      response.evalCreateIndex = index
    }
    response.nodeModifyIndex = index
    response.leaderRPCAddress = core.region.raft.leader?.address ?? ""
    response.numNodes = Int32(clamping: core.replica.state.nodeCount)
    let list = core.region.serversForClients
    if list != servers.list { servers = (list, Encoded(list)) }
    response.encodedServers = servers.encoded
    if let nodeID, index > 0 {
      clones.registered(nodeID, at: index)
      Self.markLost(core.replica.state.allocationsOfBannedFormerKeys(on: nodeID), &core, &effects)
      Self.migrateFromLostAddresses(of: nodeID, &core, &effects)
      if core.replica.state.node(nodeID)?.isShuttingDown == true { shuttingDown.insert(nodeID) }
    }
    if let nodeID, status != Node.down {
      guard core.region.raft.role == .leader else {
        return core.fail(caller, "failed to reset heartbeat since server is not leader", &effects)
      }
      response.heartbeatTTL = renewTTL(nodeID, core, &effects.random)
      response.schedulingEligibility = core.replica.state.eligibility(ofNode: nodeID) ?? ""
      if case .remote(_, let session) = caller { core.clients.setTrust(session, .accepted) }
    }
    send(response, to: caller, node: nodeID, credential, &core, &effects)
  }

  /// Restarts a node's timer and returns the time until its next heartbeat: a random value between `baseTTL` and twice
  /// that.
  private mutating func renewTTL(_ id: NodeID, _ core: ServerCore, _ random: inout RandomSource) -> Interval {
    let nodes = livenessTracker.pendingTimers == nil ? livenessTracker.timers.count : core.replica.state.nodeCount
    let base = Self.baseTTL(nodes: nodes, core.configuration)
    let ttl = base + random.interval(.zero, base)
    // A registration or heartbeat may be committed after the node's ban. Its timer then expires at once.
    let timeout = core.replica.state.isBanned(id) ? .zero : ttl + core.configuration.heartbeatGrace
    livenessTracker.timers.arm(id, at: core.now.instant + timeout)
    livenessTracker.clearOverdue(id)
    livenessTracker.census.expect(id, by: core.now.instant + ttl, heardAt: core.now.instant)
    return ttl
  }

  /// Grows with the number of nodes, so that the rate of heartbeats stays bounded.
  static func baseTTL(nodes: Int, _ configuration: ServerConfiguration) -> Interval {
    let spread = Interval.seconds(fraction: Double(nodes) / max(1, configuration.heartbeatsPerSecond))
    return max(configuration.heartbeatMinimumTTL, spread)
  }

  // MARK: Leadership

  /// Restarts all timers, when this server becomes the leader or its state is replaced.
  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    livenessTracker = NodeLivenessTracker(
      growing: core.hasPlantedBug(.heartbeatTimersGrow), collectAt: core.now.instant)
    core.region.announce(areClientsSilent: false, effects: &effects)
    clones.takeover = (core.now.instant, core.region.raft.lastLogIndex.value)
    armAllAfterFailover(core)
    expireBannedNodes(&core, &effects)
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) {
    livenessTracker = NodeLivenessTracker()
    clones.forgetRegistrations()
    identityIssuedAt = [:]
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    armNextTimerBatch(core)
    countSilentNodes(&core, &effects)
    expireHeartbeats(&core, &effects)
    if let due = livenessTracker.collectAt, due <= core.now.instant {
      identityIssuedAt = [:]
      livenessTracker.collectAt = core.now.instant + NodeLivenessTracker.collectInterval
      collect(downFor: core.configuration.nodeGCThreshold, atOnce: false, &core, &effects)
    }
  }
}
