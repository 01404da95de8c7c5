import Workload

/// Applies `distinct_hosts` and `distinct_property` where no placement search does: to allocations that would stay on
/// their nodes in an update, and to the choice of a system job's nodes. Whoever asks first gets a free place.
struct DistinctTally {
  private let job: Job
  private var counts = AllocationCounts()
  /// The rules of the group that was last asked about, up to date with `counts`.
  private var current: (group: String, rules: DistinctRules)?
  private var decisions: [AllocationID: Bool] = [:]
  private var total = 0

  /// `holders` are the allocations whose places are beyond question.
  init(of job: Job, holders: [Allocation], in fleet: Fleet) {
    self.job = job
    for allocation in holders {
      if let slot = allocation.nodeID.flatMap(fleet.slot(of:)) { add(allocation.groupName, at: slot, in: fleet) }
    }
  }

  mutating func add(_ group: String, at slot: Int, in fleet: Fleet) {
    counts.add(group, at: slot)
    total += 1
    current?.rules.count(group, at: slot, in: fleet)
  }

  func hasAllocations(of group: String) -> Bool { !counts.slots(of: group).isEmpty }

  /// Whether the constraints allow another allocation of the group on the node; nil if `work` is exceeded.
  mutating func allows(_ group: JobGroup, at slot: Int, in fleet: Fleet, within work: inout WorkBudget) -> Bool? {
    if current?.group != group.name {
      var rules = DistinctRules(group, of: job)
      guard work.admit(rules.cost * total) else { return nil }
      rules.update(counts, in: fleet)
      current = (group.name, rules)
    }
    guard let rules = current?.rules, work.admit(rules.cost) else { return nil }
    return rules.filterReason(at: slot, counts, in: fleet) == nil
  }

  /// Whether the allocation may stay on its node, where it then counts; nil if `work` is exceeded. Asking again gives
  /// the same answer.
  mutating func keeps(
    _ id: AllocationID, of group: JobGroup, at slot: Int, in fleet: Fleet, within work: inout WorkBudget
  ) -> Bool? {
    if let decision = decisions[id] { return decision }
    let decision = allows(group, at: slot, in: fleet, within: &work)
    decisions[id] = decision
    if decision == true { add(group.name, at: slot, in: fleet) }
    return decision
  }
}

extension AllocationClassifier {
  /// Whether the allocation is meant to go on running on its node.
  func staysOnNode(_ allocation: Allocation) -> Bool {
    switch state(of: allocation) {
    case .live, .reconnected, .disconnecting, .disconnected: true
    default: false
    }
  }

  /// A tally of the allocations that already run the current version.
  func tallyOfUpdated(_ allocations: [Allocation], in fleet: Fleet) -> DistinctTally {
    DistinctTally(of: job, holders: allocations.filter { runsCurrentVersion($0) && staysOnNode($0) }, in: fleet)
  }
}
