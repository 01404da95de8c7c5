import Base
import Wire

/// The reschedule attempts that led to an allocation. Nomad's `RescheduleTracker`, a field of an allocation.
public struct RescheduleTracker: Record, Hashable, Sendable {
  /// One attempt: Nomad's `RescheduleEvent`.
  public struct Event: Record, Hashable, Sendable {
    /// When the allocation was rescheduled.
    public var time = WallTime(unixNanoseconds: 0)
    /// The allocation that failed.
    public var previousAllocation: AllocationID?
    /// The node on which it failed.
    public var previousNode: RecordID<NodeProfile>?
    /// The delay that applied to this attempt, from which the next one is computed.
    public var delay = Interval.zero

    public init(
      time: WallTime, previousAllocation: AllocationID?, previousNode: RecordID<NodeProfile>?, delay: Interval
    ) {
      self.time = time
      self.previousAllocation = previousAllocation
      self.previousNode = previousNode
      self.delay = delay
    }

    public init() {}

    public static var fieldOptions: FieldOptions { .sparse }

    public mutating func declare(_ field: inout Fields) {
      field("Delay", &delay)
      field("PrevAllocID", &previousAllocation)
      field("PrevNodeID", &previousNode)
      field("RescheduleTime", &time)
    }
  }

  /// Oldest first.
  public var events: [Event] = []
  /// `ok`, or `no placement` while a replacement has found no node.
  public var lastReschedule = ""

  public init() {}

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("Events", &events)
    field("LastReschedule", &lastReschedule)
  }
}
