import Flags
import HTTP

/// `nomad job plan`.
enum JobPlanCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "plan"], synopsis: "Dry-run a job update to determine its effects", usage: "[options] <path>",
      help: "Shows what would change if the job file were run now. Exits 0 if no allocations would be\n"
        + "created or destroyed, 1 if some would, 255 on error.",
      options: SubmittedJob.options + [
        .init("diff", .switch, "", default: "true", "Show the diff against the running job."),
        .init("policy-override", help: "Ignore failed soft mandatory policies."),
        .init("preserve-counts", help: "Keep the current count of each group."),
        .init("preserve-resources", help: "Keep the resources of each task."),
        .init("verbose", help: "Show all fields of added and removed objects."),
      ], errorCode: 255, run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.misuse("This command takes one argument: <path>") }
    guard let submitted = SubmittedJob.read(call), let client = call.client() else { return 255 }
    var body: JSONObject = ["Job": .object(submitted.job), "Diff": true]
    for (option, name) in [
      ("policy-override", "PolicyOverride"), ("preserve-counts", "PreserveCounts"),
      ("preserve-resources", "PreserveResources"),
    ] where call.flags.bool(option) {
      body[name] = true
    }
    do throws(ClientError) {
      let path = "/v1/job/\(submitted.id.percentEncoded())/plan"
      let plan = try client.json(client.put(path, [], .object(body)))
      show(plan, of: submitted, call)
      return hasChanges(plan) ? 1 : 0
    } catch {
      return call.fail("Error during plan: \(error.text)")
    }
  }

  private static func show(_ plan: JSONValue, of submitted: SubmittedJob, _ call: Invocation) {
    if call.flags.bool("diff"), let difference = plan["Diff"], !difference.isNull {
      call.console.print(
        JobDiffFormatter(console: call.console, isVerbose: call.flags.bool("verbose")).text(difference) + "\n")
    }
    call.console.print(call.console.styled("Scheduler dry-run:", .bold))
    let failed = FailedGroup.all(plan)
    if failed.isEmpty {
      call.console.print(call.console.styled("- All tasks successfully allocated.", .bold, .green))
    } else {
      let isSystem = ["system", "sysbatch"].contains(JSONValue.object(submitted.job).text("Type"))
      call.console.print(
        call.console.styled(
          "- WARNING: Failed to place " + (isSystem ? "allocations on all nodes." : "all allocations."), .bold, .yellow)
      )
      let groups = failed.map { group in
        (["  " + group.title] + group.reasons(indentation: "    ")).joined(separator: "\n")
      }
      call.console.print(groups.joined(separator: "\n\n"))
    }
    if let next = plan.timestamp("NextPeriodicLaunch") {
      let age = next.age(at: call.system.now(), parts: 3)
      call.console.print("- If submitted now, next periodic launch would be at \(next.text) (\(age)).")
    }
    call.console.print("")
    RegistrationOutput.printWarnings(plan, call)
    let index = plan.text("JobModifyIndex")
    call.console.print(
      """
      \(call.console.styled("Job Modify Index: " + index, .bold))
      To submit the planned job, pass this index. The job is rejected if it has
      changed in the meantime:

      nomad job run -check-index \(index) \(variables(call))\(call.arguments[0])

      The nodes may have changed too, so tasks may be placed differently.
      """)
  }

  private static func variables(_ call: Invocation) -> String {
    let values = call.flags.strings("var").map { "-var=\"\($0)\" " }
    let files = call.flags.strings("var-file").map { "-var-file=\"\($0)\" " }
    return (values + files).joined()
  }

  /// A plan with an empty diff changes nothing, even if allocations are still missing.
  private static func hasChanges(_ plan: JSONValue) -> Bool {
    guard plan["Diff"]?.text("Type") != "None" else { return false }
    return (plan["Annotations"]?.members("DesiredTGUpdates") ?? []).contains { group in
      ["Place", "Stop", "Migrate", "DestructiveUpdate", "Canary"].contains { group.value.integer($0) > 0 }
    }
  }
}
