import Base
import Wire

/// The reschedule attempts that led to an allocation.
public struct RescheduleTracker: Hashable, Sendable, DecodedRecord {
  public struct Event: Hashable, Sendable, DecodedRecord {
    public var time = WallTime(unixNanoseconds: 0)
    public var previousAllocation: AllocationID?
    public var previousNode: RecordID<NodeProfile>?
    public var delay = Interval.zero

    public init(
      time: WallTime, previousAllocation: AllocationID?, previousNode: RecordID<NodeProfile>?, delay: Interval
    ) {
      self.time = time
      self.previousAllocation = previousAllocation
      self.previousNode = previousNode
      self.delay = delay
    }

    init(_ reader: inout MessagePackReader) throws(WireError) {
      try reader.readFields { key, value throws(WireError) in
        switch key {
        case "RescheduleTime": time = try value.readWallTime()
        case "PrevAllocID": previousAllocation = try value.readID()
        case "PrevNodeID": previousNode = try value.readID()
        case "Delay": delay = try value.readInterval()
        default: try value.skip()
        }
      }
    }

    func pack(into out: inout [UInt8]) {
      FieldWriter.map(into: &out) { fields in
        fields.add("Delay", delay)
        fields.add("PrevAllocID", previousAllocation)
        fields.add("PrevNodeID", previousNode)
        fields.add("RescheduleTime", time)
      }
    }
  }

  /// Oldest first.
  public var events: [Event] = []
  /// `ok`, or `no placement` while a replacement has found no node.
  public var lastReschedule = ""

  public init() {}

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Events": events = try value.readRecords()
      case "LastReschedule": lastReschedule = try value.readString()
      default: try value.skip()
      }
    }
  }

  func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("Events", events) { $1.pack(into: &$0) }
      fields.add("LastReschedule", lastReschedule)
    }
  }
}
