import Base
import Wire

/// A change that the leader requests for an allocation; the job's next evaluation applies it.
public struct DesiredTransition: Hashable, Sendable, DecodedRecord {
  /// Stop, and run elsewhere.
  public var migrates: Bool?
  /// A failed allocation of a deployment may be replaced.
  public var reschedules: Bool?
  /// Reschedule now, regardless of the policy.
  public var forcesReschedule: Bool?
  public var skipsShutdownDelay: Bool?
  /// If stopped at a drain deadline, it counts as done and is not replaced.
  public var isNotReplaced: Bool?

  public init() {}

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Migrate": migrates = try value.readFlag()
      case "Reschedule": reschedules = try value.readFlag()
      case "ForceReschedule": forcesReschedule = try value.readFlag()
      case "NoShutdownDelay": skipsShutdownDelay = try value.readFlag()
      case "MigrateDisablePlacement": isNotReplaced = try value.readFlag()
      default: try value.skip()
      }
    }
  }

  public func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("ForceReschedule", pointer: forcesReschedule)
      fields.add("Migrate", pointer: migrates)
      fields.add("MigrateDisablePlacement", pointer: isNotReplaced)
      fields.add("NoShutdownDelay", pointer: skipsShutdownDelay)
      fields.add("Reschedule", pointer: reschedules)
    }
  }

  /// Fields set in `other` override these; the rest are kept.
  public mutating func merge(_ other: DesiredTransition) {
    migrates = other.migrates ?? migrates
    reschedules = other.reschedules ?? reschedules
    forcesReschedule = other.forcesReschedule ?? forcesReschedule
    skipsShutdownDelay = other.skipsShutdownDelay ?? skipsShutdownDelay
    isNotReplaced = other.isNotReplaced ?? isNotReplaced
  }
}

extension MessagePackReader {
  /// A pointer to a bool.
  mutating func readFlag() throws(WireError) -> Bool? {
    if try readNil() { return nil }
    return try readBool()
  }
}
