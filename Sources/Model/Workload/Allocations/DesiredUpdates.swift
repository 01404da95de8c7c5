import Base
import Wire

/// The changes that an evaluation plans for one group, as counts shown by `job plan`. Nomad's `DesiredUpdates`, in
/// `PlanAnnotations`.
public struct DesiredUpdates: Record, Hashable, Sendable {
  /// Allocations that stay as they are.
  public var ignore = 0
  /// New allocations.
  public var place = 0
  /// Allocations that move to another node.
  public var migrate = 0
  /// Allocations that will be stopped.
  public var stop = 0
  /// Allocations that take the new version without being replaced.
  public var inPlaceUpdate = 0
  /// Allocations that are replaced for the new version.
  public var destructiveUpdate = 0
  /// New allocations that are canaries.
  public var canary = 0
  /// Other allocations that are evicted to make room.
  public var preemptions = 0
  /// Allocations whose node is disconnected.
  public var disconnect = 0
  /// Allocations whose node is back.
  public var reconnect = 0
  /// Failed allocations that are replaced at once.
  public var rescheduleNow = 0
  /// Failed allocations that are replaced after a delay.
  public var rescheduleLater = 0

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Canary", &canary)
    field("DestructiveUpdate", &destructiveUpdate)
    field("Disconnect", &disconnect)
    field("Ignore", &ignore)
    field("InPlaceUpdate", &inPlaceUpdate)
    field("Migrate", &migrate)
    field("Place", &place)
    field("Preemptions", &preemptions)
    field("Reconnect", &reconnect)
    field("RescheduleLater", &rescheduleLater)
    field("RescheduleNow", &rescheduleNow)
    field("Stop", &stop)
  }
}
