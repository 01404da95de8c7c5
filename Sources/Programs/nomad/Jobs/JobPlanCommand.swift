import Base
import Flags
import HTTP
import Ingress

/// `nomad job plan`.
enum JobPlanCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "plan"], synopsis: "Show what running a job file would change", usage: "[options] <path>",
      help: "Shows what would change if the job file were run now. Exits 0 if no allocations would be\n"
        + "created or destroyed, 1 if some would, 255 on error.",
      options: SubmittedJob.options + [
        Option(.diff, .switch, "", default: "true", "Show the diff against the running job."),
        Option(.policyOverride, help: "Ignore failed soft mandatory policies."),
        Option(.preserveCounts, help: "Keep the current count of each group."),
        Option(.preserveResources, help: "Keep the resources of each task."),
        Option(.verbose, help: "Show all fields of added and removed objects."),
      ], errorCode: 255, run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <path>") }
    guard let submitted = SubmittedJob.read(call), let client = submitted.client(call) else { return 255 }
    var body: RequestBody<JobRequestField> = [.job: .object(submitted.job), .diff: true]
    for (option, name) in [
      (FlagName.policyOverride, JobRequestField.policyOverride), (.preserveCounts, .preserveCounts),
      (.preserveResources, .preserveResources),
    ] where call.flags.bool(option) {
      body[name] = true
    }
    return call.attempt("Error during plan") {
      let path = "/v1/job/\(submitted.id.percentEncoded())/plan"
      let plan = try client.json(client.put(path, [], body)).as(PlanView.self)
      show(plan, of: submitted, JobRoutes(submitted.view, client), call)
      return hasChanges(plan) ? 1 : 0
    }
  }

  private static func show(_ plan: PlanView, of submitted: SubmittedJob, _ routes: JobRoutes?, _ call: Invocation) {
    if call.flags.bool(.diff), !plan.diff.isNull {
      call.console.print(
        JobDiffFormatter(console: call.console, isVerbose: call.flags.bool(.verbose)).text(plan.diff) + "\n")
    }
    call.console.print(call.console.styled("Scheduler dry-run:", .bold))
    let failed = FailedGroup.all(plan.failedTGAllocs)
    if failed.isEmpty {
      call.console.print(call.console.styled("- All tasks successfully allocated.", .bold, .green))
    } else {
      let isSystem = ["system", "sysbatch"].contains(submitted.view.type)
      call.console.print(
        call.console.styled(
          "- WARNING: Failed to place " + (isSystem ? "allocations on all nodes." : "all allocations."), .bold, .yellow)
      )
      let groups = failed.map { group in
        (["  " + group.title] + group.reasons(indentation: "    ")).joined(separator: "\n")
      }
      call.console.print(groups.joined(separator: "\n\n"))
    }
    // A parameterized job launches nothing by itself.
    if let next = Timestamp(rfc3339: plan.nextPeriodicLaunch), submitted.view.parameterizedJob.isNull {
      // If the launch time is not in UTC, print the server's text, which has the job's time zone offset.
      let given = plan.nextPeriodicLaunch
      let age = next.age(at: call.system.now(), parts: 3)
      let time = given.hasSuffix("Z") ? next.text : given
      call.console.print("- If submitted now, next periodic launch would be at \(time) (\(age)).")
    }
    call.console.print("")
    let warnings = JobWarnings.merging(routes?.warnings ?? [], into: plan.warnings)
    RegistrationOutput.printWarnings(warnings, about: submitted, call)
    let index = plan.jobModifyIndex
    call.console.print(
      """
      \(call.console.styled("Job Modify Index: " + index, .bold))
      To submit the planned job, pass this index. The job is rejected if it has
      changed in the meantime:

      nomad job run -check-index \(index) \(arguments(call))

      The nodes may have changed too, so tasks may be placed differently.
      """)
  }

  /// The arguments for the suggested `job run`, quoted for a shell. The token is left out, because plans end up in
  /// logs.
  private static func arguments(_ call: Invocation) -> String {
    var words: [String] = []
    for name in [FlagName.address, .region, .namespace, .var, .varFile] {
      for value in call.flags.strings(name) {
        // Double quotes suffice unless the value has a character that the shell interprets inside them.
        let isLiteral = !value.unicodeScalars.contains { "\"$`\\!".unicodeScalars.contains($0) }
        words.append("-\(name)=" + (isLiteral ? "\"\(value)\"" : value.shellQuoted))
      }
    }
    for name in [FlagName.json, .hcl2Strict, .policyOverride, .preserveCounts, .preserveResources]
    where call.flags.isGiven(name) {
      words.append(call.flags.bool(name) ? "-\(name)" : "-\(name)=false")
    }
    let path = call.arguments[0]
    return (words + [(path.hasPrefix("-") && path != "-" ? "./" + path : path).shellQuoted]).joined(separator: " ")
  }

  /// A plan with an empty diff changes nothing, even if allocations are still missing.
  private static func hasChanges(_ plan: PlanView) -> Bool {
    guard plan.diff.type != "None" else { return false }
    return plan.annotations.desiredTGUpdates.contains { group in
      let updates = group.value
      return [updates.place, updates.stop, updates.migrate, updates.destructiveUpdate, updates.canary].contains {
        $0 > 0
      }
    }
  }
}
