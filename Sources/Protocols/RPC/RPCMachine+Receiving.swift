import Base
import Wire

/// Turns received bytes into messages.
extension RPCMachine {
  /// The most streams of one session that the peer has opened without sending the mode byte, which selects a plain or a
  /// streaming RPC. Equal to Go's accept backlog.
  static let modelessStreamsMax = 256

  /// Bytes arrived, in chunks of any size. Ignored for a connection that is not ours.
  public mutating func handleReceived(
    _ id: ConnectionID, _ bytes: RawSpan, at now: Instant, effects: inout Effects
  ) {
    guard let slot = slots[id], bytes.byteCount > 0 else { return }
    // The steps below may close the connection. Unlike the index, this handle is then no longer found.
    let name = connections.name(slot)
    var offset = 0
    if connections[slot].stage == .accepted {
      offset = 1
      guard handleFirstByte(slot, bytes, at: now, effects: &effects) else { return }
    }
    switch connections[slot].stage {
    case .plain:
      let stream = Int(connections[slot].plainStream)
      if offset < bytes.byteCount {
        deliver(stream, bytes.extracting(offset..<bytes.byteCount), at: now, effects: &effects)
      }
    case .multiplexed:
      receiveFrames(slot, bytes, from: offset, at: now, effects: &effects)
    case .securing, .securingJoiner: close(slot, .ended, effects: &effects)
    case .accepted, .dialing: break
    }
    if connections.find(name) != nil {
      startWaiting(slot, at: now, effects: &effects)
      startWaitingStreams(slot, at: now, effects: &effects)
      closeIfDrained(slot, at: now, effects: &effects)
    }
    flush(&effects)
    guard connections.find(name) != nil else { return }
    // Updates the connection's timer and its share of the total of buffered bytes.
    arm(slot)
    recount(slot, at: now, effects: &effects)
  }

  mutating func receiveFrames(
    _ slot: Int, _ bytes: RawSpan, from start: Int, at now: Instant, effects: inout Effects
  ) {
    var offset = start
    let name = connections.name(slot)
    while connections.find(name) != nil {
      // All connections share one buffer for yamux control frames, so another connection's frames are sent first.
      if controlSlot != slot { flush(&effects) }
      controlSlot = slot
      do throws(YamuxFailure) {
        let event = try connections[slot].session.receive(bytes, at: &offset, now: now, output: &control)
        guard let event else { return }
        handle(event, slot, bytes, at: now, effects: &effects)
      } catch {
        let peer = connections[slot].peer
        effects.log.logRateLimited(
          .error, Self.logModule, "multiplex session failed", ["from": "\(peer)", "error": "\(error)"], at: now)
        return close(slot, .ended, effects: &effects)
      }
    }
  }

  private mutating func handle(
    _ event: YamuxEvent, _ slot: Int, _ bytes: RawSpan, at now: Instant, effects: inout Effects
  ) {
    switch event {
    case .opened(let id):
      let phase: RPCStream.Phase = connections[slot].usesModeBytes ? .awaitingModeByte : .request
      let stream = streams.insert(RPCStream(phase, connection: slot, id: id))
      connections[slot].session.setTag(stream, of: id)
      guard phase == .awaitingModeByte else { return }
      connections[slot].streamsWithoutMode += 1
      if connections[slot].streamsWithoutMode > Self.modelessStreamsMax {
        resetStream(stream, failure: .ended, effects: &effects)
      }
    case .data(let tag, let range):
      deliver(Int(tag), bytes.extracting(range), at: now, effects: &effects)
    case .finished(let tag):
      handlePeerFinish(Int(tag), at: now, effects: &effects)
    case .reset(let tag):
      endStream(Int(tag), failure: .ended)
    case .drained(let tag):
      handleDrained(Int(tag), at: now, effects: &effects)
    case .goAway:
      retire(slot)
    }
  }

  /// Handles received bytes of one stream.
  mutating func deliver(_ stream: Int, _ bytes: RawSpan, at now: Instant, effects: inout Effects) {
    switch streams[stream].phase {
    case .awaitingModeByte:
      handleMode(stream, bytes, at: now, effects: &effects)
    case .request, .calling, .streamHeader, .streamOpening:
      receiveMessage(stream, bytes, at: now, effects: &effects)
    case .serving, .answering, .streamPending:
      hold(stream, bytes, at: now, effects: &effects)
    case .streaming:
      streams[stream].uncreditedBytes += bytes.byteCount
      let range = pending.append(bytes)
      pending.events.append(.streamBytes(StreamHandle(slot: streams.name(stream)), range))
      pauseIfFull(stream, effects: &effects)
    case .idle:
      // A response without a request: the stream is out of sync.
      resetStream(stream, failure: .malformed, effects: &effects)
    case .finishing: break
    }
  }

  private mutating func handleMode(_ stream: Int, _ bytes: RawSpan, at now: Instant, effects: inout Effects) {
    let slot = Int(streams[stream].connection)
    consume(stream, 1, effects: &effects)
    connections[slot].streamsWithoutMode -= 1
    streams[stream].phase = .request
    switch FirstByte(rawValue: bytes.byte(at: 0)) {
    case .plain: break
    case .streaming where configuration.servesStreaming:
      streams[stream].phase = .streamHeader
      setDeadline(of: stream, now + configuration.streamHeaderTimeout)
    default:
      let peer = connections[slot].peer
      effects.log.logRateLimited(
        .error, Self.logModule, "invalid stream mode", ["byte": "\(bytes.byte(at: 0))", "from": "\(peer)"], at: now)
      // Code 1 is yamux's protocol error.
      writeControlFrames(slot, effects: &effects) { output, connection in
        connection.session.goAway(code: 1, output: &output)
      }
      return close(slot, .ended, effects: &effects)
    }
    if bytes.byteCount > 1 {
      deliver(stream, bytes.extracting(1..<bytes.byteCount), at: now, effects: &effects)
    }
  }

  /// Parses in place if nothing is buffered; only an incomplete message is copied.
  private mutating func receiveMessage(_ stream: Int, _ bytes: RawSpan, at now: Instant, effects: inout Effects) {
    guard streams[stream].bufferedCount == 0 else { return keep(bytes, of: stream, at: now, effects: &effects) }
    switch parse(stream, bytes) {
    case .incomplete: keep(bytes, of: stream, at: now, effects: &effects)
    case .complete(let count):
      consume(stream, count, effects: &effects)
      let name = streams.name(stream)
      continueAfterMessage(stream, at: now, effects: &effects)
      guard count < bytes.byteCount, streams.find(name) != nil else { return }
      let rest: RawSpan = bytes.extracting(count..<bytes.byteCount)
      // One frame can hold thousands of a reply's parts, which is too many for a recursion.
      if streams[stream].phase == .calling { return keep(rest, of: stream, at: now, effects: &effects) }
      deliver(stream, rest, at: now, effects: &effects)
    case .malformed(let position, let hasHeader):
      refuse(stream, position: position, hasHeader: hasHeader, at: now, effects: &effects)
    }
  }

  private mutating func keep(_ bytes: RawSpan, of stream: Int, at now: Instant, effects: inout Effects) {
    guard append(bytes, to: stream, at: now, effects: &effects) else { return }
    consume(stream, bytes.byteCount, effects: &effects)
    let name: SlotHandle = streams.name(stream)
    // Only the parts of a reply follow each other without an answer in between.
    while parseBuffer(stream, at: now, effects: &effects), streams.find(name) != nil,
      streams[stream].phase == .calling, streams[stream].bufferedCount > 0
    {}
  }

  /// Takes one message from the stream's buffer, and returns whether there was a whole one.
  @discardableResult
  mutating func parseBuffer(_ stream: Int, at now: Instant, effects: inout Effects) -> Bool {
    // The buffer is moved out of the stream, so that `parse` can change `self` while it borrows the bytes.
    var buffer: [UInt8] = []
    swap(&buffer, &streams[stream].buffer)
    let start = streams[stream].bufferStart
    var parsed = ParsedMessage.incomplete
    var scanner = streams[stream].scanner ?? MessagePackScanner(values: streams[stream].valuesPerMessage)
    do throws(WireError) {
      let message = buffer.bytes(start..<buffer.count)
      let limits = configuration.messageLimits(from: connections[Int(streams[stream].connection)].certificate)
      if try scanner.advance(over: message, limit: limits.bytes, valuesMax: limits.values) {
        parsed = parse(stream, message.extracting(0..<scanner.offset))
        if case .incomplete = parsed { parsed = .malformed(position: scanner.offset, hasHeader: false) }
      }
    } catch {
      parsed = .malformed(position: scanner.offset, hasHeader: identify(stream, buffer.bytes(start..<buffer.count)))
    }
    swap(&buffer, &streams[stream].buffer)
    switch parsed {
    case .incomplete:
      streams[stream].scanner = scanner
      // The rest of the buffer belongs to this message, which may be longer than the window, so the peer must be
      // allowed to continue.
      consume(stream, takeHeld(stream, .max), effects: &effects)
      if streams[stream].takeProgress() { setDeadline(of: stream, now + configuration.messageTimeout) }
    case .complete(let count):
      // Large messages come in series, such as the chunks of an image, and the link is free between two of them.
      if count > YamuxSession.initialWindow {
        measureRoundTrip(Int(streams[stream].connection), at: now, effects: &effects)
      }
      drop(count, from: stream)
      consume(stream, takeHeld(stream, count), effects: &effects)
      resumeReading(stream, effects: &effects)
      continueAfterMessage(stream, at: now, effects: &effects)
      return true
    case .malformed(let position, let hasHeader):
      refuse(stream, position: position, hasHeader: hasHeader, at: now, effects: &effects)
    }
    return false
  }

  private mutating func parse(_ stream: Int, _ bytes: RawSpan) -> ParsedMessage {
    switch streams[stream].phase {
    case .request: parseRequest(stream, bytes)
    case .calling: parseResponse(stream, bytes)
    case .streamHeader: parseStreamHeader(stream, bytes)
    case .streamOpening: parseStreamAnswer(stream, bytes)
    default: .incomplete
    }
  }

  mutating func parseRequest(_ stream: Int, _ bytes: RawSpan) -> ParsedMessage {
    var reader = MessagePackReader(bytes)
    let header: RPCRequestHeader
    do throws(WireError) { header = try RPCRequestHeader(&reader) } catch {
      return error == .truncated ? .incomplete : .malformed(position: reader.offset, hasHeader: false)
    }
    let start = reader.offset
    do throws(WireError) { try reader.skip() } catch {
      if error == .truncated { return .incomplete }
      identify(stream, header, bytes)
      return .malformed(position: reader.offset, hasHeader: true)
    }
    identify(stream, header, bytes)
    streams[stream].phase = .serving
    streams[stream].requestNumber &+= 1
    let body = pending.append(bytes.extracting(start..<reader.offset))
    let request = RequestID(slot: streams.name(stream), number: streams[stream].requestNumber)
    pending.events.append(
      .request(
        request, session: sessionID(Int(streams[stream].connection)), method: streams[stream].method, body: body))
    return .complete(reader.offset)
  }

  /// Stores the method and sequence number, which the response must repeat. Returns false if the bytes do not start
  /// with a whole request header.
  mutating func identify(_ stream: Int, _ bytes: RawSpan) -> Bool {
    guard streams[stream].phase == .request else { return false }
    var reader = MessagePackReader(bytes)
    guard let header = try? RPCRequestHeader(&reader) else { return false }
    identify(stream, header, bytes)
    return true
  }

  private mutating func identify(_ stream: Int, _ header: RPCRequestHeader, _ bytes: RawSpan) {
    let name = bytes.extracting(header.method)
    let method = RPCMethod(name)
    streams[stream].sequence = header.sequence
    streams[stream].method = method
    streams[stream].methodName = method == .unrecognized ? name.copy() : []
  }

  /// Advances the stream after a complete message. Call it only when the message's bytes are no longer borrowed.
  private mutating func continueAfterMessage(_ stream: Int, at now: Instant, effects: inout Effects) {
    switch streams[stream].phase {
    case .calling where streams[stream].call < 0: reuseOrEndCallStream(stream, at: now, effects: &effects)
    case .streamOpening: continueAfterStreamAnswer(stream, at: now, effects: &effects)
    default: break
    }
  }

  /// Answers an invalid message with Go's error text and ends the stream.
  private mutating func refuse(
    _ stream: Int, position: Int, hasHeader: Bool, at now: Instant, effects: inout Effects
  ) {
    drop(streams[stream].bufferedCount, from: stream)
    switch streams[stream].phase {
    case .request where hasHeader:
      streams[stream].finishesAfterAnswer = true
      streams[stream].phase = .serving
      answer(
        stream, error: "msgpack decode error [pos \(position)]: invalid value", at: now, effects: &effects
      ) { $0.packMapHeader(0) }
    case .calling:
      resetStream(stream, failure: .malformed, effects: &effects)
    case .streamOpening:
      resetStream(stream, failure: .malformed, effects: &effects)
    default:
      finishStreamOrClose(stream, at: now, effects: &effects)
    }
  }

  // MARK: Buffers

  /// Queues bytes that arrive while a request is being served.
  private mutating func hold(_ stream: Int, _ bytes: RawSpan, at now: Instant, effects: inout Effects) {
    guard append(bytes, to: stream, at: now, effects: &effects) else { return }
    streams[stream].uncreditedBytes += bytes.byteCount
    pauseIfFull(stream, effects: &effects)
  }

  /// Returns false if a limit was exceeded, which ends the connection.
  private mutating func append(
    _ bytes: RawSpan, to stream: Int, at now: Instant, effects: inout Effects
  ) -> Bool {
    let slot = Int(streams[stream].connection)
    guard connections[slot].buffered + bytes.byteCount <= configuration.bufferedBytesMax else {
      let peer = connections[slot].peer
      effects.log.logRateLimited(
        .error, Self.logModule, "too many buffered bytes, closing connection", ["from": "\(peer)"], at: now)
      close(slot, .ended, effects: &effects)
      return false
    }
    streams[stream].buffer.append(contentsOf: bytes)
    connections[slot].buffered += bytes.byteCount
    return true
  }

  /// Drops bytes that were used; an empty buffer keeps no memory.
  mutating func drop(_ count: Int, from stream: Int) {
    guard count > 0 else { return }
    streams[stream].scanner = nil
    streams[stream].deadline = nil
    streams[stream].bufferStart += count
    connections[Int(streams[stream].connection)].buffered -= count
    if streams[stream].bufferedCount == 0 {
      streams[stream].buffer = []
      streams[stream].bufferStart = 0
    } else if streams[stream].bufferStart > streams[stream].buffer.count / 2 {
      streams[stream].buffer.removeFirst(streams[stream].bufferStart)
      streams[stream].bufferStart = 0
    }
  }

  /// Subtracts up to `count` from the received bytes not yet credited to the peer's yamux window, and returns how many.
  mutating func takeHeld(_ stream: Int, _ count: Int) -> Int {
    let taken = min(streams[stream].uncreditedBytes, count)
    streams[stream].uncreditedBytes -= taken
    return taken
  }

  /// Grants the peer window for bytes that were used.
  mutating func consume(_ stream: Int, _ count: Int, effects: inout Effects) {
    let id = streams[stream].id
    let slot = Int(streams[stream].connection)
    guard count > 0, connections[slot].stage == .multiplexed else { return }
    let spare = configuration.totalWindowGrowthMax - totalWindowGrowth
    writeControlFrames(slot, effects: &effects) { output, connection in
      connection.session.consume(count, of: id, spare: spare, output: &output)
    }
    recountWindows(slot)
  }

  /// A plain connection has no windows, so we stop reading from it instead.
  func isFull(_ stream: Int) -> Bool { streams[stream].uncreditedBytes >= YamuxSession.initialWindow }

  mutating func pauseIfFull(_ stream: Int, effects: inout Effects) {
    let slot = Int(streams[stream].connection)
    guard connections[slot].stage == .plain, !connections[slot].isPaused, isFull(stream) else { return }
    connections[slot].isPaused = true
    effects.outbox.pauseReading(connections[slot].id)
  }

  mutating func resumeReading(_ stream: Int, effects: inout Effects) {
    let slot = Int(streams[stream].connection)
    guard connections[slot].isPaused, !isFull(stream) else { return }
    connections[slot].isPaused = false
    effects.outbox.resumeReading(connections[slot].id)
  }
}
