import Base
import Wire

/// The result of an evaluation, written as one entry (type 13). The job is included once, not per allocation.
public struct PlanResult: Sendable {
  /// An allocation to stop.
  public struct Ending: Sendable {
    public var id: AllocationID
    public var description = ""
    public var clientStatus: ClientStatus?
    public var followUpEvaluation: EvaluationID?
    public var preemptedBy: AllocationID?
    public var modifyTime = WallTime(unixNanoseconds: 0)

    public init(_ id: AllocationID) { self.id = id }
  }

  /// New and updated allocations, complete except for the job.
  public var updated: [Allocation] = []
  public var stopped: [Ending] = []
  public var preempted: [Ending] = []
  public var job: Job?
  public var deployment: Deployment?
  public var deploymentUpdates: [DeploymentUpdate] = []
  public var evaluationID: EvaluationID?
  public var preemptionEvaluations: [Evaluation] = []
  public var updatedAt = WallTime(unixNanoseconds: 0)

  public init() {}

  /// Splits the plan into several entries, because entry size is limited. Stops come before the placements that need
  /// their capacity. If only the first entries are committed, the evaluation stays pending and the next leader finishes
  /// it.
  public func split<Part>(allocationsEach limit: Int, _ convert: (PlanResult) -> Part) -> [Part] {
    var (stopped, preempted, updated) = (stopped[...], preempted[...], updated[...])
    // A job decides how large its allocations are, and each one of an older version carries a whole job.
    let largest = updated.reduce(1) { largest, one in
      let carried = one.job?.version == job?.version ? nil : one.job?.byteCount
      return max(largest, one.fields.bytes.count + (one.encodedTaskStates?.count ?? 0) + (carried ?? 0))
    }
    let limit = max(1, min(limit, (4 << 20) / largest))
    var part = self
    var parts: [Part] = []
    repeat {
      var room = limit
      func take<Element>(_ rest: inout ArraySlice<Element>) -> [Element] {
        let taken = Array(rest.prefix(room))
        rest = rest.dropFirst(room)
        room -= taken.count
        return taken
      }
      (part.stopped, part.preempted, part.updated) = (take(&stopped), take(&preempted), take(&updated))
      parts.append(convert(part))
      (part.deployment, part.deploymentUpdates, part.preemptionEvaluations) = (nil, [], [])
    } while !stopped.isEmpty || !preempted.isEmpty || !updated.isEmpty
    return parts
  }

  public init(_ body: RawSpan) throws(WireError) {
    var reader = MessagePackReader(body)
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "AllocsUpdated": updated = try value.readRecords()
      case "AllocsStopped": stopped = try value.readRecords()
      case "AllocsPreempted": preempted = try value.readRecords()
      case "Job": job = try value.readOptional { reader throws(WireError) in try Job(&reader) }
      case "Deployment": deployment = try value.readRecordIfPresent()
      case "DeploymentUpdates": deploymentUpdates = try value.readRecords()
      case "EvalID": evaluationID = try value.readID()
      case "PreemptionEvals": preemptionEvaluations = try value.readRecords()
      case "UpdatedAt": updatedAt = try value.readWallTime()
      default: try value.skip()
      }
    }
  }

  public func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      // An allocation that stays on an older version includes that job, or it would be given the new one.
      fields.add("AllocsUpdated", updated) { $1.pack(into: &$0, withJob: $1.job?.version != job?.version) }
      fields.add("AllocsStopped", stopped) { $1.pack(into: &$0) }
      fields.add("AllocsPreempted", preempted) { $1.pack(into: &$0) }
      if let job { fields.add("Job") { job.pack(into: &$0) } }
      if let deployment { fields.add("Deployment") { deployment.pack(into: &$0) } }
      fields.add("DeploymentUpdates", deploymentUpdates) { $1.pack(into: &$0) }
      fields.add("EvalID", evaluationID)
      fields.add("PreemptionEvals", preemptionEvaluations) { $1.pack(into: &$0) }
      fields.add("UpdatedAt", updatedAt)
    }
  }
}

extension PlanResult.Ending: DecodedRecord {
  init(_ reader: inout MessagePackReader) throws(WireError) {
    self.init(AllocationID(high: 0, low: 0))
    var hasID = false
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "ID":
        guard let id: AllocationID = try value.readID() else { throw .malformed }
        self.id = id
        hasID = true
      case "DesiredDescription": description = try value.readString()
      case "ClientStatus":
        let word = try value.readString()
        if !word.isEmpty {
          guard let status = ClientStatus(rawValue: word) else { throw .malformed }
          clientStatus = status
        }
      case "FollowupEvalID": followUpEvaluation = try value.readID()
      case "PreemptedByAllocation": preemptedBy = try value.readID()
      case "ModifyTime": modifyTime = try value.readWallTime()
      default: try value.skip()
      }
    }
    guard hasID else { throw .malformed }
  }

  func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("ID", id)
      fields.add("DesiredDescription", description)
      if let clientStatus { fields.add("ClientStatus", clientStatus) }
      fields.add("FollowupEvalID", followUpEvaluation)
      fields.add("PreemptedByAllocation", preemptedBy)
      fields.add("ModifyTime", modifyTime)
    }
  }
}

/// A deployment status change.
public struct DeploymentUpdate: Hashable, Sendable, DecodedRecord {
  public var id: DeploymentID
  public var status: DeploymentStatus
  public var description: String

  public init(_ id: DeploymentID, _ status: DeploymentStatus, _ description: String) {
    (self.id, self.status, self.description) = (id, status, description)
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    var id: DeploymentID?
    var status: DeploymentStatus?
    var description = ""
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "DeploymentID": id = try value.readID()
      case "Status": status = try value.readWord()
      case "StatusDescription": description = try value.readString()
      default: try value.skip()
      }
    }
    guard let id, let status else { throw .malformed }
    self.init(id, status, description)
  }

  func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("DeploymentID", id)
      fields.add("Status", status)
      fields.add("StatusDescription", description)
    }
  }
}
