import Base
import CSI
import Wire
import Workload

/// Why an allocation cannot have a CSI volume on a node.
public enum CSIProblem: Hashable, Sendable {
  case missing
  case lacksMode(String)
  case inUse
  /// The plugin with this ID has no healthy controller.
  case noController(String)
  /// The plugin with this ID is missing or unhealthy on the node.
  case noPlugin(String)
  case topology
  /// The node has as many volumes as the plugin allows.
  case nodeFull

  /// The key under which placement metrics count such nodes.
  func metric(of id: String) -> String {
    switch self {
    case .missing: "missing CSI Volume \(id)"
    case .lacksMode(let mode): "CSI volume \(id) lacks the access mode \(mode)"
    case .inUse: "CSI volume \(id) has exhausted its available writer claims"
    case .noController(let plugin): "CSI plugin \(plugin) has no healthy controller"
    case .noPlugin(let plugin): "CSI plugin \(plugin) is missing or unhealthy"
    case .topology: "did not meet topology requirement"
    case .nodeFull: "CSI plugin has the maximum number of volumes"
    }
  }

  func explanation(on node: String) -> String {
    switch self {
    case .missing: "which its namespace does not have; use 'nomad volume create' or 'nomad volume register'"
    case .lacksMode(let mode): "which lacks the access mode \(mode); add that capability, or use one that it has"
    case .inUse: "which another allocation uses, and the access mode allows no second"
    case .noController(let plugin): "whose plugin \(plugin.quoted) has no healthy controller"
    case .noPlugin(let plugin): "whose plugin \(plugin.quoted) is missing or not healthy on \(node)"
    case .topology: "whose topology does not include \(node)"
    case .nodeFull: "and \(node) has as many volumes as the plugin allows"
    }
  }
}

/// Keeps placements off the nodes that cannot mount their CSI volumes. A claim of an allocation that is stopping or
/// lost is no obstacle, because the new allocation's client waits for it.
struct CSIRules {
  private var offers: [String: CSIOffer] = [:]

  /// The excluded nodes by slot. O(nodes + the job's allocations) for each volume.
  mutating func exclusions(
    for request: PlacementRequest, of group: JobGroup, _ plan: Plan, on snapshot: any SchedulerSnapshot
  ) -> [Int: FilterReason] {
    var exclusions: [Int: FilterReason] = [:]
    for (id, wanted) in group.csiRequests(forIndex: Allocation.index(in: request.name) ?? 0) {
      guard let offer = offers[id] ?? snapshot.csiOffer(ScopedName(id, in: request.job.key.namespace)) else { continue }
      offers[id] = offer
      let claim = CSIClaim(wanted)
      var rivals = offer.liveClaims
      if claim.excludes(claim) {
        // These may not have made their claims yet.
        let own = snapshot.allocations(of: request.job.key) + plan.placed
        rivals += own.filter { !$0.isTerminal && (!wanted.isPerAllocation || $0.name == request.name) }
          .compactMap { $0.csiClaims[id] }
      }
      let isInUse = rivals.contains { rival in
        let holder = AllocationID(rival.allocationID)
        return rival.conflicts(with: claim) && holder != request.previous?.id
          && !plan.stopped.contains { $0.id == holder }
      }
      let everywhere = offer.problem(for: claim) ?? (isInUse ? .inUse : nil)
      for (slot, node) in snapshot.fleet.ids.enumerated() where exclusions[slot] == nil {
        exclusions[slot] = (everywhere ?? offer.problem(on: "\(node)")).map { .storage(id, $0) }
      }
    }
    return exclusions
  }
}

extension CSIOffer {
  fileprivate func problem(for claim: CSIClaim) -> CSIProblem? {
    guard let volume else { return .missing }
    if !volume.offers(claim) { return .lacksMode(claim.accessMode) }
    return plugin.attaches(volume) && plugin.controller == nil ? .noController(plugin.stub.id) : nil
  }

  fileprivate func problem(on node: String) -> CSIProblem? {
    guard let instance = plugin.nodes[node], instance.isHealthy, let host = instance.host else {
      return .noPlugin(plugin.stub.id)
    }
    let places = volume?.topologies ?? []
    let isReached = places.contains { $0.segments.allSatisfy { host.topology?.segments[$0.name] == $0.value } }
    if !places.isEmpty, !isReached { return .topology }
    return host.volumesMax > 0 && volumeCounts[node] ?? 0 >= host.volumesMax ? .nodeFull : nil
  }
}
