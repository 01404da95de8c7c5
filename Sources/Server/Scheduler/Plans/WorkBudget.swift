/// Bounds the time that one plan takes, since other jobs wait for it. No clock is read: work is estimated before it is
/// done, in units of roughly a nanosecond.
///
/// Work that places an allocation is progress. After a slice of it the plan ends, and another evaluation goes on. All
/// other work is overhead, which the next plan would only repeat, so beyond its limit the rest of the job fails.
struct WorkBudget {
  static let overheadMax = 2_000_000_000

  private let slice: Int
  private(set) var progress = 0
  private(set) var overhead = 0

  init(slice: Int) { self.slice = slice }

  /// Once it is true, nothing more is admitted.
  var isExceeded: Bool { overhead > Self.overheadMax }

  /// Whether the plan should end. The next one would repeat the overhead, and `setup` for the group in hand, so at
  /// least as much progress is made first, up to sixteen slices.
  func isSpent(repeating setup: Int) -> Bool { progress >= min(max(slice, overhead + 2 * setup), 16 * slice) }

  /// False if the work must not be done.
  mutating func admit(_ cost: Int) -> Bool {
    spend(cost)
    return !isExceeded
  }

  /// For work whose amount the cluster decides, and not the job.
  mutating func spend(_ cost: Int) { overhead += min(cost, Self.overheadMax + 1) }

  /// An allocation was placed. `start` is the overhead before that began. Returns what it has cost.
  mutating func recordProgress(since start: Int) -> Int {
    let cost = overhead - start
    overhead = start
    progress = progress + cost
    return cost
  }
}
