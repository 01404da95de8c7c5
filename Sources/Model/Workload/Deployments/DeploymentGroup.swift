import Base
import Wire

/// The progress of one group in a deployment. Nomad's `DeploymentState`, in a deployment.
///
/// The desired counts are fixed when the deployment is created; every server derives the others from the allocations.
public struct DeploymentGroup: Record, Hashable, Sendable {
  /// Whether a failure reverts the job to its last stable version.
  public var autoRevert = false
  /// Whether the canaries are promoted as soon as all are healthy.
  public var autoPromote = false
  /// How long the group may go without a newly healthy allocation; zero for no limit.
  public var progressDeadline = Interval.zero
  /// The next allocation must be healthy by then.
  public var requireProgressBy = GoTime.zero
  /// Whether the canaries were accepted, so that the rest may be replaced.
  public var isPromoted = false
  /// The allocations that were placed as canaries.
  public var placedCanaries: [AllocationID] = []
  /// How many canaries the group wants; 0 for a rollout without any.
  public var desiredCanaries = 0
  /// How many allocations of the new version the group is to have.
  public var desiredTotal = 0
  /// How many allocations have been placed for this deployment.
  public var placed = 0
  /// How many of the deployment's allocations were found healthy.
  public var healthy = 0
  /// How many of the deployment's allocations were found unhealthy.
  public var unhealthy = 0
  /// The dependencies that are not met yet, each as `GroupOrder.Dependency.text`. nomadd only.
  public var waitsFor: [String] = []
  /// Whether the group was held, and no longer is. nomadd only.
  public var isReleased = false

  /// Takes `auto_revert`, `auto_promote` and `progress_deadline` from the block; all counts are 0.
  public init(_ update: UpdateStrategy) {
    autoRevert = update.autoRevert
    autoPromote = update.autoPromote
    progressDeadline = update.progressDeadline
  }

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("AutoPromote", &autoPromote)
    field("AutoRevert", &autoRevert)
    field("DesiredCanaries", &desiredCanaries)
    field("DesiredTotal", &desiredTotal)
    field("HealthyAllocs", &healthy)
    field("PlacedAllocs", &placed)
    field("PlacedCanaries", &placedCanaries)
    field("ProgressDeadline", &progressDeadline)
    field("Promoted", &isPromoted)
    field("Released", &isReleased, .omitEmpty)
    field("RequireProgressBy", &requireProgressBy)
    field("UnhealthyAllocs", &unhealthy)
    field("WaitsFor", &waitsFor, .omitEmpty)
  }
}
