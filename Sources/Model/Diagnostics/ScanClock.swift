import Base
import Workload

/// The time at which a job is surveyed. It notes every age that is compared with a limit, and so knows how long the
/// same records will lead to the same verdicts.
final class ScanClock {
  /// The time since an event. It can only be compared, so that no verdict depends on it unnoticed.
  struct Age {
    fileprivate let clock: ScanClock
    fileprivate let length: Interval

    static func < (age: Age, limit: Interval) -> Bool { age.length(approaching: limit) < limit }
    static func <= (age: Age, limit: Interval) -> Bool { age.length(approaching: limit) <= limit }
    static func > (age: Age, limit: Interval) -> Bool { age.length(approaching: limit) > limit }
    static func >= (age: Age, limit: Interval) -> Bool { age.length(approaching: limit) >= limit }

    private func length(approaching limit: Interval) -> Interval {
      if length <= limit { clock.expectChange(in: limit - length) }
      return length
    }
  }

  /// Whoever lets the kind or the severity of a verdict depend on this must call `expectChange`.
  let wall: WallTime
  /// No comparison so far has another result before this much time has passed; nil if none ever has.
  private(set) var steadyFor: Interval?

  init(_ wall: WallTime) { self.wall = wall }

  static func - (clock: ScanClock, time: WallTime) -> Age { Age(clock: clock, length: clock.wall - time) }

  func expectChange(in time: Interval) { steadyFor = min(steadyFor ?? time, time) }
}
