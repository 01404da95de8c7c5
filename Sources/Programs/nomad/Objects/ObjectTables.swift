// The tables that several commands show.
import HTTP

/// The table of `job allocs`, `job status` and others.
func allocationTable(
  _ allocations: [JSONValue], isVerbose: Bool, now: Int64, idLength: IDLength? = nil, namesNode: Bool = true
) -> String {
  guard !allocations.isEmpty else { return "No allocations placed" }
  let id = idLength ?? IDLength(isVerbose: isVerbose)
  var rows = [
    ["ID"] + (isVerbose ? ["Eval ID"] : []) + ["Node ID"] + (isVerbose && namesNode ? ["Node Name"] : [])
      + ["Task Group", "Version", "Desired", "Status", "Created", "Modified"]
  ]
  for allocation in allocations.newestFirst {
    let times = ["CreateTime", "ModifyTime"].map(allocation.unixTime)
    var row = [id(allocation.text("ID"))]
    if isVerbose { row.append(id(allocation.text("EvalID"))) }
    row.append(id(allocation.text("NodeID")))
    if isVerbose, namesNode { row.append(allocation.text("NodeName")) }
    row += [allocation.text("TaskGroup"), "\(version(allocation))"]
    row += [allocation.text("DesiredStatus"), allocation.text("ClientStatus")]
    rows.append(row + times.map { isVerbose ? $0.text : $0.age(at: now) })
  }
  return table(rows)
}

/// A node's allocation list embeds full jobs; other lists only have the version.
private func version(_ allocation: JSONValue) -> Int64 {
  allocation["JobVersion"]?.integer ?? allocation["Job"]?.integer("Version") ?? 0
}

func jobTable(_ jobs: [JSONValue], withNamespace: Bool, isSorted: Bool = true) -> String {
  let jobs = isSorted ? jobs.sorted { $0.text("ID") < $1.text("ID") } : jobs
  return table(
    [["ID"] + (withNamespace ? ["Namespace"] : []) + ["Type", "Priority", "Status", "Submit Date"]]
      + jobs.map { job in
        [job.text("ID")] + (withNamespace ? [job.text("Namespace")] : [])
          + [jobType(job), job.text("Priority"), jobStatus(job), job.unixTime("SubmitTime").text]
      })
}

/// `batch/periodic`. These fields are booleans in list stubs and objects in full jobs.
private func jobType(_ job: JSONValue) -> String {
  func has(_ name: String) -> Bool { job.flag(name) || job[name]?.object != nil }
  return job.text("Type") + (has("Periodic") ? "/periodic" : "") + (has("ParameterizedJob") ? "/parameterized" : "")
}

func jobStatus(_ job: JSONValue) -> String { job.text("Status") + (job.flag("Stop") ? " (stopped)" : "") }

func evaluationTable(_ evaluations: [JSONValue], id: IDLength) -> String {
  table(
    [["ID", "Priority", "Triggered By", "Job ID", "Namespace", "Node ID", "Status", "Placement Failures"]]
      + evaluations.map { evaluation in
        [
          id(evaluation.text("ID")), evaluation.text("Priority"), evaluation.text("TriggeredBy"),
          evaluation.text("JobID"), evaluation.text("Namespace"), id(evaluation.text("NodeID")),
          evaluation.text("Status"), placementFailures(evaluation),
        ]
      })
}

func placementFailures(_ evaluation: JSONValue) -> String {
  if evaluation.text("Status") == "blocked" { return "N/A - In Progress" }
  return evaluation.members("FailedTGAllocs").isEmpty ? "false" : "true"
}

func deploymentTable(_ deployments: [JSONValue], id: IDLength) -> String {
  guard !deployments.isEmpty else { return "No deployments found" }
  return table(
    [["ID", "Job ID", "Job Version", "Status", "Description"]]
      + deployments.newestFirst.map { deployment in
        [
          id(deployment.text("ID")), deployment.text("JobID"), deployment.text("JobVersion"),
          deployment.text("Status"), deployment.text("StatusDescription"),
        ]
      })
}

/// One deployment: its fields and a table of its groups. Columns that no group needs are omitted.
func deploymentText(_ deployment: JSONValue, for console: Console, id: IDLength, withJob: Bool = true) -> String {
  var pairs = [("ID", id(deployment.text("ID")))]
  if withJob { pairs += [("Job ID", deployment.text("JobID")), ("Job Version", deployment.text("JobVersion"))] }
  pairs += [("Status", deployment.text("Status")), ("Description", deployment.text("StatusDescription"))]
  let groups = deployment.members("TaskGroups")
  guard !groups.isEmpty else { return keyValues(pairs) }
  let reverts = groups.contains { $0.value.flag("AutoRevert") }
  let hasCanaries = groups.contains { $0.value.integer("DesiredCanaries") > 0 }
  let hasDeadline = groups.contains { $0.value.integer("ProgressDeadline") > 0 }
  var header = ["Task Group"]
  if reverts { header.append("Auto Revert") }
  if hasCanaries { header.append("Promoted") }
  header.append("Desired")
  if hasCanaries { header.append("Canaries") }
  header += ["Placed", "Healthy", "Unhealthy"]
  if hasDeadline { header.append("Progress Deadline") }
  let rows = groups.map { member in
    let group = member.value
    let canaries = group.integer("DesiredCanaries")
    var row = [member.name]
    if reverts { row.append("\(group.flag("AutoRevert"))") }
    if hasCanaries { row.append(canaries > 0 ? "\(group.flag("Promoted"))" : "N/A") }
    row.append("\(group.integer("DesiredTotal"))")
    if hasCanaries { row.append(canaries > 0 ? "\(canaries)" : "N/A") }
    row += ["PlacedAllocs", "HealthyAllocs", "UnhealthyAllocs"].map { "\(group.integer($0))" }
    if hasDeadline { row.append(group.timestamp("RequireProgressBy")?.text ?? "N/A") }
    return row
  }
  return keyValues(pairs) + "\n\n\(console.styled("Deployed", .bold))\n" + table([header] + rows)
}
