import Base
import JSON
import Records

// Each field gives its name in the API, then its name in job files. `JobField` defines the modifiers: `or` sets the
// default; `zero` makes the CLI send "", 0 or false for an unset field; `inPlace` lets allocations survive a change;
// `diff` sets the position in a diff; `stage` says which forms of a job have the field; `passthrough` adds no defaults.

/// A whole job as a job file or the API describes it.
public typealias JobDefinition = JobBlock<JobFields>

/// A job: groups of tasks, and when and where they run. Its label is the default of `id` and `name`.
public final class JobFields: BlockFields {
  public static let declaration = BlockDeclaration(JobFields(), "Job", [.labelled, .briefInDiffs])

  /// Identifies the job within its namespace.
  public let id = text("ID", "id").inPlace.hiddenInDiffs
  /// The name that is shown; by default the ID.
  public let name = text("Name", "name").inPlace
  /// The region whose servers run the job; `global` means the region of the agent that receives the job.
  public let region = text("Region", "region").defaultIfEmpty("global").inPlace
  /// The namespace, which must exist.
  public let namespace = text("Namespace", "namespace").defaultIfEmpty("default").inPlace
  /// `service`, `batch`, `system` or `sysbatch`. It cannot be changed.
  public let typeName = text("Type", "type").or("service").inPlace
  /// From 1 to `job_max_priority`; higher ones are placed first.
  public let priority = integer("Priority", "priority").or(50).inPlace
  /// Stored but ignored: the allocations that fit are always placed.
  public let isAllAtOnce = flag("AllAtOnce", "all_at_once").inPlace
  /// Where the job may run. `*` matches any string.
  public let datacenters = texts("Datacenters", "datacenters").or(["*"]).stage(.leader).inPlace.diff(1)
  /// The pool of nodes that the job may use, which must exist.
  public let nodePool = text("NodePool", "node_pool").defaultIfEmpty("default").stage(.leader).inPlace
  /// Conditions on the nodes of all groups.
  public let constraints = blocks("Constraints", "constraint", ConstraintFields.self).inPlace.diff(2, as: "Constraint")
  /// Preferences for the nodes of all groups.
  public let affinities = blocks("Affinities", "affinity", AffinityFields.self).inPlace.diff(3, as: "Affinity")
  /// How the allocations of all groups are distributed.
  public let spreads = blocks("Spreads", "spread", SpreadFields.self).inPlace.hiddenInDiffs
  /// The job's task groups.
  public let groups = blocks("TaskGroups", "group", GroupFields.self).byField.hiddenInDiffs
  /// Inherited by the groups, field by field.
  public let update = defaultedBlock("Update", "update", UpdateFields.self).stage(.late).inPlace.hiddenInDiffs
  /// Rejected, because multiregion jobs need Nomad Enterprise.
  public let multiregion = value("Multiregion", "multiregion", .block(multiregionSchema)).passthrough.inPlace.diff(6)
  /// Makes the job a parent that launches a child on a schedule.
  public let periodic = block("Periodic", "periodic", PeriodicFields.self).inPlace.diff(4)
  /// Makes the job a parent whose children are dispatched on request.
  public let parameterized = block("ParameterizedJob", "parameterized", ParameterizedFields.self).inPlace.diff(5)
  /// Inherited by the groups, field by field.
  public let reschedule = block("Reschedule", "reschedule", RescheduleFields.self).stage(.posted).inPlace
  /// Inherited by the groups, field by field.
  public let migrate = block("Migrate", "migrate", MigrateFields.self).stage(.posted).inPlace
  /// Given to all tasks as `NOMAD_META_...`.
  public let meta = textMap("Meta", "meta", .either)
  /// A description and links, for Nomad's web UI.
  public let userInterface = block("UI", "ui", UserInterfaceFields.self).inPlace.diff(7)
  /// A task outside any group gets a group of its own, named after it.
  public let looseTasks = blocks("tasks", "task", TaskFields.self).stage(.file)
  /// Inherited by the tasks that have none.
  public let vault = block("vault", "vault", VaultFields.self).stage(.file)
  /// Added to the secrets of every task.
  public let secrets = blocks("secrets", "secret", SecretFields.self).stage(.file)
  /// The job is the child of a parameterized job.
  public let isDispatched = flag("Dispatched").zero.stage(.managed).inPlace
  /// The job was stopped, and has no running allocations.
  public let isStopped = flag("Stop").inPlace
  /// A deployment of this version has succeeded.
  public let isStable = flag("Stable").stage(.managed).inPlace.hiddenInDiffs
  /// `pending`, `running` or `dead`.
  public let status = text("Status").stage(.managed).inPlace.hiddenInDiffs
  /// A human-readable explanation of the status.
  public let statusDescription = text("StatusDescription").stage(.managed).inPlace.hiddenInDiffs
  /// The periodic or parameterized job that this job is a child of.
  public let parentID = text("ParentID").inPlace
  /// The token of the dispatch request that created the job; empty if there was none.
  public let idempotencyToken = text("DispatchIdempotencyToken").stage(.leader).inPlace
  /// The payload of a dispatched job: compressed with Snappy, in base64.
  public let storedPayload = text("Payload").orNull.inPlace
  /// Stored and not used.
  public let consulNamespace = text("ConsulNamespace").inPlace
  /// Stored and not used.
  public let vaultNamespace = text("VaultNamespace").inPlace
  /// Sent by older API clients; never stored.
  public let consulToken = text("ConsulToken").orNull.omitted.stage(.posted).inPlace
  /// Sent by older API clients; never stored.
  public let vaultToken = text("VaultToken").orNull.omitted.stage(.posted).inPlace
  /// The accessor of the token that submitted the job.
  public let tokenID = text("NomadTokenID").stage(.managed).inPlace.hiddenInDiffs
  /// nomadd only: the name of the submitting token at the time.
  public let submittedBy = text("SubmittedBy").orNull.nomaddOnly.stage(.managed).inPlace.hiddenInDiffs
  /// nomadd only: `scaling`, `revert` or `auto-revert` if that has made this version.
  public let originName = text("Origin").orNull.nomaddOnly.stage(.managed).inPlace.hiddenInDiffs
  /// nomadd only: which release this version is, if `nomad deploy` has made the job.
  public let releaseBlock = block("Release", nil, ReleaseFields.self).passthrough.nomaddOnly.inPlace.hiddenInDiffs
  /// Counts the changes, from 0.
  public let version = counter("Version").stage(.managed).inPlace.hiddenInDiffs
  /// In nanoseconds since 1970.
  public let submitTime = integer64("SubmitTime").stage(.late).inPlace.hiddenInDiffs
  /// The index of the first registration.
  public let createIndex = counter("CreateIndex").stage(.managed).inPlace.hiddenInDiffs
  /// The index of the last write.
  public let modifyIndex = counter("ModifyIndex").stage(.managed).inPlace.hiddenInDiffs
  /// The index of the last change of the specification.
  public let jobModifyIndex = counter("JobModifyIndex").stage(.managed).inPlace.hiddenInDiffs
  /// A tagged version is never deleted.
  public let tag = block("VersionTag", nil, VersionTagFields.self).passthrough.inPlace.hiddenInDiffs

  private static let multiregionSchema = BlockSchema(
    "Multiregion",
    [value("Strategy", "strategy", .block(strategySchema)), value("Regions", "region", .blocks(regionSchema))])
  private static let strategySchema = BlockSchema(
    "MultiregionStrategy", [integer("MaxParallel", "max_parallel"), text("OnFailure", "on_failure")])
  private static let regionSchema = BlockSchema(
    "MultiregionRegion",
    [
      blockLabel("Name"), integer("Count", "count"), texts("Datacenters", "datacenters"),
      text("NodePool", "node_pool").zero, textMap("Meta", "meta"),
    ])
}

extension JobDefinition {
  /// The policies of all groups and their tasks.
  public var scalingPolicies: [ScalingBlock] {
    self.groups.flatMap { group in [group.scaling].compactMap { $0 } + group.tasks.flatMap { $0.scalingPolicies } }
  }
}

/// A job's `periodic` block.
public typealias PeriodicBlock = JobBlock<PeriodicFields>

/// When the children of a periodic job are launched.
public final class PeriodicFields: BlockFields {
  public static let declaration = BlockDeclaration(PeriodicFields(), "PeriodicConfig")

  /// Whether children are launched.
  public let isEnabled = flag("Enabled", "enabled").or(true)
  /// One cron expression. Deprecated: use `crons`.
  public let expression = text("Spec", "cron")
  /// Cron expressions; the earliest next time counts.
  public let expressions = texts("Specs", "crons").or([])
  /// Must be `cron`.
  public let expressionType = text("SpecType").or("cron")
  /// No child is launched while an earlier one runs.
  public let prohibitsOverlap = flag("ProhibitOverlap", "prohibit_overlap")
  /// The zone of the expressions, such as `Europe/Berlin`.
  public let timeZone = text("TimeZone", "time_zone").or("UTC")
}

/// A job's `parameterized` block.
public typealias ParameterizedBlock = JobBlock<ParameterizedFields>

/// The payload and meta keys that a dispatch request may or must provide.
public final class ParameterizedFields: BlockFields {
  public static let declaration = BlockDeclaration(ParameterizedFields(), "ParameterizedJobConfig")

  /// `optional`, `required` or `forbidden`.
  public let payload = text("Payload", "payload").zero.defaultIfEmpty("optional")
  /// The keys that a dispatch must give.
  public let requiredMeta = texts("MetaRequired", "meta_required")
  /// The keys that a dispatch may give.
  public let optionalMeta = texts("MetaOptional", "meta_optional")
}

/// A job's `ui` block: a description and links for the web UI.
public final class UserInterfaceFields: BlockFields {
  public static let declaration = BlockDeclaration(UserInterfaceFields(), "JobUIConfig")

  /// At most 1,000 characters.
  public let description = text("Description", "description").zero
  /// Pages about the job.
  public let links = value("Links", "link", .blocks(linkSchema))

  private static let linkSchema = BlockSchema(
    "JobUILink", [text("Label", "label").zero, text("Url", "url").zero.posted(as: "URL")])
}

/// Which release a version of a job is. `nomad deploy` posts its source, and the leader sets the rest.
public final class ReleaseFields: BlockFields {
  public static let declaration = BlockDeclaration(ReleaseFields(), "JobRelease")

  /// The same for the versions that differ only by counts, restarts and stops.
  public let number = counter("Number").zero
  /// What has made the version: `deploy`, `rollback`, `restart`, `scaling` or `start`.
  public let kind = text("Kind").zero
  /// Whether it is made from a Compose file.
  public let isCompose = flag("Compose").zero
  /// The commit of the checkout; empty outside Git.
  public let commit = text("Commit").zero
  /// What else the next deploy has to know of this one, as JSON.
  public let inputs = text("Inputs").zero
  /// Whether a snapshot before its steps is `required` or `optional`; empty for none. The servers set it.
  public let snapshot = text("Snapshot").zero
}

/// The name of one version of a job.
public final class VersionTagFields: BlockFields {
  public static let declaration = BlockDeclaration(VersionTagFields(), "JobVersionTag")

  /// Unique among the versions of the job.
  public let name = text("Name").zero
  /// A human-readable description of the version.
  public let description = text("Description").zero
  /// In nanoseconds since 1970.
  public let time = integer64("TaggedTime").zero
}
