extension Schema {
  /// The fields of a job, followed by those of its smaller blocks.
  static let job = Schema(
    "Job",
    [
      .list("Affinities", affinity),
      .flag("AllAtOnce"),
      .list("Constraints", constraint),
      .text("ConsulNamespace"),
      .text("ConsulToken", nil, .posted),
      .integer("CreateIndex", 0, .managed),
      .texts("Datacenters", ["*"], .late),
      .text("DispatchIdempotencyToken", "", .late),
      .flag("Dispatched", false, .managed),
      .text("ID"),
      .integer("JobModifyIndex", 0, .managed),
      .map("Meta"),
      .object("Migrate", migrate, .posted),
      .integer("ModifyIndex", 0, .managed),
      .any("Multiregion"),
      .text("Name"),
      .text("Namespace", orEmpty: "default"),
      .text("NodePool", orEmpty: "default", .late),
      .text("NomadTokenID", "", .managed),
      .object("ParameterizedJob", parameterized),
      .text("ParentID"),
      .text("Payload", nil),
      .object("Periodic", periodic),
      .integer("Priority", 50),
      .text("Region", orEmpty: "global"),
      .object("Reschedule", reschedule, .posted),
      .list("Spreads", spread),
      .flag("Stable", false, .managed),
      .text("Status", "", .managed),
      .text("StatusDescription", "", .managed),
      .flag("Stop"),
      .integer("SubmitTime", 0, .late),
      .list("TaskGroups", group),
      .text("Type", "service"),
      .object("UI", userInterface),
      .part("Update", update, .late),
      .text("VaultNamespace"),
      .text("VaultToken", nil, .posted),
      .integer("Version", 0, .managed),
      .any("VersionTag"),
    ])

  static let constraint = Schema("Constraint", [.text("LTarget"), .text("Operand"), .text("RTarget")])

  static let affinity = Schema(
    "Affinity", [.text("LTarget"), .text("Operand"), .text("RTarget"), .integer("Weight", 50)])

  static let spread = Schema(
    "Spread",
    [
      .text("Attribute"),
      .list("SpreadTarget", Schema("SpreadTarget", [.integer("Percent"), .text("Value")])),
      .integer("Weight", 50),
    ])

  static let parameterized = Schema(
    "ParameterizedJobConfig", [.texts("MetaOptional"), .texts("MetaRequired"), .text("Payload", orEmpty: "optional")])

  static let periodic = Schema(
    "PeriodicConfig",
    [
      .flag("Enabled", true),
      .flag("ProhibitOverlap"),
      .text("Spec"),
      .text("SpecType", "cron"),
      .texts("Specs", []),
      .text("TimeZone", "UTC"),
    ])

  static let userInterface = Schema(
    "JobUIConfig",
    [.text("Description"), .list("Links", Schema("JobUILink", [.text("Label"), .text("Url")]))])

  /// Zero unless set; `JobDefaults` has the defaults for each job type.
  static let update = Schema(
    "UpdateStrategy",
    [
      .flag("AutoPromote"),
      .flag("AutoRevert"),
      .integer("Canary"),
      .text("HealthCheck"),
      .duration("HealthyDeadline"),
      .integer("MaxParallel"),
      .duration("MinHealthyTime"),
      .duration("ProgressDeadline"),
      .duration("Stagger"),
    ])

  static let migrate = Schema(
    "MigrateStrategy",
    [.text("HealthCheck"), .duration("HealthyDeadline"), .integer("MaxParallel"), .duration("MinHealthyTime")])

  static let reschedule = Schema(
    "ReschedulePolicy",
    [
      .integer("Attempts"),
      .duration("Delay"),
      .text("DelayFunction"),
      .duration("Interval"),
      .duration("MaxDelay"),
      .flag("Unlimited"),
    ])

  static let restart = Schema(
    "RestartPolicy",
    [.integer("Attempts"), .duration("Delay"), .duration("Interval"), .text("Mode"), .flag("RenderTemplates")])

  static let scaling = Schema(
    "ScalingPolicy",
    [
      .integer("CreateIndex"),
      .flag("Enabled", true),
      .text("ID"),
      .integer("Max", -1),
      .integer("Min"),
      .integer("ModifyIndex"),
      .text("Namespace", nil, .posted),
      .tree("Policy"),
      .map("Target"),
      .text("Type"),
    ])
}
