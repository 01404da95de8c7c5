import Workload

extension Fleet {
  /// The most node kinds for which eligibility is listed. A longer list would cost more to store than it saves.
  private static let listedKindsMax = 256

  /// One node of each `NodeKind`, and whether that kind is feasible for any of the job's groups. Nil if feasibility
  /// depends on more than the kind, or there are too many kinds or conditions.
  public func eligibility(for job: Job) -> [(node: RecordID<NodeProfile>, isEligible: Bool)]? {
    let groups = job.groups.map { FeasibilityChecker($0, of: job) }
    // The estimated work must fit into one time slice of the scheduler.
    let cost: Int = groups.reduce(0) { $0 + $1.totalCost }
    guard kinds.count <= Self.listedKindsMax, kinds.count * cost <= Scheduler.slice,
      !groups.contains(where: { $0.hasUniqueConditions || $0.dependsOnNameIndex })
    else { return nil }
    let lengthCost: Int = groups.reduce(0) { $0 + $1.lengthCost(ofFiltering: self) }
    guard lengthCost <= Scheduler.slice else { return nil }
    var examples = [Int?](repeating: nil, count: kinds.count)
    for slot in 0..<count { examples[kindIndexes[slot]] = slot }
    return examples.compactMap(\.self).map { slot in (ids[slot], groups.contains { $0.fits(slot, in: self) }) }
  }
}
