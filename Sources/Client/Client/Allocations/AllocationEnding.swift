import Base
import Workload

/// The progress of stopping the whole allocation.
struct AllocationEnding: Hashable {
  /// Why all tasks must stop.
  enum Cause: Hashable {
    /// The servers stopped the allocation, or no longer know it.
    case stopped
    case siblingFailed
    case leaderDead
    case mainTasksDead
    case expired
  }

  let cause: Cause
  /// When the group's `shutdown_delay` ends.
  var startsAt: Instant
  var hasBegun = false
  /// Set while the services are being deregistered, which happens before the tasks stop.
  var deregisteringSince: Instant?
  var isDeregistered = false

  /// Set while allocations that need this one may still be stopping.
  var dependants: DependantsWait?

  var deadline: Instant {
    deregisteringSince.map { $0 + AllocationServices.deregistrationTimeout } ?? dependants?.endsAt ?? startsAt
  }

  mutating func skipDelays(at now: Instant) {
    startsAt = now
    dependants = nil
  }
}

/// Lets the groups of a job stop in the reverse order of their start, on whichever nodes they run. An allocation waits
/// only for those that are stopping too.
struct DependantsWait: Hashable {
  private let groups: Set<String>
  /// When the dependants must have ended, one after the other.
  private let limit: Instant
  /// A stop must not depend on the servers, so until they answer the wait is short.
  private(set) var endsAt: Instant

  /// What a stop takes besides its delays: the deregistration, the driver's work and the report.
  private static let slack = Interval.seconds(5)

  /// Nil if no group waits for this one.
  init?(of group: JobGroup, in job: Job, at now: Instant) {
    let groups = job.specification.order.allDependants(of: group.name)
    guard !groups.isEmpty else { return nil }
    self.groups = groups
    limit = job.groups.filter { groups.contains($0.name) }.reduce(now) { time, group in
      let slowest = group.tasks.map { $0.shutdownDelay.bounded + $0.killTimeout.bounded }.max() ?? .zero
      return time + min((group.shutdownDelay?.bounded ?? .zero) + slowest, .hours(1)) + Self.slack
    }
    endsAt = now + AllocationServices.deregistrationTimeout
  }

  /// Takes the job's allocations as the servers have them.
  mutating func take(siblings: [Allocation], at now: Instant) {
    let isAwaited = siblings.contains {
      groups.contains($0.groupName) && $0.desiredStatus != .run && [.running, .pending].contains($0.clientStatus)
    }
    endsAt = isAwaited ? limit : now
  }
}
