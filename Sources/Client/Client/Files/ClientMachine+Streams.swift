import Base
import RPC
import Wire

/// A streaming RPC that the client makes for its HTTP interface.
struct ClientStream: Sendable {
  let id: ForwardID
  let method: RPCMethod
  let request: [UInt8]
  /// Sent after the request, from `inputOffset` on.
  var input: [UInt8]
  var inputOffset = 0
  /// Servers not asked yet.
  var queue: [SocketAddress]
  var handle: StreamHandle?
  var isOpen = false
  /// Bytes delivered to a paused caller, for which the sender has not been granted window yet.
  var owed = 0
  var isPaused = false
}

/// Streaming RPCs of a client agent: those that it opens for its HTTP API, and those that servers open.
extension ClientMachine {
  private static let maximumBacklog = 256 << 10
  private static let pieceBytes = 64 << 10

  /// Opens a streaming RPC here, if this client `serves` it, or else at the first reachable server. `.streamBytes`
  /// events and one `.streamEnded` follow.
  public mutating func openStream(
    _ method: RPCMethod, request: [UInt8], input: [UInt8] = [], at now: Instant, effects: inout Effects
  ) -> ForwardID {
    let id = core.makeForwardID()
    let isOwn = serves(method, request: request)
    if let refusal = core.isStopped || (core.servers.isEmpty && !isOwn)
      ? "no servers" : streamRefusal.map({ RPCErrorText.coded(429, $0) })
    {
      core.emit(.streamEnded(id, refusal))
      return id
    }
    guard !isOwn else {
      readers.list.append(Readers.Reader(id: FileReaderID(.own(id)), method: method))
      sendStream(id, request + input, at: now, effects: &effects)
      return id
    }
    streams.append(ClientStream(id: id, method: method, request: request, input: input, queue: core.servers.addresses))
    openNext(streams.count - 1, at: now, effects: &effects)
    return id
  }

  private var streamRefusal: String? { configuration.rpc.streams.refusal(open: streams.count + readers.list.count) }

  /// Closes a stream whose caller is gone; no event follows.
  public mutating func closeStream(_ id: ForwardID, at now: Instant, effects: inout Effects) {
    guard let position = streams.firstIndex(where: { $0.id == id }) else { return forget(FileReaderID(.own(id))) }
    let stream = streams.remove(at: position)
    if let handle = stream.handle { core.rpc.resetStream(handle, at: now, effects: &effects) }
  }

  /// Sends more input over an open stream.
  public mutating func sendStream(_ id: ForwardID, _ bytes: [UInt8], at now: Instant, effects: inout Effects) {
    guard let position = streams.firstIndex(where: { $0.id == id }) else {
      core.advance(to: now)
      receive(bytes.bytes, from: FileReaderID(.own(id)), &effects)
      return takeRPCEvents(at: now, effects: &effects)
    }
    streams[position].input.removeFirst(streams[position].inputOffset)
    streams[position].inputOffset = 0
    streams[position].input += bytes
    if streams[position].isOpen { pump(position, at: now, effects: &effects) }
    takeRPCEvents(at: now, effects: &effects)
  }

  /// Pauses or resumes the sender of a stream. Data in flight still arrives.
  public mutating func pauseStream(_ id: ForwardID, _ isPaused: Bool, at now: Instant, effects: inout Effects) {
    guard let position = streams.firstIndex(where: { $0.id == id }) else {
      return pause(FileReaderID(.own(id)), isPaused)
    }
    streams[position].isPaused = isPaused
    guard !isPaused, let handle = streams[position].handle, streams[position].owed > 0 else { return }
    core.rpc.creditStream(handle, streams[position].owed, at: now, effects: &effects)
    streams[position].owed = 0
    takeRPCEvents(at: now, effects: &effects)
  }

  private mutating func openNext(_ position: Int, at now: Instant, effects: inout Effects) {
    streams[position].handle = nil
    while !streams[position].queue.isEmpty {
      let address = streams[position].queue.removeFirst()
      let name = streams[position].method.name
      if let handle = core.rpc.openStream(named: name, to: address, at: now, effects: &effects) {
        streams[position].handle = handle
        return
      }
    }
    end(position, "rpc error: failed to get conn: no server can be reached", at: now, effects: &effects)
  }

  private mutating func end(_ position: Int, _ text: String?, at now: Instant, effects: inout Effects) {
    let stream = streams.remove(at: position)
    if let handle = stream.handle { core.rpc.resetStream(handle, at: now, effects: &effects) }
    core.emit(.streamEnded(stream.id, text))
  }

  // MARK: Events of the RPC machine

  mutating func handleStream(
    _ event: RPCEvent, _ batch: borrowing RPCEventBatch, at now: Instant, effects: inout Effects
  ) {
    switch event {
    case .streamingRequest(let handle, _, let method, let name):
      accept(handle, method, batch.bytes(name).text(), at: now, effects: &effects)
    case .streamingAnswer(let handle, let error):
      guard let position = position(of: handle) else { return }
      let text = batch.bytes(error).text()
      guard text.isEmpty else { return end(position, "rpc error: " + text, at: now, effects: &effects) }
      streams[position].isOpen = true
      let request = streams[position].request
      core.rpc.sendStream(handle, at: now, effects: &effects) { $0.append(contentsOf: request) }
      pump(position, at: now, effects: &effects)
    case .streamBytes(let handle, let range):
      if let position = position(of: handle), streams[position].isPaused {
        streams[position].owed += range.count
      } else {
        core.rpc.creditStream(handle, range.count, at: now, effects: &effects)
      }
      if let position = position(of: handle) {
        core.emit(.streamBytes(streams[position].id, batch.bytes(range).copy()))
      } else {
        receive(batch.bytes(range), from: FileReaderID(.server(handle)), &effects)
      }
    case .streamFinished(let handle):
      if let position = position(of: handle) {
        end(position, nil, at: now, effects: &effects)
      } else {
        core.rpc.finishStream(handle, at: now, effects: &effects)
      }
    case .streamDrained(let handle):
      if let position = position(of: handle) {
        pump(position, at: now, effects: &effects)
      } else {
        pause(FileReaderID(.server(handle)), false)
      }
    case .streamEnded(let handle): streamEnded(handle, at: now, effects: &effects)
    case .request, .requestAbandoned, .response, .sessionStarted, .sessionEnded, .raftConnection, .joinConnection:
      break
    }
  }

  private func position(of handle: StreamHandle) -> Int? { streams.firstIndex { $0.handle == handle } }

  private mutating func pump(_ position: Int, at now: Instant, effects: inout Effects) {
    guard let handle = streams[position].handle else { return }
    while streams[position].inputOffset < streams[position].input.count,
      core.rpc.streamBacklog(handle) < Self.maximumBacklog
    {
      let start = streams[position].inputOffset
      let end = min(start + Self.pieceBytes, streams[position].input.count)
      let piece = Array(streams[position].input[start..<end])
      streams[position].inputOffset = end
      core.rpc.sendStream(handle, at: now, effects: &effects) { $0.append(contentsOf: piece) }
    }
  }

  private mutating func streamEnded(_ handle: StreamHandle, at now: Instant, effects: inout Effects) {
    if let position = position(of: handle) {
      streams[position].handle = nil
      // Nothing was sent yet, so try the next server.
      guard streams[position].isOpen else { return openNext(position, at: now, effects: &effects) }
      return end(position, nil, at: now, effects: &effects)
    }
    forget(FileReaderID(.server(handle)))
  }

  private mutating func accept(
    _ handle: StreamHandle, _ method: RPCMethod, _ name: String, at now: Instant, effects: inout Effects
  ) {
    if let refusal = method.isStreamOfClient && !core.isStopped ? streamRefusal : "Unknown rpc method: \"\(name)\"" {
      return core.rpc.rejectStream(handle, error: refusal, at: now, effects: &effects)
    }
    readers.list.append(Readers.Reader(id: FileReaderID(.server(handle)), method: method))
    core.rpc.acceptStream(handle, at: now, effects: &effects)
  }
}
