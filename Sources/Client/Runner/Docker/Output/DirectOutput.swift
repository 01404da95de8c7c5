import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Captures a container's output before it reaches dockerd, which in 20.10.24 drops lines whenever it stops.
///
/// The container starts with `nomadd-entrypoint`, which makes two `LogPipe`s its stdout and stderr, sends the engine's
/// pipes to the supervisor, and executes the real program. The supervisor, a helper process that outlives the agent,
/// writes the log files and forwards the output to the engine.
final class DirectOutput {
  static let programName = "nomadd-entrypoint"

  /// A private directory that keeps local users away from the pipes, which are open to every user of the container.
  private let parent: String
  private let directory: String
  private let pipes: [LogPipe]
  private let loop: Loop
  /// The file to which `nomadd-entrypoint` writes one line: the reason for its failure, or an empty line on success.
  /// It is polled rather than being a pipe, because a container can block everyone who uses a pipe that it shares.
  private var status: Int32?
  private var statusPoll: DelayedCall?
  /// Whether this run's output is captured through the pipes.
  private(set) var isActive = false

  /// Where `directory` is mounted in the container. A mount point in `/dev` leaves no trace in its file system.
  private static let target = "/dev/.nomadd"
  private static let streams = ["stdout", "stderr"]
  private static let statusBytesMax = 512
  /// The pause between polls doubles until it exceeds this, which takes about four seconds.
  private static let pollDelayMax = Interval.seconds(4)

  init(_ task: TaskSpecification, _ settings: RunnerSettings, on loop: Loop) {
    parent = "\(settings.allocations)/\(task.id.allocation).\(task.id.task).output"
    let directory = parent + "/pipes"
    self.directory = directory
    self.loop = loop
    pipes = Self.streams.map { LogPipe($0, of: task, settings, containerDirectory: directory, on: loop) }
  }

  /// Creates the pipes and adds them to the body of `POST /containers/create`. A body without a command is unchanged.
  func begin(_ body: JSONValue, image: ImageStore.LocalImage, program: String) throws(TaskFailure) -> JSONValue {
    let (entrypoint, command) = Self.words(of: body, image: image)
    guard !(entrypoint + command).isEmpty, var result = body.object, var host = body["HostConfig"]?.object else {
      return body
    }
    try makeFiles(program: program)
    // The pipes have writable mounts of their own, because some images change the owner of /dev/stdout.
    // They lie beside the read-only directory, because a mount inside it keeps newer engines from copying files.
    let mounts = (["", "status"] + Self.streams).map { name -> JSONValue in
      [
        "ReadOnly": .bool(name.isEmpty), "Source": .string(name.isEmpty ? directory : "\(directory)/\(name)"),
        "Target": .string(name.isEmpty ? Self.target : "\(Self.target)-\(name)"), "Type": "bind",
      ]
    }
    host["Mounts"] = .array((host["Mounts"]?.array ?? []) + mounts)
    result["HostConfig"] = .object(host)
    result["Entrypoint"] = .array([.string(Self.target + "/entrypoint")] + entrypoint)
    result["Cmd"] = .array(command)
    isActive = true
    return .object(result)
  }

  /// Reattaches to the container's pipes, if an earlier agent created any.
  func resume() {
    isActive = FileTree.isDirectory(directory)
    for pipe in pipes where isActive { pipe.resume() }
  }

  /// Call it after the engine has started the container. Calls back, possibly at once, with nil on success, or with the
  /// reason why the container's program cannot run.
  func awaitProgram(then next: @escaping (String?) -> Void) {
    pollStatus(nextDelay: .milliseconds(1), then: next)
  }

  private func pollStatus(nextDelay delay: Interval, then next: @escaping (String?) -> Void) {
    guard let status else { return next(nil) }
    var buffer = [UInt8](repeating: 0, count: Self.statusBytesMax)
    let count = unsafe pread(status, &buffer, Self.statusBytesMax, 0)
    // A container that is killed at once never writes its line, so the wait has a limit.
    if count <= 0, delay <= Self.pollDelayMax {
      statusPoll = DelayedCall(on: loop, after: delay) { [weak self] in
        self?.pollStatus(nextDelay: delay + delay, then: next)
      }
      return
    }
    stopStatusPolling()
    // Send the pipes to the supervisor again. A supervisor that restarted before the container opened them has treated
    // them as closed.
    for pipe in pipes { pipe.resume() }
    let reason = buffer.prefix(max(count, 0)).prefix { $0 != UInt8(ascii: "\n") }
    next(reason.isEmpty ? nil : String(decoding: reason, as: UTF8.self))
  }

  /// The container has exited. Calls back, possibly at once, when its output is in the logs.
  func drain(then next: @escaping () -> Void) {
    pipes[0].finish { [self] in pipes[1].finish(then: next) }
  }

  /// Detaches from the pipes. The supervisor continues to copy the output without the agent.
  func close() {
    stopStatusPolling()
    for pipe in pipes { pipe.close() }
  }

  /// Deletes the pipes, which also makes the supervisor stop waiting for the container.
  func remove() {
    close()
    isActive = false
    HostSystem.removeTree(parent)
  }

  private func stopStatusPolling() {
    statusPoll.take()?.cancel()
    if let descriptor = status.take() { Glibc.close(descriptor) }
  }

  /// The program is copied, because the engine need not see the directory in which the agent is installed.
  private func makeFiles(program: String) throws(TaskFailure) {
    guard let code = FileBytes.readAll(program) else { throw TaskDirectory.failure("read \(program)") }
    let copy = directory + "/entrypoint"
    let statusPath = directory + "/status"
    guard unsafe mkdir(parent, 0o700) == 0, unsafe mkdir(directory, 0o700) == 0, unsafe chmod(directory, 0o755) == 0,
      FileBytes.overwriteInPlace(copy, with: code), unsafe chmod(copy, 0o555) == 0,
      FileBytes.overwriteInPlace(statusPath, with: []), unsafe chmod(statusPath, 0o666) == 0
    else { throw TaskDirectory.failure("create \(directory)") }
    // This fails on a file system that is mounted `noexec`.
    guard unsafe access(copy, X_OK) == 0 else { throw TaskDirectory.failure("execute \(copy)") }
    let reader = unsafe open(statusPath, O_RDONLY | O_CLOEXEC)
    guard reader >= 0 else { throw TaskDirectory.failure("open \(statusPath)") }
    status = reader
    // The supervisor keeps each pipe open until the container has it.
    for pipe in pipes { Glibc.close(try pipe.open()) }
  }

  /// The entrypoint and command that Docker 20.10.24 would run. An entrypoint in the job also drops the image's
  /// command, an empty list drops only the image's entrypoint, and `[""]` drops both.
  private static func words(of body: JSONValue, image: ImageStore.LocalImage) -> ([JSONValue], command: [JSONValue]) {
    let own = body["Entrypoint"]?.array
    let command = body["Cmd"]?.array ?? []
    let entrypoint = own ?? image.entrypoint
    let isCleared = entrypoint.count == 1 && entrypoint[0].string == ""
    return (isCleared ? [] : entrypoint, command.isEmpty && (own ?? []).isEmpty ? image.command : command)
  }
}

extension ContainerRequest {
  /// Whether `DirectOutput` would get all of the container's output, and change nothing else. With `init`, what is
  /// written to /proc/1/fd/1 would reach only the engine, and a security profile may forbid the pipes.
  var suitsDirectOutput: Bool {
    let runtime = config.texts["runtime"] ?? ""
    return engine.logWriter == .daemon && settings.collectsLogs(of: specification) && !config.flags.contains("tty")
      && !config.flags.contains("init") && !hasOwnMount(at: "/dev")
      && (runtime.isEmpty || DockerStore.nativeRuntimes.contains(runtime))
      && config.securityOptions.allSatisfy { $0.hasPrefix("no-new-privileges") || $0.hasSuffix("unconfined") }
      && (config.logType ?? settings.logType) != "none"
  }
}
