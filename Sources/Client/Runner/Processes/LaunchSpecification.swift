import Client
import Workload

/// How a driver turns a task into a local process.
protocol LaunchSpecification {
  /// Program, arguments, user, directory and environment; the rest of the request is filled in later.
  func command(_ task: TaskSpecification, in directory: TaskDirectory) throws(TaskFailure) -> ProcessCommand
  /// A program to run inside the running task.
  func command(_ words: [String], hasTerminal: Bool, beside task: TaskSpecification, in directory: TaskDirectory)
    throws(TaskFailure) -> ProcessCommand
  /// The process that a runtime started for the task, if it is still running.
  func detachedProcess(_ task: TaskSpecification) -> Int32?
  /// Removes the runtime's state for the task.
  func removalCommand(_ task: TaskSpecification) -> [String]?
  /// Undoes what `command` has set up for the run.
  func release()
}

struct ProcessCommand {
  var program: String
  var arguments: [String]
  var user = ""
  var directory: String
  var environment: NameMap<String>
  /// The path of the network namespace to join; empty for the host's.
  var network = ""
  /// The file to which runc writes the task's PID; empty if the program itself is the task.
  var pidFile = ""
  /// Whether the program is a `ContainerRelay` or a `PortRelay`, which ends when its streams are closed. Killing the
  /// former would leave the command in the container running.
  var isRelay = false
  /// Whether standard output is a socket, which the program can shut down while it reads on. A pipe would stay open in
  /// the supervisor.
  var halfCloses = false
}

/// The `raw_exec` driver: the process is the task.
struct RawExecLaunch: LaunchSpecification {
  /// The operator's patterns for environment variables to withhold, in addition to the task's own patterns.
  var deniedVariables: [String] = []

  func command(_ task: TaskSpecification, in directory: TaskDirectory) throws(TaskFailure) -> ProcessCommand {
    let config = try RawExecConfig(task.config)
    guard task.user.isEmpty || HostUser(named: task.user) != nil else { throw HostUser.unknown(task.user) }
    var command = ProcessCommand(
      program: try config.program(in: directory, path: task.environment["PATH"]), arguments: config.arguments,
      user: task.user, directory: config.workDirectory.isEmpty ? directory.task : config.workDirectory,
      environment: task.environment)
    for name in task.environment.names where DockerSettings.matches(name, deniedVariables + config.deniedVariables) {
      command.environment[name] = nil
    }
    if !task.cores.isEmpty {
      // Unlike a cpuset, this needs neither root nor a controller.
      command.arguments = ["--cpu-list", task.cores.coreList, command.program] + command.arguments
      command.program = "/usr/bin/taskset"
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

  func removalCommand(_ task: TaskSpecification) -> [String]? { nil }
  func release() {}
  func detachedProcess(_ task: TaskSpecification) -> Int32? { nil }
}
