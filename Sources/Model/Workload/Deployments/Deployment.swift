import Base
import Wire

public enum DeploymentStatus: String, Sendable {
  case running, paused, successful, failed, cancelled
  // Multi-region jobs only.
  case initializing, pending, blocked, unblocking

  public var isFinal: Bool { self == .successful || self == .failed || self == .cancelled }
}

/// Tracks the rollout of a new job version.
public struct Deployment: Hashable, Sendable {
  public var id: DeploymentID
  public var jobKey: JobKey
  public var jobVersion: UInt64 = 0
  public var jobModifyIndex: UInt64 = 0
  public var jobSpecModifyIndex: UInt64 = 0
  public var jobCreateIndex: UInt64 = 0
  public var groups: NameMap<DeploymentGroup> = [:]
  public var status = DeploymentStatus.running
  public var statusDescription = ""
  public var priority = 0
  public var createIndex: UInt64 = 0
  public var modifyIndex: UInt64 = 0
  public var createTime = WallTime(unixNanoseconds: 0)
  public var modifyTime = WallTime(unixNanoseconds: 0)
  /// Fields that only other versions read.
  public private(set) var fields = EncodedFields()

  /// For the current version of a job.
  public init(id: DeploymentID, job: Job) {
    self.id = id
    jobKey = job.key
    jobVersion = job.version
    jobModifyIndex = job.modifyIndex
    jobSpecModifyIndex = job.jobModifyIndex
    jobCreateIndex = job.createIndex
  }

  /// Whether it is for this version of this job, and not for an earlier job with the same ID.
  public func isFor(_ job: Job) -> Bool { jobCreateIndex == job.createIndex && jobVersion == job.version }

  /// Canaries were placed but have not been promoted.
  public var waitsForPromotion: Bool {
    !status.isFinal && groups.values.contains { $0.desiredCanaries > 0 && !$0.isPromoted }
  }
}

extension Deployment: DecodedRecord {
  private static let managedFields: [StaticString] = [
    "CreateIndex", "CreateTime", "EvalPriority", "ID", "JobCreateIndex", "JobID", "JobModifyIndex",
    "JobSpecModifyIndex", "JobVersion", "ModifyIndex", "ModifyTime", "Namespace", "Status", "StatusDescription",
    "TaskGroups",
  ]

  public init(_ reader: inout MessagePackReader) throws(WireError) {
    let map = try reader.skip()
    fields = try EncodedFields(of: map, without: Self.managedFields)
    id = DeploymentID(high: 0, low: 0)
    jobKey = JobKey(id: "")
    var again = MessagePackReader(map)
    var hasID = false
    try again.readFields { key, value throws(WireError) in
      switch key {
      case "ID":
        guard let id: DeploymentID = try value.readID() else { throw .malformed }
        self.id = id
        hasID = true
      case "Namespace": jobKey.namespace = try value.readString()
      case "JobID": jobKey.id = try value.readString()
      case "JobVersion": jobVersion = try value.readUInt64()
      case "JobModifyIndex": jobModifyIndex = try value.readUInt64()
      case "JobSpecModifyIndex": jobSpecModifyIndex = try value.readUInt64()
      case "JobCreateIndex": jobCreateIndex = try value.readUInt64()
      case "TaskGroups": groups = try value.readNamed { reader throws(WireError) in try DeploymentGroup(&reader) }
      case "Status": status = try value.readWord()
      case "StatusDescription": statusDescription = try value.readString()
      case "EvalPriority": priority = try value.readInt()
      case "CreateIndex": createIndex = try value.readUInt64()
      case "ModifyIndex": modifyIndex = try value.readUInt64()
      case "CreateTime": createTime = try value.readWallTime()
      case "ModifyTime": modifyTime = try value.readWallTime()
      default: try value.skip()
      }
    }
    guard hasID else { throw .malformed }
  }

  /// Writes every field, as Nomad servers do.
  public func pack(into out: inout [UInt8]) {
    out.packMapHeader(fields.count + Self.managedFields.count)
    out.append(contentsOf: fields.bytes)
    out.pack("CreateIndex")
    out.pack(unsigned: createIndex)
    out.pack("CreateTime")
    out.pack(signed: createTime.unixNanoseconds)
    out.pack("EvalPriority")
    out.pack(signed: Int64(priority))
    out.pack("ID")
    out.pack(id)
    out.pack("JobCreateIndex")
    out.pack(unsigned: jobCreateIndex)
    out.pack("JobID")
    out.pack(jobKey.id)
    out.pack("JobModifyIndex")
    out.pack(unsigned: jobModifyIndex)
    out.pack("JobSpecModifyIndex")
    out.pack(unsigned: jobSpecModifyIndex)
    out.pack("JobVersion")
    out.pack(unsigned: jobVersion)
    out.pack("ModifyIndex")
    out.pack(unsigned: modifyIndex)
    out.pack("ModifyTime")
    out.pack(signed: modifyTime.unixNanoseconds)
    out.pack("Namespace")
    out.pack(jobKey.namespace)
    out.pack("Status")
    out.pack(status.rawValue)
    out.pack("StatusDescription")
    out.pack(statusDescription)
    out.pack("TaskGroups")
    out.packMapHeader(groups.count)
    for (name, group) in groups {
      out.pack(name)
      group.pack(into: &out)
    }
  }
}

extension Deployment {
  /// The description of the `running` status.
  public var runningDescription: String {
    let waiting = groups.values.filter { $0.desiredCanaries > 0 && !$0.isPromoted }
    if waiting.isEmpty { return "Deployment is running" }
    return waiting.allSatisfy(\.autoPromote)
      ? "Deployment is running pending automatic promotion" : "Deployment is running but requires manual promotion"
  }

  /// Every group has its desired number of healthy allocations, and none awaits promotion.
  public var isComplete: Bool {
    groups.values.allSatisfy {
      $0.healthy >= max($0.desiredTotal, $0.desiredCanaries) && ($0.desiredCanaries == 0 || $0.isPromoted)
    }
  }
}
