import HTTP

/// A job, or its stub in a list.
package final class JobView: ObjectView, IndexedView {
  package var id: String { json.text("ID") }
  package var name: String { json.text("Name") }
  package var namespace: String { json.text("Namespace") }
  package var region: String { json.text("Region") }
  package var parentID: String { json.text("ParentID") }
  package var type: String { json.text("Type") }
  package var priority: String { json.text("Priority") }
  package var status: String { json.text("Status") }
  package var nodePool: String { json.text("NodePool") }
  package var datacenters: [String] { json.texts("Datacenters") }
  package var stop: Bool { json.flag("Stop") }
  package var stable: Bool { json.flag("Stable") }
  package var dispatched: Bool { json.flag("Dispatched") }
  package var version: Int64 { json.integer("Version") }
  package var jobModifyIndex: Int64 { json.integer("JobModifyIndex") }
  package var submitTime: Timestamp { json.unixTime("SubmitTime") }
  package var submittedBy: String { json.text("SubmittedBy") }
  package var nomadTokenID: String { json.text("NomadTokenID") }
  package var versionTag: VersionTagView? { json["VersionTag"].map(VersionTagView.init) }
  /// Only a stub has it.
  package var jobSummary: JobSummaryView { json.view("JobSummary") }
  /// In a stub, this field and `parameterizedJob` are booleans instead of blocks.
  package var periodic: JSONValue { json.view("Periodic") }
  package var parameterizedJob: ParameterizedJobView { json.view("ParameterizedJob") }
  package var update: UpdateStrategyView { json.view("Update") }
  package var constraints: [ConstraintView] { json.views("Constraints") }
  package var taskGroups: [TaskGroupView] { json.views("TaskGroups") }

  /// False for a dispatched job, although such a job keeps the `parameterized` block of its parent.
  package var isParameterized: Bool { !parameterizedJob.isNull && !dispatched }
  package var prohibitsOverlap: Bool { periodic.flag("ProhibitOverlap") }
}

package final class VersionTagView: ObjectView {
  package var name: String { json.text("Name") }
  package var description: String { json.text("Description") }
}

package final class ParameterizedJobView: ObjectView {
  package var payload: String { json.text("Payload") }
  package var metaRequired: [String] { json.texts("MetaRequired") }
  package var metaOptional: [String] { json.texts("MetaOptional") }
}

package final class TaskGroupView: ObjectView {
  package var name: String { json.text("Name") }
  package var count: Int64? { json["Count"]?.integer }
  package var tasks: [TaskView] { json.views("Tasks") }
  package var networks: [NetworkView] { json.views("Networks") }
  package var services: [ServiceView] { json.views("Services") }
  package var constraints: [ConstraintView] { json.views("Constraints") }
  package var volumes: ViewMap<VolumeRequestView> { json.view("Volumes") }
  package var update: UpdateStrategyView { json.view("Update") }
  package var migrate: MigrateStrategyView { json.view("Migrate") }
  package var reschedulePolicy: ReschedulePolicyView { json.view("ReschedulePolicy") }
  package var ephemeralDisk: EphemeralDiskView { json.view("EphemeralDisk") }
  package var scaling: ScalingPolicyView { json.view("Scaling") }
}

package final class TaskView: ObjectView {
  package var name: String { json.text("Name") }
  package var driver: String { json.text("Driver") }
  package var config: JSONValue { json.view("Config") }
  package var env: JSONValue { json.view("Env") }
  package var lifecycle: LifecycleView { json.view("Lifecycle") }
  package var resources: ResourcesView { json.view("Resources") }
  package var services: [ServiceView] { json.views("Services") }
  package var constraints: [ConstraintView] { json.views("Constraints") }
  package var volumeMounts: [VolumeMountView] { json.views("VolumeMounts") }
  package var actions: [TaskActionView] { json.views("Actions") }
  package var secrets: [SecretBlockView] { json.views("Secrets") }
  package var templateTexts: [String] { json.rows("Templates").map { $0.text("EmbeddedTmpl") } }
}

package final class SecretBlockView: ObjectView {
  package var name: String { json.text("Name") }
  package var provider: String { json.text("Provider") }
  package var path: String { json.text("Path") }
  /// Empty for the job's own.
  package var namespace: String { json["Config"]?.text("namespace") ?? "" }
}

package final class TaskActionView: ObjectView {
  package var name: String { json.text("Name") }
}

package final class LifecycleView: ObjectView {
  package var hook: String { json.text("Hook") }
  package var sidecar: Bool { json.flag("Sidecar") }
}

package final class ConstraintView: ObjectView {
  package var leftTarget: String { json.text("LTarget") }
  package var operand: String { json.text("Operand") }
}

/// An `update` block. Durations are in nanoseconds.
package final class UpdateStrategyView: ObjectView {
  package var canary: UInt64? { json["Canary"]?.unsigned }
  package var maxParallel: UInt64? { json["MaxParallel"]?.unsigned }
  package var autoPromote: Bool { json.flag("AutoPromote") }
  package var healthCheck: String { json.text("HealthCheck") }
  package var minHealthyTime: Int64? { json["MinHealthyTime"]?.integer }
  package var healthyDeadline: Int64? { json["HealthyDeadline"]?.integer }
}

package final class MigrateStrategyView: ObjectView {
  package var maxParallel: Int64 { json.integer("MaxParallel") }
}

/// A `reschedule` block. Durations are in nanoseconds.
package final class ReschedulePolicyView: ObjectView {
  package var attempts: Int64 { json.integer("Attempts") }
  package var interval: Int64 { json.integer("Interval") }
  package var delayFunction: String { json.text("DelayFunction") }
  package var maxDelay: Int64 { json.integer("MaxDelay") }
  package var unlimited: Bool { json.flag("Unlimited") }
}

package final class EphemeralDiskView: ObjectView {
  package var migrate: Bool { json.flag("Migrate") }
  package var sticky: Bool { json.flag("Sticky") }
}

/// A `service` block of a job.
package final class ServiceView: ObjectView {
  package var name: String { json.text("Name") }
  package var portLabel: String { json.text("PortLabel") }
  package var addressMode: String { json.text("AddressMode") }
  package var tags: [String] { json.texts("Tags") }
  package var canaryTags: [String] { json.texts("CanaryTags") }
  package var connect: JSONValue { json.view("Connect") }
  package var checks: [ServiceCheckView] { json.views("Checks") }
}

package final class ServiceCheckView: ObjectView {
  package var portLabel: String { json.text("PortLabel") }
}

/// A `volume` block of a group.
package final class VolumeRequestView: ObjectView {
  package var type: String { json.text("Type") }
  package var source: String { json.text("Source") }
  package var readOnly: Bool { json.flag("ReadOnly") }
  package var accessMode: String { json.text("AccessMode") }
  package var perAlloc: Bool { json.flag("PerAlloc") }
  package var sticky: Bool { json.flag("Sticky") }
}

package final class VolumeMountView: ObjectView {
  package var volume: String { json.text("Volume") }
  package var readOnly: Bool { json.flag("ReadOnly") }
}
