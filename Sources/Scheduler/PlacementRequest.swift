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
  var previous: Allocation?
  var succession = Succession.follows
  var isCanary = false
  var tracker: RescheduleTracker?
  /// The fleet index of the required node; nil for any node.
  var place: Int?
}
