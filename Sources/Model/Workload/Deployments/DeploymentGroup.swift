import Base
import Wire

/// The progress of one group in a deployment.
///
/// The desired counts are fixed when the deployment is created; every server derives the others from the allocations.
public struct DeploymentGroup: Record, Hashable, Sendable {
  public var autoRevert = false
  public var autoPromote = false
  public var progressDeadline = Interval.zero
  /// The next allocation must be healthy by then.
  public var requireProgressBy = GoTime.zero
  public var isPromoted = false
  public var placedCanaries: [AllocationID] = []
  public var desiredCanaries = 0
  public var desiredTotal = 0
  public var placed = 0
  public var healthy = 0
  public var unhealthy = 0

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
    field("RequireProgressBy", &requireProgressBy)
    field("UnhealthyAllocs", &unhealthy)
  }
}
