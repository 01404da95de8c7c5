import Base
import JSON
import Wire

// The HTTP API reads these from posted JSON or fills them from parameters, and servers decode the same types. Most are
// named as in Nomad, because the errors about a posted body name the type.

/// `Job.List` and `NodePool.ListJobs`.
public struct JobListRequest: Record, Sendable {
  /// Empty for all.
  public var pool = ""
  /// Whether each entry includes the job's `meta`.
  public var withMeta = false

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field.group("Fields") { $0("Meta", &withMeta) }
    field(.name, &pool)
  }
}

/// `Job.Statuses`.
public struct JobStatusesRequest: Record, Sendable {
  /// Empty for all.
  public var jobs: [NamespacedID] = []
  /// Whether the children of periodic and parameterized jobs are listed too.
  public var includesChildren = false

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("IncludeChildren", &includesChildren)
    field("Jobs", &jobs)
  }
}

/// A job in a `JobStatusesRequest`.
public struct NamespacedID: Record, Sendable {
  /// The job's ID, which may differ from its name.
  public var id = ""
  /// Empty means the request's namespace.
  public var namespace = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("ID", &id)
    field("Namespace", &namespace)
  }
}

/// A read about one job, such as `Job.GetJob`; also `Periodic.Force`.
public struct JobQuery: Record, Sendable {
  public var jobID = ""
  /// Whether to include the records of an earlier job with the same ID.
  public var includesEarlier = false
  /// For `Job.GetJobSubmission`.
  public var version: UInt64 = 0
  /// For a rolling restart or a forced run: the names of the groups; empty for all.
  public var groups: [String] = []
  /// For `Job.Allocations`: also those of the last run of each of the job's schedules.
  public var includesRuns: Bool = false

  public init() {}
  public init(_ id: String) { jobID = id }

  public mutating func declare(_ field: inout Fields) {
    field("All", &includesEarlier)
    field(.jobID, &jobID)
    field("NomaddGroups", &groups, .sparse)
    field("NomaddRuns", &includesRuns, .sparse)
    field("Version", &version, .sparse)
  }
}

/// `Job.GetJobVersions`.
public struct JobVersionsRequest: Record, Sendable {
  /// The job's ID, which may differ from its name.
  public var jobID = ""
  /// Each version is compared with the one before it, or with the one that has `baseTag` or `baseVersion`.
  public var wantsDiffs = false
  /// The tag of the version to compare with; empty for none. Nomad's `DiffTagName`.
  public var baseTag = ""
  /// The version to compare with; nil for none. Nomad's `DiffVersion`.
  public var baseVersion: UInt64?
  /// nomadd only: adds the `Release` of each version.
  public var wantsReleases: Bool = false

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("DiffTagName", &baseTag)
    field("DiffVersion", &baseVersion)
    field("Diffs", &wantsDiffs)
    field(.jobID, &jobID)
    field("NomaddReleases", &wantsReleases, .omitEmpty)
  }
}

/// `Job.Register`, `Job.Plan` and `Job.Validate`.
public struct JobRegisterRequest: Record, Sendable {
  /// The job as it was received; its fields are not validated yet.
  public var job: JobDefinition?
  /// The job file, to be kept with the version; nil if not sent. Nomad's `Submission`.
  public var source: JobSource?
  /// Whether to register only if the stored job's index equals `modifyIndex`. An index of 0 requires a new job.
  public var enforcesIndex = false
  /// The `JobModifyIndex` that the stored job must have, if that is enforced.
  public var modifyIndex: UInt64 = 0
  /// The priority of the resulting evaluation; 0 uses the job's priority.
  public var evaluationPriority: Int64 = 0
  /// Overrides soft-mandatory Sentinel policies, which only Nomad Enterprise has.
  public var overridesPolicies = false
  /// Groups keep the counts that they have now.
  public var preservesCounts = false
  /// Tasks keep the resources that they have now.
  public var preservesResources = false
  /// For `Job.Plan`.
  public var wantsDiff = false
  /// nomadd only: the job set no priority, and carries a placeholder for the region's default, because old leaders
  /// reject a job without one.
  public var lacksPriority = false
  /// nomadd only: the agent that received the job has already filled in its defaults, with `Admission.submitted`.
  public var isMerged = false
  /// nomadd only: the warnings of `UnusedKeys` about the job as it was posted, since a merged job lacks some such keys.
  public var unusedKeyWarnings: [String] = []
  /// nomadd only: the `JobRisk.name` of each loss that the caller accepts.
  public var consent: [String] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Diff", &wantsDiff)
    field("EnforceIndex", &enforcesIndex)
    field("EvalPriority", &evaluationPriority)
    field("Job", &job)
    field("JobModifyIndex", &modifyIndex)
    field("LacksPriority", &lacksPriority, .sparse)
    field("Lose", &consent, .sparse)
    field("NomaddMerged", &isMerged, .sparse)
    field("NomaddUnusedKeys", &unusedKeyWarnings, .sparse)
    field("PolicyOverride", &overridesPolicies)
    field("PreserveCounts", &preservesCounts)
    field("PreserveResources", &preservesResources)
    field("Submission", &source)
  }
}

/// `Job.Deregister`.
public struct JobDeregisterRequest: Record, Sendable {
  public var jobID = ""
  /// The job is deleted, and not only stopped.
  public var purges = false
  /// In all regions of a multiregion job.
  public var isGlobal = false
  /// Whether tasks are stopped without waiting for `shutdown_delay`. Nomad's `NoShutdownDelay`.
  public var skipsShutdownDelay = false
  /// The priority of the resulting evaluation; 0 uses the job's priority.
  public var evaluationPriority: Int64 = 0

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("EvalPriority", &evaluationPriority)
    field("Global", &isGlobal)
    field(.jobID, &jobID)
    field("NoShutdownDelay", &skipsShutdownDelay)
    field("Purge", &purges)
  }
}

/// `Job.Evaluate`.
public struct JobEvaluateRequest: Record, Sendable {
  public var jobID = ""
  /// Failed allocations are replaced whatever their policy says.
  public var forcesReschedule = false

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field.group("EvalOptions") { $0("ForceReschedule", &forcesReschedule) }
    field(.jobID, &jobID)
  }
}

/// `Job.Revert` and `Job.Stable`.
public struct JobVersionRequest: Record, Sendable {
  public var jobID = ""
  /// The version to go back to, or to mark.
  public var version: UInt64 = 0
  /// A revert is refused unless this is the current version.
  public var priorVersion: UInt64?
  /// True marks the version as stable; false removes the mark.
  public var isStable = false
  /// nomadd only: a revert replaces the instances without canaries.
  public var skipsCanaries: Bool = false
  /// nomadd only: the `JobRisk.name` of each loss that the caller accepts.
  public var consent: [String] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("EnforcePriorVersion", &priorVersion)
    field(.jobID, &jobID)
    field("JobVersion", &version)
    field("Lose", &consent, .sparse)
    field("SkipCanaries", &skipsCanaries, .sparse)
    field("Stable", &isStable)
  }
}

/// `Nomadd.JobRisks`: about a revert to `version`, or else about a scaling.
public struct JobRiskQuery: Record, Sendable {
  public var jobID: String = ""
  public var version: UInt64?
  public var skipsCanaries: Bool = false
  public var group: String = ""
  public var count: Int64 = 0

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Count", &count)
    field("Group", &group)
    field(.jobID, &jobID)
    field("SkipCanaries", &skipsCanaries)
    field("Version", &version)
  }
}

/// `Scaling.ListPolicies`. Empty fields select all.
public struct ScalingPolicyListRequest: Record, Sendable {
  /// Selects the policies of one job; empty for all.
  public var jobID = ""
  /// Selects the policies whose type starts with this text.
  public var type = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Job", &jobID)
    field("Type", &type)
  }
}

/// Every change of a deployment. Each method reads the ID and its own fields.
public struct DeploymentRequest: Record, Sendable {
  /// The deployment to change.
  public var id = ""
  /// `Deployment.Promote`: all groups, or else `groups`.
  public var promotesAll = false
  /// The names of the groups to promote, unless all are.
  public var groups: [String] = []
  /// `Deployment.Pause`: false resumes.
  public var pauses = false
  /// `Deployment.SetAllocHealth`: the IDs of allocations.
  public var healthy: [String] = []
  /// The IDs of the allocations to mark as unhealthy.
  public var unhealthy: [String] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("All", &promotesAll)
    field(.deploymentID, &id)
    field("Groups", &groups)
    field("HealthyAllocationIDs", &healthy)
    field("Pause", &pauses)
    field("UnhealthyAllocationIDs", &unhealthy)
  }
}

/// `Eval.GetEval`.
public struct EvaluationQuery: Record, Sendable {
  /// The UUID of the evaluation to read.
  public var id = ""
  /// Whether to include the evaluations that led to this one or followed from it.
  public var withRelated = false

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field(.evaluationID, &id)
    field("IncludeRelated", &withRelated)
  }
}

/// `Eval.List`. Empty fields select all.
public struct EvaluationListRequest: Record, Sendable {
  /// Selects the evaluations of one job; empty for all.
  public var jobID = ""
  /// Selects the evaluations with one status, such as `blocked`; empty for all.
  public var status = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("FilterEvalStatus", &status)
    field("FilterJobID", &jobID)
  }
}

/// `Eval.Delete`, with either IDs or a filter expression.
public struct EvalDeleteRequest: Record, Sendable {
  /// The evaluations to delete.
  public var ids: [String] = []
  /// Deletes the evaluations that match this expression; empty if `ids` are given.
  public var filter = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("EvalIDs", &ids)
    field("Filter", &filter)
  }
}
