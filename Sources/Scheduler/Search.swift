import Base
import Workload

/// The placement search for one group.
///
/// What does not depend on the allocations is found out once: conditions for each kind of node, then one entry for each
/// node that passes, in flat arrays. An allocation costs one scan over the scores; afterwards only the node that got it
/// is rescored.
struct Search {
  let group: JobGroup
  let demand: Demand
  let algorithm: SchedulerSettings.Algorithm
  var distinct: DistinctRules
  private(set) var spreads: [SpreadScore]
  /// By spread, by candidate: the number of the node's value; -1: it has none.
  private(set) var values: [[Int]] = []
  /// From -1 to 1, of each candidate; empty: the job has no affinities.
  private(set) var affinities: [Double] = []

  /// Candidates: the fleet indexes of feasible nodes, ascending.
  private(set) var places: [Int] = []
  // For each candidate, excluding spreads: the mean of the applicable scores (minus infinity if full), and their
  // number.
  var averages: [Double] = []
  var parts: [Double] = []
  /// Of each candidate: which of `obstacles` is in the way now; -1: none.
  var obstacleNumbers: [Int] = []
  var obstacles: [Obstacle] = []
  /// Of the group, by fleet index.
  var allocations: [Int: Int] = [:]
  /// The scores of full nodes after preemption, by fleet index. Invalidated when the node changes.
  var evictionScores: [Int: Double] = [:]
  /// Counts how the nodes were judged.
  var metric = PlacementMetric()

  init(
    _ group: JobGroup, of job: Job, allocation: Int = 0, in draft: DraftFleet, _ presence: Presence,
    _ settings: SchedulerSettings
  ) {
    self.group = group
    algorithm = settings.algorithm
    demand = Demand(group, settings)
    distinct = DistinctRules(group, of: job)
    let wishes = job.spreads + group.spreads
    let weights = wishes.reduce(0) { $0 + $1.weight }
    spreads = wishes.map { SpreadScore($0, weights: weights, allocations: group.count) }
    metric.nodePool = job.nodePool.isEmpty ? "default" : job.nodePool
    findCandidates(Requirements(group, of: job), allocation, in: draft.fleet)
    let wanted = job.affinities + group.affinities + group.tasks.flatMap(\.affinities)
    if !wanted.isEmpty {
      let score = AffinityScore(wanted)
      affinities = places.map { score.score(at: $0, in: draft.fleet) }
    }
    judgeAll(draft, presence)
    for number in spreads.indices {
      values.append(spreads[number].numbers(at: places, in: draft.fleet))
      spreads[number].count(group.name, presence, in: draft.fleet)
    }
  }

  private mutating func findCandidates(_ requirements: Requirements, _ allocation: Int, in fleet: Fleet) {
    struct Finding {
      var obstacle: Obstacle?
      var isAsked = false
      var fits = false
      var nodes = 0
    }
    var findings = fleet.kinds.map { kind in
      guard let kind, requirements.concerns(kind.value) else { return Finding() }
      let obstacle = requirements.obstacle(on: kind.value, allocation: allocation)
      return Finding(obstacle: obstacle, isAsked: true, fits: obstacle == nil)
    }
    places.reserveCapacity(fleet.count)
    for place in 0..<fleet.count where fleet.takesWork[place] {
      let number = fleet.kindNumbers[place]
      guard findings[number].isAsked else { continue }
      findings[number].nodes += 1
      guard findings[number].fits else { continue }
      if requirements.hasUniqueConditions, let kind = fleet.kinds[number]?.value,
        let obstacle = requirements.obstacle(on: fleet.machine(at: place), kind)
      {
        metric.note(obstacle, kind.nodeClass, 1)
      } else {
        places.append(place)
      }
    }
    for (finding, kind) in zip(findings, fleet.kinds) where finding.nodes > 0 {
      guard let kind = kind?.value else { continue }
      metric.nodesEvaluated += finding.nodes
      metric.nodesInPool += finding.nodes
      metric.nodesAvailable[kind.datacenter, default: 0] += finding.nodes
      if let obstacle = finding.obstacle { metric.note(obstacle, kind.nodeClass, finding.nodes) }
    }
  }

  /// An allocation of this group was added (1) or removed (-1).
  mutating func noteAllocation(_ change: Int, at place: Int, in fleet: Fleet) {
    for number in spreads.indices { spreads[number].note(change, at: place, in: fleet) }
  }

  func index(of place: Int) -> Int? {
    var low = 0
    var high = places.count
    while low < high {
      let middle = (low + high) / 2
      if places[middle] < place { low = middle + 1 } else { high = middle }
    }
    return low < places.count && places[low] == place ? low : nil
  }
}
