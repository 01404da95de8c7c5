import Workload

extension Fleet {
  /// A longer list would cost more to store than it saves.
  private static let listedKindsMax = 256

  /// One node of each kind, and whether nodes like it could run a group of the job if they had room. Nil: that depends
  /// on more than their kind, or there are too many kinds.
  public func eligibility(for job: Job) -> [(node: RecordID<NodeProfile>, isEligible: Bool)]? {
    let groups = job.groups.map { Requirements($0, of: job) }
    guard kinds.count <= Self.listedKindsMax, !groups.contains(where: { $0.hasUniqueConditions || $0.dependOnCopy })
    else { return nil }
    var examples = [Int?](repeating: nil, count: kinds.count)
    for place in 0..<count { examples[kindNumbers[place]] = place }
    return examples.compactMap(\.self).map { place in (ids[place], groups.contains { $0.fits(place, in: self) }) }
  }
}
