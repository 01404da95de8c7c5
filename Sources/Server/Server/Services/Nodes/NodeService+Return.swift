import Base
import Scheduler
import State
import Wire
import Workload

/// A node that was declared down may only have been out of reach. When it returns, it keeps the allocations that
/// nothing has replaced. Their entry comes before the node's new status in the log, and until then no server lists the
/// node's allocations for it, so it never sees the order to stop them.
extension NodeService {
  /// Takes back the loss of these allocations, if `change` brings their node back without a reboot.
  func keepAllocations(returningWith change: PreparedChange, _ core: inout ServerCore, _ effects: inout Effects) {
    guard let id = change.nodeID, change.status == Node.ready || change.status == Node.initializing,
      change.previousRegistrant == nil,
      livenessTracker.proposedStatus(of: id, applied: core.replica.state.lastIndex) == nil
    else { return }
    let unreplaced = core.replica.state.unreplacedAllocations(on: id)
    guard !unreplaced.isEmpty else { return }
    // A move or a restore relies on the volume's users having been told to stop.
    let changing = core.volumeActivities.filter { !$0.hasEnded && [.move, .restore].contains($0.change.action) }
      .flatMap(\.change.volumeIDs)
    let withheld = core.replica.state.hostVolumes(on: id).filter { changing.contains($0.config.id) }.map(\.config.name)
    for var allocation in unreplaced where !core.pending.contains(.ending(allocation.id)) {
      guard withheld.allSatisfy({ allocation.requests(forVolume: $0).isEmpty }) else { continue }
      allocation.keep(at: core.now.wall)
      var plan = PlanResult()
      plan.job = allocation.job
      plan.updatedAt = core.now.wall
      plan.updated = [allocation]
      core.proposeInternal(plan.entry, &effects)
      core.recordChange(to: [.report(allocation.id)])
      effects.log.log(
        .info, "nomad.heartbeat", "keeping an allocation that nothing has replaced while its node was down",
        ["node_id": "\(id)", "alloc_id": "\(allocation.id)"])
    }
  }
}

extension StateStore {
  /// The lost allocations that a node which is down would keep if it returned now; none for any other node.
  func unreplacedAllocations(on id: NodeID) -> [Allocation] {
    guard let status = status(ofNode: id), status == Node.down || status == Node.disconnected, let node = node(id),
      node.runsNomadd, !node.isDraining
    else { return [] }
    let residents = allocations(on: id)
    // An allocation that was placed there after the loss may have taken the room.
    let lastPlacement = residents.map(\.createIndex).max() ?? 0
    let drainedAt = (try? node.lastDrain.decoded())?.updatedAt.wall
    return residents.filter { allocation in
      guard allocation.clientStatus == .lost, allocation.allocModifyIndex > lastPlacement,
        drainedAt.map({ $0 < allocation.modifyTime }) ?? true, let job = job(allocation.jobKey)
      else { return false }
      let siblings = job.type == .system ? residents.filter { $0.jobKey == job.key } : allocations(of: job.key)
      return allocation.isStillWanted(by: job, among: siblings) && hasVolumes(of: allocation, on: node)
        && !isEndedByBan(allocation)
    }
  }

  /// Whether the allocation's volumes are still the node's. A CSI volume has been released, and a mirror may be about
  /// to take over.
  private func hasVolumes(of allocation: Allocation, on node: Node) -> Bool {
    let dynamic = node.volumeIDs
    return (allocation.group?.volumes.values ?? []).allSatisfy { request in
      guard request.type == "host" else { return false }
      guard let id = dynamic[request.sourceName(forIndex: allocation.index ?? 0)] else { return true }
      return hostVolumes(on: node.id).contains { $0.config.id == id && $0.mirror == nil }
    }
  }
}
