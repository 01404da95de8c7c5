import Base
import Wire

/// Streaming RPCs. The header exchange happens here; the bytes after it go to the owner, the server or client that
/// drives this machine. A `slot` is an index into `connections`, and a `stream` one into `streams`.
extension RPCMachine {
  /// Opens a streaming RPC at an address over the pooled session, dialing if there is none. Answered like
  /// `openStream(named:overSession:)`.
  public mutating func openStream(
    named name: String, to address: SocketAddress, at now: Instant, effects: inout Effects
  ) -> StreamHandle? {
    var slot = pool[address] ?? -1
    if slot >= 0, connections[slot].stage == .multiplexed {
      guard connections[slot].session.isDraining else {
        return openStream(named: name, overSession: sessionID(slot), at: now, effects: &effects)
      }
      // The session accepts no more streams, so a new connection takes its place in the pool.
      retire(slot)
      slot = -1
    }
    if slot < 0 {
      guard connections.count < configuration.connectionsMax else { return nil }
      slot = dial(address, at: now, effects: &effects)
    }
    return queueStream(named: name, on: slot)
  }

  private mutating func queueStream(named name: String, on slot: Int) -> StreamHandle {
    let stream = streams.insert(RPCStream(.streamOpening, connection: slot, id: 0))
    streams[stream].methodName = Array(name.utf8)
    connections[slot].waitingStreams.append(Int32(stream))
    return StreamHandle(slot: streams.name(stream))
  }

  /// Starts the streaming RPCs that waited for the dial, or for the peer to acknowledge earlier ones.
  mutating func startWaitingStreams(_ slot: Int, at now: Instant, effects: inout Effects) {
    while let stream = connections[slot].waitingStreams.first.map({ Int($0) }),
      connections[slot].stage == .multiplexed, connections[slot].session.canOpen || connections[slot].session.isDraining
    {
      connections[slot].waitingStreams.removeFirst()
      guard connections[slot].session.canOpen else {
        endStream(stream, failure: .noStream)
        continue
      }
      let name = String(decoding: streams[stream].methodName, as: UTF8.self).streamSafe
      streams[stream].methodName = []
      beginStream(stream, named: name, on: slot, at: now, effects: &effects)
    }
  }

  /// Opens a streaming RPC on a session. Answered by `.streamingAnswer`, or by `.streamEnded` if the stream ends first.
  /// Nothing follows an answer with an error text. Returns nil if the session has ended or accepts no more streams.
  public mutating func openStream(
    named name: String, overSession session: SessionID, at now: Instant, effects: inout Effects
  ) -> StreamHandle? {
    // Only a version 2 session can carry a streaming RPC, because its streams begin with a mode byte (`usesModeBytes`).
    guard let slot = connections.find(session.slot), connections[slot].stage == .multiplexed,
      connections[slot].usesModeBytes, !connections[slot].session.isDraining
    else { return nil }
    guard connections[slot].session.canOpen else { return queueStream(named: name, on: slot) }
    let stream = streams.insert(RPCStream(.streamOpening, connection: slot, id: 0))
    beginStream(stream, named: name, on: slot, at: now, effects: &effects)
    return StreamHandle(slot: streams.name(stream))
  }

  private mutating func beginStream(
    _ stream: Int, named name: String, on slot: Int, at now: Instant, effects: inout Effects
  ) {
    connections[slot].lastUsed = now
    measureRoundTrip(slot, at: now, effects: &effects)
    var id: UInt32 = 0
    send(slot, effects: &effects) { output, connection in
      id = connection.session.open(tag: stream, output: &output) ?? 0
      let start = connection.session.beginData(&output)
      output.append(FirstByte.streaming.rawValue)
      StreamingHeader.encode(method: name, into: &output)
      connection.session.endData(start, of: id, output: &output)
    }
    streams[stream].id = id
  }

  /// Accepts a streaming request; the peer's bytes follow as events.
  public mutating func acceptStream(_ handle: StreamHandle, at now: Instant, effects: inout Effects) {
    guard let stream = streams.find(handle.slot), streams[stream].phase == .streamPending else { return }
    streams[stream].phase = .streaming
    measureRoundTrip(Int(streams[stream].connection), at: now, effects: &effects)
    write(stream, effects: &effects) { StreamingHeader.encodeAnswer(error: "", into: &$0) }
    deliverBufferedBytes(stream, effects: &effects)
    flush(&effects)
  }

  /// Rejects a streaming request with an error text and ends it.
  public mutating func rejectStream(
    _ handle: StreamHandle, error: String, at now: Instant, effects: inout Effects
  ) {
    guard let stream = streams.find(handle.slot), streams[stream].phase == .streamPending else { return }
    write(stream, effects: &effects) { StreamingHeader.encodeAnswer(error: error, into: &$0) }
    streams[stream].phase = .finishing
    finishStreamOrClose(stream, at: now, effects: &effects)
    flush(&effects)
  }

  /// Sends bytes of an accepted streaming RPC. Bytes beyond the peer's window wait; see `streamBacklog`.
  public mutating func sendStream(
    _ handle: StreamHandle, at now: Instant, effects: inout Effects, body: (inout [UInt8]) -> Void
  ) {
    guard let stream = streams.find(handle.slot), streams[stream].phase == .streaming else { return }
    write(stream, effects: &effects, body)
    flush(&effects)
  }

  /// Bytes passed to `sendStream` that are waiting for the peer's window. When this grows, stop producing, and continue
  /// at `.streamDrained`.
  public func streamBacklog(_ handle: StreamHandle) -> Int {
    guard let stream = streams.find(handle.slot) else { return 0 }
    return connections[Int(streams[stream].connection)].session.pendingCount(of: streams[stream].id)
  }

  /// Reports that `count` bytes of `.streamBytes` events were used, so that the peer may send as many more.
  public mutating func creditStream(
    _ handle: StreamHandle, _ count: Int, at now: Instant, effects: inout Effects
  ) {
    guard let stream = streams.find(handle.slot), streams[stream].phase == .streaming else { return }
    consume(stream, takeHeld(stream, count), effects: &effects)
    resumeReading(stream, effects: &effects)
    flush(&effects)
  }

  /// Ends our direction after everything already sent; the peer's bytes still arrive. The stream is over
  /// (`.streamEnded`) once the peer has ended its direction too. A connection without multiplexing cannot be half
  /// closed, so it ends completely.
  public mutating func finishStream(_ handle: StreamHandle, at now: Instant, effects: inout Effects) {
    guard let stream = streams.find(handle.slot), streams[stream].phase == .streaming else { return }
    let slot = Int(streams[stream].connection)
    let id = streams[stream].id
    if connections[slot].stage == .multiplexed {
      let isFullyClosed = writeControlFrames(slot, effects: &effects) { output, connection in
        connection.session.finish(id, output: &output)
      }
      if isFullyClosed { endStream(stream, failure: .ended) }
    } else {
      close(slot, .ended, effects: &effects)
    }
    flush(&effects)
  }

  /// Ends both directions at once.
  public mutating func resetStream(_ handle: StreamHandle, at now: Instant, effects: inout Effects) {
    guard let stream = streams.find(handle.slot) else { return }
    // The owner asked for this, so no `.streamEnded` follows.
    let slot = Int(streams[stream].connection)
    streams[stream].phase = .finishing
    if connections[slot].waitingStreams.contains(Int32(stream)) {
      connections[slot].waitingStreams.removeAll { $0 == Int32(stream) }
      endStream(stream, failure: .ended)
    } else {
      resetStream(stream, failure: .ended, effects: &effects)
    }
    flush(&effects)
  }

  mutating func write(_ stream: Int, effects: inout Effects, _ body: (inout [UInt8]) -> Void) {
    let id = streams[stream].id
    send(Int(streams[stream].connection), effects: &effects) { output, connection in
      guard connection.stage == .multiplexed else { return body(&output) }
      let start = connection.session.beginData(&output)
      body(&output)
      connection.session.endData(start, of: id, output: &output)
    }
  }

  /// Delivers the bytes that arrived after the header.
  private mutating func deliverBufferedBytes(_ stream: Int, effects: inout Effects) {
    let handle = StreamHandle(slot: streams.name(stream))
    if streams[stream].bufferedCount > 0 {
      var buffer: [UInt8] = []
      swap(&buffer, &streams[stream].buffer)
      let range = pending.append(buffer.bytes(streams[stream].bufferStart..<buffer.count))
      swap(&buffer, &streams[stream].buffer)
      drop(range.count, from: stream)
      pending.events.append(.streamBytes(handle, range))
    }
    if streams[stream].peerFinished { pending.events.append(.streamFinished(handle)) }
  }

  mutating func parseStreamHeader(_ stream: Int, _ bytes: RawSpan) -> ParsedMessage {
    var reader = MessagePackReader(bytes)
    do throws(WireError) {
      let range = try StreamingHeader.decodeMethod(&reader)
      let name = bytes.extracting(range)
      let method = RPCMethod(name)
      streams[stream].phase = .streamPending
      streams[stream].deadline = nil
      pending.events.append(
        .streamingRequest(
          StreamHandle(slot: streams.name(stream)), session: sessionID(Int(streams[stream].connection)),
          method: method, name: pending.append(name)))
      return .complete(reader.offset)
    } catch {
      return error == .truncated ? .incomplete : .malformed(position: reader.offset, hasHeader: false)
    }
  }

  mutating func parseStreamAnswer(_ stream: Int, _ bytes: RawSpan) -> ParsedMessage {
    var reader = MessagePackReader(bytes)
    do throws(WireError) {
      let error = try StreamingHeader.decodeAnswer(&reader)
      streams[stream].finishesAfterAnswer = !error.isEmpty
      let text = pending.appendError(bytes.extracting(error))
      pending.events.append(.streamingAnswer(StreamHandle(slot: streams.name(stream)), error: text))
      return .complete(reader.offset)
    } catch {
      return error == .truncated ? .incomplete : .malformed(position: reader.offset, hasHeader: false)
    }
  }

  /// Starts streaming if the peer accepted our streaming RPC, and otherwise ends the stream.
  mutating func continueAfterStreamAnswer(_ stream: Int, at now: Instant, effects: inout Effects) {
    if streams[stream].finishesAfterAnswer {
      streams[stream].phase = .finishing
      return finishStreamOrClose(stream, at: now, effects: &effects)
    }
    streams[stream].phase = .streaming
    deliverBufferedBytes(stream, effects: &effects)
  }
}
