// The tables that several commands show.
import HTTP

/// The table of `job allocs`, `job status` and others.
func allocationTable(
  _ allocations: [AllocationView], isVerbose: Bool, now: Int64, idLength: IDShortener? = nil, namesNode: Bool = true
) -> String {
  guard !allocations.isEmpty else { return "No allocations placed" }
  let id = idLength ?? IDShortener(isVerbose: isVerbose)
  var rows = [
    ["ID"] + (isVerbose ? ["Eval ID"] : []) + ["Node ID"] + (isVerbose && namesNode ? ["Node Name"] : [])
      + ["Task Group", "Version", "Desired", "Status", "Created", "Modified"]
  ]
  for allocation in allocations.newestFirst {
    let times = [allocation.createTime, allocation.modifyTime]
    var row = [id(allocation.id)]
    if isVerbose { row.append(id(allocation.evalID)) }
    row.append(id(allocation.nodeID))
    if isVerbose, namesNode { row.append(allocation.nodeName) }
    row += [allocation.taskGroup, "\(version(allocation))"]
    row += [allocation.desiredStatus, allocation.clientStatus]
    rows.append(row + times.map { isVerbose ? $0.text : $0.age(at: now) })
  }
  return table(rows)
}

/// A node's allocation list embeds full jobs; other lists only have the version.
private func version(_ allocation: AllocationView) -> Int64 {
  allocation.jobVersion ?? allocation.job.version
}

func jobTable(_ jobs: [JobView], withNamespace: Bool, isSorted: Bool = true, overview: OverviewView? = nil) -> String {
  let troubled = (overview?.jobs ?? []).filter { ["degraded", "failing", "waiting"].contains($0.state) }
  let troubles = Dictionary(troubled.map { ($0.key, $0.state) }) { first, _ in first }
  let jobs = isSorted ? jobs.sorted { $0.id < $1.id } : jobs
  return table(
    [["ID"] + (withNamespace ? ["Namespace"] : []) + ["Type", "Priority", "Status", "Submit Date"]]
      + jobs.map { job in
        let status = jobStatus(job, trouble: troubles[job.id + "@" + job.namespace])
        return [job.id] + (withNamespace ? [job.namespace] : [])
          + [jobType(job), job.priority, status, job.submitTime.text]
      })
}

/// The job's type as shown, such as `batch/periodic`. `Periodic` and `ParameterizedJob` are booleans in list stubs and
/// objects in full jobs.
private func jobType(_ job: JobView) -> String {
  func has(_ block: JSONValue) -> Bool { block.bool == true || block.object != nil }
  return job.type + (has(job.periodic) ? "/periodic" : "") + (has(job.parameterizedJob.json) ? "/parameterized" : "")
}

/// Nomad's word for the job's status, and in brackets what that word would hide.
func jobStatus(_ job: JobView, trouble: String? = nil) -> String {
  // Nomad calls an application dead that has only scheduled services, and a periodic job running.
  if trouble == "waiting" { return job.status == "dead" && !job.stop ? "waiting" : jobStatus(job) }
  let remark = job.stop ? "stopped" : isFailedRun(job) ? "failed" : trouble
  return job.status + (remark.map { " (\($0))" } ?? "")
}

/// Whether the stub is of a periodic or dispatched run that has ended with a group in which nothing succeeded. A count
/// of failures alone proves nothing, because it includes attempts that were repeated with success.
private func isFailedRun(_ job: JobView) -> Bool {
  !job.parentID.isEmpty && job.status == "dead"
    && job.jobSummary.summary.contains { $0.value.complete == 0 && ($0.value.failed > 0 || $0.value.lost > 0) }
}

func evaluationTable(_ evaluations: [EvaluationView], id: IDShortener) -> String {
  table(
    [["ID", "Priority", "Triggered By", "Job ID", "Namespace", "Node ID", "Status", "Placement Failures"]]
      + evaluations.map { evaluation in
        [
          id(evaluation.id), evaluation.priority, evaluation.triggeredBy,
          evaluation.jobID, evaluation.namespace, id(evaluation.nodeID),
          evaluation.status, placementFailures(evaluation),
        ]
      })
}

func placementFailures(_ evaluation: EvaluationView) -> String {
  if evaluation.status == "blocked" { return "N/A - In Progress" }
  return evaluation.failedTGAllocs.isEmpty ? "false" : "true"
}

func deploymentTable(_ deployments: [DeploymentView], id: IDShortener) -> String {
  guard !deployments.isEmpty else { return "No deployments found" }
  return table(
    [["ID", "Job ID", "Job Version", "Status", "Description"]]
      + deployments.newestFirst.map { deployment in
        [
          id(deployment.id), deployment.jobID, "\(deployment.jobVersion)",
          deployment.status, deployment.statusDescription,
        ]
      })
}

/// One deployment: its fields and a table of its groups. Columns that no group needs are omitted.
func deploymentText(_ deployment: DeploymentView, for console: Console, id: IDShortener, withJob: Bool = true) -> String
{
  var pairs = [("ID", id(deployment.id))]
  if withJob { pairs += [("Job ID", deployment.jobID), ("Job Version", "\(deployment.jobVersion)")] }
  pairs += [("Status", deployment.status), ("Description", deployment.statusDescription)]
  let groups = deployment.taskGroups
  guard !groups.isEmpty else { return keyValues(pairs) }
  let reverts = groups.contains { $0.value.autoRevert }
  let hasCanaries = groups.contains { $0.value.desiredCanaries > 0 }
  let hasDeadline = groups.contains { $0.value.progressDeadline > 0 }
  var header = ["Task Group"]
  if reverts { header.append("Auto Revert") }
  if hasCanaries { header.append("Promoted") }
  header.append("Desired")
  if hasCanaries { header.append("Canaries") }
  header += ["Placed", "Healthy", "Unhealthy"]
  if hasDeadline { header.append("Progress Deadline") }
  let hasHeld = groups.contains { !$0.value.awaited.isEmpty }
  if hasHeld { header.append("Waits For") }
  let rows = groups.map { member in
    let group = member.value
    let canaries = group.desiredCanaries
    var row = [member.name]
    if reverts { row.append("\(group.autoRevert)") }
    if hasCanaries { row.append(canaries > 0 ? "\(group.promoted)" : "N/A") }
    row.append("\(group.desiredTotal)")
    if hasCanaries { row.append(canaries > 0 ? "\(canaries)" : "N/A") }
    row += [group.placedAllocs, group.healthyAllocs, group.unhealthyAllocs].map { "\($0)" }
    if hasDeadline { row.append(group.requireProgressBy?.text ?? "N/A") }
    if hasHeld { row.append(group.awaited.isEmpty ? "N/A" : group.awaited) }
    return row
  }
  return keyValues(pairs) + "\n\n\(console.styled("Deployed", .bold))\n" + table([header] + rows)
}
