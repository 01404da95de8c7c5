import Base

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

  var deadline: Instant { deregisteringSince.map { $0 + AllocationServices.deregistrationTimeout } ?? startsAt }
}
