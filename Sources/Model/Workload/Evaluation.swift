import Base
import Wire

public enum EvaluationStatus: String, Sendable {
  /// Waiting to be processed, possibly after a delay.
  case pending
  /// A placement failed; it is retried when capacity may have changed.
  case blocked
  case complete, failed, canceled

  public var isFinal: Bool { self == .complete || self == .failed || self == .canceled }
}

/// What triggered an evaluation. Peers may send other values.
public enum Trigger {
  public static let jobRegister = "job-register"
  public static let jobDeregister = "job-deregister"
  public static let jobScaling = "job-scaling"
  public static let periodicJob = "periodic-job"
  public static let nodeUpdate = "node-update"
  public static let nodeDrain = "node-drain"
  public static let allocationStop = "alloc-stop"
  public static let allocationFailure = "alloc-failure"
  public static let allocationReschedule = "alloc-reschedule"
  public static let deploymentWatcher = "deployment-watcher"
  public static let queuedAllocations = "queued-allocs"
  public static let preemption = "preemption"
  public static let disconnectTimeout = "max-disconnect-timeout"
  public static let reconnect = "reconnect"
}

/// A request to schedule a job, and the record of the outcome.
public struct Evaluation: Hashable, Sendable {
  public var id: EvaluationID
  public var jobKey: JobKey
  public var type = JobType.service
  public var priority = 50
  /// One of `Trigger`.
  public var triggeredBy = ""
  public var status = EvaluationStatus.pending
  public var statusDescription = ""
  public var jobModifyIndex: UInt64 = 0
  public var nodeID: RecordID<NodeProfile>?
  public var nodeModifyIndex: UInt64 = 0
  public var deploymentID: DeploymentID?
  public var wait = Interval.zero
  /// Do not process before this time; zero means no delay.
  public var waitUntil = GoTime.zero
  public var nextEvaluation: EvaluationID?
  public var previousEvaluation: EvaluationID?
  public var blockedEvaluation: EvaluationID?
  /// By group: why its allocations could not be placed.
  public var failedGroups: NameMap<PlacementMetric> = [:]
  /// Unplaced allocations, by group.
  public var queuedAllocations: NameMap<Int> = [:]
  public var desiredUpdates: NameMap<DesiredUpdates>?
  public var snapshotIndex: UInt64 = 0
  public var createIndex: UInt64 = 0
  public var modifyIndex: UInt64 = 0
  public var createTime = WallTime(unixNanoseconds: 0)
  public var modifyTime = WallTime(unixNanoseconds: 0)
  /// Fields that only other versions read.
  public private(set) var fields = EncodedFields()

  public init(id: EvaluationID, jobKey: JobKey, triggeredBy: String) {
    self.id = id
    self.jobKey = jobKey
    self.triggeredBy = triggeredBy
  }
}

extension Evaluation: DecodedRecord {
  private static let managedFields: [StaticString] = [
    "BlockedEval", "CreateIndex", "CreateTime", "DeploymentID", "FailedTGAllocs", "ID", "JobID", "JobModifyIndex",
    "ModifyIndex", "ModifyTime", "Namespace", "NextEval", "NodeID", "NodeModifyIndex", "PlanAnnotations",
    "PreviousEval", "Priority", "QueuedAllocations", "SnapshotIndex", "Status", "StatusDescription", "TriggeredBy",
    "Type", "Wait", "WaitUntil",
  ]

  public init(_ reader: inout MessagePackReader) throws(WireError) {
    let map = try reader.skip()
    self.init(id: EvaluationID(high: 0, low: 0), jobKey: JobKey(id: ""), triggeredBy: "")
    fields = try EncodedFields(of: map, without: Self.managedFields)
    var again = MessagePackReader(map)
    var hasID = false
    try again.readFields { key, value throws(WireError) in
      if key.equals("ID"), let id: EvaluationID = try value.readID() {
        self.id = id
        hasID = true
      } else if try !readRequest(key, &value), try !readOutcome(key, &value) {
        try value.skip()
      }
    }
    guard hasID else { throw .malformed }
  }

  private mutating func readRequest(_ key: RawSpan, _ value: inout MessagePackReader) throws(WireError) -> Bool {
    switch key {
    case "Namespace": jobKey.namespace = try value.readString()
    case "JobID": jobKey.id = try value.readString()
    case "Type": type = try value.readWord()
    case "Priority": priority = try value.readInt()
    case "TriggeredBy": triggeredBy = try value.readString()
    case "JobModifyIndex": jobModifyIndex = try value.readUInt64()
    case "NodeID": nodeID = try value.readID()
    case "NodeModifyIndex": nodeModifyIndex = try value.readUInt64()
    case "Wait": wait = try value.readInterval()
    case "WaitUntil": waitUntil = try value.readGoTime()
    case "CreateIndex": createIndex = try value.readUInt64()
    case "ModifyIndex": modifyIndex = try value.readUInt64()
    case "CreateTime": createTime = try value.readWallTime()
    case "ModifyTime": modifyTime = try value.readWallTime()
    default: return false
    }
    return true
  }

  private mutating func readOutcome(_ key: RawSpan, _ value: inout MessagePackReader) throws(WireError) -> Bool {
    switch key {
    case "Status": status = try value.readWord()
    case "StatusDescription": statusDescription = try value.readString()
    case "DeploymentID": deploymentID = try value.readID()
    case "NextEval": nextEvaluation = try value.readID()
    case "PreviousEval": previousEvaluation = try value.readID()
    case "BlockedEval": blockedEvaluation = try value.readID()
    case "FailedTGAllocs":
      failedGroups = try value.readNamed { reader throws(WireError) in try PlacementMetric(&reader) }
    case "QueuedAllocations": queuedAllocations = try value.readCounts()
    case "PlanAnnotations":
      desiredUpdates = try value.readOptional { reader throws(WireError) in try Self.readUpdates(&reader) }
    case "SnapshotIndex": snapshotIndex = try value.readUInt64()
    default: return false
    }
    return true
  }

  private static func readUpdates(_ reader: inout MessagePackReader) throws(WireError) -> NameMap<DesiredUpdates> {
    var updates: NameMap<DesiredUpdates> = [:]
    try reader.readFields { key, value throws(WireError) in
      guard key.equals("DesiredTGUpdates") else { return _ = try value.skip() }
      updates = try value.readNamed { reader throws(WireError) in try DesiredUpdates(&reader) }
    }
    return updates
  }

  public func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add(self.fields)
      fields.add("ID", id)
      fields.add("Namespace", jobKey.namespace)
      fields.add("JobID", jobKey.id)
      fields.add("Type", type)
      fields.add("Priority", signed: priority)
      fields.add("TriggeredBy", triggeredBy)
      fields.add("JobModifyIndex", unsigned: jobModifyIndex)
      fields.add("NodeID", nodeID)
      fields.add("NodeModifyIndex", unsigned: nodeModifyIndex)
      fields.add("Wait", wait)
      fields.add("WaitUntil", waitUntil)
      fields.add("CreateIndex", unsigned: createIndex)
      fields.add("ModifyIndex", unsigned: modifyIndex)
      fields.add("CreateTime", createTime)
      fields.add("ModifyTime", modifyTime)
      packOutcome(&fields)
    }
  }

  private func packOutcome(_ fields: inout FieldWriter) {
    fields.add("Status", status)
    fields.add("StatusDescription", statusDescription)
    fields.add("DeploymentID", deploymentID)
    fields.add("NextEval", nextEvaluation)
    fields.add("PreviousEval", previousEvaluation)
    fields.add("BlockedEval", blockedEvaluation)
    fields.add("FailedTGAllocs", failedGroups) { $1.pack(into: &$0) }
    fields.add("QueuedAllocations", queuedAllocations)
    fields.add("SnapshotIndex", unsigned: snapshotIndex)
    guard let desiredUpdates else { return }
    fields.add("PlanAnnotations") { out in
      FieldWriter.map(into: &out) { $0.add("DesiredTGUpdates", desiredUpdates) { $1.pack(into: &$0) } }
    }
  }
}
