import ACL
import Base
import RPC
import Raft
import Region
import Scheduler
import State
import Wire
import Workload

/// Enforces an operator's ban of a client's TLS key on the nodes that have registered with that key.
extension NodeService {
  /// Every server closes the sessions of a newly banned key, and the leader has its nodes declared down.
  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    let bans = core.replica.state.bans
    guard bans != knownBans else { return }
    knownBans = bans
    core.endBannedSessions(&effects)
    if core.region.isEstablished { expireBannedNodes(&core, &effects) }
  }

  /// Expires the heartbeat timers of banned nodes now. If a node has moved from a banned key to a new one, its
  /// allocations from the time of the banned key are marked as lost. O(nodes) if there is a ban.
  mutating func expireBannedNodes(_ core: inout ServerCore, _ effects: inout Effects) {
    let state = core.replica.state
    let now = core.now.instant
    guard !state.bans.isEmpty else { return }
    state.forEachNode { node in
      if state.awaitsBanEvent(node) { livenessTracker.timers.arm(node.id, at: now) }
      Self.markLost(state.allocationsOfBannedFormerKeys(on: node.id), &core, &effects)
    }
  }

  /// Marks a banned node as down. It is never marked as disconnected, because it must not reconnect with its
  /// allocations.
  mutating func declareBanned(_ id: NodeID, _ core: inout ServerCore, _ effects: inout Effects) {
    livenessTracker.clearOverdue(id)
    effects.log.log(.warn, "nomad.heartbeat", "node is down because its key is banned", ["node_id": "\(id)"])
    Self.markLost(core.replica.state.allocationsToEnd(onBanned: id), &core, &effects)
    var update = NodeStatusUpdate(id.description, status: Node.down)
    update.updatedAt = core.now.wall.unixSeconds
    update.event = Encoded(NodeEvent(StateStore.banEvent, at: core.now.wall))
    core.proposeInternal(StateMessage.entry(.nodeUpdateStatus, update, core.leaderWriteOptions), &effects)
    livenessTracker.proposed(
      Node.down, of: id, at: core.region.raft.lastLogIndex.value, applied: core.replica.state.lastIndex)
  }

  /// Marks allocations of a banned node as lost, which permanently revokes their identities. The scheduler would not do
  /// so for sysbatch jobs or with `disconnect { replace = false }`, nor for any job if the node returns before the
  /// scheduler has run.
  static func markLost(_ allocations: [Allocation], _ core: inout ServerCore, _ effects: inout Effects) {
    let live = allocations.filter { !$0.clientStatus.hasEnded }
    guard !live.isEmpty, core.region.raft.role == .leader else { return }
    let now = core.now.wall
    var plan = PlanResult()
    plan.updatedAt = now
    for allocation in live {
      var ending = PlanResult.AllocationStop(allocation.id)
      ending.description = "alloc is lost since the key of its node is banned"
      ending.clientStatus = .lost
      ending.modifyTime = now
      plan.stopped.append(ending)
    }
    let jobs = Set(live.map(\.jobKey)).sorted()
    // The evaluations are in the same entry, so that no change of leader can lose the replacements.
    for key in jobs {
      guard let job = core.replica.state.job(key), job.type != .sysbatch else { continue }
      plan.preemptionEvaluations.append(
        EvaluationTriggers.evaluation(of: job, Trigger.nodeUpdate, at: now, using: &effects.random))
    }
    core.proposeInternal(plan.entry, &effects)
    core.recordChange(to: jobs.map { .job($0) })
    core.recordChange(to: live.map { .report($0.id) })
    core.recordChange(to: live.map { .ending($0.id) })
  }

  /// Rejects a registration that has a new key but keeps the node secret, which the former key's holder knows. The
  /// client then generates a new secret. Nomad's clients cannot do that and are exempt, so that they can still change
  /// their certificates.
  static func requireNewSecret(
    withNewKey key: String?, in request: borrowing Request, of id: NodeID, _ state: StateStore
  ) throws {
    // The last condition tests for an attribute that only nomadd's clients report.
    guard let former = state.keyName(ofNode: id), key != former,
      let node = try request.decoded(as: NodeRegistration.self).node.decoded(),
      node.secretID == state.node(id)?.secretID,
      node.attribute(NodeAttribute.nomaddMarker.name) == NodeAttribute.nomaddMarker.value
    else { return }
    throw RequestError.refused(NodeSecret.ended + " or, as here, with a new key; the client takes a new one by itself")
  }

  /// Refuses the registration of a banned key. The server that has forwarded it may not know of the ban, and a ban may
  /// arrive during the check for clones.
  static func rejectBannedKey(_ key: String?, _ state: StateStore) throws {
    if state.hasBans, let key, state.variable(JoinService.ban(of: key)) != nil { throw RequestError.bannedKey }
  }

  /// Refuses a registration that would make a banned node's secret valid again under another key.
  static func rejectBannedSecret(_ registration: RawSpan, _ state: StateStore) throws(RequestError) {
    guard state.hasBans else { return }
    let names = try Names(ofRegistration: registration)
    guard let id = try? NodeID(names.id), state.isBanned(id), state.node(id)?.secretID == names.secret else { return }
    throw .refused(
      NodeSecret.ended + "; nomadd's client takes a new one by itself, and Nomad's must have client-id and secret-id "
        + "removed from its state directory")
  }
}
