import Base
import Wire

extension Allocation {
  /// When its last task has ended. The node's clock may be wrong, so that lies between two times that the leader has
  /// set.
  public var endTime: WallTime {
    let ends: [WallTime] = taskStates().values.filter { !$0.finishedAt.isZero }.map(\.finishedAt.wall)
    return min(max(ends.max() ?? modifyTime, createTime), modifyTime)
  }

  /// How long the last report of a terminal allocation is believed. Nothing corrects that report if the node is lost.
  private static let stoppingTimeMax = Interval.minutes(10)

  /// Whether the allocation is terminal, but some of its tasks have yet to exit. An allocation is `failed` as soon as
  /// one task has failed, while the other tasks still shut down and the poststop tasks still run.
  public func isStillStopping(at now: WallTime) -> Bool {
    guard isTerminal, clientStatus != .lost, clientStatus != .unknown, let age = modifyTime.age(at: now),
      age < Self.stoppingTimeMax
    else { return false }
    let tasks = taskStates().values
    if tasks.contains(where: { $0.state == .running }) { return true }
    // If no task has ever started, the pending tasks have no work to finish.
    return tasks.contains { $0.state == .pending } && tasks.contains { !$0.startedAt.isZero }
  }

  /// For a lost allocation of a scheduled run, the time by which a host that is only cut off has ended it. Nil for one
  /// that is not lost, or whose host has reported its end.
  public var cutOffRunEndsBy: WallTime? {
    guard clientStatus == .lost, let group else { return nil }
    let tasks = taskStates().values
    guard tasks.isEmpty || tasks.contains(where: { $0.state != .dead }) else { return nil }
    let delay: Interval = (group.shutdownDelay ?? .zero) + (group.tasks.map(\.shutdownDelay).max() ?? .zero)
    return modifyTime + GroupSchedule.cutOffLimit + delay + group.longestKillTimeout
  }
}
