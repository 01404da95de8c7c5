import ACL
import Base
import RPC
import Wire
import Workload

/// The streams that a client serves: its log, and the files, logs and programs of its allocations.
struct Readers: Sendable {
  struct Reader {
    enum Stage {
      /// The request is incomplete. -> checking, ended
      case reading
      /// Its token is not known yet. -> serving, ended
      case checking
      /// -> ended
      case serving
      /// Waits for the server to end its side.
      case ended
    }

    let id: FileReaderID
    let method: RPCMethod
    var stage = Stage.reading
    var request: AllocationRequest?
    /// Arrived and not used: the request, then a program's input.
    var bytes: [UInt8] = []
    /// Of this agent's own HTTP API. A server's stream has its window instead.
    var isPaused = false
  }

  var list: [Reader] = []
  /// When to see whether their tokens still hold.
  var checkAt: Instant?

  static let checkInterval = Interval.seconds(1)

  func position(of id: FileReaderID) -> Int? { list.firstIndex { $0.id == id } }
}

extension ClientMachine {
  private static let maximumRequestBytes = 64 << 10
  private static let maximumBacklog = 256 << 10

  /// Whether a streaming RPC is about this node or one of its allocations, so that `openStream` needs no server.
  public func serves(_ method: RPCMethod, request: [UInt8]) -> Bool {
    guard method.isStreamOfClient, let request = try? AllocationRequest(decoding: request.bytes) else { return false }
    if method == .agentMonitor { return request.node == persisted.nodeID }
    return AllocationID(request.allocation).flatMap(core.allocations.namespace) != nil
  }

  /// Sends a piece of a file or of a program's output. If it returns false, wait for `.resume` before the next.
  public mutating func sendFile(
    _ id: FileReaderID, _ payload: [UInt8], at now: Instant, effects: inout Effects
  ) -> Bool {
    core.advance(to: now)
    guard let position = readers.position(of: id), readers.list[position].stage == .serving else { return false }
    let isPaused = readers.list[position].isPaused
    send(StreamPiece(payload: payload), to: id, &effects)
    takeRPCEvents(at: now, effects: &effects)
    guard case .server(let handle) = id.asker else { return !isPaused }
    return core.rpc.streamBacklog(handle) == 0
  }

  /// Sends a piece of the log, or drops it if the reader is too slow.
  public mutating func monitored(_ id: FileReaderID, _ payload: [UInt8], at now: Instant, effects: inout Effects) {
    if case .server(let handle) = id.asker, core.rpc.streamBacklog(handle) >= Self.maximumBacklog { return }
    if readers.position(of: id).map({ readers.list[$0].isPaused }) == false {
      _ = sendFile(id, payload, at: now, effects: &effects)
    }
  }

  /// Nothing more follows; `.close` may still come.
  public mutating func endFile(_ id: FileReaderID, _ failure: FileFailure?, at now: Instant, effects: inout Effects) {
    core.advance(to: now)
    end(id, failure, &effects)
    takeRPCEvents(at: now, effects: &effects)
  }

  // MARK: From the reader

  mutating func receive(_ bytes: RawSpan, from id: FileReaderID, _ effects: inout Effects) {
    guard let position = readers.position(of: id) else { return }
    let (stage, method) = (readers.list[position].stage, readers.list[position].method)
    guard stage == .reading || (stage != .ended && method == .allocationsExec) else { return }
    readers.list[position].bytes.append(contentsOf: bytes)
    guard stage == .reading else { return takeInput(position, &effects) }
    let received = readers.list[position].bytes
    var reader = MessagePackReader(received.bytes)
    do throws(WireError) { readers.list[position].request = try AllocationRequest(&reader) } catch {
      if error == .truncated, received.count <= Self.maximumRequestBytes { return }
      return end(id, FileFailure(400, "msgpack decode error: \(error)"), &effects)
    }
    readers.list[position].bytes = Array(received[reader.offset...])
    readers.list[position].stage = .checking
    check(id, &effects)
  }

  mutating func pause(_ id: FileReaderID, _ isPaused: Bool) {
    guard let position = readers.position(of: id) else { return }
    readers.list[position].isPaused = isPaused
    guard !isPaused, readers.list[position].stage == .serving, readers.list[position].method != .agentMonitor else {
      return
    }
    core.emit(.files(.resume(id)))
  }

  /// The reader has gone.
  mutating func forget(_ id: FileReaderID) {
    guard let position = readers.position(of: id) else { return }
    stopServing(position)
    readers.list.remove(at: position)
  }

  // MARK: Tokens

  /// Begins to serve a reader that may have what it asks for, and ends one that may not, or no longer.
  mutating func check(_ id: FileReaderID, _ effects: inout Effects) {
    guard let position = readers.position(of: id), case let reader = readers.list[position],
      reader.stage != .ended, let request = reader.request
    else { return }
    if configuration.acl.isEnabled, readers.checkAt == nil { readers.checkAt = core.now + Readers.checkInterval }
    switch check(reader.method, request, &effects) {
    case .refused: end(id, FileFailure(403, Permission.denied), &effects)
    case .allowed where reader.stage == .checking:
      do throws(FileFailure) { try open(id, reader.method, request) } catch { return end(id, error, &effects) }
      readers.list[position].stage = .serving
      takeInput(position, &effects)
    case .allowed, .pending: break
    }
  }

  mutating func checkReaders(_ effects: inout Effects) {
    readers.checkAt = nil
    for id in readers.list.map(\.id) { check(id, &effects) }
  }

  // MARK: Helpers

  private mutating func open(_ id: FileReaderID, _ method: RPCMethod, _ request: AllocationRequest) throws(FileFailure)
  {
    guard method == .agentMonitor else { return try openFile(id, method, request) }
    guard let level = LogLevel(requested: request.logLevel) else { throw FileFailure(400, "Unknown log level") }
    core.emit(.monitorStarted(id, level: level, json: request.isJSON, plain: request.isPlain))
  }

  /// Passes the complete messages of an exec session on to its program.
  private mutating func takeInput(_ position: Int, _ effects: inout Effects) {
    let (id, bytes) = (readers.list[position].id, readers.list[position].bytes)
    var offset = 0
    while offset < bytes.count, readers.list[position].stage == .serving,
      readers.list[position].method == .allocationsExec
    {
      var reader = MessagePackReader(bytes.bytes, at: offset)
      do throws(WireError) { core.emit(.files(.input(id, try ExecInput(&reader)))) } catch {
        if error == .truncated { break }
        return end(id, FileFailure(400, "msgpack decode error: \(error)"), &effects)
      }
      offset = reader.offset
    }
    guard bytes.count - offset <= ExecInput.maximumBytes else {
      return end(id, FileFailure(400, "too much input for a program that cannot take it yet"), &effects)
    }
    readers.list[position].bytes.removeFirst(offset)
  }

  mutating func end(_ id: FileReaderID, _ failure: FileFailure?, _ effects: inout Effects) {
    guard let position = readers.position(of: id), readers.list[position].stage != .ended else { return }
    stopServing(position)
    if let failure {
      send(StreamPiece(error: .init(text: failure.text, code: Int64(failure.status))), to: id, &effects)
    }
    switch id.asker {
    case .server(let handle): core.rpc.finishStream(handle, at: core.now, effects: &effects)
    case .own(let stream):
      readers.list.remove(at: position)
      core.emit(.streamEnded(stream, nil))
    }
  }

  private mutating func stopServing(_ position: Int) {
    let reader = readers.list[position]
    readers.list[position].stage = .ended
    guard reader.stage == .serving else { return }
    core.emit(reader.method == .agentMonitor ? .monitorEnded(reader.id) : .files(.close(reader.id)))
  }

  private mutating func send(_ piece: StreamPiece, to id: FileReaderID, _ effects: inout Effects) {
    switch id.asker {
    case .server(let handle): core.rpc.sendStream(handle, at: core.now, effects: &effects) { piece.pack(into: &$0) }
    case .own(let stream):
      var bytes: [UInt8] = []
      piece.pack(into: &bytes)
      core.emit(.streamBytes(stream, bytes))
    }
  }
}

extension RPCMethod {
  var isStreamOfClient: Bool { [.agentMonitor, .fileSystemLogs, .fileSystemStream, .allocationsExec].contains(self) }
}
