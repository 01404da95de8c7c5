import Base
import Wire

/// The status of a deployment, spelled as on the wire.
public enum DeploymentStatus: String, WireEnum, Sendable {
  case running, paused, successful, failed, cancelled
  // Multi-region jobs only.
  case initializing, pending, blocked, unblocking

  /// True for successful, failed and cancelled.
  public var isFinal: Bool { self == .successful || self == .failed || self == .cancelled }
}

/// Tracks the rollout of a new job version. Nomad's `Deployment`: in plans, snapshots and the replies of
/// `Deployment.*`.
public struct Deployment: Record, Hashable, Sendable {
  /// A UUID, unique in the region.
  public var id = DeploymentID.zero
  public var jobKey = JobKey(id: "")
  /// The version of the job that is rolled out.
  public var jobVersion: UInt64 = 0
  /// The job's `ModifyIndex` when the deployment was created.
  public var jobModifyIndex: UInt64 = 0
  /// The job's `jobModifyIndex` when the deployment was created.
  public var jobSpecModifyIndex: UInt64 = 0
  /// Distinguishes the job from an earlier one with the same ID.
  public var jobCreateIndex: UInt64 = 0
  /// By group name.
  public var groups: NameMap<DeploymentGroup> = [:]
  public var status = DeploymentStatus.running
  /// A human-readable explanation of the status; may be empty.
  public var statusDescription = ""
  /// The priority of the evaluations that the deployment causes.
  public var priority = 0
  /// The Raft index of the entry that created the record.
  public var createIndex: UInt64 = 0
  /// The Raft index of the entry that last changed the record.
  public var modifyIndex: UInt64 = 0
  /// Taken from the wall clock of the server that created the record.
  public var createTime = WallTime(unixNanoseconds: 0)
  /// Taken from the wall clock of the server that last changed the record.
  public var modifyTime = WallTime(unixNanoseconds: 0)
  private var rest = EncodedFields()

  public mutating func declare(_ field: inout Fields) {
    field.rest(&rest)
    field("CreateIndex", &createIndex)
    field("CreateTime", &createTime)
    field("EvalPriority", &priority)
    field("ID", &id, .required)
    field.unread("IsMultiregion", Bool.self)
    field("JobCreateIndex", &jobCreateIndex)
    field("JobID", &jobKey.id)
    field("JobModifyIndex", &jobModifyIndex)
    field("JobSpecModifyIndex", &jobSpecModifyIndex)
    field("JobVersion", &jobVersion)
    field("ModifyIndex", &modifyIndex)
    field("ModifyTime", &modifyTime)
    field("Namespace", &jobKey.namespace)
    field("Status", &status)
    field("StatusDescription", &statusDescription)
    field("TaskGroups", &groups, .neverNil)
  }

  public init() {}

  /// For the current version of a job.
  public init(id: DeploymentID, job: Job) {
    self.id = id
    jobKey = job.key
    jobVersion = job.version
    jobModifyIndex = job.modifyIndex
    jobSpecModifyIndex = job.jobModifyIndex
    jobCreateIndex = job.createIndex
  }

  /// Whether the deployment is for this version of this job, and not for an earlier job with the same ID.
  public func isFor(_ job: Job) -> Bool { jobCreateIndex == job.createIndex && jobVersion == job.version }

  /// Canaries were placed but have not been promoted.
  public var waitsForPromotion: Bool {
    !status.isFinal && groups.values.contains { $0.desiredCanaries > 0 && !$0.isPromoted }
  }

  /// Nil once it may change allocations.
  public var phase: DeploymentPhase? { DeploymentPhase(description: statusDescription) }

  /// Whether it has not begun, because other work on its job's volumes came first.
  public var awaitsTurn: Bool { if case .awaitingTurn = phase { true } else { false } }

  /// The description of the `running` status.
  public var runningDescription: String {
    let waiting = groups.values.filter { $0.desiredCanaries > 0 && !$0.isPromoted }
    if waiting.isEmpty { return "Deployment is running" }
    return waiting.allSatisfy(\.autoPromote)
      ? "Deployment is running pending automatic promotion" : "Deployment is running but requires manual promotion"
  }

  /// Every group has its desired number of healthy allocations, and none awaits promotion.
  public var isComplete: Bool { groups.values.allSatisfy(\.isRolledOut) }
}
