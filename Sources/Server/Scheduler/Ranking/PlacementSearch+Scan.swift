import Workload

extension PlacementSearch {
  struct Choice {
    /// The chosen node's index in `Fleet`, the scheduler's table of nodes.
    let slot: Int
    var metric: PlacementMetric

    var score: Double { metric.scores.first?.final ?? 0 }
  }

  /// The node with the highest score; the lowest ID breaks ties. Nil if none has capacity.
  ///
  /// `avoided` are nodes where earlier attempts of the same allocation failed. O(number of candidates).
  func best(avoiding avoided: [Int] = [], withRunnersUp: Bool = true, in draft: DraftFleet) -> Choice? {
    var averages = averages
    var termCounts = termCounts
    for slot in Set(avoided) {
      guard let index = index(of: slot) else { continue }
      // Add the reschedule penalty, -1, as one more term of the node's mean score.
      averages[index] = (averages[index] * termCounts[index] - 1) / (termCounts[index] + 1)
      termCounts[index] += 1
    }
    if !spreads.isEmpty { averages = addingSpreads(to: averages, termCounts) }
    let top = TopScores(averages.span)
    guard let winner = top.entries.first else { return nil }
    var choice = Choice(slot: slots[winner.index], metric: metric)
    choice.metric.scores = top.entries.prefix(withRunnersUp ? .max : 1).map { entry in
      let isAvoided = avoided.contains(slots[entry.index])
      return nodeScore(of: entry.index, final: entry.score, isAvoided: isAvoided, draft)
    }
    return choice
  }

  /// Returns the mean scores with each candidate's spread score, unless it is zero, added as one more term.
  private func addingSpreads(to averages: [Double], _ termCounts: [Double]) -> [Double] {
    var boosts = [Double](repeating: 0, count: averages.count)
    for number in spreads.indices {
      let numbers = values[number]
      spreads[number].addScores(of: numbers.span, to: &boosts)
    }
    // The results overwrite `boosts` in place, which saves allocating a second array.
    var scores = boosts.mutableSpan
    for index in scores.indices {
      let boost = scores[index]
      let count = termCounts[index]
      let average = averages[index]
      scores[index] = boost == 0 ? average : (average * count + boost) / (count + 1)
    }
    return boosts
  }

  /// Scores a single node. Nil if it has no capacity or `slot` is nil.
  func scoreSingleNode(_ slot: Int?, in draft: DraftFleet) -> Choice? {
    guard let slot, let index = index(of: slot), averages[index] > -.infinity else { return nil }
    var metric = emptyMetric
    metric.nodesEvaluated = 1
    metric.scores = [nodeScore(of: index, final: averages[index], isAvoided: false, draft)]
    return Choice(slot: slot, metric: metric)
  }

  /// Scores a node that needs preemption. As in Nomad's recorded decisions (Tests/Server/Scheduler/Corpus), the usage
  /// may include victims, and there is no preemption score if the placement is tied to this node (`isOnlyOne`).
  func choice(of slot: Int, evicting eviction: Preemption.Choice, in draft: DraftFleet, isOnlyOne: Bool) -> Choice {
    var used = draft.used(at: slot) + demand.amounts(at: slot, in: draft.fleet)
    used =
      used - eviction.victims.reduce(ScalarResources()) { $0 + ScalarResources($1.claim) } + eviction.countedAsStaying
    let fitness = FreeCapacity(used, of: draft.fleet.capacities[slot]).fitness(algorithm)
    var score = PlacementMetric.NodeScore(node: draft.fleet.ids[slot])
    score.scores = ["binpack": fitness]
    score.final = fitness
    if !isOnlyOne {
      score.scores["preemption"] = eviction.score
      score.final = (fitness + eviction.score) / 2
    }
    var metric = emptyMetric
    metric.nodesEvaluated = self.metric.nodesEvaluated
    metric.nodesFiltered = self.metric.nodesFiltered
    metric.constraintFiltered = self.metric.constraintFiltered
    metric.classFiltered = self.metric.classFiltered
    metric.scores = [score]
    return Choice(slot: slot, metric: metric)
  }

  /// A candidate's combined spread score.
  private func boost(of index: Int) -> Double {
    var sum = 0.0
    for (spread, numbers) in zip(spreads, values) {
      sum += numbers[index] < 0 ? SpreadScore.missing : spread.score(of: numbers[index])
    }
    return sum
  }

  /// Uses Nomad's score names (recorded in Tests/Server/Scheduler/Corpus), sorted. The common ones are listed even if
  /// they do not apply.
  private func nodeScore(
    of index: Int, final: Double, isAvoided: Bool, _ draft: DraftFleet
  ) -> PlacementMetric.NodeScore {
    let boost = boost(of: index)
    var scores: [(name: String, value: Double)] = []
    scores.reserveCapacity(6)
    if boost != 0 { scores.append(("allocation-spread", boost)) }
    scores.append(("binpack", fitness(at: slots[index], draft)))
    if demand.hasDeviceAffinities { scores.append(("devices", demand.devicePreference(at: slots[index], in: draft))) }
    scores.append(("job-anti-affinity", antiAffinity(at: slots[index])))
    scores.append(("node-affinity", affinities.isEmpty ? 0 : affinities[index]))
    scores.append(("node-reschedule-penalty", isAvoided ? -1 : 0))
    var result = PlacementMetric.NodeScore(node: draft.fleet.ids[slots[index]])
    result.scores = NameMap(sorted: scores)
    result.final = final
    return result
  }

  /// The highest scores of a scan.
  private struct TopScores {
    private(set) var entries: [(index: Int, score: Double)] = []
    /// The score to beat.
    private(set) var lowest = -Double.infinity

    init(_ scores: Span<Double>) {
      entries.reserveCapacity(PlacementMetric.scoresMax + 1)
      var threshold = lowest
      for index in scores.indices where scores[index] > threshold {
        add(index, scores[index])
        threshold = lowest
      }
    }

    @inline(never)
    private mutating func add(_ index: Int, _ score: Double) {
      // Insert after equal scores, so that the lowest ID stays first.
      let rank = entries.firstIndex { $0.score < score } ?? entries.count
      entries.insert((index, score), at: rank)
      if entries.count > PlacementMetric.scoresMax { entries.removeLast() }
      if entries.count == PlacementMetric.scoresMax { lowest = entries[entries.count - 1].score }
    }
  }
}
