import Workload

extension Search {
  /// The node's free capacity, or the job's allocations on it, changed.
  mutating func update(at place: Int, _ draft: DraftFleet, _ presence: Presence) {
    evictionScores[place] = nil
    if distinct.reachesOtherNodes {
      for index in places.indices { note(index, -1, in: draft.fleet) }
      judgeAll(draft, presence)
    } else if let index = index(of: place) {
      note(index, -1, in: draft.fleet)
      let count = presence.count(group.name, at: place)
      allocations[place] = count > 0 ? count : nil
      judge(index, draft, presence)
    }
  }

  mutating func judgeAll(_ draft: DraftFleet, _ presence: Presence) {
    distinct.update(presence, in: draft.fleet)
    allocations = presence.places(of: group.name)
    averages = [Double](repeating: 0, count: places.count)
    parts = [Double](repeating: 1, count: places.count)
    obstacleNumbers = [Int](repeating: -1, count: places.count)
    // Comparing a few totals is nearly always enough.
    let isSimple = distinct.isEmpty && !demand.hasDeviceAffinities && affinities.isEmpty
    let outlooks = isSimple ? draft.fleet.kinds.map { $0.map { Outlook($0.value, demand) } } : []
    for index in places.indices {
      let place = places[index]
      if isSimple, !draft.hasChanged(place), allocations.isEmpty || allocations[place] == nil,
        let outlook = outlooks[draft.fleet.kindNumbers[place]], draft.fleet.used[place].fits(into: outlook.limit),
        demand.isEasy(at: place, in: draft.fleet)
      {
        averages[index] = (draft.fleet.emptiness[place] * outlook.factor).fitness(algorithm)
      } else {
        judge(index, draft, presence)
      }
    }
  }

  /// What an allocation means for nodes of one kind.
  private struct Outlook {
    /// The highest usage at which the allocation still fits.
    let limit: Amounts
    let factor: Emptiness

    init(_ kind: NodeKind, _ demand: Demand) {
      let amounts = demand.amounts(on: kind)
      limit = kind.capacity - amounts
      factor = Emptiness(adding: amounts, to: kind.capacity)
    }
  }

  private mutating func judge(_ index: Int, _ draft: DraftFleet, _ presence: Presence) {
    let place = places[index]
    guard let obstacle = obstacle(at: place, draft, presence) else {
      obstacleNumbers[index] = -1
      rate(index, draft)
      return
    }
    obstacleNumbers[index] = number(of: obstacle)
    note(index, 1, in: draft.fleet)
    parts[index] = 1
    averages[index] = -.infinity
  }

  private func obstacle(at place: Int, _ draft: DraftFleet, _ presence: Presence) -> Obstacle? {
    if !distinct.isEmpty, let obstacle = distinct.obstacle(at: place, presence, in: draft.fleet) { return obstacle }
    return demand.shortage(at: place, in: draft).map { .shortage($0) }
  }

  private mutating func number(of obstacle: Obstacle) -> Int {
    if let number = obstacles.firstIndex(of: obstacle) { return number }
    obstacles.append(obstacle)
    return obstacles.count - 1
  }

  private mutating func rate(_ index: Int, _ draft: DraftFleet) {
    let place = places[index]
    var sum = fitness(at: place, draft)
    var count = 1.0
    if allocations[place] != nil {
      sum += antiAffinity(at: place)
      count += 1
    }
    if !affinities.isEmpty {
      sum += affinities[index]
      count += 1
    }
    if demand.hasDeviceAffinities {
      sum += demand.devicePreference(at: place, in: draft)
      count += 1
    }
    parts[index] = count
    averages[index] = sum / count
  }

  /// How well the node would be used.
  func fitness(at place: Int, _ draft: DraftFleet) -> Double {
    let used = draft.used(at: place) + demand.amounts(at: place, in: draft.fleet)
    return Emptiness(used, of: draft.fleet.capacities[place]).fitness(algorithm)
  }

  /// Allocations of one group avoid each other.
  func antiAffinity(at place: Int) -> Double {
    guard let count = allocations[place] else { return 0 }
    return -Double(count + 1) / Double(max(group.count, 1))
  }

  // MARK: Counting

  /// Adds a rejected candidate to the counts, or removes it.
  private mutating func note(_ index: Int, _ count: Int, in fleet: Fleet) {
    guard obstacleNumbers[index] >= 0 else { return }
    metric.note(obstacles[obstacleNumbers[index]], fleet.nodeClass(at: places[index]), count)
  }

  /// Adds the reason that one node was rejected to those of the other nodes.
  func failure(at place: Int, after others: PlacementMetric?, in fleet: Fleet) -> PlacementMetric {
    var result = others ?? emptyMetric
    result.nodesEvaluated += 1
    if let index = index(of: place), obstacleNumbers[index] >= 0 {
      result.note(obstacles[obstacleNumbers[index]], fleet.nodeClass(at: place), 1)
    }
    return result
  }

  /// What is the same for every node.
  var emptyMetric: PlacementMetric {
    var result = PlacementMetric()
    result.nodePool = metric.nodePool
    result.nodesInPool = metric.nodesInPool
    result.nodesAvailable = metric.nodesAvailable
    return result
  }

  /// Feasible nodes without capacity.
  var exhaustedPlaces: [Int] {
    zip(places, obstacleNumbers).compactMap { place, number in
      number >= 0 && obstacles[number].isShortage ? place : nil
    }
  }
}

extension Fleet {
  fileprivate func nodeClass(at place: Int) -> String { kinds[kindNumbers[place]]?.value.nodeClass ?? "" }
}

extension PlacementMetric {
  /// Adds nodes that cannot have an allocation, or takes them back.
  mutating func note(_ obstacle: Obstacle, _ nodeClass: String, _ count: Int) {
    if obstacle.isShortage {
      nodesExhausted += count
      dimensionExhausted.count(obstacle.text, count)
      if !nodeClass.isEmpty { classExhausted.count(nodeClass, count) }
    } else {
      nodesFiltered += count
      constraintFiltered.count(obstacle.text, count)
      if !nodeClass.isEmpty { classFiltered.count(nodeClass, count) }
    }
  }
}

extension NameMap<Int> {
  /// Zero counts are omitted.
  fileprivate mutating func count(_ name: String, _ change: Int) {
    let sum = (self[name] ?? 0) + change
    self[name] = sum == 0 ? nil : sum
  }
}
