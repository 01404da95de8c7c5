import HTTP

/// An allocation, or its stub in a list. Only a stub has `jobType` and `jobVersion`, and it has no `job`.
struct AllocationView: IndexedView, Identifiable {
  let json: JSONValue

  var id: String { json.text("ID") }
  var name: String { json.text("Name") }
  var namespace: String { json.text("Namespace") }
  var evalID: String { json.text("EvalID") }
  var followupEvalID: String { json.text("FollowupEvalID") }
  var nextAllocation: String { json.text("NextAllocation") }
  var nodeID: String { json.text("NodeID") }
  var nodeName: String { json.text("NodeName") }
  var jobID: String { json.text("JobID") }
  var jobType: String { json.text("JobType") }
  var jobVersion: Int64? { json["JobVersion"]?.integer }
  var job: JobView { json.view("Job") }
  var taskGroup: String { json.text("TaskGroup") }
  var desiredStatus: String { json.text("DesiredStatus") }
  var desiredDescription: String { json.text("DesiredDescription") }
  var desiredTransition: DesiredTransitionView { json.view("DesiredTransition") }
  var clientStatus: String { json.text("ClientStatus") }
  var clientDescription: String { json.text("ClientDescription") }
  var deploymentID: String { json.text("DeploymentID") }
  var deploymentStatus: DeploymentStatusView { json.view("DeploymentStatus") }
  var createTime: Timestamp { json.unixTime("CreateTime") }
  var modifyTime: Timestamp { json.unixTime("ModifyTime") }
  var taskStates: ViewMap<TaskStateView> { json.view("TaskStates") }
  var failingChecks: [FailingCheckView] { json.views("FailingChecks") }
  var allocatedResources: AllocatedResourcesView { json.view("AllocatedResources") }
  var metrics: AllocationMetricsView { json.view("Metrics") }
  var rescheduleTracker: RescheduleTrackerView { json.view("RescheduleTracker") }
}

struct DesiredTransitionView: APIView {
  let json: JSONValue

  var migrate: Bool { json.flag("Migrate") }
}

/// An allocation's health in its deployment.
struct DeploymentStatusView: APIView {
  let json: JSONValue

  var healthy: Bool? { json["Healthy"]?.bool }
  var canary: Bool { json.flag("Canary") }
}

struct RescheduleTrackerView: APIView {
  let json: JSONValue

  var events: [RescheduleEventView] { json.views("Events") }
}

struct RescheduleEventView: APIView {
  let json: JSONValue

  var rescheduleTime: Int64 { json.integer("RescheduleTime") }
}

struct TaskStateView: APIView {
  let json: JSONValue

  var state: String { json.text("State") }
  var restarts: Int64 { json.integer("Restarts") }
  var startedAt: Timestamp? { json.timestamp("StartedAt") }
  var finishedAt: Timestamp? { json.timestamp("FinishedAt") }
  var lastRestart: Timestamp? { json.timestamp("LastRestart") }
  var events: [TaskEventView] { json.views("Events") }
}

struct TaskEventView: APIView {
  let json: JSONValue

  var type: String { json.text("Type") }
  var time: Timestamp { json.unixTime("Time") }
  var displayMessage: String { json.text("DisplayMessage") }
  var restartReason: String { json.text("RestartReason") }
}

struct FailingCheckView: APIView {
  let json: JSONValue

  /// `unhealthy`, `starting` (it has not passed yet) or `unready` (it has `on_update = "ignore"`).
  var kind: String { json.text("Kind") }
  var service: String { json.text("Service") }
  var check: String { json.text("Check") }
  var problem: String { json.text("Problem") }
}

struct CheckResultView: APIView {
  let json: JSONValue

  var id: String { json.text("ID") }
  var check: String { json.text("Check") }
  var group: String { json.text("Group") }
  var task: String { json.text("Task") }
  var service: String { json.text("Service") }
  var status: String { json.text("Status") }
  var statusCode: Int64 { json.integer("StatusCode") }
  var mode: String { json.text("Mode") }
  /// Seconds since 1970.
  var timestamp: Int64 { json.integer("Timestamp") }
  var output: String { json.text("Output") }
}

/// A file in an allocation's directory.
struct FileInfoView: APIView {
  let json: JSONValue

  var name: String { json.text("Name") }
  var isDir: Bool { json.flag("IsDir") }
  var size: Int64 { json.integer("Size") }
  var fileMode: String { json.text("FileMode") }
  var modTime: Timestamp? { json.timestamp("ModTime") }
  var contentType: String { json.text("ContentType") }
}

/// A message of `/v1/logs`.
struct LogMessageView: APIView {
  let json: JSONValue

  var type: String { json.text("Type") }
  var sources: [LogSourceView] { json.views("Sources") }
  /// The number of tasks whose logs the agent leaves out.
  var omitted: Int64 { json.integer("Omitted") }
  /// The number that identifies one output stream of one task in this session.
  var source: Int64 { json.integer("Source") }
  var text: String { json.text("Text") }
  /// The time of each line, in microseconds since 1970.
  var times: [JSONValue] { json.rows("Times") }
  var lines: [JSONValue] { json.rows("Lines") }
  /// Whether the log has earlier output that was not sent.
  var isTruncated: Bool { json.flag("Cut") }
}

struct LogSourceView: APIView {
  let json: JSONValue

  var source: Int64 { json.integer("Source") }
  var name: String { json.text("Name") }
  var task: String { json.text("Task") }
  var stream: String { json.text("Stream") }
}

/// A message from a program that `alloc exec` runs.
struct ExecMessageView: APIView {
  let json: JSONValue

  var stdout: ExecOutputView { json.view("stdout") }
  var stderr: ExecOutputView { json.view("stderr") }
  var exited: Bool { json.flag("exited") }
  var result: ExecResultView { json.view("result") }
}

struct ExecOutputView: APIView {
  let json: JSONValue

  var data: String? { json["data"]?.string }
}

struct ExecResultView: APIView {
  let json: JSONValue

  var exitCode: Int64 { json.integer("exit_code") }
}

/// A part of a followed file, in base64.
struct StreamFrameView: APIView {
  let json: JSONValue

  var data: String? { json["Data"]?.string }
}
