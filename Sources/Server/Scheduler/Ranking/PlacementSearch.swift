import Base
import Workload

/// The placement search for one group.
///
/// Feasibility is computed once: constraints are checked per `NodeKind` (a refined computed node class), and each
/// feasible node gets an entry in flat arrays. A placement costs one scan over the scores, after which only the chosen
/// node is rescored.
struct PlacementSearch {
  let group: JobGroup
  let demand: ResourceDemand
  let algorithm: SchedulerSettings.Algorithm
  /// The `distinct_hosts` and `distinct_property` constraints.
  var distinct: DistinctRules
  private(set) var spreads: [SpreadScore]
  /// `values[spread][candidate]` identifies the candidate's value of the spread's attribute; -1 if it has none.
  private(set) var values: [[Int]] = []
  /// Each candidate's affinity score, from -1 to 1; empty if the job has no affinities.
  private(set) var affinities: [Double] = []

  /// The candidates: the feasible nodes, as ascending indexes (slots) into `Fleet`, the scheduler's table of nodes.
  private(set) var slots: [Int] = []
  /// Each candidate's mean score without spreads; minus infinity if the allocation does not fit there.
  var averages: [Double] = []
  /// How many scores each entry of `averages` is the mean of.
  var termCounts: [Double] = []
  /// Each candidate's current index into `filterReasons`, or -1 for none.
  var filterReasonIndexes: [Int] = []
  var filterReasons: [FilterReason] = []
  /// The group's allocation counts, by fleet index.
  var allocations: [Int: Int] = [:]
  /// The scores of full nodes after preemption, by fleet index. Invalidated when the node changes.
  var preemptionScores: [Int: Double] = [:]
  /// Counts of evaluated, filtered and exhausted nodes.
  var metric = PlacementMetric()

  /// Nil if the search would exceed the work budget.
  init?(
    _ group: JobGroup, of job: Job, _ volumeRequirement: VolumeRequirement = VolumeRequirement(), in draft: DraftFleet,
    _ allocationCounts: AllocationCounts,
    _ settings: SchedulerSettings, within work: inout WorkBudget
  ) {
    self.group = group
    algorithm = settings.algorithm
    demand = ResourceDemand(group, settings)
    distinct = DistinctRules(group, of: job)
    let allSpreads = job.spreads + group.spreads
    let weights = allSpreads.reduce(0) { $0 + $1.weight }
    spreads = allSpreads.map { SpreadScore($0, weights: weights, allocations: group.count) }
    metric.nodePool = job.nodePool.isEmpty ? "default" : job.nodePool
    let requirements = FeasibilityChecker(group, of: job)
    let fleet = draft.fleet
    // Costs are rough estimates in nanoseconds.
    let filtering: Int = (fleet.kinds.count + 10) * requirements.cost.kind + fleet.count * (5 + requirements.cost.node)
    guard work.admit(filtering), work.admit(requirements.lengthCost(ofFiltering: fleet)) else { return nil }
    findCandidates(requirements, volumeRequirement, in: fleet)
    let allAffinities = job.affinities + group.affinities + group.tasks.flatMap { $0.affinities }
    let score = AffinityScore(allAffinities)
    let scoringCost: Int = 20 + score.cost + distinct.cost + demand.cost + 150 * spreads.count
    guard work.admit(slots.count * scoringCost), work.admit(score.lengthCost(at: slots, in: fleet)) else { return nil }
    if !allAffinities.isEmpty { affinities = slots.map { score.score(at: $0, in: fleet) } }
    evaluateAll(draft, allocationCounts)
    for number in spreads.indices {
      values.append(spreads[number].numbers(at: slots, in: draft.fleet))
      spreads[number].count(group.name, allocationCounts, in: draft.fleet)
    }
  }

  private mutating func findCandidates(
    _ requirements: FeasibilityChecker, _ volumeRequirement: VolumeRequirement, in fleet: Fleet
  ) {
    struct KindFeasibility {
      var filterReason: FilterReason?
      var isInScope = false
      var fits = false
      var nodes = 0
    }
    var findings = fleet.kinds.map { kind in
      guard let kind, requirements.isInScope(kind.value) else { return KindFeasibility() }
      let filterReason = requirements.filterReason(on: kind.value, allocation: volumeRequirement.index)
      return KindFeasibility(filterReason: filterReason, isInScope: true, fits: filterReason == nil)
    }
    slots.reserveCapacity(fleet.count)
    for slot in 0..<fleet.count where fleet.isSchedulable[slot] {
      let number = fleet.kindIndexes[slot]
      guard findings[number].isInScope else { continue }
      findings[number].nodes += 1
      guard findings[number].fits else { continue }
      // Constraints on attributes that are unique to a node cannot be checked once for its whole kind.
      if requirements.hasUniqueConditions, let kind = fleet.kinds[number]?.value,
        let filterReason = requirements.filterReason(on: fleet.details(at: slot), kind)
      {
        metric.adjustCount(filterReason, kind.nodeClass, 1)
      } else if !volumeRequirement.exclusions.isEmpty, let filterReason = volumeRequirement.exclusions[slot] {
        metric.adjustCount(filterReason, fleet.kind(at: slot)?.nodeClass ?? "", 1)
      } else {
        slots.append(slot)
      }
    }
    for (finding, kind) in zip(findings, fleet.kinds) where finding.nodes > 0 {
      guard let kind = kind?.value else { continue }
      metric.nodesEvaluated += finding.nodes
      metric.nodesInPool += finding.nodes
      metric.nodesAvailable[kind.datacenter, default: 0] += finding.nodes
      if let filterReason = finding.filterReason { metric.adjustCount(filterReason, kind.nodeClass, finding.nodes) }
    }
  }

  /// The cost of one placement, for `WorkBudget`. `scans` is true if the allocation may go to any node.
  func placementCost(scans: Bool) -> Int {
    let each: Int = (scans ? 1 + 3 * spreads.count : 0) + (distinct.affectsOtherNodes ? distinct.cost + demand.cost : 0)
    return 2000 + 200 * spreads.count + slots.count * each
  }

  /// An allocation of this group was added (1) or removed (-1).
  mutating func recordAllocation(_ change: Int, at slot: Int, in fleet: Fleet) {
    for number in spreads.indices { spreads[number].adjustCount(change, at: slot, in: fleet) }
  }

  /// The node's position among the candidates, by binary search; nil if it is not feasible.
  func index(of slot: Int) -> Int? {
    let index = firstPosition(of: slots.count) { slots[$0] >= slot }
    return index < slots.count && slots[index] == slot ? index : nil
  }
}
