import Base
import Wire

/// The changes that an evaluation plans for one group, as counts shown by `job plan`.
public struct DesiredUpdates: Record, Hashable, Sendable {
  public var ignore = 0
  public var place = 0
  public var migrate = 0
  public var stop = 0
  public var inPlaceUpdate = 0
  public var destructiveUpdate = 0
  public var canary = 0
  public var preemptions = 0
  public var disconnect = 0
  public var reconnect = 0
  public var rescheduleNow = 0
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
