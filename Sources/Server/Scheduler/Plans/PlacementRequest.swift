import Workload

/// An allocation to place.
struct PlacementRequest {
  /// What happens to the allocation that is being replaced.
  enum ReplacementKind {
    /// The old allocation is terminal, or is stopped regardless.
    case follows
    /// The old allocation is stopped only if the new one is placed, which may reuse its resources. The string is the
    /// reason for the stop.
    case replaces(String)
    /// The old allocation may reconnect, so it is not stopped.
    case runsAlongside
  }

  var name: String
  /// The version to run.
  var job: Job
  /// The allocation that this one replaces. Boxed, because requests are numerous and most have no predecessor.
  private let predecessor: Box<Allocation>?
  var replacementKind: ReplacementKind
  var isCanary: Bool
  /// For the canary of a restart, the allocation that it will replace.
  var restarted: Box<Allocation>?
  var tracker: RescheduleTracker?
  /// The index of the required node in `Fleet`, the scheduler's table of nodes; nil if any node will do.
  var slot: Int?

  init(
    name: String, job: Job, previous: Allocation? = nil, replacementKind: ReplacementKind = .follows,
    isCanary: Bool = false,
    tracker: RescheduleTracker? = nil, slot: Int? = nil
  ) {
    self.name = name
    self.job = job
    self.replacementKind = replacementKind
    self.isCanary = isCanary
    predecessor = previous.map(Box.init)
    self.tracker = tracker
    self.slot = slot
  }

  var previous: Allocation? { predecessor?.value }
}
