import Base
import Flags
import HTTP

/// `nomad job status`.
enum JobStatusCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "status"], synopsis: "List jobs, or show how one is doing", usage: "[options] <job>",
      help: "Lists the jobs, or shows one with its allocations.",
      options: [
        Option(.short, help: "Show only basic job information."), Option(.evals, help: "Show the evaluations."),
        Option(.allAllocs, help: "Include allocations of purged jobs with the same ID."), JobCommands.json,
        JobCommands.verbose, Option(.group, .string, "<name>", "List only the instances of this group."),
      ], canonicalName: "status", run: run)
  }

  static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count <= 1 else {
      return call.failWithUsage("Name at most one job")
    }
    guard let client = call.client() else { return 1 }
    guard let argument = call.arguments.first else { return list(client, call) }
    guard let match = JobLookup.find(argument, client, call) else {
      // The job may have been stopped and collected.
      TimelineCommand.printHint(job: argument, in: client.namespace, call)
      return 1
    }
    return call.attempt("Error querying job") {
      let isBrief = match.hasRuns || call.flags.bool(.short)
      let reader = match.client.expecting(isBrief ? [] : details(of: match, call))
      let job = try call.expectingUILink(reader).get(match.path, as: JobView.self)
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(try reports([match], client, call)) }
      // What Nomad can run is shown as Nomad shows it, because scripts read that.
      let isApplication = call.command.takesApplication && job.isApplication && !call.flags.bool(.verbose)
      let code =
        isApplication
        ? try ApplicationStatus(job: job, match: match, call: call).print()
        : try JobStatusReport(job: job, match: match, call: call).print()
      call.printUILink(
        "View job details and metrics", page: WebUI.page(ofJob: match.id, in: match.client.namespace), client
      ) { TimelineCommand.printHint(job: match.id, in: match.client.namespace, call) }
      return code
    }
  }

  static func list(_ client: APIClient, _ call: Invocation, overview: OverviewView? = nil) -> Int32 {
    call.attempt("Error querying jobs") {
      let jobs = try client.list("/v1/jobs", of: JobView.self)
      // Nomad's `job status` prints this sentence even for -json.
      if jobs.isEmpty, !call.wantsJSONOrTemplate || !call.command.takesApplication {
        call.console.print("No running jobs")
      } else if call.wantsJSONOrTemplate {
        let matches = jobs.map { JobLookup.Match(job: $0, client: client) }
        return call.printJSONOrTemplate(try reports(matches, client, call))
      } else {
        // The ended runs of a service with a schedule are in its application's history.
        let applications: Set<String> = Set(jobs.filter { $0.type == "service" }.map(\.id))
        let shown: [JobView] = jobs.filter { $0.status != "dead" || !applications.contains($0.parentID) }
        call.console.print(jobTable(shown, withNamespace: client.namespace == "*", overview: overview))
      }
      if !call.wantsJSONOrTemplate { call.printUILink("View and manage Nomad jobs", page: "jobs", client) }
      return 0
    }
  }

  fileprivate static func isChosen(_ allocation: AllocationView, _ call: Invocation) -> Bool {
    call.flags.ifGiven(.group, call.flags.string).map { $0 == allocation.taskGroup } ?? true
  }

  /// The reads that both a report and `-json` make.
  private static func details(of match: JobLookup.Match, _ call: Invocation) -> [(path: String, query: [Parameter])] {
    let all: [Parameter] = [("all", "\(call.flags.bool(.allAllocs))")]
    let path = match.path
    return [
      (path + "/allocations", all), (path + "/evaluations", []), (path + "/deployment", []), (path + "/summary", []),
    ]
  }

  /// What `-json` prints. The verb adds each job's diagnostics, if the agent has an overview.
  private static func reports(_ matches: [JobLookup.Match], _ client: APIClient, _ call: Invocation)
    throws(ClientError) -> JSONValue
  {
    let overview = call.command.takesApplication ? DiagnosticReport.overview(client) : nil
    var reports: [JSONValue] = []
    for match in matches {
      var report = try report(match, call)
      let own = overview?.diagnostics(ofJob: match.id, in: match.client.namespace)
      report["Diagnostics"] = own.map { .array($0.map(\.json)) }
      reports.append(.object(report))
    }
    return .array(reports)
  }

  private static func report(_ match: JobLookup.Match, _ call: Invocation) throws(ClientError) -> JSONObject {
    let client = match.client
    let path = match.path
    let summary = try client.get(path + "/summary")
    let allocations = try client.get(path + "/allocations", [("all", "\(call.flags.bool(.allAllocs))")])
    let deployment = try client.get(path + "/deployment")
    let evaluations = try client.get(path + "/evaluations")
    return [
      "Allocations": allocations.list(of: AllocationView.self).newestFirst.filter { isChosen($0, call) }.json,
      "Evaluations": evaluations.list(of: EvaluationView.self).newestFirst.json,
      "LatestDeployment": deployment.without("EvalPriority"), "Summary": summary,
    ]
  }
}

/// Everything that `nomad job status` prints about one job.
private struct JobStatusReport {
  let job: JobView
  let match: JobLookup.Match
  let call: Invocation

  private var now: Int64 { call.system.now() }
  private var isVerbose: Bool { call.flags.bool(.verbose) }
  private var id: IDShortener { IDShortener(isVerbose: isVerbose) }
  private var isPeriodic: Bool { !job.periodic.isNull }
  private var isParameterized: Bool { job.isParameterized }

  func print() throws(ClientError) -> Int32 {
    var pairs = [
      ("ID", job.id), ("Name", job.name), ("Submit Date", job.submitTime.text),
      ("Type", job.type), ("Priority", job.priority),
      ("Datacenters", job.datacenters.joined(separator: ",")), ("Namespace", job.namespace),
      ("Node Pool", job.nodePool), ("Status", jobStatus(job)), ("Periodic", "\(isPeriodic)"),
      ("Parameterized", "\(isParameterized)"),
    ]
    if isPeriodic, !isParameterized {
      let next = job.stop ? "none (job stopped)" : LaunchTime.next(job.periodic, at: now)
      pairs.append(("Next Periodic Launch", next ?? "none"))
    }
    call.console.print(keyValues(pairs))
    if call.flags.bool(.short) { return 0 }
    if isParameterized {
      try printParameterized()
    } else if isPeriodic {
      try printChildren(
        "Children Job Summary", of: "periodic", title: "Previously Launched Jobs",
        emptyMessage: "No instances of periodic job found")
    } else {
      try printDetails()
    }
    return 0
  }

  private func section(_ title: String, _ text: String) { call.console.section(title, text) }

  // MARK: Jobs with children

  private func printParameterized() throws(ClientError) {
    let settings = job.parameterizedJob
    let payload = settings.payload
    section(
      "Parameterized Job",
      keyValues([
        ("Payload", payload.isEmpty ? "optional" : payload),
        ("Required Metadata", settings.metaRequired.joined(separator: ", ")),
        ("Optional Metadata", settings.metaOptional.joined(separator: ", ")),
      ]))
    try printChildren(
      "Parameterized Job Summary", of: "dispatch", title: "Dispatched Jobs",
      emptyMessage: "No dispatched instances of parameterized job found")
  }

  private func printChildren(
    _ summaryTitle: String, of kind: String, title: String, emptyMessage: String
  ) throws(ClientError) {
    let counts = try match.client.get(match.path + "/summary", as: JobSummaryView.self).children
    let names = ["Pending", "Running", "Dead"]
    section(summaryTitle, table([names, [counts.pending, counts.running, counts.dead].map { "\($0)" }]))
    // Children are listed in the command's namespace.
    var client = match.client
    client.namespace = call.client()?.namespace ?? ""
    var jobs = try client.list("/v1/jobs", [("prefix", "\(match.id)/\(kind)-")], of: JobView.self)
    // The prefix also matches grandchildren and, with namespace `*`, children of same-named jobs in other namespaces.
    jobs.removeAll { $0.parentID != match.id || $0.namespace != job.namespace }
    if jobs.isEmpty {
      call.console.print("\n" + emptyMessage)
    } else {
      section(title, table([["ID", "Status"]] + jobs.map { [$0.id, jobStatus($0)] }))
    }
  }

  // MARK: Other jobs

  private func printDetails() throws(ClientError) {
    let client = match.client
    let path = match.path
    let all = [("all", "\(call.flags.bool(.allAllocs))")]
    let allocations = try client.list(path + "/allocations", all, of: AllocationView.self)
    let evaluations = try client.list(path + "/evaluations", of: EvaluationView.self).newestFirst
    let deployment = try client.get(path + "/deployment", as: DeploymentView.self)
    printSummary(try client.get(path + "/summary", as: JobSummaryView.self))
    if isVerbose || call.flags.bool(.evals) { self.printEvaluations(evaluations) }
    if evaluations.contains(where: { $0.status == "blocked" }),
      let failed = evaluations.map({ FailedGroup.all($0.failedTGAllocs) }).first(where: { !$0.isEmpty })
    {
      let groups = failed.map { group in
        (["Task Group \"\(group.name)\":"] + group.reasons(indentation: "  ")).joined(separator: "\n")
      }
      section("Placement Failure", groups.joined(separator: "\n\n"))
    }
    try printReschedules(allocations)
    if !deployment.isNull {
      section("Latest Deployment", deploymentText(deployment, for: call.console, id: id, withJob: false))
    }
    printActions()
    let chosen = allocations.filter { JobStatusCommand.isChosen($0, call) }
    section("Allocations", allocationTable(chosen, isVerbose: isVerbose, now: now))
    printFailingChecks(of: chosen)
  }

  /// Lists failing checks. The other tables show only whether an allocation runs and was healthy in its deployment.
  private func printFailingChecks(of allocations: [AllocationView]) {
    let rows = allocations.filter { $0.clientStatus == "running" }.flatMap { allocation in
      allocation.failingChecks.filter { $0.kind == "unhealthy" }.map { check in
        [id(allocation.id), check.service, check.check, check.problem]
      }
    }
    if !rows.isEmpty { section("Failing Checks", table([["Alloc ID", "Service", "Check", "Problem"]] + rows)) }
  }

  private func printSummary(_ summary: JobSummaryView) {
    let names = ["Queued", "Starting", "Running", "Failed", "Complete", "Lost", "Unknown"]
    let rows = summary.summary.map { group in
      let counts = group.value
      let cells = [
        counts.queued, counts.starting, counts.running, counts.failed, counts.complete, counts.lost, counts.unknown,
      ]
      return [group.name] + cells.map { "\($0)" }
    }
    section("Summary", table([["Task Group"] + names] + rows))
  }

  private func printEvaluations(_ evaluations: [EvaluationView]) {
    section(
      "Evaluations",
      table(
        [["ID", "Priority", "Triggered By", "Status", "Placement Failures"]]
          + evaluations.map {
            [
              id($0.id), $0.priority, $0.triggeredBy, $0.status,
              placementFailures($0),
            ]
          }))
  }

  /// Prints the failed allocations that have a delayed reschedule.
  private func printReschedules(_ allocations: [AllocationView]) throws(ClientError) {
    var rows: [[String]] = []
    for allocation in allocations where allocation.nextAllocation.isEmpty {
      let followupID = allocation.followupEvalID
      if followupID.isEmpty { continue }
      var client = match.client
      client.namespace = call.client()?.namespace ?? ""
      let evaluation = try client.get(
        "/v1/evaluation/\(followupID.percentEncoded())", [("related", "true")], as: EvaluationView.self)
      guard evaluation.status == "pending", let time = evaluation.waitUntil else { continue }
      let group = allocation.taskGroup
      rows.append([group] + (isVerbose ? [policyText(group)] : []) + [id(followupID), time.age(at: now)])
    }
    guard !rows.isEmpty else { return }
    let header = ["Task Group"] + (isVerbose ? ["Reschedule Policy"] : []) + ["Eval ID", "Eval Time"]
    section("Future Rescheduling Attempts", table([header] + rows.sorted { $0[0] < $1[0] }))
  }

  private func policyText(_ group: String) -> String {
    let policy = job.taskGroups.first { $0.name == group }?.reschedulePolicy ?? .missing
    func duration(_ nanoseconds: Int64) -> String { GoDuration.text(Interval(nanoseconds: nanoseconds)) }
    let kind = policy.delayFunction
    let limit = kind == "constant" ? "" : ", max_delay = " + duration(policy.maxDelay)
    if policy.unlimited { return "unlimited with \(kind) delay" + limit }
    return "\(policy.attempts) in \(duration(policy.interval)) with \(kind) delay" + limit
  }

  private func printActions() {
    var rows: [[String]] = []
    for group in job.taskGroups {
      for task in group.tasks {
        rows += task.actions.map { [$0.name, group.name, task.name] }
      }
    }
    if !rows.isEmpty { section("Actions", table([["Action Name", "Task Group", "Task"]] + rows)) }
  }
}
