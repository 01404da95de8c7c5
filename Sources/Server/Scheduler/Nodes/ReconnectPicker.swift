import Workload

/// Chooses between a reconnected allocation and its replacement.
struct ReconnectPicker {
  let original: Allocation
  let replacement: Allocation

  var keepsOriginal: Bool {
    if let old = original.job, let new = replacement.job, old.version != new.version {
      return old.version > new.version
    }
    switch replacement.group?.disconnect?.reconcile ?? .bestScore {
    case .keepOriginal: return true
    case .keepReplacement: return false
    case .longestRunning:
      guard let time = startedAt(replacement) else { return true }
      return startedAt(original).map { $0 <= time } ?? false
    case .bestScore:
      guard original.clientStatus == .running else { return replacement.clientStatus != .running }
      guard replacement.clientStatus == .running else { return true }
      if original.failsChecks != replacement.failsChecks { return replacement.failsChecks }
      return score(original) >= score(replacement)
    }
  }

  private func score(_ allocation: Allocation) -> Double {
    allocation.metric()?.scores.first { $0.node == allocation.nodeID }?.final ?? 0
  }

  /// When the last of the allocation's running tasks started; nil if none is running.
  private func startedAt(_ allocation: Allocation) -> Int64? {
    let times = allocation.taskStates().values.filter { $0.state == .running }.map(\.startedAt.wall.unixNanoseconds)
    return times.max()
  }
}
