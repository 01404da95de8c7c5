import Base
import Flags
import HTTP
import Wire

/// `nomad job exec`.
enum JobExecCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "exec"], synopsis: "Run a command in a service, or in a fresh copy of it",
      usage: "[options] <job> [<service>] [--] <command>",
      help: """
        Runs a command in an instance of a service, and exits with its exit code. A service is
        a group or a task. A job with one group needs none.
        Not in HashiCorp's Nomad CLI.
        """,
      options: [
        Option(.new, help: "Use a new container like the task's, and remove it afterwards."),
        Option(.noEntrypoint, help: "With -new: do not pass the command to the entrypoint."), ChosenTask.taskOption,
      ] + AllocationExecCommand.terminalOptions, forwardsArguments: true, run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count > 1 else { return call.failWithUsage("A job and a command are required") }
    let isNew = call.flags.bool(.new)
    if call.flags.bool(.noEntrypoint), !isNew { return call.failWithUsage("-no-entrypoint needs -new") }
    var command = call.arguments.dropFirst()
    guard let service = ChosenTask.find(call.arguments[0], taking: &command, call) else { return 1 }
    if command.first == "--" { command.removeFirst() }
    guard let program = command.first else { return call.failWithUsage("A command is required") }
    if program.hasPrefix("-"), !call.arguments.contains("--") {
      return call.failWithUsage("Put \(program) before the job's name, or after -- if it belongs to the command")
    }
    return call.attempt("Error finding an instance") {
      let allocation = try service.instance(mustRun: !isNew)
      let action = BuiltInAction.copy(keepsEntrypoint: !call.flags.bool(.noEntrypoint))
      let (path, query) =
        isNew ? action.target(in: allocation) : ("/v1/client/allocation/\(allocation.id.percentEncoded())/exec", [])
      return AllocationExecCommand.execute(
        Array(command), in: allocation, task: service.task, path, query, service.client, call)
    }
  }
}

extension BuiltInAction {
  /// The path and the query that ask for this action, apart from the task and the command.
  func target(in allocation: AllocationView) -> (String, [Parameter]) {
    let query: [Parameter] = [("action", name), ("allocID", allocation.id), ("group", allocation.taskGroup)]
    return ("/v1/job/\(allocation.jobID.percentEncoded())/action", query)
  }
}
