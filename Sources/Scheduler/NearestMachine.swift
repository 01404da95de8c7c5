import Workload

/// Finds the closest match for a group when no node fits.
struct NearestMachine {
  private struct Distance: Comparable {
    /// Higher is nearer.
    let rank: Int
    /// The shortfall of the scarcest resource, relative to the need.
    var share = 0.0

    static func < (a: Distance, b: Distance) -> Bool { a.rank != b.rank ? a.rank > b.rank : a.share < b.share }
  }

  private let job: Job
  private let group: JobGroup
  private let requirements: Requirements
  private let demand: Demand
  private let draft: DraftFleet

  init(_ group: JobGroup, of job: Job, in draft: DraftFleet, _ settings: SchedulerSettings) {
    self.job = job
    self.group = group
    self.draft = draft
    requirements = Requirements(group, of: job)
    demand = Demand(group, settings)
  }

  /// `busy`: the obstacles that existing allocations cause on feasible nodes.
  func reason(_ presence: Presence) -> PlacementAnswer.Reason {
    let fleet = draft.fleet
    var distinct = DistinctRules(group, of: job)
    distinct.update(presence, in: fleet)
    var best: (distance: Distance, name: String, reason: PlacementAnswer.Reason)?
    var isAnybodyHere = false
    for place in 0..<fleet.count {
      guard let kind = fleet.kind(at: place), requirements.concerns(kind) else { continue }
      isAnybodyHere = true
      if fleet.statuses[place] == .down || fleet.statuses[place] == .disconnected { continue }
      let machine = fleet.machine(at: place)
      let obstacle =
        requirements.obstacle(on: kind) ?? requirements.obstacle(on: machine, kind)
        ?? distinct.obstacle(at: place, presence, in: fleet)
        ?? demand.shortage(at: place, in: draft).map { .shortage($0) }
      let (distance, reason) = judge(obstacle, at: place, machine)
      if let best, (best.distance, best.name) <= (distance, machine.name) { continue }
      best = (distance, machine.name, reason)
    }
    if let best { return best.reason }
    if isAnybodyHere { return .allDown }
    return .noMachine(datacenters: job.datacenters, pool: job.nodePool.isEmpty ? "default" : job.nodePool)
  }

  private func judge(
    _ obstacle: Obstacle?, at place: Int, _ machine: Machine
  ) -> (Distance, PlacementAnswer.Reason) {
    guard let obstacle else {
      // An ineligible node that would otherwise fit is one command away.
      return (Distance(rank: 9), .idle(draft.fleet.idleness(at: place), machine.name))
    }
    let rank = obstacle.rank - (draft.fleet.takesWork[place] ? 0 : 10)
    guard case .shortage(let shortage) = obstacle, shortage == .cpu || shortage == .memory || shortage == .disk else {
      return (Distance(rank: rank), .obstacle(obstacle, on: machine.name))
    }
    let needed = demand.amounts(at: place, in: draft.fleet)
    let free = draft.fleet.capacities[place] - draft.used(at: place)
    let amounts = [
      PlacementAnswer.Amount(needed: needed.memory, free: max(0, free.memory), unit: "MB of memory"),
      PlacementAnswer.Amount(needed: needed.cpu, free: max(0, free.cpu), unit: "MHz"),
      PlacementAnswer.Amount(needed: needed.disk, free: max(0, free.disk), unit: "MB of disk"),
    ].filter { $0.needed > $0.free }
    let share = amounts.map { Double($0.needed - $0.free) / Double(max($0.needed, 1)) }.max() ?? 0
    return (Distance(rank: rank, share: share), .amounts(amounts, on: machine.name))
  }
}

extension Fleet {
  fileprivate func idleness(at place: Int) -> PlacementAnswer.Idleness {
    if statuses[place] == .initializing || statuses[place] == .unset { return .initializing }
    return isDraining[place] ? .draining : .ineligible
  }
}
