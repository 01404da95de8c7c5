/// Decides when work gets a thread, by the shares of `WorkLane`. The loop and the simulator both use it.
///
/// Call `startNext` after each `append` and each `finish`. Work starts in order within its lane. Those who submit work
/// limit how much of it may wait.
public struct LaneQueue<Work> {
  private struct State {
    var runningCount = 0
    /// A queue of two stacks: work enters `newer`, and leaves from the end of `older`.
    var newer: [Work] = []
    var older: [Work] = []

    mutating func popFirst() -> Work? {
      if older.isEmpty {
        swap(&older, &newer)
        older.reverse()
      }
      return older.popLast()
    }
  }

  private var lanes = WorkLane.allCases.map { _ in State() }
  private var borrowedCount = 0

  public init() {}

  /// How much work waits or runs.
  public var count: Int { lanes.reduce(0) { $0 + $1.runningCount + $1.newer.count + $1.older.count } }

  /// Adds work to the end of a lane.
  public mutating func append(_ work: Work, to lane: WorkLane) { lanes[lane.rawValue].newer.append(work) }

  /// Returns work that may start now. It occupies a thread until `finish`.
  public mutating func startNext() -> Work? {
    for (index, lane) in WorkLane.allCases.enumerated() {
      let running = lanes[index].runningCount
      let mayBorrow = running < lane.threadsMax && borrowedCount < WorkLane.spareThreads
      guard running == 0 || mayBorrow, let work = lanes[index].popFirst() else { continue }
      if running > 0 { borrowedCount += 1 }
      lanes[index].runningCount += 1
      return work
    }
    return nil
  }

  /// Frees a thread. Precondition: work of this lane is running.
  public mutating func finish(in lane: WorkLane) {
    precondition(lanes[lane.rawValue].runningCount > 0)
    lanes[lane.rawValue].runningCount -= 1
    if lanes[lane.rawValue].runningCount > 0 { borrowedCount -= 1 }
  }

  /// Drops the work that has not started.
  public mutating func removeWaiting() { lanes = lanes.map { State(runningCount: $0.runningCount) } }
}
