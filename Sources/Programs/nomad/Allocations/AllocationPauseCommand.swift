import Flags
import HTTP

/// `nomad alloc pause`.
enum AllocationPauseCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["alloc", "pause"], synopsis: "Pause or resume a task that has a schedule",
      usage: "[options] <alloc-id> <task>",
      help: "Overrides a task's schedule. Requires a Nomad Enterprise client.",
      options: [
        Option(.task, .string, "<name>", "Task name."),
        Option(.state, .string, "<state>", default: "pause", "pause, run or scheduled."), JobCommands.verbose,
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard (1...2).contains(call.arguments.count) else {
      return call.failWithUsage("Name an allocation, and perhaps one of its tasks")
    }
    let state = call.flags.string(.state)
    let task = AllocationCommands.taskName(call)
    guard ["pause", "run", "scheduled"].contains(state) else {
      return call.fail("Set -state to pause, run or scheduled, not \(state.goQuoted)")
    }
    guard let client = call.client(), let allocation = AllocationLookup.find(call.arguments[0], client, call),
      AllocationLookup.checkTaskExists(task, allocation, call)
    else { return 1 }
    return call.attempt("Error setting pause state") {
      let path = "/v1/client/allocation/\(allocation.id.percentEncoded())/pause"
      try client.put(path, [], RequestBody<TaskPauseField>([.task: .string(task), .scheduleState: .string(state)]))
      return 0
    }
  }
}
