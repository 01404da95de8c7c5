import Workload

/// How well a node matches a job's affinities.
struct AffinityScore {
  private let conditions: [(condition: Condition, weight: Double)]
  private let weights: Double

  init(_ affinities: [Affinity]) {
    conditions = affinities.map { (Condition($0.condition), Double($0.weight)) }
    weights = affinities.reduce(0) { $0 + abs(Double($1.weight)) }
  }

  /// From -1 to 1.
  func score(at place: Int, in fleet: Fleet) -> Double {
    guard weights > 0 else { return 0 }
    let sum = conditions.reduce(0) { sum, wish in
      let left = fleet.value(of: wish.condition.left, at: place)
      return wish.condition.holds(left, fleet.value(of: wish.condition.right, at: place)) ? sum + wish.weight : sum
    }
    return sum / weights
  }
}
