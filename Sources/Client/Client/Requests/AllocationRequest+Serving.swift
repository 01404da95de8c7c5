import ACL
import Base
import RPC
import Wire
import Workload

/// Serves the requests about an allocation: files, logs, usage, restarts and signals.
extension AllocationRequest {
  // MARK: Calls

  /// Returns the answer, or nil if the I/O layer or `restarts` will give it. The caller must store the allocation's
  /// record before it carries out `directives`.
  func serve(
    _ method: RPCMethod, as id: RequestID, _ restarts: inout RestartRequests, _ core: inout ClientCore,
    into directives: inout [TaskDirective]
  ) throws(FileFailure) -> ForwardAnswer? {
    let machine = try machine(in: core)
    let query = FileQueryID(request: id)
    switch method {
    case .fileSystemList where wantsWritten:
      core.emit(.files(.ask(query, .written(TaskID(allocation: machine.id, task: task), path: path))))
    case .fileSystemList: core.emit(.files(.ask(query, .list(machine.id, path: path))))
    case .fileSystemStat: core.emit(.files(.ask(query, .stat(machine.id, path: path))))
    case .allocationsStats: core.emit(.files(.ask(query, .usage(machine.id, tasks: tasks(of: machine)))))
    case .allocationsChecks:
      return .fields { $0.derived(ReplyField.results.name, machine.checkResults(at: core.clock.wall)) }
    case .allocationsRestart: directives = try restarts.begin(machine, self, for: id, &core)
    case .allocationsSignal:
      try sendSignal(to: machine, &core, into: &directives)
      return .done
    default:
      // The remaining method is `.allocationsCollect`, which garbage-collects one allocation.
      guard core.allocations.garbage(at: core.clock).contains(where: { $0.id == machine.id }) else {
        throw FileFailure(500, "No such allocation on client, or allocation not eligible for GC")
      }
      core.emit(core.allocations.collect(machine.id))
      return .done
    }
    return nil
  }

  private func machine(in core: ClientCore) throws(FileFailure) -> AllocationMachine {
    guard let machine = AllocationID(allocation).flatMap({ core.allocations.machines[$0] }) else {
      throw FileFailure(404, "Unknown allocation \"\(allocation)\"")
    }
    return machine
  }

  /// The name of the requested task, or of all tasks if the request names none.
  private func tasks(of machine: AllocationMachine) -> [String] {
    machine.tasks.map(\.task.name).filter { task.isEmpty || $0 == task }
  }

  private func sendSignal(
    to machine: AllocationMachine, _ core: inout ClientCore, into directives: inout [TaskDirective]
  ) throws(FileFailure) {
    let name = try signalName()
    let tasks = tasks(of: machine)
    let moment = core.clock
    guard !tasks.isEmpty else { throw FileFailure(500, "Task not found") }
    let missed =
      core.allocations.change(machine.id) { machine in
        tasks.filter { !machine.signal($0, name, at: moment, into: &directives) }
      } ?? tasks
    guard !missed.isEmpty else { return }
    if !task.isEmpty { throw FileFailure(500, "Task not running") }
    let failures = missed.map { "\t* Failed to signal task: \($0), err: Task not running\n" }
    throw FileFailure(
      500, "\(missed.count == 1 ? "1 error" : "\(missed.count) errors") occurred:\n\(failures.joined())\n")
  }

  // MARK: Streams

  /// Whether the request is for the ephemeral disk, as one archive.
  func wantsDisk(_ method: RPCMethod) -> Bool { method == .fileSystemStream && path == diskSnapshotPath }

  /// What the I/O layer must do to serve a stream.
  func opening(_ method: RPCMethod, for reader: FileReaderID, _ core: ClientCore) throws(FileFailure) -> ClientEvent {
    if method == .agentMonitor {
      guard let level = LogLevel(requested: logLevel) else { throw FileFailure(400, "Unknown log level") }
      return .monitorStarted(reader, level: level, json: isJSON, plain: isPlain)
    }
    if allocation.isEmpty { throw FileFailure(400, "must provide a valid alloc id") }
    let isLog = method == .fileSystemLogs
    let content: FileRequest.Content = isLog ? .log(task: task, stream: logType) : .file(path: path)
    // For a log, an offset of 0 from the end means the whole log, and `alloc logs -f` relies on that.
    let isFromEnd = origin == "end" && (!isLog || offset > 0)
    if isLog, let id = AllocationID(allocation), core.allocations.collected[id] != nil {
      var wanted = FileRequest(id, content, offset: max(0, offset), isFromEnd: isFromEnd)
      wanted.isPlain = isPlain
      wanted.isCollected = true
      wanted.wantsTimes = wantsTimes
      return .files(.open(reader, wanted))
    }
    let machine = try machine(in: core)
    if method == .allocationsExec { return .files(.execute(reader, try execution(in: machine, core))) }
    if wantsDisk(method) { return .files(.snapshot(reader, machine.id, tasks: machine.tasks.map(\.task.name))) }
    guard ["", "start", "end"].contains(origin) else { throw FileFailure(400, "origin must be start or end") }
    if isLog { try checkLog(of: machine) } else if path.isEmpty { throw FileFailure(400, "must provide a file name") }
    var wanted = FileRequest(machine.id, content, offset: max(0, offset), isFromEnd: isFromEnd)
    wanted.limit = max(0, limit)
    wanted.isPlain = isPlain
    wanted.follows = follows
    wanted.wantsTimes = isLog && wantsTimes
    return .files(.open(reader, wanted))
  }

  private func execution(in machine: AllocationMachine, _ core: ClientCore) throws(FileFailure) -> ExecRequest {
    guard core.configuration.rules.allowsExec else {
      throw FileFailure(403, Denial(reason: "this node has disable_remote_exec").text)
    }
    let command = try command(in: machine)
    if task.isEmpty { throw FileFailure(400, "task name is not present") }
    guard let run = machine.tasks.first(where: { $0.task.name == task }) else {
      throw FileFailure(500, "task not found")
    }
    let id = TaskID(allocation: machine.id, task: task)
    var request = ExecRequest(task: id, command: command, hasTerminal: hasTerminal)
    switch BuiltInAction(name: action) {
    case nil: break
    case .copy(let keepsEntrypoint):
      let copy = TaskCopy(original: id, command: command, hasTerminal: hasTerminal, keepsEntrypoint: keepsEntrypoint)
      request.target = .copy(try copy.specification(of: run, in: machine, on: core.allocations.host))
      return request
    case .forward(let port, let isTrial):
      // A task without isolation needs another permission, which was checked only for the task that is named.
      let others = machine.group.tasks.filter {
        $0.name != task && DriverCapabilities(of: $0.driver).fileSystem != .host
      }
      request.target = .port(port, isTrial: isTrial, tasks: [task] + others.map(\.name))
      request.hasTerminal = false
    }
    guard run.phase == .running else { throw FileFailure(404, "task \"\(task)\" is not running.") }
    return request
  }

  private func checkLog(of machine: AllocationMachine) throws(FileFailure) {
    if task.isEmpty { throw FileFailure(400, "must provide task name") }
    guard ["stdout", "stderr"].contains(logType) else {
      throw FileFailure(400, "must provide log type (stdout/stderr)")
    }
    guard let run = machine.tasks.first(where: { $0.task.name == task }) else {
      throw FileFailure(400, "unknown task name \"\(task)\"")
    }
    if run.state.startedAt.isZero { throw FileFailure(404, "task \"\(task)\" not started yet. No logs available") }
  }

  // MARK: Arguments

  private static let signals = """
    ABRT ALRM BUS CHLD CONT FPE HUP ILL INT IO IOT KILL PIPE PROF QUIT SEGV STOP SYS TERM TRAP TSTP TTIN TTOU URG \
    USR1 USR2 WINCH XCPU XFSZ
    """.split(separator: " ").map { "SIG\($0)" }

  /// The canonical name, such as `SIGHUP` for `hup`. An unknown name throws, so that a typo sends no other signal.
  func signalName() throws(FileFailure) -> String {
    let given = signal.uppercased()
    guard let name = Self.signals.first(where: { $0 == given || $0 == "SIG" + given }) else {
      throw FileFailure(500, "invalid signal \(signal.quoted); use a name such as SIGHUP")
    }
    return name
  }

  /// What to run in the task: the caller's command, or that of an action.
  func command(in machine: AllocationMachine) throws(FileFailure) -> [String] {
    let builtIn = BuiltInAction(name: action)
    if case .forward = builtIn { return [] }
    if action.isEmpty || builtIn != nil {
      if command.isEmpty { throw FileFailure(400, "command is not present") }
      return command
    }
    let actions = machine.group.tasks.first { $0.name == task }?.actions ?? []
    guard let found = actions.first(where: { $0.name == action }) else {
      throw FileFailure(400, "action \(action) not found in task \(task)")
    }
    return [found.command] + found.arguments
  }
}
