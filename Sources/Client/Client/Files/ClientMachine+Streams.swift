import Base
import RPC
import Wire

/// Streaming RPCs of a client agent: those that it opens for its HTTP API, and those that servers open.
extension ClientMachine {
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
    core.advance(to: now)
    streams.open(id, method, input: request + input, &core, &effects)
    return id
  }

  private var streamRefusal: String? { configuration.rpc.streams.refusal(open: streams.count + readers.list.count) }

  /// Closes a stream whose caller is gone; no event follows.
  public mutating func closeStream(_ id: ForwardID, at now: Instant, effects: inout Effects) {
    core.advance(to: now)
    if streams.contains(id) { streams.close(id, &core, &effects) } else { forget(FileReaderID(.own(id))) }
  }

  /// Sends more input over an open stream.
  public mutating func sendStream(_ id: ForwardID, _ bytes: [UInt8], at now: Instant, effects: inout Effects) {
    core.advance(to: now)
    if streams.contains(id) {
      streams.send(id, bytes, &core, &effects)
    } else {
      receive(bytes.bytes, from: FileReaderID(.own(id)), &effects)
    }
    takeRPCEvents(at: now, effects: &effects)
  }

  /// Pauses or resumes the sender of a stream. Data in flight still arrives.
  public mutating func pauseStream(_ id: ForwardID, _ isPaused: Bool, at now: Instant, effects: inout Effects) {
    guard streams.contains(id) else { return pause(FileReaderID(.own(id)), isPaused) }
    core.advance(to: now)
    streams.pause(id, isPaused, &core, &effects)
    takeRPCEvents(at: now, effects: &effects)
  }

  // MARK: Events of the RPC machine

  mutating func handleStream(
    _ event: RPCEvent, _ batch: borrowing RPCEventBatch, at now: Instant, effects: inout Effects
  ) {
    if streams.handle(event, batch, &core, &effects) { return }
    switch event {
    case .streamingRequest(let handle, _, let method, let name):
      accept(handle, method, batch.bytes(name).text(), at: now, effects: &effects)
    case .streamBytes(let handle, let range):
      core.rpc.creditStream(handle, range.count, at: now, effects: &effects)
      receive(batch.bytes(range), from: FileReaderID(.server(handle)), &effects)
    case .streamFinished(let handle): core.rpc.finishStream(handle, at: now, effects: &effects)
    case .streamDrained(let handle): pause(FileReaderID(.server(handle)), false)
    case .streamEnded(let handle): forget(FileReaderID(.server(handle)))
    case .streamingAnswer, .request, .requestAbandoned, .response, .sessionStarted, .sessionEnded, .raftConnection,
      .joinConnection:
      break
    }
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
