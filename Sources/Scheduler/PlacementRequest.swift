import Workload

/// An allocation to place.
struct PlacementRequest {
  /// What happens to the allocation that it replaces.
  enum Succession {
    /// It has ended, or is stopped regardless.
    case follows
    /// It is stopped only if the new one is placed, which may reuse its resources.
    case replaces(String)
    /// It may reconnect, so it is not stopped.
    case doubles
  }

  var name: String
  /// The version to run.
  var job: Job
  /// Most requests have none, and there are many.
  private let predecessor: Box<Allocation>?
  var succession: Succession
  var isCanary: Bool
  var tracker: RescheduleTracker?
  /// The fleet index of the required node; nil for any node.
  var place: Int?

  init(
    name: String, job: Job, previous: Allocation? = nil, succession: Succession = .follows, isCanary: Bool = false,
    tracker: RescheduleTracker? = nil, place: Int? = nil
  ) {
    (self.name, self.job, self.succession, self.isCanary) = (name, job, succession, isCanary)
    (predecessor, self.tracker, self.place) = (previous.map(Box.init), tracker, place)
  }

  var previous: Allocation? { predecessor?.value }
}
