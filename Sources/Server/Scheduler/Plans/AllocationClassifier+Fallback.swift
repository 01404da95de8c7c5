import Workload

extension AllocationClassifier {
  /// Whether an unpromoted, paused or failed deployment may place `older`. `allocations` are those of the group.
  ///
  /// A version that has ended must stay down, because nobody has checked it against the present namespace or the rights
  /// of the current version's submitter.
  func mayFallBack(to older: Job, group name: String, among allocations: [Allocation]) -> Bool {
    let between = versions.filter { older.version < $0.version && $0.version < job.version }
    guard ([older] + between).allSatisfy({ $0.runs(group: name) }) else { return false }
    let isHistoryComplete = older.version + UInt64(between.count) + 1 == job.version
    let isSuperseded = between.contains { $0.isStable || $0.specification.group(name)?.update?.maxParallel ?? 0 <= 0 }
    if isHistoryComplete, !isSuperseded { return true }
    // Further submissions push a stop out of the history. A stop or a full rollout ends all earlier allocations, so one
    // that is still wanted proves that neither has happened.
    return allocations.contains { allocation in
      guard let version = allocation.job, version.createIndex == job.createIndex else { return false }
      return version.version <= older.version && isStillWanted(allocation)
    }
  }

  private func isStillWanted(_ allocation: Allocation) -> Bool {
    guard allocation.desiredStatus == .run else { return false }
    // Scaling a system job to zero leaves its failed allocations unmarked, so they prove nothing.
    return !allocation.clientStatus.hasEnded
      || (job.type == .service && allocation.clientStatus == .failed && allocation.nextAllocation == nil)
  }
}

extension Allocation {
  /// Whether an unpromoted, paused or failed deployment of `current` considers this allocation's version as its
  /// fallback. It takes the newest such version. One that never got past its canaries does not count.
  public func offersFallback(for current: Job) -> Bool {
    guard let job, job.createIndex == current.createIndex, job.version < current.version, health?.isCanary != true
    else { return false }
    guard current.type == .system else { return true }
    return nextAllocation == nil && desiredDescription != Reason.notNeeded && health?.isHealthy != false
  }
}
