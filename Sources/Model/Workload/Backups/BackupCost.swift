import Base

/// What one backup of a set of volumes has cost, and so how often the cluster can afford it.
public struct BackupCost: Sendable {
  /// How long tasks were frozen.
  public var pause = Interval.zero
  /// From its start to its end.
  public var duration = Interval.zero
  /// The size of the plain folders, which are copied whole each time.
  public var copiedBytes: Int64 = 0
  /// How many sets the application has, each of which pauses it.
  public var setsOfApplication = 1
  /// How many sets the cluster has, all of which share the leader's queue.
  public var setsOfCluster = 1

  /// The shortest interval that the schedule chooses by itself.
  public static let intervalMin = Interval.minutes(5)
  /// The longest one.
  public static let intervalMax = Interval.hours(6)

  public init() {}

  /// The time until the next backup, in whole minutes. Up to `intervalMax`, backups then pause an application for at
  /// most 0.2 % of the time, work on a set for 10 % and on all sets for 25 %, and copy half a megabyte a second.
  public var interval: Interval {
    let needs = [
      pause * 500 * setsOfApplication, duration * max(10, 4 * setsOfCluster), .seconds(copiedBytes / 500_000),
    ]
    let bounded = min(needs.reduce(Self.intervalMin, max), Self.intervalMax)
    return .minutes(Int64((bounded.seconds / 60).rounded(.up)))
  }
}
