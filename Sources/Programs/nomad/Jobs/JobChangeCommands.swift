import Base
import Flags
import HTTP

/// The commands that change a running job without a job file.
enum JobChangeCommands {
  private static let yes = Option(.yes, help: "Do not ask for confirmation.")

  static var revert: Subcommand {
    Subcommand(
      words: ["job", "revert"], synopsis: "Go back to an earlier version of a job",
      usage: "[options] <job> [<version|tag>]",
      help: "Resubmits an earlier version of a job as a new one: by default, the former healthy release.",
      options: [
        JobCommands.detach,
        Option(.skipCanary, help: "Replace instances without canaries. Needs the right to submit jobs."),
        JobRisks.option, JobCommands.verbose, yes,
      ], run: runRevert)
  }

  static var scale: Subcommand {
    Subcommand(
      words: ["job", "scale"], synopsis: "Set how many instances of a group run",
      usage: "[options] <job> [<group>] <count>", help: "Changes the count of a task group.",
      options: [
        Option(.checkIndex, .integer(), "<index>", "Scale only if the job's modify index matches."), JobCommands.detach,
        Option(.policyOverride, help: ""), JobCommands.verbose, yes,
      ], run: runScale)
  }

  static var all: [Subcommand] {
    let detach = JobCommands.detach
    let verbose = JobCommands.verbose
    return [
      revert, revert.alias("job", "rollback"), scale,
      Subcommand(
        words: ["job", "dispatch"], synopsis: "Start one run of a parameterized job",
        usage: "[options] <parameterized job> [input source]",
        help: "Dispatches a parameterized job. The input source is a file, or - for standard input.",
        options: [
          Option(.meta, .strings, "<key>=<value>", "Metadata for the new job. Repeatable."), detach,
          Option(.idempotencyToken, .string, "<token>", "Dispatch at most once per token."),
          Option(.idPrefixTemplate, .string, "<text>", "Text to include in the new job's ID."),
          Option(.priority, .integer(), "<number>", "Priority of the new job."), verbose,
        ], run: dispatch),
      Subcommand(
        words: ["job", "periodic", "force"], synopsis: "Start a run now, outside the schedule",
        usage: "[options] <job id> [<service>]",
        help: "Launches a periodic job now. For a service with a schedule, it also prints the run's output.",
        options: [detach, verbose, yes], run: force),
      Subcommand(
        words: ["job", "eval"], synopsis: "Make the scheduler look at a job again", usage: "[options] <job>",
        help: "Creates a new evaluation for a job.",
        options: [
          Option(.forceReschedule, help: "Replace failed allocations now, whatever their delay."), detach, verbose,
        ], run: evaluate),
      Subcommand(
        words: ["job", "promote"], synopsis: "Accept a job's canaries, and let its deployment go on",
        usage: "[options] <job id>",
        help: "Promotes the canaries of a job's latest deployment.",
        options: [Option(.group, .strings, "<name>", "Promote only this group. Repeatable."), detach, verbose],
        run: promote),
    ]
  }

  /// Prints the evaluation's ID with `-detach`; otherwise monitors it.
  static func finish(_ evaluation: String, _ client: APIClient, _ call: Invocation) -> Int32 {
    // Periodic and parameterized jobs have no evaluation.
    guard !evaluation.isEmpty else { return 0 }
    guard call.flags.bool(.detach) else { return EvaluationMonitor(client, call).follow(evaluation) }
    call.console.print("Evaluation ID: \(evaluation)")
    return 0
  }

  private static func runRevert(_ call: inout Invocation) -> Int32 {
    guard (1...2).contains(call.arguments.count) else {
      return call.failWithUsage("This command takes one or two arguments: <job> [<version|tag>]")
    }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error retrieving job versions") {
      let number = try call.arguments.dropFirst().first.map {
        try Int64($0) ?? taggedVersion($0, of: call.arguments[0], client)
      }
      guard let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
      if number == nil, let code = try answerRepetition(of: match, call) { return code }
      let version = try number ?? formerRelease(of: match, call)
      let skipsCanaries = call.flags.bool(.skipCanary)
      let risks = JobRisks(of: match, [("version", "\(version)"), ("skip_canaries", "\(skipsCanaries)")], call)
      guard risks.areKnown || !skipsCanaries else {
        return call.fail("-skip-canary needs nomadd on the servers, and a token that may read and submit the job")
      }
      guard let consent = risks.consent(asksAlways: false) else { return 1 }
      var body: RequestBody<RevertField> = [.jobID: .string(match.id), .jobVersion: .integer(version)]
      if consent != [] { body[.lose] = consent }
      if skipsCanaries { body[.skipCanaries] = true }
      let answer = try match.client.json(match.client.put(match.path + "/revert", [], body)).as(WriteReplyView.self)
      guard !answer.evalID.isEmpty, !call.flags.bool(.detach) else { return finish(answer.evalID, client, call) }
      guard number == nil else {
        let code = finish(answer.evalID, client, call)
        // A token may be allowed to revert what it cannot read.
        let reverted = try? ImpactWarnings(match.client, call).client.get(match.path, as: JobView.self)
        guard code == 0, reverted?.routeTags.isEmpty == false else { return code }
        return ReleaseMonitor.confirmRoutes(of: match.id, match.client, call)
      }
      return ReleaseMonitor.followToIngress(job: match.id, evaluation: answer.evalID, match.client, call)
    }
  }

  /// The former release of a rollback is the one that it has left, so a repeated command would bring that back.
  /// Returns the exit code, or nil to go on.
  private static func answerRepetition(of match: JobLookup.Match, _ call: Invocation) throws -> Int32? {
    let versions = try match.client.get(match.path + "/versions", as: JobVersionsView.self).versions
    guard let rollback = FormerRelease.rollback(among: versions), let former = FormerRelease.find(among: versions)
    else { return nil }
    let deployments = try match.client.list(match.path + "/deployments", of: DeploymentView.self)
    if deployments.contains(where: { $0.jobSpecModifyIndex == rollback.jobModifyIndex && !$0.hasEnded }) {
      call.console.print("==> The rollback of \(match.id) is under way, as version \(rollback.version)")
      if call.flags.bool(.detach) { return 0 }
      return ReleaseMonitor.followToIngress(job: match.id, evaluation: "", match.client, call)
    }
    let warning =
      "\(match.id) has been rolled back already. This returns to version \(former.version), which that rollback has "
      + "left. To go further back, name a version from '\(history(of: match))'."
    return ImpactWarnings(match.client, call).confirm { _ in [warning] } ? nil : 1
  }

  private static func history(of match: JobLookup.Match) -> String { "nomad job history " + match.arguments }

  private static func formerRelease(of match: JobLookup.Match, _ call: Invocation) throws -> Int64 {
    let versions = try match.client.get(match.path + "/versions", as: JobVersionsView.self).versions
    guard let former = FormerRelease.find(among: versions) else {
      throw ClientError(
        text: "\(match.id) has no former healthy release that is still kept; '\(history(of: match))' lists its versions"
      )
    }
    let commit = FormerRelease.commit(of: former, match).map { ", commit \($0.prefix(8))" } ?? ""
    call.console.print("==> Reverting \(match.id) to version \(former.version)\(commit)")
    return former.version
  }

  private static func taggedVersion(_ tag: String, of job: String, _ client: APIClient) throws(ClientError) -> Int64 {
    let answer = try client.get(
      "/v1/job/\(job.percentEncoded())/versions", [("diffs", "false")], as: JobVersionsView.self)
    guard let version = answer.versions.first(where: { $0.versionTag?.name == tag }) else {
      // The web UI writes a version as v1.
      if tag.hasPrefix("v"), let number: UInt32 = UInt32(tag.dropFirst()) { return Int64(number) }
      throw ClientError(text: "version tag \(tag) not found for job \(job)")
    }
    return version.version
  }

  private static func runScale(_ call: inout Invocation) -> Int32 {
    // Compose writes the last two as web=3.
    let pair = call.arguments.count == 2 ? call.arguments[1].split(separator: "=").map(String.init) : []
    let arguments = pair.count == 2 ? [call.arguments[0]] + pair : call.arguments
    guard (2...3).contains(arguments.count), let last = arguments.last else {
      return call.fail("Name a job, perhaps a group, and a count")
    }
    guard let count = Int64(last) else {
      return call.fail("\(last.quoted) is not a count; write a service and a number, as in web=3")
    }
    guard let client = call.client(), let match = JobLookup.find(arguments[0], client, call) else { return 1 }
    return call.attempt("Error submitting scaling request") {
      let groups = try match.client.get(match.path + "/scale", as: ScaleStatusView.self).taskGroups.map(\.name)
      func failNaming(_ text: String) -> Int32 {
        defer { call.console.printHint("Name one of these: " + groups.joined(separator: ", ")) }
        return call.fail(text)
      }
      let group: String
      if arguments.count == 3 {
        guard groups.contains(arguments[1]) else {
          let text = "\(match.id) has no service \(arguments[1].quoted)"
          return failNaming(call.command.takesApplication ? text : "Group \(arguments[1]) not found within job")
        }
        group = arguments[1]
      } else {
        guard groups.count == 1 else { return failNaming("Group name required") }
        group = groups[0]
      }
      let risks = JobRisks(of: match, [("group", group), ("count", "\(count)")], call)
      guard let consent = risks.consent(asksAlways: true) else { return 1 }
      // A token may be allowed to scale, but not to read. Any other failure also meets the scaling itself.
      if call.command.takesApplication, count > 1, let current = try? match.client.get(match.path, as: JobView.self),
        let refusal = ReleaseRoom.refusal(ofScaling: group, to: count, in: current, match)
      {
        return call.fail(refusal)
      }
      let target: RequestBody<ScaleTargetField> = [.group: .string(group), .job: .string(match.id)]
      var body: RequestBody<ScaleField> = [
        .count: .integer(count), .target: target.json,
        .message: "submitted using the Nomad CLI", .policyOverride: .bool(call.flags.bool(.policyOverride)),
        .jobModifyIndex: .integer(Int64(call.flags.integer(.checkIndex))),
      ]
      if consent != [] { body[.lose] = consent }
      let answer: WriteReplyView
      do throws(ClientError) {
        answer = try match.client.json(match.client.put(match.path + "/scale", [], body)).as(WriteReplyView.self)
      } catch {
        guard error.code == .scalingBlocked, call.command.takesApplication else { throw error }
        return call.fail(
          "A release of \(match.id) is under way, so the count stays. Repeat this when it has ended; "
            + "see 'nomad status \(match.arguments)'.")
      }
      if !risks.areKnown { RegistrationOutput.printWarnings(answer.warnings, call) }
      let job = try match.client.get(match.path, as: JobView.self)
      if let schedule = job.taskGroups.first(where: { $0.name == group })?.schedule {
        call.console.print("\(group) is \(schedule.summary(at: call.system.now()))".withoutControls())
      }
      if job.stop, count > 0 {
        let start = "nomad job start " + match.arguments
        call.console.error("The count is saved, but \(match.id) is stopped. Nothing runs until '\(start)'.")
        if !call.flags.bool(.detach) { return 2 }
      }
      if call.command.takesApplication, !call.flags.bool(.detach), !job.stop {
        return ReleaseMonitor.follow(job: match.id, evaluation: answer.evalID, match.client, call)
      }
      return RegistrationOutput.finish(answer, of: job, verb: "scale", client, call)
    }
  }

  private static func dispatch(_ call: inout Invocation) -> Int32 {
    guard (1...2).contains(call.arguments.count) else {
      return call.failWithUsage("Name a parameterized job, and perhaps a file with its payload")
    }
    var body: RequestBody<DispatchField> = [
      .payload: nil, .idPrefixTemplate: .string(call.flags.string(.idPrefixTemplate)),
    ]
    if call.arguments.count == 2 {
      do throws(SystemError) {
        let path = call.arguments[1]
        let bytes = path == "-" ? call.system.standardInput() : try call.system.read(path)
        if !bytes.isEmpty { body[.payload] = .string(Base64.encode(bytes.bytes)) }
      } catch {
        return call.fail("Error reading input data: \(error.text)")
      }
    }
    var meta = JSONObject()
    for entry in call.flags.strings(.meta) {
      let halves = entry.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      guard halves.count == 2 else { return call.fail("Error parsing meta value: \(entry)") }
      meta[String(halves[0])] = .string(String(halves[1]))
    }
    body[.meta] = .object(meta)
    body[.priority] = .integer(Int64(call.flags.integer(.priority)))
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call, .parameterized)
    else { return 1 }
    body[.jobID] = .string(match.id)
    let token = call.flags.string(.idempotencyToken)
    return call.attempt("Failed to dispatch job") {
      let query = token.isEmpty ? [] : [("idempotency_token", token)]
      let answer = try match.client.json(match.client.put(match.path + "/dispatch", query, body)).as(
        WriteReplyView.self)
      let evaluation = answer.evalID
      var pairs = [("Dispatched Job ID", answer.dispatchedJobID)]
      // A reused idempotency token returns the existing job and no evaluation.
      if !evaluation.isEmpty {
        pairs.append(("Evaluation ID", IDShortener(isVerbose: call.flags.bool(.verbose))(evaluation)))
      }
      call.console.print(keyValues(pairs))
      guard !evaluation.isEmpty, !call.flags.bool(.detach) else { return 0 }
      let page = WebUI.page(ofJob: answer.dispatchedJobID, in: match.client.namespace)
      call.printUILink("View this job", page: page, client, endsParagraph: true)
      call.console.print("")
      return EvaluationMonitor(client, call).follow(evaluation)
    }
  }

  private static func force(_ call: inout Invocation) -> Int32 {
    let usage: String = "This command takes one argument: <job id>"
    guard (1...2).contains(call.arguments.count) else { return call.failWithUsage(usage) }
    guard let client = call.client() else { return 1 }
    // Any other job is looked up, and its failures are reported, as in Nomad.
    let reader: APIClient = ImpactWarnings(client, call).client
    if let job = try? reader.get("/v1/job/" + call.arguments[0].percentEncoded(), as: JobView.self),
      job.parentID.isEmpty, !job.scheduledGroups.isEmpty
    {
      let run: ScheduledRun = ScheduledRun(job: job, group: call.arguments.dropFirst().first, client: client)
      return call.attempt("Error starting the run") { try run.start(call, detaches: call.flags.bool(.detach)) }
    }
    guard call.arguments.count == 1 else { return call.failWithUsage(usage) }
    guard let match = JobLookup.find(call.arguments[0], client, call, .periodic) else { return 1 }
    let isConfirmed = ImpactWarnings(match.client, call).confirmUnlessScripted { check throws(ClientError) in
      try check.warningsForForcing(match.path)
    }
    guard isConfirmed else { return 1 }
    return call.attempt("Error forcing periodic job \"\(match.id)\"") {
      let answer = try match.client.json(match.client.put(match.path + "/periodic/force")).as(WriteReplyView.self)
      if call.flags.bool(.detach) { call.console.print("Force periodic successful") }
      return finish(answer.evalID, client, call)
    }
  }

  private static func evaluate(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <job>") }
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
    return call.attempt("Error evaluating job") {
      let options: RequestBody<EvaluateOptionField> = [.forceReschedule: .bool(call.flags.bool(.forceReschedule))]
      let body: RequestBody<EvaluateField> = [.jobID: .string(match.id), .evalOptions: options.json]
      let answer = try match.client.json(match.client.put(match.path + "/evaluate", [], body)).as(WriteReplyView.self)
      let evaluation = answer.evalID
      guard call.flags.bool(.detach) else { return EvaluationMonitor(client, call).follow(evaluation) }
      let id = IDShortener(isVerbose: call.flags.bool(.verbose))
      call.console.print("Created eval ID: \"\(id(evaluation))\" ")
      return 0
    }
  }

  private static func promote(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <job id>") }
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
    let deployment: DeploymentView
    do throws(ClientError) {
      deployment = try match.client.get(match.path + "/deployment", as: DeploymentView.self)
    } catch {
      return call.fail("Error retrieving deployment for job \"\(match.id)\": \(error.text)")
    }
    guard !deployment.isNull else { return call.fail("Job \"\(match.id)\" has no deployment to promote") }
    let id = deployment.id
    return call.attempt("Error promoting deployment \"\(id)\" for job \"\(match.id)\"") {
      let answer = try DeploymentCommands.promote(id, groups: call.flags.strings(.group), match.client)
      return finish(answer.evalID, client, call)
    }
  }
}
