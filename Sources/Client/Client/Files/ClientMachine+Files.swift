import Base
import RPC
import Wire
import Workload

/// Server requests for local allocations: files, logs, usage, restarts and signals.
extension ClientMachine {
  // MARK: Requests

  mutating func answerAllocationRequest(
    _ id: RequestID, _ method: RPCMethod, _ body: RawSpan, at now: Instant, effects: inout Effects
  ) {
    let request: AllocationRequest
    do throws(WireError) {
      var reader = MessagePackReader(body)
      request = try AllocationRequest(&reader)
    } catch {
      return rpc.fail(id, error: "msgpack decode error: \(error)", at: now, effects: &effects)
    }
    do throws(FileFailure) {
      guard let allocation = AllocationID(request.allocation), let machine = allocationTable.machines[allocation] else {
        throw .unknown(request.allocation)
      }
      let query = FileQueryID(request: id)
      switch method {
      case .fileSystemList: emit(.files(.ask(query, .list(allocation, path: request.path))))
      case .fileSystemStat: emit(.files(.ask(query, .stat(allocation, path: request.path))))
      case .allocationsChecks:
        let time = moment(at: now).wall
        rpc.respond(to: id, at: now, effects: &effects) { machine.packChecks(at: time, into: &$0) }
      case .allocationsStats:
        let tasks = machine.tasks.filter { request.task.isEmpty || $0.task.name == request.task }
        emit(.files(.ask(query, .usage(allocation, tasks: tasks.map(\.task.name)))))
      case .allocationsCollect:
        guard allocationTable.garbage.contains(where: { $0.id == allocation }) else {
          throw FileFailure(500, "No such allocation on client, or allocation not eligible for GC")
        }
        emit(allocationTable.collect(allocation))
        confirm(id, at: now, effects: &effects)
      case .allocationsRestart: try restart(machine, request, for: id, at: now, effects: &effects)
      case .allocationsSignal:
        try request.checkSignal()
        try signal(machine, request.task, request.signal, at: now, effects: &effects)
        confirm(id, at: now, effects: &effects)
      default: rpc.reject(id, at: now, effects: &effects)
      }
    } catch {
      rpc.fail(id, error: RPCErrorText.coded(error.status, error.text), at: now, effects: &effects)
    }
  }

  mutating func confirm(_ id: RequestID, at now: Instant, effects: inout Effects) {
    rpc.respond(to: id, at: now, effects: &effects) {
      $0.packMapHeader(1)
      $0.pack("Index" as StaticString)
      $0.pack(unsigned: 0)
    }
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
    _ handle: StreamHandle, _ method: RPCMethod, _ request: AllocationRequest
  ) throws(FileFailure) {
    if request.allocation.isEmpty { throw FileFailure(400, "must provide a valid alloc id") }
    // For a log, Nomad takes an offset of 0 from the end to mean all of it, and `alloc logs -f` relies on that.
    let isFromEnd = request.origin == "end" && (method != .fileSystemLogs || request.offset > 0)
    if method == .fileSystemLogs, let id = AllocationID(request.allocation), allocationTable.collected[id] != nil {
      var wanted = FileRequest(
        id, .log(task: request.task, stream: request.logType), offset: max(0, request.offset),
        isFromEnd: isFromEnd)
      (wanted.isPlain, wanted.isCollected) = (request.isPlain, true)
      return emit(.files(.open(FileReaderID(handle: handle), wanted)))
    }
    guard let id = AllocationID(request.allocation), let machine = allocationTable.machines[id] else {
      throw .unknown(request.allocation)
    }
    if method == .allocationsExec {
      return emit(.files(.execute(FileReaderID(handle: handle), try execution(request, machine))))
    }
    if request.path == diskSnapshotPath {
      return emit(.files(.snapshot(FileReaderID(handle: handle), id, tasks: machine.tasks.map(\.task.name))))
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
    emit(.files(.open(FileReaderID(handle: handle), wanted)))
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

  /// Sends a chunk to a reader. If it returns false, wait for `.resume` before sending the next.
  public mutating func sendFile(
    _ id: FileReaderID, _ payload: [UInt8], at now: Instant, effects: inout Effects
  ) -> Bool {
    rpc.sendStream(id.handle, at: now, effects: &effects) { StreamPiece(payload: payload).encode(into: &$0) }
    takeRPCEvents(at: now, effects: &effects)
    return rpc.streamBacklog(id.handle) == 0
  }

  /// Nothing more follows; `.close` may still come.
  public mutating func endFile(
    _ id: FileReaderID, _ failure: FileFailure?, at now: Instant, effects: inout Effects
  ) {
    if let failure {
      rpc.sendStream(id.handle, at: now, effects: &effects) {
        StreamPiece(error: .init(text: failure.text, code: Int64(failure.status))).encode(into: &$0)
      }
    }
    rpc.finishStream(id.handle, at: now, effects: &effects)
    takeRPCEvents(at: now, effects: &effects)
  }
}
