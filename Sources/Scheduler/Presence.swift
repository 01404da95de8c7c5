/// Where the allocations of a job are, with those that the plan in progress places and without those that it stops.
struct Presence {
  /// By group, by fleet index.
  private var allocations: [String: [Int: Int]] = [:]

  mutating func add(_ group: String, at place: Int) { allocations[group, default: [:]][place, default: 0] += 1 }

  mutating func remove(_ group: String, at place: Int) {
    guard let count = allocations[group]?[place] else { return }
    allocations[group]?[place] = count > 1 ? count - 1 : nil
  }

  /// By fleet index.
  func places(of group: String) -> [Int: Int] { allocations[group] ?? [:] }

  func count(_ group: String, at place: Int) -> Int { allocations[group]?[place] ?? 0 }

  /// Of all groups.
  func count(at place: Int) -> Int { allocations.values.reduce(0) { $0 + ($1[place] ?? 0) } }

  /// Counts allocations by their node's `value`, skipping nil. A nil `group` counts all groups.
  func counts(_ group: String?, by value: (Int) -> String?) -> [String: Int] {
    var counts: [String: Int] = [:]
    for (name, places) in allocations where group == nil || group == name {
      for (place, count) in places {
        if let value = value(place) { counts[value, default: 0] += count }
      }
    }
    return counts
  }
}
