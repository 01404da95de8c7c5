import Base
import RPC
import Wire
import Workload

/// Server requests for local allocations: files, logs, usage, restarts and signals.
extension ClientMachine {
  // MARK: Requests

  mutating func answerAllocationRequest(
    _ id: RequestID, _ method: RPCMethod, _ request: AllocationRequest, at now: Instant, effects: inout Effects
  ) {
    do throws(FileFailure) {
      guard let allocation = AllocationID(request.allocation), let machine = core.allocations.machines[allocation]
      else {
        throw .unknown(request.allocation)
      }
      let query = FileQueryID(request: id)
      switch method {
      case .fileSystemList: core.emit(.files(.ask(query, .list(allocation, path: request.path))))
      case .fileSystemStat: core.emit(.files(.ask(query, .stat(allocation, path: request.path))))
      case .allocationsChecks:
        let time = core.clock.wall
        core.rpc.respond(to: id, at: now, effects: &effects) { machine.packChecks(at: time, into: &$0) }
      case .allocationsStats:
        let tasks = machine.tasks.filter { request.task.isEmpty || $0.task.name == request.task }
        core.emit(.files(.ask(query, .usage(allocation, tasks: tasks.map(\.task.name)))))
      case .allocationsCollect:
        guard core.allocations.garbage.contains(where: { $0.id == allocation }) else {
          throw FileFailure(500, "No such allocation on client, or allocation not eligible for GC")
        }
        core.emit(core.allocations.collect(allocation))
        core.confirm(id, &effects)
      case .allocationsRestart: perform(try restarts.begin(machine, request, for: id, &core), &effects)
      case .allocationsSignal:
        try signal(machine, request.task, request.signalName(), &effects)
        core.confirm(id, &effects)
      default: core.rpc.reject(id, at: now, effects: &effects)
      }
    } catch {
      core.rpc.fail(id, error: RPCErrorText.coded(error.status, error.text), at: now, effects: &effects)
    }
  }

  /// The record is written first.
  private mutating func perform(_ directives: [TaskDirective], _ effects: inout Effects) {
    settle(&effects)
    core.emit(directives.map { .task($0) })
  }

  /// Signals one task, or all.
  private mutating func signal(
    _ machine: AllocationMachine, _ task: String, _ signal: String, _ effects: inout Effects
  ) throws(FileFailure) {
    let tasks = machine.tasks.map(\.task.name).filter { task.isEmpty || $0 == task }
    guard !tasks.isEmpty else { throw FileFailure(500, "Task not found") }
    var directives: [TaskDirective] = []
    let moment = core.clock
    let missed =
      core.allocations.change(machine.id) { machine in
        tasks.filter { !machine.signal($0, signal, at: moment, into: &directives) }
      } ?? tasks
    perform(directives, &effects)
    guard !missed.isEmpty else { return }
    if !task.isEmpty { throw FileFailure(500, "Task not running") }
    let failures = missed.map { "\t* Failed to signal task: \($0), err: Task not running\n" }
    throw FileFailure(
      500, "\(missed.count == 1 ? "1 error" : "\(missed.count) errors") occurred:\n\(failures.joined())\n")
  }

  /// The answer to `.ask`: the encoded reply, or a failure.
  public mutating func answerFiles(
    _ id: FileQueryID, _ result: Result<[UInt8], FileFailure>, at now: Instant, effects: inout Effects
  ) {
    switch result {
    case .success(let reply): answer(id.request, at: now, effects: &effects) { $0.append(contentsOf: reply) }
    case .failure(let error):
      refuse(id.request, error: RPCErrorText.coded(error.status, error.text), at: now, effects: &effects)
    }
  }

  // MARK: Content

  /// Handles a reader's request.
  mutating func openFile(
    _ reader: FileReaderID, _ method: RPCMethod, _ request: AllocationRequest
  ) throws(FileFailure) {
    if request.allocation.isEmpty { throw FileFailure(400, "must provide a valid alloc id") }
    // For a log, Nomad takes an offset of 0 from the end to mean all of it, and `alloc logs -f` relies on that.
    let isFromEnd = request.origin == "end" && (method != .fileSystemLogs || request.offset > 0)
    if method == .fileSystemLogs, let id = AllocationID(request.allocation), core.allocations.collected[id] != nil {
      var wanted = FileRequest(
        id, .log(task: request.task, stream: request.logType), offset: max(0, request.offset),
        isFromEnd: isFromEnd)
      (wanted.isPlain, wanted.isCollected) = (request.isPlain, true)
      return core.emit(.files(.open(reader, wanted)))
    }
    guard let id = AllocationID(request.allocation), let machine = core.allocations.machines[id] else {
      throw .unknown(request.allocation)
    }
    if method == .allocationsExec {
      return core.emit(.files(.execute(reader, try execution(request, machine))))
    }
    if method == .fileSystemStream, request.path == diskSnapshotPath {
      return core.emit(.files(.snapshot(reader, id, tasks: machine.tasks.map(\.task.name))))
    }
    guard ["", "start", "end"].contains(request.origin) else {
      throw FileFailure(400, "origin must be start or end")
    }
    let content: FileRequest.Content
    if method == .fileSystemLogs {
      try check(request, machine)
      content = .log(task: request.task, stream: request.logType)
    } else {
      if request.path.isEmpty { throw FileFailure(400, "must provide a file name") }
      content = .file(path: request.path)
    }
    var wanted = FileRequest(id, content, offset: max(0, request.offset), isFromEnd: isFromEnd)
    wanted.limit = max(0, request.limit)
    wanted.isPlain = request.isPlain
    wanted.follows = request.follows
    core.emit(.files(.open(reader, wanted)))
  }

  private func execution(
    _ request: AllocationRequest, _ machine: AllocationMachine
  ) throws(FileFailure) -> ExecRequest {
    guard configuration.rules.allowsExec else {
      throw FileFailure(403, "Permission denied: this node has disable_remote_exec")
    }
    let command = try request.command(in: machine)
    if request.task.isEmpty { throw FileFailure(400, "task name is not present") }
    guard let run = machine.tasks.first(where: { $0.task.name == request.task }) else {
      throw FileFailure(500, "task not found")
    }
    guard run.phase == .running else { throw FileFailure(404, "task \"\(request.task)\" is not running.") }
    return ExecRequest(
      task: TaskID(allocation: machine.id, task: request.task), command: command,
      hasTerminal: request.hasTerminal)
  }

  private func check(_ request: AllocationRequest, _ machine: AllocationMachine) throws(FileFailure) {
    if request.task.isEmpty { throw FileFailure(400, "must provide task name") }
    guard ["stdout", "stderr"].contains(request.logType) else {
      throw FileFailure(400, "must provide log type (stdout/stderr)")
    }
    guard let run = machine.tasks.first(where: { $0.task.name == request.task }) else {
      throw FileFailure(400, "unknown task name \"\(request.task)\"")
    }
    if run.state.startedAt.isZero {
      throw FileFailure(404, "task \"\(request.task)\" not started yet. No logs available")
    }
  }
}
