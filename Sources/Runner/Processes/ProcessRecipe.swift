import Client
import Glibc
import Workload

/// How a driver turns a task into a process of this machine.
protocol ProcessRecipe {
  /// Program, arguments, user, directory and environment; the rest of the request is filled in later.
  func command(_ task: TaskSpecification, in directory: TaskDirectory) throws(TaskFailure) -> ProcessCommand
  /// A program that joins the running task.
  func command(_ words: [String], hasTerminal: Bool, beside task: TaskSpecification, in directory: TaskDirectory)
    throws(TaskFailure) -> ProcessCommand
  /// Force-kills the task when a signal to the process would not reach it.
  func killCommand(_ task: TaskSpecification) -> [String]?
  /// Maps the process's exit code to the task's.
  func exit(code: Int, signal: Int) -> TaskExit
}

struct ProcessCommand {
  var program: String
  var arguments: [String]
  var user = ""
  var directory: String
  var environment: NameMap<String>
}

/// The driver `raw_exec`: the process is the task.
struct RawExecRecipe: ProcessRecipe {
  func command(_ task: TaskSpecification, in directory: TaskDirectory) throws(TaskFailure) -> ProcessCommand {
    let config = try RawExecConfig(task.config)
    var command = ProcessCommand(
      program: try config.program(in: directory, path: task.environment["PATH"]), arguments: config.arguments,
      user: task.user, directory: config.workDirectory.isEmpty ? directory.task : config.workDirectory,
      environment: task.environment)
    for name in task.environment.names
    where config.deniedVariables.contains(where: { unsafe fnmatch($0, name, 0) == 0 }) {
      command.environment[name] = nil
    }
    if config.outOfMemoryScore > 0 {
      command.arguments = ["-n", "\(config.outOfMemoryScore)", "--", command.program] + command.arguments
      command.program = "/usr/bin/choom"
    }
    return command
  }

  func command(_ words: [String], hasTerminal: Bool, beside task: TaskSpecification, in directory: TaskDirectory)
    throws(TaskFailure) -> ProcessCommand
  {
    var command = try self.command(task, in: directory)
    command.program = words.first ?? ""
    command.arguments = Array(words.dropFirst())
    return command
  }

  func killCommand(_ task: TaskSpecification) -> [String]? { nil }
  func exit(code: Int, signal: Int) -> TaskExit { TaskExit(code: code, signal: signal) }
}
