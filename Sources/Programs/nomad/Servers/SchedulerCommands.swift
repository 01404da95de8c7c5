import Flags
import HTTP

/// `nomad operator scheduler set-config`, and `nomad eval delete`, which needs a paused scheduler.
enum SchedulerCommands {
  private static let path = "/v1/operator/scheduler/configuration"
  private static let switches: [(flag: FlagName, field: SchedulerField, help: String)] = [
    (.memoryOversubscription, .memoryOversubscriptionEnabled, "Let tasks use memory up to their memory_max."),
    (.pauseEvalBroker, .pauseEvalBroker, "Pause scheduling; evaluations stay pending."),
    (.rejectJobRegistration, .rejectJobRegistration, "With ACLs: accept jobs from management tokens only."),
  ]
  private static let preemptions: [(flag: FlagName, field: PreemptionField, help: String)] = [
    (.preemptBatchScheduler, .batchSchedulerEnabled, "Let batch jobs preempt others."),
    (.preemptServiceScheduler, .serviceSchedulerEnabled, "Let service jobs preempt others."),
    (.preemptSysbatchScheduler, .sysBatchSchedulerEnabled, "Let sysbatch jobs preempt others."),
    (.preemptSystemScheduler, .systemSchedulerEnabled, "Let system jobs preempt others."),
  ]

  static var all: [Subcommand] {
    let options: [Option] = [
      Option(.schedulerAlgorithm, .choice(["binpack", "spread"]), "<name>", "binpack or spread."),
      Option(.checkIndex, .integer(0 ... .max), "<index>", "Update only if the modify index matches."),
    ]
    let switchOptions = switches.map { Option($0.flag, .bool, "<bool>", $0.help) }
    let preemptionOptions = preemptions.map { Option($0.flag, .bool, "<bool>", $0.help) }
    return [
      Subcommand(
        words: ["operator", "scheduler", "set-config"], synopsis: "Change the scheduler's settings",
        usage: "[options]", help: "Updates the given settings and leaves the rest unchanged.",
        options: options + switchOptions + preemptionOptions, run: configure),
      Subcommand(
        words: ["eval", "delete"], synopsis: "Discard evaluations, by ID or by filter",
        usage: "[options] <evaluation>", help: "Deletes evaluations. The eval broker must be paused.",
        options: [
          Option(.filter, .string, "<expression>", "Delete all evaluations that match."),
          Option(.yes, help: "Do not ask for confirmation."),
        ], run: delete),
    ]
  }

  private static func current(_ client: APIClient, _ call: Invocation) -> SchedulerConfigView? {
    do throws(ClientError) { return try client.get(path, as: SchedulerReplyView.self).schedulerConfig } catch {
      call.console.error("Error querying scheduler configuration: \(error.text)")
      return .none
    }
  }

  private static func configure(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client(), let old = current(client, call) else { return 1 }
    let flags = call.flags
    var settings = RequestBody<SchedulerField>(editing: old.json)
    var preemption = RequestBody<PreemptionField>(editing: old.preemptionConfig.json)
    for (name, field, _) in switches where flags.isGiven(name) { settings[field] = .bool(flags.bool(name)) }
    for (name, field, _) in preemptions where flags.isGiven(name) { preemption[field] = .bool(flags.bool(name)) }
    if let name = flags.ifGiven(.schedulerAlgorithm, flags.string) { settings[.schedulerAlgorithm] = .string(name) }
    settings[.preemptionConfig] = preemption.json
    return call.attempt("Error setting scheduler configuration") {
      let index = flags.ifGiven(.checkIndex, flags.string) ?? old.modifyIndex
      guard try client.json(client.put(path, [("cas", index)], settings)).as(SchedulerReplyView.self).updated
      else {
        return call.fail("Scheduler configuration could not be atomically updated, please try again")
      }
      call.console.print("Scheduler configuration updated!")
      return 0
    }
  }

  private static func delete(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == (call.flags.string(.filter).isEmpty ? 1 : 0) else {
      return call.fail("Error validating command args and flags: evaluation ID or filter flag required")
    }
    guard let client = call.client(), let settings = current(client, call) else { return 1 }
    guard settings.pauseEvalBroker else {
      let command = "nomad operator scheduler set-config -pause-eval-broker"
      call.console.error("Eval broker is not paused")
      call.console.print("Run '\(command)=true' first,\nand '\(command)=false' afterwards.")
      return 1
    }
    return call.attempt("Error deleting evaluations") {
      let count = try deleteEvaluations(client, call)
      call.console.print(
        count == 0 ? "No evaluations were deleted" : "Successfully deleted \(count) evaluation\(count == 1 ? "" : "s")")
      return 0
    }
  }

  private static func deleteEvaluations(_ client: APIClient, _ call: Invocation) throws(ClientError) -> Int64 {
    let filter = call.flags.string(.filter)
    var body: RequestBody<EvaluationDeletionField> = [.filter: .string(filter)]
    if let id = call.arguments.first {
      let evaluation = try client.get(
        "/v1/evaluation/" + id.percentEncoded(), [("related", "true")], as: EvaluationView.self)
      body = [.evalIDs: [.string(evaluation.id)]]
    } else if !call.flags.bool(.yes) {
      let count = try client.get("/v1/evaluations/count", [("filter", filter)], as: EvaluationCountView.self).count
      call.printNomadQuestion("Are you sure you want to delete \(count) evals? [y/N] ")
      let isConfirmed = ["y", "yes"].contains(call.console.input()?.trimmed().lowercased() ?? "")
      call.console.print(isConfirmed ? "" : "Cancelling eval deletion\n")
      guard isConfirmed else { return 0 }
    }
    return try client.json(client.send("DELETE", "/v1/evaluations", body: body.bytes)).as(
      EvaluationCountView.self
    ).count
  }
}
