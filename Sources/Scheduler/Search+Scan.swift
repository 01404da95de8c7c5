import Workload

extension Search {
  struct Choice {
    let place: Int
    var metric: PlacementMetric

    var score: Double { metric.scores.first?.final ?? 0 }
  }

  /// The node with the highest score; the lowest ID breaks ties. Nil if none has capacity.
  ///
  /// `avoided` are nodes where earlier attempts of the same allocation failed. O(number of candidates).
  func best(avoiding avoided: [Int] = [], withRunnersUp: Bool = true, in draft: DraftFleet) -> Choice? {
    var averages = averages
    var parts = parts
    for place in Set(avoided) {
      guard let index = index(of: place) else { continue }
      averages[index] = (averages[index] * parts[index] - 1) / (parts[index] + 1)
      parts[index] += 1
    }
    if !spreads.isEmpty { averages = addingSpreads(to: averages, parts) }
    let podium = Podium(averages.span)
    guard let winner = podium.places.first else { return nil }
    var choice = Choice(place: places[winner.index], metric: metric)
    choice.metric.scores = podium.places.prefix(withRunnersUp ? .max : 1).map { place in
      let isAvoided = avoided.contains(places[place.index])
      return nodeScore(of: place.index, final: place.score, isAvoided: isAvoided, draft)
    }
    return choice
  }

  private func addingSpreads(to averages: [Double], _ parts: [Double]) -> [Double] {
    var boosts = [Double](repeating: 0, count: averages.count)
    for number in spreads.indices {
      let numbers = values[number]
      spreads[number].addScores(of: numbers.span, to: &boosts)
    }
    var scores = boosts.mutableSpan
    for index in scores.indices {
      let (boost, count, average) = (scores[index], parts[index], averages[index])
      scores[index] = boost == 0 ? average : (average * count + boost) / (count + 1)
    }
    return boosts
  }

  /// One node alone, if it has room; nil also without a place.
  func only(_ place: Int?, in draft: DraftFleet) -> Choice? {
    guard let place, let index = index(of: place), averages[index] > -.infinity else { return nil }
    var metric = emptyMetric
    metric.nodesEvaluated = 1
    metric.scores = [nodeScore(of: index, final: averages[index], isAvoided: false, draft)]
    return Choice(place: place, metric: metric)
  }

  /// A node that needs preemption. Peers see its usage including the victims, and the preemption only if there was a
  /// choice of nodes.
  func choice(of place: Int, evicting eviction: Preemption.Choice, in draft: DraftFleet, isOnlyOne: Bool) -> Choice {
    var used = draft.used(at: place) + demand.amounts(at: place, in: draft.fleet)
    used = used - eviction.victims.reduce(Amounts()) { $0 + Amounts($1.claim) } + eviction.countedAsStaying
    let fitness = Emptiness(used, of: draft.fleet.capacities[place]).fitness(algorithm)
    var score = PlacementMetric.NodeScore(node: draft.fleet.ids[place])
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
    return Choice(place: place, metric: metric)
  }

  /// A candidate's combined spread score.
  private func boost(of index: Int) -> Double {
    var sum = 0.0
    for (spread, numbers) in zip(spreads, values) {
      sum += numbers[index] < 0 ? SpreadScore.missing : spread.score(of: numbers[index])
    }
    return sum
  }

  /// By the names that peers print, in their order. The usual ones are listed also when they are of no importance.
  private func nodeScore(
    of index: Int, final: Double, isAvoided: Bool, _ draft: DraftFleet
  ) -> PlacementMetric.NodeScore {
    let boost = boost(of: index)
    var scores: [(name: String, value: Double)] = []
    scores.reserveCapacity(6)
    if boost != 0 { scores.append(("allocation-spread", boost)) }
    scores.append(("binpack", fitness(at: places[index], draft)))
    if demand.hasDeviceAffinities { scores.append(("devices", demand.devicePreference(at: places[index], in: draft))) }
    scores.append(("job-anti-affinity", antiAffinity(at: places[index])))
    scores.append(("node-affinity", affinities.isEmpty ? 0 : affinities[index]))
    scores.append(("node-reschedule-penalty", isAvoided ? -1 : 0))
    var result = PlacementMetric.NodeScore(node: draft.fleet.ids[places[index]])
    result.scores = NameMap(sorted: scores)
    result.final = final
    return result
  }

  /// The best few of a scan.
  private struct Podium {
    private(set) var places: [(index: Int, score: Double)] = []
    /// What the next one must exceed.
    private(set) var lowest = -Double.infinity

    init(_ scores: Span<Double>) {
      places.reserveCapacity(PlacementMetric.maximumScores + 1)
      var bar = lowest
      for index in scores.indices where scores[index] > bar {
        add(index, scores[index])
        bar = lowest
      }
    }

    @inline(never)
    private mutating func add(_ index: Int, _ score: Double) {
      // Insert after equal scores, so that the lowest ID stays first.
      let rank = places.firstIndex { $0.score < score } ?? places.count
      places.insert((index, score), at: rank)
      if places.count > PlacementMetric.maximumScores { places.removeLast() }
      if places.count == PlacementMetric.maximumScores { lowest = places[places.count - 1].score }
    }
  }
}
