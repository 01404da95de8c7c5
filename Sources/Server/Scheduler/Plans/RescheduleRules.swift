import Base
import Workload

/// Decides when a failed allocation is rescheduled.
struct RescheduleRules {
  let policy: ReschedulePolicy

  /// How many events to keep if attempts are unlimited.
  static let keptEvents = 5

  struct Attempt {
    let due: WallTime
    let delay: Interval
  }

  /// The next attempt after a failure; nil if none is allowed. `ended` defaults to when the last task finished.
  /// Attempts that clock skew dated after `now` are ignored, or they would count against the limit until that date.
  func next(after allocation: Allocation, at ended: WallTime? = nil, now: WallTime? = nil) -> Attempt? {
    // One that has filled its node's disk would fill the next.
    guard policy.isEnabled, !allocation.hasFilledDisk else { return nil }
    let ended = ended ?? allocation.endedAt
    let events = allocation.rescheduleTracker?.events ?? []
    let delay = delay(events, ended: ended)
    if !policy.isUnlimited {
      let recent = events.filter { $0.time > ended - policy.interval && !$0.time.isAhead(of: now ?? ended) }
      guard recent.count < policy.attempts, delay < policy.interval else { return nil }
    }
    return Attempt(due: ended + delay, delay: delay)
  }

  private func delay(_ events: [RescheduleTracker.Event], ended: WallTime) -> Interval {
    // A forced attempt has a delay of zero, from which the backoff would never grow.
    guard let last = events.last, last.delay > .zero else { return policy.delay }
    let delay: Interval =
      switch policy.delayFunction {
      case .exponential: last.delay * 2
      case .fibonacci: events.count < 2 ? policy.delay : last.delay + events[events.count - 2].delay
      case .constant, .unset: policy.delay
      }
    guard policy.maxDelay > .zero, delay > policy.maxDelay else { return delay }
    // The allocation ran long enough: reset the delay.
    return ended - last.time > policy.maxDelay ? policy.delay : policy.maxDelay
  }

  /// The history passed on to the replacement.
  func tracker(after allocation: Allocation, at now: WallTime, delay: Interval) -> RescheduleTracker {
    var tracker = allocation.rescheduleTracker ?? RescheduleTracker()
    if policy.isUnlimited {
      tracker.events = tracker.events.suffix(Self.keptEvents)
    } else {
      tracker.events.removeAll { $0.time <= now - policy.interval || $0.time.isAhead(of: now) }
    }
    tracker.events.append(
      RescheduleTracker.Event(
        time: now, previousAllocation: allocation.id, previousNode: allocation.nodeID, delay: delay))
    tracker.lastReschedule = "ok"
    return tracker
  }
}

extension Allocation {
  /// When the allocation's last task finished, or else its modify time.
  var endedAt: WallTime {
    let last = taskStates().values.map(\.finishedAt).filter { !$0.isZero }.map(\.wall).max()
    return last ?? modifyTime
  }
}
