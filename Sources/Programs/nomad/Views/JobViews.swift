import HTTP

/// A job, or its stub in a list.
struct JobView: IndexedView {
  let json: JSONValue

  var id: String { json.text("ID") }
  var name: String { json.text("Name") }
  var namespace: String { json.text("Namespace") }
  var region: String { json.text("Region") }
  var parentID: String { json.text("ParentID") }
  var type: String { json.text("Type") }
  var priority: String { json.text("Priority") }
  var status: String { json.text("Status") }
  var nodePool: String { json.text("NodePool") }
  var datacenters: [String] { json.texts("Datacenters") }
  var stop: Bool { json.flag("Stop") }
  var stable: Bool { json.flag("Stable") }
  var dispatched: Bool { json.flag("Dispatched") }
  var version: Int64 { json.integer("Version") }
  var jobModifyIndex: Int64 { json.integer("JobModifyIndex") }
  var submitTime: Timestamp { json.unixTime("SubmitTime") }
  var submittedBy: String { json.text("SubmittedBy") }
  var nomadTokenID: String { json.text("NomadTokenID") }
  var versionTag: VersionTagView? { json["VersionTag"].map(VersionTagView.init) }
  /// In a stub, this field and `parameterizedJob` are booleans instead of blocks.
  var periodic: JSONValue { json.view("Periodic") }
  var parameterizedJob: ParameterizedJobView { json.view("ParameterizedJob") }
  var update: UpdateStrategyView { json.view("Update") }
  var constraints: [ConstraintView] { json.views("Constraints") }
  var taskGroups: [TaskGroupView] { json.views("TaskGroups") }

  /// False for a dispatched job, although such a job keeps the `parameterized` block of its parent.
  var isParameterized: Bool { !parameterizedJob.isNull && !dispatched }
  var prohibitsOverlap: Bool { periodic.flag("ProhibitOverlap") }
}

struct VersionTagView: APIView {
  let json: JSONValue

  var name: String { json.text("Name") }
  var description: String { json.text("Description") }
}

struct ParameterizedJobView: APIView {
  let json: JSONValue

  var payload: String { json.text("Payload") }
  var metaRequired: [String] { json.texts("MetaRequired") }
  var metaOptional: [String] { json.texts("MetaOptional") }
}

struct TaskGroupView: APIView {
  let json: JSONValue

  var name: String { json.text("Name") }
  var count: Int64? { json["Count"]?.integer }
  var tasks: [TaskView] { json.views("Tasks") }
  var networks: [NetworkView] { json.views("Networks") }
  var services: [ServiceView] { json.views("Services") }
  var constraints: [ConstraintView] { json.views("Constraints") }
  var volumes: ViewMap<VolumeRequestView> { json.view("Volumes") }
  var update: UpdateStrategyView { json.view("Update") }
  var migrate: MigrateStrategyView { json.view("Migrate") }
  var reschedulePolicy: ReschedulePolicyView { json.view("ReschedulePolicy") }
  var ephemeralDisk: EphemeralDiskView { json.view("EphemeralDisk") }
  var scaling: ScalingPolicyView { json.view("Scaling") }
}

struct TaskView: APIView {
  let json: JSONValue

  var name: String { json.text("Name") }
  var driver: String { json.text("Driver") }
  var config: JSONValue { json.view("Config") }
  var env: JSONValue { json.view("Env") }
  var lifecycle: LifecycleView { json.view("Lifecycle") }
  var resources: ResourcesView { json.view("Resources") }
  var services: [ServiceView] { json.views("Services") }
  var constraints: [ConstraintView] { json.views("Constraints") }
  var volumeMounts: [VolumeMountView] { json.views("VolumeMounts") }
  var actions: [TaskActionView] { json.views("Actions") }
}

struct TaskActionView: APIView {
  let json: JSONValue

  var name: String { json.text("Name") }
}

struct LifecycleView: APIView {
  let json: JSONValue

  var hook: String { json.text("Hook") }
  var sidecar: Bool { json.flag("Sidecar") }
}

struct ConstraintView: APIView {
  let json: JSONValue

  var leftTarget: String { json.text("LTarget") }
  var operand: String { json.text("Operand") }
}

/// An `update` block. Durations are in nanoseconds.
struct UpdateStrategyView: APIView {
  let json: JSONValue

  var canary: UInt64? { json["Canary"]?.unsigned }
  var maxParallel: UInt64? { json["MaxParallel"]?.unsigned }
  var autoPromote: Bool { json.flag("AutoPromote") }
  var healthCheck: String { json.text("HealthCheck") }
  var minHealthyTime: Int64? { json["MinHealthyTime"]?.integer }
  var healthyDeadline: Int64? { json["HealthyDeadline"]?.integer }
}

struct MigrateStrategyView: APIView {
  let json: JSONValue

  var maxParallel: Int64 { json.integer("MaxParallel") }
}

/// A `reschedule` block. Durations are in nanoseconds.
struct ReschedulePolicyView: APIView {
  let json: JSONValue

  var attempts: Int64 { json.integer("Attempts") }
  var interval: Int64 { json.integer("Interval") }
  var delayFunction: String { json.text("DelayFunction") }
  var maxDelay: Int64 { json.integer("MaxDelay") }
  var unlimited: Bool { json.flag("Unlimited") }
}

struct EphemeralDiskView: APIView {
  let json: JSONValue

  var migrate: Bool { json.flag("Migrate") }
  var sticky: Bool { json.flag("Sticky") }
}

/// A `service` block of a job.
struct ServiceView: APIView {
  let json: JSONValue

  var name: String { json.text("Name") }
  var portLabel: String { json.text("PortLabel") }
  var addressMode: String { json.text("AddressMode") }
  var tags: [String] { json.texts("Tags") }
  var canaryTags: [String] { json.texts("CanaryTags") }
  var connect: JSONValue { json.view("Connect") }
  var checks: [ServiceCheckView] { json.views("Checks") }
}

struct ServiceCheckView: APIView {
  let json: JSONValue

  var portLabel: String { json.text("PortLabel") }
}

/// A `volume` block of a group.
struct VolumeRequestView: APIView {
  let json: JSONValue

  var type: String { json.text("Type") }
  var source: String { json.text("Source") }
  var readOnly: Bool { json.flag("ReadOnly") }
  var accessMode: String { json.text("AccessMode") }
  var perAlloc: Bool { json.flag("PerAlloc") }
  var sticky: Bool { json.flag("Sticky") }
}

struct VolumeMountView: APIView {
  let json: JSONValue

  var volume: String { json.text("Volume") }
  var readOnly: Bool { json.flag("ReadOnly") }
}
