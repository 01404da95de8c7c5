import Workload

/// The fleet with what the plan in progress has already taken and freed.
struct DraftFleet {
  struct Site {
    var used: Amounts
    var occupancy: Occupancy
  }

  let fleet: Fleet
  private var changes: [Int: Site] = [:]

  init(_ fleet: Fleet) { self.fleet = fleet }

  func hasChanged(_ place: Int) -> Bool { !changes.isEmpty && changes[place] != nil }

  func used(at place: Int) -> Amounts {
    // Asked for every node before anything has changed.
    changes.isEmpty ? fleet.used[place] : changes[place]?.used ?? fleet.used[place]
  }

  func occupancy(at place: Int) -> Occupancy { changes[place]?.occupancy ?? fleet.occupancies[place] }

  mutating func take(_ claim: ResourceClaim, at place: Int) {
    change(place) {
      $0.used = $0.used + Amounts(claim)
      $0.occupancy.add(claim)
    }
  }

  /// Precondition: the resources were claimed.
  mutating func free(_ claim: ResourceClaim, at place: Int) {
    change(place) {
      $0.used = $0.used - Amounts(claim)
      $0.occupancy.remove(claim)
    }
  }

  private mutating func change(_ place: Int, _ body: (inout Site) -> Void) {
    body(&changes[place, default: Site(used: fleet.used[place], occupancy: fleet.occupancies[place])])
  }
}
