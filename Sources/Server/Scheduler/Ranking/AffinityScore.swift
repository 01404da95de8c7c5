import Workload

/// How well a node matches a job's affinities.
struct AffinityScore {
  private let conditions: [(condition: Condition, weight: Double)]
  private let totalWeight: Double

  init(_ affinities: [Affinity]) {
    conditions = affinities.map { (Condition($0.condition), Double($0.weight)) }
    totalWeight = affinities.reduce(0) { $0 + abs(Double($1.weight)) }
  }

  /// The cost of one score, for `WorkBudget`.
  var cost: Int { conditions.reduce(0) { $0 + $1.condition.cost } }

  /// What long values add to `cost` on these nodes.
  func lengthCost(at slots: [Int], in fleet: Fleet) -> Int {
    var total = 0
    for (condition, _) in conditions where condition.dependsOnLength {
      for slot in slots { total += condition.lengthCost { fleet.value(of: $0, at: slot) } }
    }
    return total
  }

  /// The score, from -1 to 1, of the node at index `slot` in the scheduler's node table.
  func score(at slot: Int, in fleet: Fleet) -> Double {
    guard totalWeight > 0 else { return 0 }
    let sum = conditions.reduce(0) { sum, affinity in
      let left = fleet.value(of: affinity.condition.left, at: slot)
      return affinity.condition.isSatisfied(left, fleet.value(of: affinity.condition.right, at: slot))
        ? sum + affinity.weight : sum
    }
    return sum / totalWeight
  }
}
