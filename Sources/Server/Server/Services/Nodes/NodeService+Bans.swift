import ACL
import Base
import RPC
import Raft
import Region
import State
import Wire
import Workload

/// What becomes of the nodes of a key when it is banned.
extension NodeService {
  /// Every server closes the sessions of a newly banned key, and the leader has its nodes declared down.
  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    let bans = core.replica.state.bans
    guard bans != knownBans else { return }
    knownBans = bans
    core.endBannedSessions(&effects)
    if core.region.isEstablished { expireBannedNodes(core) }
  }

  /// Lets the heartbeat timers of banned nodes run out now. O(nodes) if there is a ban.
  mutating func expireBannedNodes(_ core: borrowing ServerCore) {
    let (state, now) = (core.replica.state, core.now.instant)
    guard !state.bans.isEmpty else { return }
    state.forEachNode { node in
      if state.awaitsBanEvent(node) { watch.timers.arm(node.id, at: now) }
    }
  }

  /// A banned node is never taken for a disconnected one, because it must not come back with its allocations.
  mutating func declareBanned(_ id: NodeID, _ core: inout ServerCore, _ effects: inout Effects) {
    watch.settle(id)
    effects.log.log(.warn, "nomad.heartbeat", "node is down because its key is banned", ["node_id": "\(id)"])
    var update = NodeStatusUpdate(id.description, status: Node.down)
    update.updatedAt = core.now.wall.unixSeconds
    update.event = Encoded(NodeEvent(StateStore.banEvent, at: core.now.wall))
    core.proposeOwn(StateMessage.entry(.nodeUpdateStatus, update, core.ownWrite), &effects)
    watch.proposed(Node.down, of: id, at: core.region.raft.lastLogIndex.value, applied: core.replica.state.lastIndex)
  }

  /// Refuses a registration that would bring the secret of a banned node back to life under another key.
  static func requireLivingSecret(_ registration: RawSpan, _ state: StateStore) throws(RequestError) {
    let names = try Names(ofRegistration: registration)
    guard let id = try? NodeID(names.id), state.isBanned(id), state.node(id)?.secretID == names.secret else { return }
    throw .refused(
      NodeSecret.ended + "; nomadd's client takes a new one by itself, and Nomad's must have client-id and secret-id "
        + "removed from its state directory")
  }
}
