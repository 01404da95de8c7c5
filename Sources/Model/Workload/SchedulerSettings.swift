import Base
import Wire

/// The parts of the scheduler configuration that affect placement.
public struct SchedulerSettings: Hashable, Sendable {
  public enum Algorithm: String, Sendable {
    /// Full nodes first, so that empty ones stay empty.
    case binpack
    /// Empty nodes first.
    case spread
  }

  public var algorithm = Algorithm.binpack
  /// Tasks may use more memory than they reserve.
  public var allowsMemoryOversubscription = false
  /// Job types that may preempt lower-priority jobs.
  public var preemptingTypes: Set<JobType> = [.system]

  public init() {}

  public init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "SchedulerAlgorithm": algorithm = Algorithm(rawValue: try value.readString()) ?? .binpack
      case "MemoryOversubscriptionEnabled": allowsMemoryOversubscription = try value.readBool()
      case "PreemptionConfig":
        preemptingTypes = []
        try value.readFields { key, value throws(WireError) in
          let type: JobType? =
            switch key {
            case "SystemSchedulerEnabled": .system
            case "SysBatchSchedulerEnabled": .sysbatch
            case "BatchSchedulerEnabled": .batch
            case "ServiceSchedulerEnabled": .service
            default: nil
            }
          if let type, try value.readBool() { preemptingTypes.insert(type) } else if type == nil { try value.skip() }
        }
      default: try value.skip()
      }
    }
  }
}
