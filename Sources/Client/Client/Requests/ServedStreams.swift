import ACL
import Audit
import Base
import RPC
import Wire
import Workload

/// The streams that a client serves: its own log, and the files, logs and `alloc exec` sessions of its allocations.
struct ServedStreams: Sendable {
  private struct Reader {
    enum Stage {
      /// The request is incomplete. -> checking, ended
      case reading
      /// The request's token is being resolved. -> serving, ended
      case checking
      /// -> ended
      case serving
      /// Waits for the server to end its side.
      case ended
    }

    let id: FileReaderID
    let method: RPCMethod
    /// The connection of the server that opened the stream; nil for this agent's own HTTP API.
    let session: SessionID?
    var stage = Stage.reading
    var request = AllocationRequest()
    /// Received bytes that are not consumed yet: first the request, then a program's input.
    var bytes: [UInt8] = []
    /// Backpressure from this agent's own HTTP API. A server's stream uses its flow-control window instead.
    var isPaused = false
    /// The number of input bytes that the program has been given and has not read.
    var unread = 0
    /// Received bytes that have not been returned to the server's flow-control window yet.
    var uncreditedBytes = 0
    /// When the task whose log is followed was first seen to be dead.
    var taskEndedAt: Instant?

    var endsWithTask: Bool { method == .fileSystemLogs && request.follows && request.endsWithTask }
    var runsCopy: Bool { method == .allocationsExec && BuiltInAction(name: request.action)?.isCopy == true }

    /// The input that counts for backpressure. An incomplete message does not, because only more input completes it.
    var waitingInput: Int { stage == .checking ? bytes.count : stage == .serving ? unread : 0 }
  }

  private var readers: [Reader] = []
  /// When the tokens of the open streams are validated again, and the tasks of followed logs and copies are looked at.
  private(set) var checkAt: Instant?

  private static let checkInterval = Interval.seconds(1)
  private static let requestBytesMax = 64 << 10
  private static let backlogMax = 256 << 10

  var count: Int { readers.count }

  private func position(of id: FileReaderID) -> Int? { readers.firstIndex { $0.id == id } }

  // MARK: From the reader

  /// Adds a stream. The request follows through `receive`.
  mutating func open(_ id: FileReaderID, _ method: RPCMethod, from session: SessionID? = nil) {
    readers.append(Reader(id: id, method: method, session: session))
  }

  mutating func receive(
    _ bytes: RawSpan, from id: FileReaderID, _ access: inout AccessCheck, _ core: inout ClientCore,
    _ effects: inout Effects
  ) {
    guard let position = position(of: id), case let stage = readers[position].stage,
      stage == .reading || (stage != .ended && readers[position].method == .allocationsExec)
    else { return }
    readers[position].bytes.append(contentsOf: bytes)
    guard stage == .reading else { return takeInput(position, &core, &effects) }
    let received = readers[position].bytes
    var reader = MessagePackReader(received.bytes)
    do throws(WireError) { readers[position].request = try AllocationRequest(&reader) } catch {
      if error == .truncated, received.count <= Self.requestBytesMax { return }
      return end(id, FileFailure(400, "msgpack decode error: \(error)"), &core, &effects)
    }
    readers[position].bytes = Array(received[reader.offset...])
    readers[position].stage = .checking
    if let session = readers[position].session {
      core.beginAudit(.stream(id), readers[position].method, received.bytes, from: session)
    }
    check(id, &access, &core, &effects)
  }

  mutating func pause(_ id: FileReaderID, _ isPaused: Bool, _ core: inout ClientCore) {
    guard let position = position(of: id) else { return }
    readers[position].isPaused = isPaused
    guard !isPaused, readers[position].stage == .serving, readers[position].method != .agentMonitor else { return }
    core.emit(.files(.resume(id)))
  }

  /// Removes a stream whose reader has disconnected.
  mutating func forget(_ id: FileReaderID, _ core: inout ClientCore) {
    guard let position = position(of: id) else { return }
    stopServing(position, &core)
    readers.remove(at: position)
    core.changeAudits { $0.end(.stream(id)) { _ in } }
  }

  /// Handles an event about a stream that a server has opened.
  mutating func handle(
    _ event: RPCEvent, _ batch: borrowing RPCEventBatch, _ access: inout AccessCheck, _ core: inout ClientCore,
    _ effects: inout Effects
  ) {
    switch event {
    case .streamBytes(let handle, let range):
      let id = FileReaderID(.server(handle))
      if let position = position(of: id) { readers[position].uncreditedBytes += range.count }
      receive(batch.bytes(range), from: id, &access, &core, &effects)
      recordRead(0, by: id, &core, &effects)
    case .streamFinished(let handle): core.rpc.finishStream(handle, at: core.now, effects: &effects)
    case .streamDrained(let handle): pause(FileReaderID(.server(handle)), false, &core)
    case .streamEnded(let handle): forget(FileReaderID(.server(handle)), &core)
    default: break
    }
  }

  func unsentInput(of id: FileReaderID) -> Int { position(of: id).map { readers[$0].waitingInput } ?? 0 }

  /// Records that an exec command has read `count` bytes, and reopens the server's flow-control window if little input
  /// is waiting. Callers pass 0 to do only the latter.
  mutating func recordRead(_ count: Int, by id: FileReaderID, _ core: inout ClientCore, _ effects: inout Effects) {
    guard let position = position(of: id) else { return }
    readers[position].unread = max(0, readers[position].unread - count)
    guard case .server(let handle) = id.requester, case let reader = readers[position], reader.uncreditedBytes > 0,
      reader.waitingInput < Self.backlogMax
    else { return }
    readers[position].uncreditedBytes = 0
    core.rpc.creditStream(handle, reader.uncreditedBytes, at: core.now, effects: &effects)
  }

  /// Passes the complete messages of an exec session on to its program.
  private mutating func takeInput(_ position: Int, _ core: inout ClientCore, _ effects: inout Effects) {
    let id = readers[position].id
    let bytes = readers[position].bytes
    var offset = 0
    while offset < bytes.count, readers[position].stage == .serving, readers[position].method == .allocationsExec {
      var reader = MessagePackReader(bytes.bytes, at: offset)
      do throws(WireError) {
        try reader.requireCompleteChunk()
        let input = try ExecInput(&reader)
        readers[position].unread += input.data.count
        core.emit(.files(.input(id, input)))
      } catch {
        if error == .truncated { break }
        return interrupt(id, 400, "msgpack decode error: \(error)", &core, &effects)
      }
      offset = reader.offset
    }
    guard bytes.count - offset <= ExecInput.byteCountMax else {
      return interrupt(id, 400, "too much input for a program that cannot take it yet", &core, &effects)
    }
    readers[position].bytes.removeFirst(offset)
  }

  // MARK: Tokens

  /// Starts serving a reader that is authorized, and ends the stream of a reader that is not, or is no longer.
  private mutating func check(
    _ id: FileReaderID, _ access: inout AccessCheck, _ core: inout ClientCore, _ effects: inout Effects
  ) {
    guard let position = position(of: id), case let reader = readers[position],
      reader.stage == .checking || reader.stage == .serving
    else { return }
    if core.configuration.acl.isEnabled || !core.audits.isEmpty || reader.endsWithTask || reader.runsCopy,
      checkAt == nil
    {
      checkAt = core.now + Self.checkInterval
    }
    switch access.check(reader.method, reader.request, &core, &effects) {
    case .refused(let denial): interrupt(id, 403, denial.text, &core, &effects)
    case .allowed where reader.stage == .checking:
      do throws(FileFailure) { core.emit(try reader.request.opening(reader.method, for: id, core)) } catch {
        return end(id, error, &core, &effects)
      }
      readers[position].stage = .serving
      takeInput(position, &core, &effects)
      recordRead(0, by: id, &core, &effects)
    case .allowed where reader.endsWithTask: endWithTask(position, &core)
    case _ where reader.runsCopy && reader.stage == .serving:
      let machine = AllocationID(reader.request.allocation).flatMap { core.allocations.machines[$0] }
      guard let reason = TaskCopy.obstacle(in: machine, on: core.allocations.host) else { return }
      interrupt(id, 500, "the copy was ended, because \(reason)", &core, &effects)
    case .allowed, .pending: break
    }
  }

  /// The last output may reach the log after the exit has been reported, so the stream stays for another interval.
  private mutating func endWithTask(_ position: Int, _ core: inout ClientCore) {
    let reader = readers[position]
    let machine = AllocationID(reader.request.allocation).flatMap { core.allocations.machines[$0] }
    let isDead = machine?.tasks.first { $0.task.name == reader.request.task }?.isDead ?? true
    readers[position].taskEndedAt = isDead ? reader.taskEndedAt ?? core.now : nil
    guard let endedAt = readers[position].taskEndedAt, core.now >= endedAt + Self.checkInterval else { return }
    core.emit(.files(.stopFollowing(reader.id)))
  }

  mutating func checkAll(_ access: inout AccessCheck, _ core: inout ClientCore, _ effects: inout Effects) {
    checkAt = nil
    let now = core.now
    core.changeAudits { $0.expire(at: now) }
    for id in readers.map(\.id) { check(id, &access, &core, &effects) }
  }

  /// Continues or ends the streams whose token lookup has finished.
  mutating func handleTokenResolved(
    _ token: String, error: String?, _ access: inout AccessCheck, _ core: inout ClientCore, _ effects: inout Effects
  ) {
    for reader in readers where reader.stage != .reading && reader.request.token == token {
      if let error, !reader.request.wantsDisk(reader.method) {
        interrupt(reader.id, Denial.isDenial(error) ? 403 : 500, error, &core, &effects)
      } else {
        check(reader.id, &access, &core, &effects)
      }
    }
  }

  // MARK: To the reader

  /// False if the next chunk must wait for `.resume`. Lines of the agent's log cannot wait, and are dropped instead.
  mutating func send(_ payload: [UInt8], to id: FileReaderID, _ core: inout ClientCore, _ effects: inout Effects)
    -> Bool
  {
    guard let position = position(of: id), case let reader = readers[position], reader.stage == .serving,
      reader.method != .agentMonitor || backlog(of: reader, core) < Self.backlogMax
    else { return false }
    if reader.request.wantsDisk(reader.method) {
      core.allocations.recordDiskSent(of: reader.request.allocation, isComplete: false, at: core.now)
    }
    send(StreamChunk(payload: payload), to: id, &core, &effects)
    return backlog(of: reader, core) == 0
  }

  private func backlog(of reader: Reader, _ core: ClientCore) -> Int {
    if case .server(let handle) = reader.id.requester {
      core.rpc.streamBacklog(handle)
    } else {
      reader.isPaused ? .max : 0
    }
  }

  /// Ends a stream with an error, which says so if its command may already have run.
  private mutating func interrupt(
    _ id: FileReaderID, _ status: Int, _ text: String, _ core: inout ClientCore, _ effects: inout Effects
  ) {
    guard let position = position(of: id) else { return }
    let hasCommand = readers[position].method == .allocationsExec && readers[position].stage == .serving
    end(id, FileFailure(status, hasCommand ? AuditEntry.interruptionPrefix + text : text), &core, &effects)
  }

  mutating func end(_ id: FileReaderID, _ failure: FileFailure?, _ core: inout ClientCore, _ effects: inout Effects) {
    guard let position = position(of: id), readers[position].stage != .ended else { return }
    if failure == nil, case let reader = readers[position], reader.request.wantsDisk(reader.method) {
      core.allocations.recordDiskSent(of: reader.request.allocation, isComplete: true, at: core.now)
    }
    stopServing(position, &core)
    if let failure {
      send(StreamChunk(error: .init(text: failure.text, code: Int64(failure.status))), to: id, &core, &effects)
    }
    recordRead(0, by: id, &core, &effects)
    switch id.requester {
    case .server(let handle): core.rpc.finishStream(handle, at: core.now, effects: &effects)
    case .own(let stream):
      readers.remove(at: position)
      core.emit(.streamEnded(stream, nil))
    }
  }

  mutating func stop(_ core: inout ClientCore, _ effects: inout Effects) {
    for case .server(let handle) in readers.map(\.id.requester) {
      core.rpc.resetStream(handle, at: core.now, effects: &effects)
    }
    self = ServedStreams()
  }

  private mutating func stopServing(_ position: Int, _ core: inout ClientCore) {
    let reader = readers[position]
    readers[position].stage = .ended
    guard reader.stage == .serving else { return }
    core.emit(reader.method == .agentMonitor ? .monitorEnded(reader.id) : .files(.close(reader.id)))
  }

  private func send(_ piece: StreamChunk, to id: FileReaderID, _ core: inout ClientCore, _ effects: inout Effects) {
    if core.audits.contains(.stream(id)) { core.changeAudits { $0.observe(piece.packed, of: .stream(id)) } }
    switch id.requester {
    case .server(let handle): core.rpc.sendStream(handle, at: core.now, effects: &effects) { piece.pack(into: &$0) }
    case .own(let stream): core.emit(.streamBytes(stream, piece.packed))
    }
  }
}

extension RPCMethod {
  var isStreamOfClient: Bool { [.agentMonitor, .fileSystemLogs, .fileSystemStream, .allocationsExec].contains(self) }
}

extension ClientCore {
  /// Whether a streaming RPC is about this node or one of its allocations.
  func servesStream(_ method: RPCMethod, request: [UInt8]) -> Bool {
    guard method.isStreamOfClient, let request = try? AllocationRequest(decoding: request.bytes) else { return false }
    if method == .agentMonitor { return request.node == persisted.nodeID }
    return AllocationID(request.allocation).flatMap(allocations.namespace) != nil
  }
}
