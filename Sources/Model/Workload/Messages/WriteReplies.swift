import JSON
import Wire

/// The reply to a write. It is created before the log entry is submitted, and completed once the entry is applied.
public protocol WriteReply: Record, Sendable {
  /// Sets the fields that depend on the entry's index, which is 0 if nothing had to be written.
  mutating func written(at index: UInt64)
}

/// The common fields of replies to writes that may create an evaluation. Alone, it is the reply to `Periodic.Force`.
public struct EvaluationReply: WriteReply {
  /// Empty if there is none.
  public var evaluation = ""
  /// The log index of the evaluation; 0 if there is none.
  public var evaluationIndex: UInt64 = 0
  /// The log index of the write; 0 if nothing had to be written.
  public var index: UInt64 = 0

  public init() {}
  /// A reply whose indexes `written(at:)` fills in later; `id` is nil if no evaluation was made.
  public init(_ id: EvaluationID?) { evaluation = id?.description ?? "" }

  /// Sets `index`, and `evaluationIndex` if there is an evaluation.
  public mutating func written(at index: UInt64) {
    self.index = index
    evaluationIndex = evaluation.isEmpty ? 0 : index
  }

  public mutating func declare(_ field: inout Fields) {
    field("EvalCreateIndex", &evaluationIndex)
    field("EvalID", &evaluation)
    field("Index", &index)
  }
}

/// The reply to `Job.Register`, `Evaluate`, `Revert` and `Scale`.
public struct JobRegistrationReply: WriteReply {
  /// The evaluation that the write caused, and its indexes.
  public var change = EvaluationReply()
  /// The job's `JobModifyIndex`. If the request does not change the job, the handler passes the existing index.
  public var jobModifyIndex: UInt64 = 0
  /// All warnings as one text; empty for none.
  public var warnings = ""

  public init() {}

  public init(_ evaluation: EvaluationID?, jobModifyIndex: UInt64 = 0, warnings: String = "") {
    change = EvaluationReply(evaluation)
    self.jobModifyIndex = jobModifyIndex
    self.warnings = warnings
  }

  /// Sets the indexes of `change`, and `jobModifyIndex` unless it is already known.
  public mutating func written(at index: UInt64) {
    change.written(at: index)
    if jobModifyIndex == 0 { jobModifyIndex = index }
  }

  public mutating func declare(_ field: inout Fields) {
    field.embed(&change)
    field("JobModifyIndex", &jobModifyIndex)
    field.addQueryMetaOfLeader()
    field("Warnings", &warnings)
  }
}

/// The reply to `Job.Deregister`.
public struct JobDeregistrationReply: WriteReply {
  /// The evaluation that the write caused, and its indexes.
  public var change = EvaluationReply()

  public init() {}
  public init(_ evaluation: EvaluationID?) { change = EvaluationReply(evaluation) }

  /// Sets the indexes of `change`.
  public mutating func written(at index: UInt64) { change.written(at: index) }

  public mutating func declare(_ field: inout Fields) {
    field.embed(&change)
    field.derived("JobModifyIndex", change.index)
    field.addQueryMetaOfLeader()
    field.derived("VolumeEvalID", "")
    field.derived("VolumeEvalIndex", 0 as UInt64)
  }
}

/// The reply to `Job.Dispatch`.
public struct JobDispatchReply: WriteReply {
  /// The evaluation that the write caused, and its indexes.
  public var change = EvaluationReply()
  /// The ID of the new job.
  public var child = ""

  public init() {}
  public init(_ evaluation: EvaluationID?, child: String) {
    change = EvaluationReply(evaluation)
    self.child = child
  }

  /// Sets the indexes of `change`.
  public mutating func written(at index: UInt64) { change.written(at: index) }

  public mutating func declare(_ field: inout Fields) {
    field("DispatchedJobID", &child)
    field.embed(&change)
    field.derived("JobCreateIndex", change.index)
  }
}

/// The reply to `Job.Validate`, which writes nothing.
public struct JobValidationReply: Record, Sendable {
  /// All of `errors` as one text.
  public var summary = ""
  /// Empty if the job is valid.
  public var errors: [String] = []
  /// All warnings as one text; empty for none.
  public var warnings = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field.derived("DriverConfigValidated", true)
    field("Error", &summary)
    field("ValidationErrors", &errors)
    field("Warnings", &warnings)
  }
}

/// The reply to `Job.Plan`, which writes nothing.
public struct JobPlanReply: Record, Sendable {
  /// What the scheduler would do to each group, as counts.
  public var annotations = PlanAnnotations()
  /// The follow-up evaluations that the plan would create.
  public var evaluations: [Evaluation] = []
  /// A `JobDiff`, if it was asked for.
  public var diff: JSONValue = nil
  /// Why allocations could not be placed, by group.
  public var failedGroups: NameMap<PlacementMetric> = [:]
  /// The `JobModifyIndex` of the stored job; 0 for a new one.
  public var jobModifyIndex: UInt64 = 0
  /// When a periodic job would launch next; nil for others. Nomad's `NextPeriodicLaunch`.
  public var nextLaunch: GoTime?
  /// nomadd only: what registering the job would endanger.
  public var risks: [JobRisk] = []
  /// All warnings as one text; empty for none.
  public var warnings = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Annotations", &annotations)
    field("CreatedEvals", &evaluations)
    field("Diff", &diff)
    field("FailedTGAllocs", &failedGroups)
    field("JobModifyIndex", &jobModifyIndex)
    field("NextPeriodicLaunch", &nextLaunch)
    field("Risks", &risks, .omitEmpty)
    field("Warnings", &warnings)
    field.derived("Index", jobModifyIndex)
  }
}

/// The reply to every change of a deployment.
public struct DeploymentChangeReply: WriteReply {
  /// The evaluation that the write caused, and its indexes.
  public var change = EvaluationReply()
  /// The version that a failed deployment rolls back to.
  public var revertedVersion: UInt64?

  public init() {}

  public init(_ evaluation: EvaluationID?, revertedVersion: UInt64?) {
    change = EvaluationReply(evaluation)
    self.revertedVersion = revertedVersion
  }

  /// Sets the indexes of `change`.
  public mutating func written(at index: UInt64) { change.written(at: index) }

  public mutating func declare(_ field: inout Fields) {
    field.derived("DeploymentModifyIndex", change.index)
    field.embed(&change)
    field("RevertedJobVersion", &revertedVersion)
  }
}

/// The reply to `Alloc.Stop`.
public struct AllocationStopReply: WriteReply {
  /// The evaluation that reacts to the stop.
  public var evaluation: EvaluationID?
  /// The Raft index of the write.
  public var index: UInt64 = 0

  public init() {}
  public init(_ evaluation: EvaluationID) { self.evaluation = evaluation }

  /// Sets `index` to that of the log entry.
  public mutating func written(at index: UInt64) { self.index = index }

  public mutating func declare(_ field: inout Fields) {
    field("EvalID", &evaluation)
    field("Index", &index)
  }
}

/// The reply to `Eval.Delete`.
public struct EvaluationDeletionReply: WriteReply {
  /// How many evaluations were deleted.
  public var count = 0
  /// The Raft index of the write.
  public var index: UInt64 = 0

  public init() {}
  public init(count: Int) { self.count = count }

  /// Sets `index` to that of the log entry, which is 0 if nothing had to be written.
  public mutating func written(at index: UInt64) { self.index = index }

  public mutating func declare(_ field: inout Fields) {
    field("Count", &count)
    field("Index", &index)
  }
}

extension Fields {
  /// Some replies to writes have the fields of a query's reply.
  fileprivate mutating func addQueryMetaOfLeader() {
    derived("KnownLeader", true)
    derived("LastContact", 0)
    derived("NextToken", "", .sparse)
  }
}
