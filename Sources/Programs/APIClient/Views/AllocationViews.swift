import HTTP

/// An allocation, or its stub in a list. Only a stub has `jobType` and `jobVersion`, and it has no `job`.
package final class AllocationView: ObjectView, IndexedView, Identifiable {
  package var id: String { json.text("ID") }
  package var name: String { json.text("Name") }
  package var namespace: String { json.text("Namespace") }
  package var evalID: String { json.text("EvalID") }
  package var followupEvalID: String { json.text("FollowupEvalID") }
  package var nextAllocation: String { json.text("NextAllocation") }
  package var nodeID: String { json.text("NodeID") }
  package var nodeName: String { json.text("NodeName") }
  package var jobID: String { json.text("JobID") }
  package var jobType: String { json.text("JobType") }
  package var jobVersion: Int64? { json["JobVersion"]?.integer }
  package var job: JobView { json.view("Job") }
  package var taskGroup: String { json.text("TaskGroup") }
  package var desiredStatus: String { json.text("DesiredStatus") }
  package var desiredDescription: String { json.text("DesiredDescription") }
  package var desiredTransition: DesiredTransitionView { json.view("DesiredTransition") }
  package var clientStatus: String { json.text("ClientStatus") }
  package var clientDescription: String { json.text("ClientDescription") }
  package var deploymentID: String { json.text("DeploymentID") }
  package var deploymentStatus: DeploymentStatusView { json.view("DeploymentStatus") }
  package var createTime: Timestamp { json.unixTime("CreateTime") }
  package var modifyTime: Timestamp { json.unixTime("ModifyTime") }
  package var taskStates: ViewMap<TaskStateView> { json.view("TaskStates") }
  package var failingChecks: [FailingCheckView] { json.views("FailingChecks") }
  package var allocatedResources: AllocatedResourcesView { json.view("AllocatedResources") }
  package var metrics: AllocationMetricsView { json.view("Metrics") }
  package var rescheduleTracker: RescheduleTrackerView { json.view("RescheduleTracker") }
}

package final class DesiredTransitionView: ObjectView {
  package var migrate: Bool { json.flag("Migrate") }
}

/// An allocation's health in its deployment.
package final class DeploymentStatusView: ObjectView {
  package var healthy: Bool? { json["Healthy"]?.bool }
  package var canary: Bool { json.flag("Canary") }
}

package final class RescheduleTrackerView: ObjectView {
  package var events: [RescheduleEventView] { json.views("Events") }
}

package final class RescheduleEventView: ObjectView {
  package var rescheduleTime: Int64 { json.integer("RescheduleTime") }
}

package final class TaskStateView: ObjectView {
  package var state: String { json.text("State") }
  package var restarts: Int64 { json.integer("Restarts") }
  package var startedAt: Timestamp? { json.timestamp("StartedAt") }
  package var finishedAt: Timestamp? { json.timestamp("FinishedAt") }
  package var lastRestart: Timestamp? { json.timestamp("LastRestart") }
  package var events: [TaskEventView] { json.views("Events") }
}

package final class TaskEventView: ObjectView {
  package var type: String { json.text("Type") }
  package var time: Timestamp { json.unixTime("Time") }
  package var displayMessage: String { json.text("DisplayMessage") }
  package var restartReason: String { json.text("RestartReason") }
  package var exitCode: Int64 { json.integer("ExitCode") }
  package var isOutOfMemory: Bool { json["Details"]?.text("oom_killed") == "true" }
}

package final class FailingCheckView: ObjectView {
  /// `unhealthy`, `starting` (it has not passed yet) or `unready` (it has `on_update = "ignore"`).
  package var kind: String { json.text("Kind") }
  package var service: String { json.text("Service") }
  package var check: String { json.text("Check") }
  package var problem: String { json.text("Problem") }
}

package final class CheckResultView: ObjectView {
  package var id: String { json.text("ID") }
  package var check: String { json.text("Check") }
  package var group: String { json.text("Group") }
  package var task: String { json.text("Task") }
  package var service: String { json.text("Service") }
  package var status: String { json.text("Status") }
  package var statusCode: Int64 { json.integer("StatusCode") }
  package var mode: String { json.text("Mode") }
  /// Seconds since 1970.
  package var timestamp: Int64 { json.integer("Timestamp") }
  package var output: String { json.text("Output") }
}

/// A file in an allocation's directory.
package final class FileInfoView: ObjectView {
  package var name: String { json.text("Name") }
  package var isDir: Bool { json.flag("IsDir") }
  package var size: Int64 { json.integer("Size") }
  package var fileMode: String { json.text("FileMode") }
  package var modTime: Timestamp? { json.timestamp("ModTime") }
  package var contentType: String { json.text("ContentType") }
}

/// A message of `/v1/logs`.
package final class LogMessageView: ObjectView {
  package var type: String { json.text("Type") }
  package var sources: [LogSourceView] { json.views("Sources") }
  /// The number of tasks whose logs the agent leaves out.
  package var omitted: Int64 { json.integer("Omitted") }
  /// The number that identifies one output stream of one task in this session.
  package var source: Int64 { json.integer("Source") }
  package var text: String { json.text("Text") }
  /// The time of each line, in microseconds since 1970.
  package var times: [JSONValue] { json.rows("Times") }
  package var lines: [JSONValue] { json.rows("Lines") }
  /// Whether the log has earlier output that was not sent.
  package var isTruncated: Bool { json.flag("Cut") }
}

package final class LogSourceView: ObjectView {
  package var status: String { json.text("Status") }
  package var source: Int64 { json.integer("Source") }
  package var name: String { json.text("Name") }
  package var task: String { json.text("Task") }
  package var stream: String { json.text("Stream") }
  package var allocationID: String { json.text("AllocationID") }
  /// Only in a `LogPageView`.
  package var jobID: String { json.text("JobID") }
  /// Only in a `LogPageView`.
  package var namespace: String { json.text("Namespace") }
}

/// The reply of `/v1/history/logs`, which `LogPage` describes.
package final class LogPageView: ObjectView {
  package var sources: [LogSourceView] { json.views("Sources") }
  package var lines: [LogLineView] { json.views("Lines") }
  package var omissions: [LogGapView] { json.views("Omissions") }
  package var nextToken: String { json.text("NextToken") }
  package var searchedBytes: Int64 { json.integer("SearchedBytes") }
  package var searchedAt: Int64 { json.integer("SearchedAt") }
}

package final class LogLineView: ObjectView {
  package var source: Int64 { json.integer("Source") }
  package var time: Int64 { json.integer("Time") }
  package var text: String { json.text("Text") }
}

package final class LogGapView: ObjectView {
  package var cause: String { json.text("Cause") }
  package var text: String { json.text("Text") }
}

/// A message from a program that `alloc exec` runs.
package final class ExecMessageView: ObjectView {
  package var stdout: ExecOutputView { json.view("stdout") }
  package var stderr: ExecOutputView { json.view("stderr") }
  package var exited: Bool { json.flag("exited") }
  package var result: ExecResultView { json.view("result") }
}

package final class ExecOutputView: ObjectView {
  package var data: String? { json["data"]?.string }
  package var close: Bool { json.flag("close") }
}

package final class ExecResultView: ObjectView {
  package var exitCode: Int64 { json.integer("exit_code") }
}

/// A part of a followed file, in base64.
package final class StreamFrameView: ObjectView {
  package var data: String? { json["Data"]?.string }
}
