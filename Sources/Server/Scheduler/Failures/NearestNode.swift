import Workload

/// Finds the closest match for a group when no node fits.
struct NearestNode {
  private struct Distance: Comparable {
    /// Higher is closer.
    let rank: Int
    /// The shortfall of the scarcest resource, relative to the need.
    var share = 0.0

    static func < (a: Distance, b: Distance) -> Bool { a.rank != b.rank ? a.rank > b.rank : a.share < b.share }
  }

  private let job: Job
  private let group: JobGroup
  private let requirements: FeasibilityChecker
  private let demand: ResourceDemand
  private let draft: DraftFleet

  init(_ group: JobGroup, of job: Job, in draft: DraftFleet, _ settings: SchedulerSettings) {
    self.job = job
    self.group = group
    self.draft = draft
    requirements = FeasibilityChecker(group, of: job)
    demand = ResourceDemand(group, settings)
  }

  /// The cost of `reason`, for `WorkBudget`.
  var cost: Int { draft.fleet.count * (requirements.totalCost + demand.cost + DistinctRules(group, of: job).cost) }

  /// What long values of nodes add to `cost`.
  var lengthCost: Int { requirements.lengthCost(at: 0..<draft.fleet.count, in: draft.fleet) }

  /// `allocationCounts` is needed for the distinct constraints. `volumeRequirement` belongs to the allocation that
  /// failed. If that was bound to the node at `boundSlot`, room on other nodes explains nothing.
  func reason(_ allocationCounts: AllocationCounts, _ volumeRequirement: VolumeRequirement, on boundSlot: Int?)
    -> PlacementFailure.Reason
  {
    let fleet = draft.fleet
    var distinct = DistinctRules(group, of: job)
    distinct.update(allocationCounts, in: fleet)
    var best: (distance: Distance, name: String, reason: PlacementFailure.Reason)?
    var lost: String?
    var hasNodesInScope = false
    for slot in 0..<fleet.count where boundSlot == nil || slot == boundSlot {
      guard let kind = fleet.kind(at: slot), requirements.isInScope(kind) else { continue }
      hasNodesInScope = true
      let node = fleet.details(at: slot)
      let filterReason =
        requirements.filterReason(on: kind, allocation: volumeRequirement.index) ?? requirements.filterReason(
          on: node, kind)
        ?? volumeRequirement.exclusions[slot] ?? distinct.filterReason(at: slot, allocationCounts, in: fleet)
      if fleet.statuses[slot] == .down || fleet.statuses[slot] == .disconnected {
        if filterReason == nil { lost = min(lost ?? node.name, node.name) }
        continue
      }
      let shortage = demand.shortage(at: slot, in: draft).map { FilterReason.shortage($0) }
      let (distance, reason) = assess(filterReason ?? shortage, at: slot, node)
      if let best, (best.distance, best.name) <= (distance, node.name) { continue }
      best = (distance, node.name, reason)
    }
    // If the best live node fails a constraint that a down node meets, the down node is the better explanation.
    switch (best?.reason, lost) {
    case (.filterReason(.condition, _)?, let name?), (.filterReason(.distinctHosts, _)?, let name?):
      return .lost(name)
    default: break
    }
    if let best { return best.reason }
    if hasNodesInScope { return .allDown }
    return .noNodes(datacenters: job.datacenters, pool: job.nodePool.isEmpty ? "default" : job.nodePool)
  }

  private func assess(
    _ filterReason: FilterReason?, at slot: Int, _ node: NodeDetails
  ) -> (Distance, PlacementFailure.Reason) {
    guard let filterReason else {
      // A node that would fit but accepts no work is the closest match, because one CLI command can make it eligible.
      return (Distance(rank: 9), .idle(draft.fleet.unavailability(at: slot), node.name))
    }
    // The penalty exceeds every rank, so an unschedulable node sorts behind all schedulable ones.
    let rank = filterReason.rank - (draft.fleet.isSchedulable[slot] ? 0 : 10)
    guard case .shortage(let shortage) = filterReason, shortage == .cpu || shortage == .memory || shortage == .disk
    else {
      return (Distance(rank: rank), .filterReason(filterReason, on: node.name))
    }
    let needed = demand.amounts(at: slot, in: draft.fleet)
    let free = draft.fleet.capacities[slot] - draft.used(at: slot)
    let amounts = [
      PlacementFailure.Amount(needed: needed.memory, free: max(0, free.memory), unit: "MB of memory"),
      PlacementFailure.Amount(needed: needed.cpu, free: max(0, free.cpu), unit: "MHz"),
      PlacementFailure.Amount(needed: needed.disk, free: max(0, free.disk), unit: "MB of disk"),
    ].filter { $0.needed > $0.free }
    let share = amounts.map { Double($0.needed - $0.free) / Double(max($0.needed, 1)) }.max() ?? 0
    return (Distance(rank: rank, share: share), .amounts(amounts, on: node.name))
  }
}

extension Fleet {
  fileprivate func unavailability(at slot: Int) -> PlacementFailure.Unavailability {
    if statuses[slot] == .initializing || statuses[slot] == .unset { return .initializing }
    return isDraining[slot] ? .draining : .ineligible
  }
}
