import Base
import JobRules
import Workload

extension GroupSchedule {
  /// For the plan and the status. It lacks the next time if only the servers know the zone.
  func summary(at unixNanoseconds: Int64) -> String {
    let now: WallTime = WallTime(unixNanoseconds: unixNanoseconds)
    guard !isPaused else { return "paused: " + text(isPaused: false) }
    let next = PeriodicSchedule(expression: expression, zone: zone, zones: LaunchTime.timeZones)?.next(after: now)
    return "scheduled: \(expression) \(zone)" + (next.map { ", next at " + $0.text } ?? "")
  }
}
