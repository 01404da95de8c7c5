import Base
import Flags
import HTTP

/// `nomad job status`.
enum JobStatusCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "status"], synopsis: "Display status information about a job", usage: "[options] <job>",
      help: "Lists the jobs, or shows one with its allocations.",
      options: [
        Option(.short, help: "Show only basic job information."), Option(.evals, help: "Show the evaluations."),
        Option(.allAllocs, help: "Include allocations of purged jobs with the same ID."), JobCommands.json,
        JobCommands.verbose,
      ], canonicalName: "status", run: run)
  }

  static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count <= 1 else {
      return call.misuse("This command takes either no arguments or one: <job>")
    }
    guard let client = call.client() else { return 1 }
    guard let argument = call.arguments.first else { return list(client, call) }
    guard let match = JobLookup.find(argument, client, call) else { return 1 }
    return call.attempt("Error querying job") {
      let job = try match.client.get(match.path)
      if call.wantsData { return call.printData(.array([try report(match, call)])) }
      let code = try JobStatusReport(job: job, match: match, call: call).print()
      call.hint(
        "View job details and metrics", page: WebInterface.page(ofJob: match.id, in: match.client.namespace), client)
      return code
    }
  }

  static func list(_ client: APIClient, _ call: Invocation) -> Int32 {
    call.attempt("Error querying jobs") {
      let jobs = try client.get("/v1/jobs").array ?? []
      if jobs.isEmpty {
        call.console.print("No running jobs")
      } else if call.wantsData {
        var reports: [JSONValue] = []
        for job in jobs { reports.append(try report(JobLookup.Match(job: job, client: client), call)) }
        return call.printData(.array(reports))
      } else {
        call.console.print(jobTable(jobs, withNamespace: client.namespace == "*"))
      }
      if !call.wantsData { call.hint("View and manage Nomad jobs", page: "jobs", client) }
      return 0
    }
  }

  /// What `-json` prints for each job.
  private static func report(_ match: JobLookup.Match, _ call: Invocation) throws(ClientError) -> JSONValue {
    let client = match.client
    let path = match.path
    let summary = try client.get(path + "/summary")
    let allocations = try client.get(path + "/allocations", [("all", "\(call.flags.bool(.allAllocs))")])
    let deployment = try client.get(path + "/deployment")
    let evaluations = try client.get(path + "/evaluations")
    return [
      "Allocations": .array((allocations.array ?? []).newestFirst),
      "Evaluations": .array((evaluations.array ?? []).newestFirst),
      "LatestDeployment": deployment.without("EvalPriority"), "Summary": summary,
    ]
  }
}

/// Everything that `nomad job status` prints about one job.
private struct JobStatusReport {
  let job: JSONValue
  let match: JobLookup.Match
  let call: Invocation

  private var now: Int64 { call.system.now() }
  private var isVerbose: Bool { call.flags.bool(.verbose) }
  private var id: IDLength { IDLength(isVerbose: isVerbose) }
  private var isPeriodic: Bool { job["Periodic"]?.isNull == false }
  /// A dispatched job keeps the `parameterized` block of its parent.
  private var isParameterized: Bool { job["ParameterizedJob"]?.isNull == false && !job.flag("Dispatched") }

  func print() throws(ClientError) -> Int32 {
    var pairs = [
      ("ID", job.text("ID")), ("Name", job.text("Name")), ("Submit Date", job.unixTime("SubmitTime").text),
      ("Type", job.text("Type")), ("Priority", job.text("Priority")),
      ("Datacenters", job.texts("Datacenters").joined(separator: ",")), ("Namespace", job.text("Namespace")),
      ("Node Pool", job.text("NodePool")), ("Status", jobStatus(job)), ("Periodic", "\(isPeriodic)"),
      ("Parameterized", "\(isParameterized)"),
    ]
    if isPeriodic, !isParameterized, let periodic = job["Periodic"] {
      let next = job.flag("Stop") ? "none (job stopped)" : LaunchTime.next(periodic, at: now)
      pairs.append(("Next Periodic Launch", next ?? "none"))
    }
    call.console.print(keyValues(pairs))
    if call.flags.bool(.short) { return 0 }
    if isParameterized {
      try parameterized()
    } else if isPeriodic {
      try children(
        "Children Job Summary", of: "periodic", title: "Previously Launched Jobs",
        none: "No instances of periodic job found")
    } else {
      try details()
    }
    return 0
  }

  private func section(_ title: String, _ text: String) { call.console.section(title, text) }

  // MARK: Jobs with children

  private func parameterized() throws(ClientError) {
    let settings = job["ParameterizedJob"] ?? nil
    let payload = settings.text("Payload")
    section(
      "Parameterized Job",
      keyValues([
        ("Payload", payload.isEmpty ? "optional" : payload),
        ("Required Metadata", settings.texts("MetaRequired").joined(separator: ", ")),
        ("Optional Metadata", settings.texts("MetaOptional").joined(separator: ", ")),
      ]))
    try children(
      "Parameterized Job Summary", of: "dispatch", title: "Dispatched Jobs",
      none: "No dispatched instances of parameterized job found")
  }

  private func children(
    _ summaryTitle: String, of kind: String, title: String, none: String
  ) throws(ClientError) {
    let counts = try match.client.get(match.path + "/summary")["Children"] ?? nil
    let names = ["Pending", "Running", "Dead"]
    section(summaryTitle, table([names, names.map { "\(counts.integer($0))" }]))
    // Children are listed in the command's namespace.
    var client = match.client
    client.namespace = call.client()?.namespace ?? ""
    var jobs = try client.get("/v1/jobs", [("prefix", "\(match.id)/\(kind)-")]).array ?? []
    // The prefix also matches grandchildren and, with `*`, the children of a namesake.
    jobs.removeAll { $0.text("ParentID") != match.id || $0.text("Namespace") != job.text("Namespace") }
    if jobs.isEmpty {
      call.console.print("\n" + none)
    } else {
      section(title, table([["ID", "Status"]] + jobs.map { [$0.text("ID"), jobStatus($0)] }))
    }
  }

  // MARK: Other jobs

  private func details() throws(ClientError) {
    let client = match.client
    let path = match.path
    let all = [("all", "\(call.flags.bool(.allAllocs))")]
    let allocations = try client.get(path + "/allocations", all).array ?? []
    let evaluations = (try client.get(path + "/evaluations").array ?? []).newestFirst
    let deployment = try client.get(path + "/deployment")
    summary(try client.get(path + "/summary"))
    if isVerbose || call.flags.bool(.evals) { self.evaluations(evaluations) }
    if evaluations.contains(where: { $0.text("Status") == "blocked" }),
      let failed = evaluations.map(FailedGroup.all).first(where: { !$0.isEmpty })
    {
      let groups = failed.map { group in
        (["Task Group \"\(group.name)\":"] + group.reasons(indentation: "  ")).joined(separator: "\n")
      }
      section("Placement Failure", groups.joined(separator: "\n\n"))
    }
    try reschedules(allocations)
    if !deployment.isNull {
      section("Latest Deployment", deploymentText(deployment, for: call.console, id: id, withJob: false))
    }
    actions()
    section("Allocations", allocationTable(allocations, isVerbose: isVerbose, now: now))
    failingChecks(of: allocations)
  }

  /// The tables above show only whether an allocation runs, and whether its deployment once found it healthy.
  private func failingChecks(of allocations: [JSONValue]) {
    let rows = allocations.filter { $0.text("ClientStatus") == "running" }.flatMap { allocation in
      allocation.rows("FailingChecks").filter { $0.text("Kind") == "unhealthy" }.map { check in
        [id(allocation.text("ID")), check.text("Service"), check.text("Check"), check.text("Problem")]
      }
    }
    if !rows.isEmpty { section("Failing Checks", table([["Alloc ID", "Service", "Check", "Problem"]] + rows)) }
  }

  private func summary(_ summary: JSONValue) {
    let names = ["Queued", "Starting", "Running", "Failed", "Complete", "Lost", "Unknown"]
    let rows = summary.members("Summary").map { group in
      [group.name] + names.map { "\(group.value.integer($0))" }
    }
    section("Summary", table([["Task Group"] + names] + rows))
  }

  private func evaluations(_ evaluations: [JSONValue]) {
    section(
      "Evaluations",
      table(
        [["ID", "Priority", "Triggered By", "Status", "Placement Failures"]]
          + evaluations.map {
            [
              id($0.text("ID")), $0.text("Priority"), $0.text("TriggeredBy"), $0.text("Status"),
              placementFailures($0),
            ]
          }))
  }

  /// Failed allocations with a delayed reschedule.
  private func reschedules(_ allocations: [JSONValue]) throws(ClientError) {
    var rows: [[String]] = []
    for allocation in allocations where allocation.text("NextAllocation").isEmpty {
      let waiting = allocation.text("FollowupEvalID")
      if waiting.isEmpty { continue }
      var client = match.client
      client.namespace = call.client()?.namespace ?? ""
      let evaluation = try client.get("/v1/evaluation/\(waiting.percentEncoded())", [("related", "true")])
      guard evaluation.text("Status") == "pending", let time = evaluation.timestamp("WaitUntil") else { continue }
      let group = allocation.text("TaskGroup")
      rows.append([group] + (isVerbose ? [policy(group)] : []) + [id(waiting), time.age(at: now)])
    }
    guard !rows.isEmpty else { return }
    let header = ["Task Group"] + (isVerbose ? ["Reschedule Policy"] : []) + ["Eval ID", "Eval Time"]
    section("Future Rescheduling Attempts", table([header] + rows.sorted { $0[0] < $1[0] }))
  }

  private func policy(_ group: String) -> String {
    let policy = job.rows("TaskGroups").first { $0.text("Name") == group }?["ReschedulePolicy"] ?? nil
    func duration(_ name: String) -> String { GoDuration.text(Interval(nanoseconds: policy.integer(name))) }
    let kind = policy.text("DelayFunction")
    let limit = kind == "constant" ? "" : ", max_delay = " + duration("MaxDelay")
    if policy.flag("Unlimited") { return "unlimited with \(kind) delay" + limit }
    return "\(policy.integer("Attempts")) in \(duration("Interval")) with \(kind) delay" + limit
  }

  private func actions() {
    var rows: [[String]] = []
    for group in job.rows("TaskGroups") {
      for task in group.rows("Tasks") {
        rows += task.rows("Actions").map { [$0.text("Name"), group.text("Name"), task.text("Name")] }
      }
    }
    if !rows.isEmpty { section("Actions", table([["Action Name", "Task Group", "Task"]] + rows)) }
  }
}
