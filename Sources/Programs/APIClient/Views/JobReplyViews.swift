import HTTP

/// The reply to a change of a job, an allocation or a deployment.
package final class WriteReplyView: ObjectView {
  package var evalID: String { json.text("EvalID") }
  package var warnings: String { json.text("Warnings") }
  package var jobModifyIndex: Int64 { json.integer("JobModifyIndex") }
  package var dispatchedJobID: String { json.text("DispatchedJobID") }
  package var revertedJobVersion: Int64? { json["RevertedJobVersion"]?.integer }
}

package final class ValidationView: ObjectView {
  package var error: String { json.text("Error") }
  package var warnings: String { json.text("Warnings") }
}

package final class RollingRestartPreviewView: ObjectView {
  package var warnings: [String] { json.texts("Warnings") }
}

package final class JobVersionsView: ObjectView {
  package var versions: [JobView] { json.views("Versions") }
  package var diffs: [DiffView] { json.views("Diffs") }
}

/// One level of the difference between two jobs: the job, a group, a task, a block or a field.
package final class DiffView: ObjectView {
  package var type: String { json.text("Type") }
  package var id: String { json.text("ID") }
  package var name: String { json.text("Name") }
  package var old: String { json.text("Old") }
  package var new: String { json.text("New") }
  package var annotations: [String] { json.texts("Annotations") }
  package var updates: [(name: String, count: Int64)] { json.counts("Updates") }
  package var fields: [DiffView] { json.views("Fields") }
  package var objects: [DiffView] { json.views("Objects") }
  package var taskGroups: [DiffView] { json.views("TaskGroups") }
  package var tasks: [DiffView] { json.views("Tasks") }
}

/// The source from which a job was parsed.
package final class SubmissionView: ObjectView {
  package var source: String { json.text("Source") }
  package var format: String { json.text("Format") }
  package var variables: String { json.text("Variables") }
  package var variableFlags: ViewMap<JSONValue> { json.view("VariableFlags") }
}

package final class PlanView: ObjectView {
  package var diff: DiffView { json.view("Diff") }
  package var annotations: PlanAnnotationsView { json.view("Annotations") }
  package var failedTGAllocs: ViewMap<AllocationMetricsView> { json.view("FailedTGAllocs") }
  package var jobModifyIndex: String { json.text("JobModifyIndex") }
  package var nextPeriodicLaunch: String { json.text("NextPeriodicLaunch") }
  package var warnings: String { json.text("Warnings") }
}

package final class JobSummaryView: ObjectView {
  package var summary: ViewMap<GroupSummaryView> { json.view("Summary") }
  package var children: ChildrenSummaryView { json.view("Children") }
}

package final class GroupSummaryView: ObjectView {
  package var queued: Int64 { json.integer("Queued") }
  package var starting: Int64 { json.integer("Starting") }
  package var running: Int64 { json.integer("Running") }
  package var failed: Int64 { json.integer("Failed") }
  package var complete: Int64 { json.integer("Complete") }
  package var lost: Int64 { json.integer("Lost") }
  package var unknown: Int64 { json.integer("Unknown") }
}

package final class ChildrenSummaryView: ObjectView {
  package var pending: Int64 { json.integer("Pending") }
  package var running: Int64 { json.integer("Running") }
  package var dead: Int64 { json.integer("Dead") }
}

package final class ScaleStatusView: ObjectView {
  package var taskGroups: ViewMap<GroupScaleStatusView> { json.view("TaskGroups") }
}

package final class GroupScaleStatusView: ObjectView {
  package var desired: Int64 { json.integer("Desired") }
  package var events: [ScalingEventView] { json.views("Events") }
}

package final class ScalingEventView: ObjectView {
  package var count: Int64? { json["Count"]?.integer }
  package var previousCount: String { json.text("PreviousCount") }
  package var error: Bool { json.flag("Error") }
  package var message: String { json.text("Message") }
  package var evalID: String { json.text("EvalID") }
  package var time: Timestamp { json.unixTime("Time") }
}

package final class ScalingPolicyView: ObjectView {
  package var id: String { json.text("ID") }
  package var type: String { json.text("Type") }
  package var enabled: String { json.text("Enabled") }
  package var min: String { json.text("Min") }
  package var max: String { json.text("Max") }
  package var target: ViewMap<JSONValue> { json.view("Target") }
  package var policy: JSONValue { json.view("Policy") }
}
