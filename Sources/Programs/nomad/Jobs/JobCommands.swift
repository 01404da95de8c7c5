import Flags
import HTTP
import JobRules

/// The subcommands of `nomad job`, and their short names.
enum JobCommands {
  static let detach = Option(.detach, help: "Print the evaluation ID instead of monitoring it.")
  static let verbose = Option(.verbose, help: "Print full IDs and all details.")
  static let json = Option(.json, help: "Print JSON.")

  static var all: [Subcommand] {
    let run = JobRunCommand.make()
    let plan = JobPlanCommand.make()
    let status = JobStatusCommand.make()
    let stop = JobStopCommand.make()
    let inspect = JobInspectCommand.make()
    let validate = JobValidateCommand.make()
    let action = JobActionCommand.make()
    return [
      action, action.alias("action"), run, run.alias("run", isHidden: false), plan, plan.alias("plan"), status, stop,
      inspect, inspect.alias("inspect"), validate, validate.alias("validate"),
      JobRemoveCommand.make(), TimelineCommand.makeForJob(), UsageCommands.job,
      JobHistoryCommand.make(), JobRestartCommand.make(), JobLogsCommand.make(),
      JobExecCommand.make(), JobSpreadCommand.make(),
    ] + JobChangeCommands.all + JobListCommands.all + JobVersionCommands.all + ScalingCommands.all + ExampleCommands.all
  }
}

/// `nomad job allocs` and `nomad job deployments`.
enum JobListCommands {
  static var all: [Subcommand] {
    [
      Subcommand(
        words: ["job", "allocs"], synopsis: "Show a job's instances and where they run", usage: "[options] <job>",
        help: "Lists the allocations of a job.",
        options: [
          Option(.all, help: "Include earlier, purged jobs with the same ID."), JobCommands.json, JobCommands.verbose,
        ], run: allocations),
      Subcommand(
        words: ["job", "deployments"], synopsis: "Show a job's deployments", usage: "[options] <job>",
        help: "Lists the deployments of a job.",
        options: [
          Option(.latest, help: "Show the latest deployment in detail."),
          Option(.all, help: "Include earlier, purged jobs with the same ID."), JobCommands.json, JobCommands.verbose,
        ], run: deployments),
    ]
  }

  private static func allocations(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <job>") }
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
    return call.attempt("Error retrieving allocations") {
      // The reply is not needed, but the command fails here if the job cannot be read.
      _ = try match.client.get(match.path)
      let all = [("all", "\(call.flags.bool(.all))")]
      let allocations = try match.client.get(match.path + "/allocations", all)
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(allocations) }
      let rows = allocations.list(of: AllocationView.self)
      call.console.print(allocationTable(rows, isVerbose: call.flags.bool(.verbose), now: call.system.now()))
      return 0
    }
  }

  private static func deployments(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <job>") }
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
    let id = IDShortener(isVerbose: call.flags.bool(.verbose))
    return call.attempt("Error retrieving deployments") {
      guard call.flags.bool(.latest) else {
        let all = [("all", "\(call.flags.bool(.all))")]
        let deployments = try match.client.get(match.path + "/deployments", all)
        if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(deployments.without("EvalPriority")) }
        call.console.print(deploymentTable(deployments.list(of: DeploymentView.self), id: id))
        return 0
      }
      let latest = try match.client.get(match.path + "/deployment", as: DeploymentView.self)
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(latest.json.without("EvalPriority")) }
      call.console.print(latest.isNull ? "No deployment found" : deploymentText(latest, for: call.console, id: id))
      return 0
    }
  }
}

/// `nomad job stop`.
enum JobStopCommand {
  private static let stopSecondsMax = 300

  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "stop"], synopsis: "Take a job down, and stop its tasks", usage: "[options] <job>...",
      help: "Stops jobs, and waits until their tasks have ended. Volumes and variables stay, also with -purge; "
        + "'nomad remove' offers to delete them too.",
      options: [
        JobCommands.detach, Option(.purge, help: "Remove the job and its history immediately."),
        Option(.global, help: "Stop the job in all its regions."), Option(.yes, help: "Do not ask for confirmation."),
        Option(.noShutdownDelay, help: "Stop at once, without waiting for any shutdown_delay."),
        Option(.evalPriority, .integer(), "<number>", default: "0", "Priority of the evaluation."),
        JobCommands.verbose,
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard !call.arguments.isEmpty else { return call.failWithUsage("Name one or more jobs") }
    guard let client = call.client() else { return 1 }
    return call.arguments.map { stop($0, client, call) }.max() ?? 0
  }

  private static func stop(_ argument: String, _ client: APIClient, _ call: Invocation) -> Int32 {
    guard let match = JobLookup.find(argument, client, call) else { return 1 }
    if let problem = JobPath.problem(withID: match.id) {
      return call.fail("Error deregistering job: \(problem); stop it by sending it to /v1/jobs with \"Stop\": true")
    }
    return call.attempt("Error deregistering job") {
      let job = try match.client.get(match.path, as: JobView.self)
      ImpactWarnings(match.client, call).warn { check throws(ClientError) in try check.warningsForStopping(job) }
      if match.id != argument, !call.flags.bool(.yes) {
        call.printNomadQuestion("Are you sure you want to stop job \"\(match.id)\"? [y/N] ")
        guard let answer = call.console.input() else { return call.fail("Failed to parse answer: EOF") }
        guard answer.lowercased() == "y" else {
          call.console.print("Cancelling job stop")
          return 0
        }
      }
      let answer = try match.client.json(
        match.client.send(
          "DELETE", match.path,
          [
            ("purge", "\(call.flags.bool(.purge))"), ("global", "\(call.flags.bool(.global))"),
            ("eval_priority", "\(call.flags.integer(.evalPriority))"),
            ("no_shutdown_delay", "\(call.flags.bool(.noShutdownDelay))"),
          ])
      ).as(WriteReplyView.self)
      let evaluation = answer.evalID
      // Periodic and parameterized jobs have no evaluation.
      guard !evaluation.isEmpty else { return 0 }
      guard !call.flags.bool(.detach) else {
        call.console.print(evaluation)
        return 0
      }
      let code = EvaluationMonitor(client, call).follow(evaluation)
      return code == 0 ? awaitEnd(of: match.path, ImpactWarnings(match.client, call).client, call) : code
    }
  }

  /// Waits until no task of the job writes any more, since the next command may well copy its files. Returns the exit
  /// code.
  private static func awaitEnd(of path: String, _ client: APIClient, _ call: Invocation) -> Int32 {
    for round in 0..<stopSecondsMax * 4 {
      do throws(ClientError) {
        let all = try client.list(path + "/allocations", [("all", "true")], of: AllocationView.self)
        guard all.contains(where: { $0.desiredStatus != "run" && $0.clientStatus == "running" }) else { return 0 }
      } catch {
        // The monitor has already warned a caller who may not read the job.
        if !error.isPermissionDenied { call.console.printHint("Its tasks may not have ended yet: \(error.text)") }
        return 0
      }
      if round == 4, call.console.isTerminal { call.console.printHint("Waiting for its tasks to end.") }
      call.system.pause(250)
    }
    return call.fail("The job is stopped, but a task of it still runs after five minutes; see 'nomad status'.")
  }
}
