import Base
import RPC
import Raft
import Region
import State
import Wire

/// Client nodes: registration, heartbeats, drains, events. The leader tracks their liveness.
struct NodeService {
  /// Every server keeps a registration for as long as the node exists.
  private static let maximumRegistrationBytes = 256 << 10

  var watch = NodeWatch()
  var clones = CloneChecks()
  /// Registrations under way that came with the identity of another region.
  private var unverifiable: [NodeID: CallerID] = [:]

  /// Nodes that the leader watches; 0 on every other server.
  var watchedCount: Int { watch.timers.count }

  var deadline: Instant? { watch.deadline }

  mutating func answer(
    _ endpoint: NodeWrite, _ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    let caller = request.caller
    let cluster = endpoint == .register || endpoint == .updateStatus ? request.text(ClusterMismatch.field) : ""
    if let refusal = Self.refusal(ofNodeFrom: cluster, core) { return core.fail(caller, refusal, &effects) }
    core.rememberClient(request)
    let wall = core.now.wall
    do throws(RequestError) {
      switch endpoint {
      case .register:
        let change = try core.replica.state.prepareRegister(request.body, at: wall)
        if let refusal = refusal(of: change, bytes: request.body.byteCount, core) {
          return core.fail(caller, refusal, &effects)
        }
        if core.defers(request, until: [.nodePool(change.nodePool)], &effects) { return }
        checkIdentity(of: change.nodeID, request, core)
        if change.rival != nil || change.nodeID.flatMap({ clones.registering[$0] }) != nil {
          return checkForClone(change, request, &core, &effects)
        }
        accept(caller, change, &core, &effects)
      case .updateStatus:
        let change = try core.replica.state.prepareUpdateStatus(request.body, at: wall) { id in
          watch.proposedStatus(of: id, applied: core.replica.state.lastIndex)
        }
        guard change.data != nil else {
          return respondUpdate(
            caller, nodeID: change.nodeID, status: change.status, index: 0, token: request.options.authToken, &core,
            &effects)
        }
        propose(change, .update(change.nodeID, status: change.status), caller, &core, &effects)
      case .updateDrain:
        let change = try core.replica.state.prepareDrain(request.body, at: wall)
        propose(change, .change(change.nodeID, fillsModifyIndex: true), caller, &core, &effects)
      case .updateEligibility:
        let change = try core.replica.state.prepareEligibility(request.body, at: wall)
        propose(change, .change(change.nodeID, fillsModifyIndex: false), caller, &core, &effects)
      case .deregister:
        let change = try core.replica.state.prepareDeregister(request.body)
        if let id = change.nodeID { watch.forget(id) }
        propose(change, .update(nil, status: ""), caller, &core, &effects)
      case .batchDeregister:
        let (change, ids) = try core.replica.state.prepareBatchDeregister(request.body)
        for id in ids { watch.forget(id) }
        propose(change, .update(nil, status: ""), caller, &core, &effects)
      case .evaluate: evaluate(try core.replica.state.prepareEvaluate(request.body), caller, &core, &effects)
      case .emitEvents:
        core.propose(try core.replica.state.prepareEvents(request.body), .writeMeta, caller, &effects)
      }
    } catch {
      // The client registers again only with a cluster that it knows as its own.
      let place = cluster.isEmpty || error != .nodeNotFound ? "" : " in cluster \(cluster)"
      core.fail(caller, error.text + place, &effects)
    }
  }

  /// Why a node that belongs to this cluster is not served; nil if it is, or if it names none.
  private static func refusal(ofNodeFrom cluster: String, _ core: borrowing ServerCore) -> String? {
    guard !cluster.isEmpty else { return nil }
    guard let own = core.replica.state.cluster?.clusterID else { return core.noLeaderText }
    guard own != cluster else { return nil }
    return ClusterMismatch(cluster: own, servers: core.region.serversForClients.compactMap(\.socketAddress)).text
  }

  /// Why a node is not accepted; nil if it is.
  private func refusal(of change: PreparedChange, bytes: Int, _ core: borrowing ServerCore) -> String? {
    if bytes > Self.maximumRegistrationBytes {
      return "the registration has \(bytes) bytes, the limit is \(Self.maximumRegistrationBytes): "
        + "shorten the node's meta and attributes"
    }
    let (known, limit) = (core.replica.state.nodeCount, core.configuration.nodesMax)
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
    _ caller: CallerID, _ change: PreparedChange, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    let before = core.region.raft.lastLogIndex
    propose(change, .update(change.nodeID, status: change.status), caller, &core, &effects)
    if let id = change.nodeID, core.region.raft.lastLogIndex > before { clones.registering[id] = change.registrant }
    core.noteChange(to: [.nodePoolUse(change.nodePool)])
  }

  /// Proposes a checked change, or answers at once if nothing has to be written.
  mutating func propose(
    _ change: PreparedChange, _ answer: NodeAnswer, _ caller: CallerID, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    if let data = change.data {
      let before = core.region.raft.lastLogIndex
      core.propose(data, .node(answer), caller, &effects)
      let index = core.region.raft.lastLogIndex
      if let id = change.nodeID, !change.status.isEmpty, index > before {
        watch.proposed(change.status, of: id, at: index.value, applied: core.replica.state.lastIndex)
      }
    } else {
      respond(caller, answer, index: 0, &core, &effects)
    }
  }

  /// The change is applied. `index` is 0 if nothing was written.
  mutating func respond(
    _ caller: CallerID, _ answer: NodeAnswer, index: UInt64, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    switch answer {
    case .update(let id, let status): respondUpdate(caller, nodeID: id, status: status, index: index, &core, &effects)
    case .evaluations(let ids):
      respondUpdate(caller, nodeID: nil, status: "", index: index, evaluations: ids, &core, &effects)
    case .change(_, let fillsModifyIndex):
      core.respond(caller, &effects) {
        NodeChangeResponse(index: index, nodeModifyIndex: fillsModifyIndex ? index : 0).encode(into: &$0)
      }
    }
  }

  /// The answer to registrations and heartbeats: the time until the next one, and every server of the region.
  private mutating func respondUpdate(
    _ caller: CallerID, nodeID: NodeID?, status: String, index: UInt64, evaluations: [String] = [], token: String = "",
    _ core: inout ServerCore, _ effects: inout Effects
  ) {
    var response = NodeUpdateResponse()
    response.index = index
    if !evaluations.isEmpty { (response.evalIDs, response.evalCreateIndex) = (evaluations, index) }
    response.nodeModifyIndex = index
    response.leaderRPCAddress = core.region.raft.leader?.address ?? ""
    response.numNodes = Int32(clamping: core.replica.state.nodeCount)
    response.servers = core.region.serversForClients
    if let nodeID, index > 0 { clones.registered(nodeID) }
    if let nodeID, status != Node.down {
      guard core.region.raft.role == .leader else {
        return core.fail(caller, "failed to reset heartbeat since server is not leader", &effects)
      }
      response.heartbeatTTL = renewTTL(nodeID, core, &effects.random)
      response.schedulingEligibility = core.replica.state.eligibility(ofNode: nodeID) ?? ""
      if case .remote(_, let session) = caller { core.clients.noted(session, .accepted) }
    }
    send(response, to: caller, node: nodeID, presenting: token, &core, &effects)
  }

  /// Restarts a node's timer and returns the time until its next heartbeat: `baseTTL` plus up to as much at random.
  private mutating func renewTTL(_ id: NodeID, _ core: borrowing ServerCore, _ random: inout RandomSource) -> Interval {
    let nodes = watch.arming == nil ? watch.timers.count : core.replica.state.nodeCount
    let base = Self.baseTTL(nodes: nodes, core.configuration)
    let ttl = base + random.interval(.zero, base)
    watch.timers.arm(id, at: core.now.instant + ttl + core.configuration.heartbeatGrace)
    watch.settle(id)
    return ttl
  }

  /// Grows with the number of nodes, so that the rate of heartbeats stays bounded.
  static func baseTTL(nodes: Int, _ configuration: ServerConfiguration) -> Interval {
    let spread = Interval.seconds(fraction: Double(nodes) / max(1, configuration.heartbeatsPerSecond))
    return max(configuration.heartbeatMinimumTTL, spread)
  }

  // MARK: Identities

  // Clients may always present their secret, so nomadd gives no node its first identity. But one that a Nomad server
  // has signed must stay valid, or its client would be refused when a Nomad server leads again.

  /// A registration proves the secret. If it comes with an identity that this region cannot verify, the reply hands the
  /// secret back as the token to use from now on.
  private mutating func checkIdentity(of id: NodeID?, _ request: borrowing Request, _ core: borrowing ServerCore) {
    guard let id, let token = WebToken(request.options.authToken), core.replica.state.rootKey(token.keyID) == nil
    else { return }
    unverifiable[id] = request.caller
  }

  private mutating func send(
    _ response: NodeUpdateResponse, to caller: CallerID, node id: NodeID?, presenting token: String,
    _ core: inout ServerCore, _ effects: inout Effects
  ) {
    var response = response
    // Most tokens are secrets of 36 characters, and not worth parsing.
    if let id, !unverifiable.isEmpty, unverifiable[id] == caller {
      unverifiable[id] = nil
      response.signedIdentity = core.replica.state.node(id)?.secretID ?? ""
    } else if let id, token.utf8.count > 36, let identity = WebToken(token), identity.needsRenewal(at: core.now.wall),
      core.replica.state.rootKey(identity.keyID) != nil, let node = core.replica.state.node(id)
    {
      var reply: [UInt8] = []
      response.encode(into: &reply)
      // If too much is waiting to be signed, the next heartbeat tries again.
      if (try? core.order(.renew(token: token, node, reply: reply, caller), &effects)) != nil { return }
    }
    let cluster = id == nil ? nil : core.replica.state.cluster?.clusterID
    core.respond(caller, &effects) { bytes in
      let start = bytes.count
      response.encode(into: &bytes)
      guard let cluster else { return }
      // The reply has fewer than 15 fields, so its header is one byte that holds their number.
      bytes[start] += 1
      bytes.pack(ClusterMismatch.field)
      bytes.pack(cluster)
    }
  }

  // MARK: Leadership

  /// This server leads, or its state was replaced: the timers begin again.
  mutating func becomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    watch = NodeWatch(growing: core.rehearses(.heartbeatTimersGrow), collectAt: core.now.instant)
    armAllAfterFailover(core)
  }

  mutating func loseLeadership() {
    watch = NodeWatch()
    clones.forgetRegistrations()
    unverifiable = [:]
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    guard core.region.isEstablished else { return }
    armSomeAfterFailover(core)
    expireHeartbeats(&core, &effects)
    if let due = watch.collectAt, due <= core.now.instant {
      watch.collectAt = core.now.instant + NodeWatch.collectInterval
      collect(downFor: core.configuration.nodeGCThreshold, atOnce: false, &core, &effects)
    }
  }
}
