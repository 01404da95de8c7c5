import Base
import Wire

/// An update to one deployment (types 14, 15 and 16).
public struct DeploymentChange: Sendable {
  public var id: DeploymentID?
  public var update: DeploymentUpdate?
  /// Groups to promote; nil: none. An empty list: all.
  public var promotedGroups: [String]?
  public var healthy: [AllocationID] = []
  public var unhealthy: [AllocationID] = []
  /// When it happened.
  public var time = GoTime.zero
  /// The job version to register if the deployment rolls back.
  public var job: Job?
  public var evaluation: Evaluation?

  public init(_ id: DeploymentID) { self.id = id }

  /// `promotes`: the entry is of type 15.
  public init(_ body: RawSpan, promotes: Bool = false) throws(WireError) {
    var groups: [String] = []
    var promotesAll = false
    var reader = MessagePackReader(body)
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "DeploymentID": id = try value.readID()
      case "DeploymentUpdate": update = try value.readRecordIfPresent()
      case "All": promotesAll = try value.readBool()
      case "Groups": groups = try value.readTexts()
      case "PromotedAt": time = GoTime(try value.readWallTime())
      case "HealthyAllocationIDs": healthy = try value.readIDs()
      case "UnhealthyAllocationIDs": unhealthy = try value.readIDs()
      case "Timestamp": time = try value.readGoTime()
      case "Job": job = try value.readOptional { reader throws(WireError) in try Job(&reader) }
      case "Eval": evaluation = try value.readRecordIfPresent()
      default: try value.skip()
      }
    }
    if promotes, promotesAll || !groups.isEmpty { promotedGroups = promotesAll ? [] : groups }
    id = id ?? update?.id
  }

  public func pack(_ write: WriteRequest, into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("DeploymentID", id)
      if let update { fields.add("DeploymentUpdate") { update.pack(into: &$0) } }
      if let promotedGroups {
        fields.add("All", promotedGroups.isEmpty)
        fields.add("Groups", promotedGroups) { $0.pack($1) }
        fields.add("PromotedAt", time.wall)
      } else {
        fields.add("Timestamp", time)
      }
      fields.add("HealthyAllocationIDs", healthy)
      fields.add("UnhealthyAllocationIDs", unhealthy)
      if let job { fields.add("Job") { job.pack(into: &$0) } }
      if let evaluation { fields.add("Eval") { evaluation.pack(into: &$0) } }
      fields.add(write)
    }
  }
}

/// Whether a version of a job is known to be good (type 18).
public struct JobStability: Sendable {
  public var key = JobKey(id: "")
  public var version: UInt64 = 0
  public var isStable = false

  public init(_ body: RawSpan) throws(WireError) {
    var reader = MessagePackReader(body)
    try reader.readFields { field, value throws(WireError) in
      switch field {
      case "JobID": key.id = try value.readString()
      case "Namespace": key.namespace = try value.readString()
      case "JobVersion": version = try value.readUInt64()
      case "Stable": isStable = try value.readBool()
      default: try value.skip()
      }
    }
  }
}
