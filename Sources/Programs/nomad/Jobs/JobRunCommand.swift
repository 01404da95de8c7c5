import Base
import Flags
import HTTP
import Ingress
import JobRules

/// `nomad job run`.
enum JobRunCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "run"], synopsis: "Submit a job file, and follow its deployment", usage: "[options] <path>",
      help: "Submits a job file and monitors its deployment. Use - to read from standard input. "
        + "'nomad deploy' also builds the job's image and makes its volumes, and takes Compose files.",
      options: SubmittedJob.options + [
        Option(.detach, help: "Print the evaluation ID instead of monitoring it."),
        Option(.output, help: "Print the job as JSON, without registering it."),
        Option(.checkIndex, .string, "<index>", "Register only if the modify index matches; 0 means a new job."),
        Option(.evalPriority, .integer(), "<number>", "Evaluation priority. Default: the job's priority."),
        JobRisks.option, Option(.policyOverride, help: "Ignore failed soft mandatory policies."),
        Option(.preserveCounts, help: "Keep the current count of each group."),
        Option(.preserveResources, help: "Keep the resources of each task."),
        Option(.verbose, help: "Print full IDs."),
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <path>") }
    guard let submitted = SubmittedJob.read(call) else { return 1 }
    if call.flags.bool(.output) {
      call.console.print(JSONValue.object(["Job": .object(submitted.job)]).text(pretty: true), terminator: "")
      return 0
    }
    var body: RequestBody<JobRequestField> = [.submission: submitted.submission, .job: .object(submitted.job)]
    if let text = call.flags.ifGiven(.checkIndex, call.flags.string) {
      guard let index = UInt64(text) else {
        return call.fail("Error parsing check-index value \(text.goQuoted): \(text.goQuoted) is not a valid number")
      }
      body[.enforceIndex] = true
      body[.jobModifyIndex] = .integer(Int64(clamping: index))
    }
    if call.flags.isGiven(.lose) { body[.lose] = .array(call.flags.strings(.lose).map(JSONValue.string)) }
    let priority = call.flags.integer(.evalPriority)
    if priority != 0 { body[.evalPriority] = .integer(Int64(priority)) }
    for (option, name) in [
      (FlagName.policyOverride, JobRequestField.policyOverride), (.preserveCounts, .preserveCounts),
      (.preserveResources, .preserveResources),
    ] where call.flags.bool(option) {
      body[name] = true
    }
    guard let client = submitted.client(call) else { return 1 }
    if !call.flags.bool(.preserveCounts) {
      ImpactWarnings(client, call).warn { check throws(ClientError) in try check.warningsForRunning(submitted.view) }
    }
    // Reading the former version may fail: a new job has none, and a token may be allowed only to submit jobs.
    let path = "/v1/job/" + submitted.id.percentEncoded()
    let reader = ImpactWarnings(client, call).client
    let former = try? reader.get(path, as: JobView.self)
    let routes = JobRoutes(submitted.view, replacing: call.flags.bool(.detach) ? nil : former, client)
    do throws(ClientError) {
      try OrderSupport.require(for: submitted.view, client)
      let answer = try client.json(client.put("/v1/jobs", [], body)).as(WriteReplyView.self)
      let warnings = JobWarnings.merging(routes?.warnings ?? [], into: answer.warnings)
      RegistrationOutput.printWarnings(warnings, about: submitted, call)
      let page = WebUI.page(ofJob: submitted.id, in: submitted.job["Namespace"]?.string ?? client.namespace)
      call.printUILink("View this job", page: page, client, endsParagraph: true)
      let isUnchanged = answer.jobModifyIndex > 0 && answer.jobModifyIndex == former?.jobModifyIndex
      if isUnchanged, let former {
        let text = "Nothing has changed: job \(submitted.id.goQuoted) stays at version \(former.version).\n"
        // Scripts read the evaluation's ID from the output of -detach.
        call.console.print(bytes: Array(text.utf8), to: call.flags.bool(.detach) ? .error : .output)
      }
      if !call.flags.bool(.detach) { call.pushAdvice = PushAdvice(submitted.view, id: submitted.id, client, call) }
      let code = RegistrationOutput.finish(
        answer, of: submitted.view, verb: "registration", isUnchanged: isUnchanged, client, call)
      call.pushAdvice?.finish()
      guard code == 0, !call.flags.bool(.detach), !answer.evalID.isEmpty, let routes else { return code }
      return routes.confirm(call)
    } catch {
      if case .jobIndexConflict(let explanation) = error.code {
        call.console.error(explanation)
        return call.fail("Job not updated")
      }
      return call.fail("Error submitting job: \(error.text)")
    }
  }
}

/// Output shared by all commands that register a job.
enum RegistrationOutput {
  static func printWarnings(_ serverWarnings: String, about job: SubmittedJob? = nil, _ call: Invocation) {
    let warnings = JobWarnings.merging(job?.warnings ?? [], into: serverWarnings)
    if !warnings.isEmpty { call.console.print(call.console.styled("Job Warnings:\n\(warnings)\n", .bold, .yellow)) }
  }

  /// Monitors the evaluation, or prints a summary for detached, periodic and parameterized jobs.
  static func finish(
    _ answer: WriteReplyView, of job: JobView, verb: String, isUnchanged: Bool = false, _ client: APIClient,
    _ call: Invocation
  ) -> Int32 {
    let periodic = job.periodic
    let isParameterized = job.isParameterized
    let evaluation = answer.evalID
    var client = client
    let namespace = job.namespace
    // The server reads the job's own namespace when a job is registered, but not in later requests.
    if client.namespace.isEmpty, !["", "default"].contains(namespace) { client.namespace = namespace }
    guard call.flags.bool(.detach) || !periodic.isNull || isParameterized else {
      var monitor = EvaluationMonitor(client, call)
      monitor.isJobUnchanged = isUnchanged
      return monitor.follow(evaluation)
    }
    call.console.print("Job \(verb) successful")
    if !periodic.isNull, !isParameterized {
      if let next = LaunchTime.next(periodic, at: call.system.now()) {
        call.console.print("Approximate next launch time: \(next)")
      }
    } else if !isParameterized {
      call.console.print("Evaluation ID: \(evaluation)")
    }
    return 0
  }
}

/// The next launch time of a periodic job.
enum LaunchTime {
  /// `2026-12-18T03:15:00Z (18h37m45s from now)`, in the job's time zone; `nil` if there is no next launch.
  static func next(_ periodic: JSONValue, at now: Int64) -> String? {
    // A parsed job file omits default values, so fill them in first.
    let job = try? Admission().canonicalize(["Periodic": periodic])
    guard let stored = job?.periodic, stored.isEnabled,
      let launch = PeriodicSchedule(stored, zones: timeZones)?.next(after: WallTime(unixNanoseconds: now))
    else { return nil }
    let (nanoseconds, overflow) = launch.unixSeconds.multipliedReportingOverflow(by: 1_000_000_000)
    guard !overflow else { return launch.text }
    let time = Timestamp(nanoseconds: nanoseconds)
    return "\(launch.text) (\(time.age(at: now, parts: 3)))"
  }

  static var timeZones: TimeZones {
    TimeZones { name in
      try? readFile(name == "Local" ? "/etc/localtime" : "/usr/share/zoneinfo/" + name)
    }
  }
}
