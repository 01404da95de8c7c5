import HTTP

/// The reply to a change of a job, an allocation or a deployment.
struct WriteReplyView: APIView {
  let json: JSONValue

  var evalID: String { json.text("EvalID") }
  var warnings: String { json.text("Warnings") }
  var jobModifyIndex: Int64 { json.integer("JobModifyIndex") }
  var dispatchedJobID: String { json.text("DispatchedJobID") }
  var revertedJobVersion: Int64? { json["RevertedJobVersion"]?.integer }
}

struct ValidationView: APIView {
  let json: JSONValue

  var error: String { json.text("Error") }
  var warnings: String { json.text("Warnings") }
}

struct RollingRestartPreviewView: APIView {
  let json: JSONValue

  var warnings: [String] { json.texts("Warnings") }
}

struct JobVersionsView: APIView {
  let json: JSONValue

  var versions: [JobView] { json.views("Versions") }
  var diffs: [DiffView] { json.views("Diffs") }
}

/// One level of the difference between two jobs: the job, a group, a task, a block or a field.
struct DiffView: APIView {
  let json: JSONValue

  var type: String { json.text("Type") }
  var id: String { json.text("ID") }
  var name: String { json.text("Name") }
  var old: String { json.text("Old") }
  var new: String { json.text("New") }
  var annotations: [String] { json.texts("Annotations") }
  var updates: [(name: String, count: Int64)] { json.counts("Updates") }
  var fields: [DiffView] { json.views("Fields") }
  var objects: [DiffView] { json.views("Objects") }
  var taskGroups: [DiffView] { json.views("TaskGroups") }
  var tasks: [DiffView] { json.views("Tasks") }
}

/// The source from which a job was parsed.
struct SubmissionView: APIView {
  let json: JSONValue

  var source: String { json.text("Source") }
  var format: String { json.text("Format") }
  var variables: String { json.text("Variables") }
  var variableFlags: ViewMap<JSONValue> { json.view("VariableFlags") }
}

struct PlanView: APIView {
  let json: JSONValue

  var diff: DiffView { json.view("Diff") }
  var annotations: PlanAnnotationsView { json.view("Annotations") }
  var failedTGAllocs: ViewMap<AllocationMetricsView> { json.view("FailedTGAllocs") }
  var jobModifyIndex: String { json.text("JobModifyIndex") }
  var nextPeriodicLaunch: String { json.text("NextPeriodicLaunch") }
  var warnings: String { json.text("Warnings") }
}

struct JobSummaryView: APIView {
  let json: JSONValue

  var summary: ViewMap<GroupSummaryView> { json.view("Summary") }
  var children: ChildrenSummaryView { json.view("Children") }
}

struct GroupSummaryView: APIView {
  let json: JSONValue

  var queued: Int64 { json.integer("Queued") }
  var starting: Int64 { json.integer("Starting") }
  var running: Int64 { json.integer("Running") }
  var failed: Int64 { json.integer("Failed") }
  var complete: Int64 { json.integer("Complete") }
  var lost: Int64 { json.integer("Lost") }
  var unknown: Int64 { json.integer("Unknown") }
}

struct ChildrenSummaryView: APIView {
  let json: JSONValue

  var pending: Int64 { json.integer("Pending") }
  var running: Int64 { json.integer("Running") }
  var dead: Int64 { json.integer("Dead") }
}

struct ScaleStatusView: APIView {
  let json: JSONValue

  var taskGroups: ViewMap<GroupScaleStatusView> { json.view("TaskGroups") }
}

struct GroupScaleStatusView: APIView {
  let json: JSONValue

  var desired: Int64 { json.integer("Desired") }
  var events: [ScalingEventView] { json.views("Events") }
}

struct ScalingEventView: APIView {
  let json: JSONValue

  var count: Int64? { json["Count"]?.integer }
  var previousCount: String { json.text("PreviousCount") }
  var error: Bool { json.flag("Error") }
  var message: String { json.text("Message") }
  var evalID: String { json.text("EvalID") }
  var time: Timestamp { json.unixTime("Time") }
}

struct ScalingPolicyView: APIView {
  let json: JSONValue

  var id: String { json.text("ID") }
  var type: String { json.text("Type") }
  var enabled: String { json.text("Enabled") }
  var min: String { json.text("Min") }
  var max: String { json.text("Max") }
  var target: ViewMap<JSONValue> { json.view("Target") }
  var policy: JSONValue { json.view("Policy") }
}
