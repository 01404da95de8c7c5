import Base
import Wire

public enum JobType: String, WireWord, Sendable {
  case service, batch, system, sysbatch
  /// Internal server work.
  case core = "_core"

  /// One allocation on every feasible node, instead of a fixed count.
  public var runsEverywhere: Bool { self == .system || self == .sysbatch }
  /// Its allocations are done once they succeed.
  public var ends: Bool { self == .batch || self == .sysbatch }
}

/// One version of a job as submitted, without the state that servers maintain.
public struct JobSpecification: Hashable, Sendable {
  public var key = JobKey(id: "")
  public var name = ""
  public var parentID = ""
  public var region = ""
  public var type = JobType.service
  public var priority = 50
  public var isStopped = false
  public var isPeriodic = false
  public var isParameterized = false
  public var isDispatched = false
  /// Of the dispatch that created it; empty if there was none.
  public var idempotencyToken = ""
  /// Glob patterns: `*` matches any string.
  public var datacenters: [String] = []
  public var nodePool = ""
  public var constraints: [Constraint] = []
  public var affinities: [Affinity] = []
  public var spreads: [Spread] = []
  public var groups: [JobGroup] = []
  /// A tagged version is never deleted.
  public var tagName: String?
  /// The complete encoded form, fields of other versions included.
  public let fields: EncodedFields

  public init(_ fields: EncodedFields) throws(WireError) {
    self.fields = fields
    var reader = MessagePackReader(fields.bytes.bytes)
    for _ in 0..<fields.count {
      let name = try reader.readRaw()
      try read(name, &reader)
    }
  }

  private mutating func read(_ field: RawSpan, _ value: inout MessagePackReader) throws(WireError) {
    switch field {
    case "ID": key.id = try value.readString()
    case "Namespace": key.namespace = try value.readString()
    case "Name": name = try value.readString()
    case "ParentID": parentID = try value.readString()
    case "Region": region = try value.readString()
    case "Type":
      let word = try value.readString()
      guard let known = JobType(rawValue: word.isEmpty ? "service" : word) else { throw .malformed }
      type = known
    case "Priority": priority = try value.readInt()
    case "Stop": isStopped = try value.readBool()
    case "Periodic": isPeriodic = try !value.skip().equals([0xC0])
    case "ParameterizedJob": isParameterized = try !value.skip().equals([0xC0])
    case "Dispatched": isDispatched = try value.readBool()
    case "DispatchIdempotencyToken": idempotencyToken = try value.readString()
    case "Datacenters": datacenters = try value.readTexts()
    case "NodePool": nodePool = try value.readString()
    case "Constraints": constraints = try value.readRecords()
    case "Affinities": affinities = try value.readRecords()
    case "Spreads": spreads = try value.readRecords()
    case "TaskGroups": groups = try value.readRecords()
    case "VersionTag":
      try value.readFields { key, text throws(WireError) in
        if key.equals("Name") { tagName = try text.readString() } else { try text.skip() }
      }
    default: try value.skip()
    }
  }

  /// Launches or dispatches children instead of running itself.
  public var isParent: Bool { isPeriodic || (isParameterized && !isDispatched) }

  public func group(_ name: String) -> JobGroup? { groups.first { $0.name == name } }
}
