import Workload

/// Finds lower-priority allocations to preempt on a node.
struct Preemption {
  struct Choice {
    let victims: [Allocation]
    /// The victims' resources that still count as used when the node is scored, to match Nomad's scores. Only a victim
    /// that is evicted to free a static port is left out. See `PlacementSearch.choice`.
    let countedAsStaying: ScalarResources
    /// Close to 1 for low-priority victims.
    let score: Double
  }

  private let key: JobKey
  private let priority: Int
  private let demand: ResourceDemand

  /// The minimum priority difference to a victim.
  static let margin = 10
  /// Added to a candidate's `distance` for each eviction by which its group would exceed `migrate.max_parallel`.
  private static let penaltyWeight = 50.0

  private struct Candidate {
    let allocation: Allocation
    let priority: Int
    let penalty: Double
  }

  init(for job: Job, _ demand: ResourceDemand) {
    key = job.key
    priority = job.priority
    self.demand = demand
  }

  /// The smallest, lowest-priority set of victims that makes the group fit on a node; nil if there is none. `penalty`
  /// reflects how much of an allocation's group has already been preempted.
  func choice(
    at slot: Int, in draft: DraftFleet, allocations: [Allocation], penalty: (Allocation) -> Int
  ) -> Choice? {
    var draft = draft
    var candidates = allocations.filter { !$0.isTerminal && $0.jobKey != key }.map {
      Candidate(allocation: $0, priority: $0.job?.priority ?? 50, penalty: Double(penalty($0)) * Self.penaltyWeight)
    }
    candidates.removeAll { $0.priority > priority - Self.margin }
    var victims: [Candidate] = []
    var staying = ScalarResources()
    var missing = demand.amounts(at: slot, in: draft.fleet)
    while let shortage = demand.shortage(at: slot, in: draft) {
      guard let index = nextVictim(shortage, candidates, missing) else { return nil }
      let victim = candidates.remove(at: index)
      let claim = victim.allocation.claim
      victims.append(victim)
      draft.free(claim, at: slot)
      missing = missing - ScalarResources(claim)
      if case .port = shortage {} else { staying = staying + ScalarResources(claim) }
    }
    // Spare victims that turn out to be unnecessary, highest priority first.
    for victim in victims.sorted(by: { $0.priority > $1.priority }) where victims.count > 1 {
      draft.take(victim.allocation.claim, at: slot)
      if demand.shortage(at: slot, in: draft) == nil {
        victims.removeAll { $0.allocation.id == victim.allocation.id }
        staying = staying - ScalarResources(victim.allocation.claim)
      } else {
        draft.free(victim.allocation.claim, at: slot)
      }
    }
    return Choice(
      victims: victims.map(\.allocation), countedAsStaying: staying, score: Self.score(victims.map(\.priority)))
  }

  /// Among the candidates with the lowest priority, the closest match for the shortfall.
  private func nextVictim(_ shortage: ExhaustedResource, _ candidates: [Candidate], _ missing: ScalarResources) -> Int?
  {
    var best: (index: Int, distance: Double)?
    for index in candidates.indices where candidates[index].allocation.usesResource(shortage) {
      let distance = candidates[index].penalty + Self.distance(candidates[index].allocation.claim, missing)
      if let best {
        let a = candidates[index]
        let b = candidates[best.index]
        guard (a.priority, distance, a.allocation.id) < (b.priority, best.distance, b.allocation.id) else { continue }
      }
      best = (index, distance)
    }
    return best?.index
  }

  /// The Euclidean distance between what an allocation holds and what is still needed, relative to what is needed.
  private static func distance(_ claim: ResourceClaim, _ missing: ScalarResources) -> Double {
    func part(_ missing: Int64, _ held: Int64) -> Double {
      guard missing > 0 else { return 0 }
      let part = 1 - Double(held) / Double(missing)
      return part * part
    }
    return
      (part(missing.memory, claim.memoryMB) + part(missing.cpu, claim.cpu) + part(missing.disk, claim.diskMB))
      .squareRoot()
  }

  /// A logistic curve that falls from 1 to 0 as the victims grow in priority and number. Tests/Server/Scheduler/Corpus
  /// has recorded `preemption` scores to compare it with.
  private static func score(_ priorities: [Int]) -> Double {
    let highest = Double(priorities.max() ?? 0)
    let penalty = highest > 0 ? highest + Double(priorities.reduce(0, +)) / highest : 0
    return 1 / (1 + Exponential.e(to: 0.0048 * (penalty - 2048)))
  }
}

extension Allocation {
  /// Whether preempting the allocation reduces the shortage.
  fileprivate func usesResource(_ shortage: ExhaustedResource) -> Bool {
    switch shortage {
    case .allocations: true
    case .cpu: claim.cpu > 0
    case .memory: claim.memoryMB > 0
    case .disk: claim.diskMB > 0
    case .cores: !claim.cores.isEmpty
    case .devices: !claim.devices.isEmpty
    case .bandwidth: claim.megabits > 0
    case .dynamicPorts: !claim.ports.isEmpty
    case .port(_, let number): claim.ports.contains { $0.number == number }
    case .address: false
    }
  }
}
