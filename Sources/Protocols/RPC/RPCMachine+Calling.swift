import Base
import Wire

/// Calls to peers.
extension RPCMachine {
  /// Calls a method at an address over the pooled session, dialing if there is none. Ends with exactly one `.response`
  /// event, unless the call is cancelled. `body` appends exactly one encoded value.
  public mutating func call(
    _ method: RPCMethod, to address: SocketAddress, deadline: Instant, at now: Instant, effects: inout Effects,
    body: (inout [UInt8]) -> Void
  ) -> CallID {
    call(named: method.name, to: address, deadline: deadline, at: now, effects: &effects, body: body)
  }

  /// Calls a method by name, for methods that are only relayed.
  public mutating func call(
    named name: String, to address: SocketAddress, deadline: Instant, at now: Instant, effects: inout Effects,
    body: (inout [UInt8]) -> Void
  ) -> CallID {
    guard calls.count < configuration.callsMax else { return failedCall(.tooManyCalls) }
    var slot = pool[address] ?? -1
    if slot >= 0, connections[slot].stage == .multiplexed, connections[slot].session.isDraining {
      retire(slot)
      slot = -1
    }
    if slot < 0 {
      guard connections.count < configuration.connectionsMax else { return failedCall(.dial(.local)) }
      slot = dial(address, at: now, effects: &effects)
    }
    return start(name, on: slot, deadline: deadline, at: now, effects: &effects, body: body)
  }

  /// Calls the peer of a session over that same session, no matter which side dialed it. This is how a server reaches a
  /// client.
  public mutating func call(
    _ method: RPCMethod, overSession session: SessionID, deadline: Instant, at now: Instant, effects: inout Effects,
    body: (inout [UInt8]) -> Void
  ) -> CallID {
    call(named: method.name, overSession: session, deadline: deadline, at: now, effects: &effects, body: body)
  }

  /// Calls a method over an existing session; `body` appends the encoded request. Never dials: the call fails with
  /// `.noStream` if the session is gone or draining, and with `.tooManyCalls` at `callsMax`.
  public mutating func call(
    named name: String, overSession session: SessionID, deadline: Instant, at now: Instant, effects: inout Effects,
    body: (inout [UInt8]) -> Void
  ) -> CallID {
    guard calls.count < configuration.callsMax else { return failedCall(.tooManyCalls) }
    guard let slot = connections.find(session.slot), connections[slot].stage == .multiplexed,
      !connections[slot].session.isDraining
    else { return failedCall(.noStream) }
    return start(name, on: slot, deadline: deadline, at: now, effects: &effects, body: body)
  }

  /// Cancels a call: no event follows, and the peer is told to stop.
  public mutating func cancel(_ call: CallID, at now: Instant, effects: inout Effects) {
    guard let index = calls.find(call.slot) else { return }
    abandon(index, at: now, effects: &effects)
    flush(&effects)
  }

  private mutating func failedCall(_ failure: RPCFailure) -> CallID {
    // The call is inserted only to get an ID for the event that reports its failure.
    let index = calls.insert(.vacant)
    let id = CallID(slot: calls.name(index))
    finishCall(index, .failure(failure))
    return id
  }

  private mutating func start(
    _ name: String, on slot: Int, deadline: Instant, at now: Instant, effects: inout Effects,
    body: (inout [UInt8]) -> Void
  ) -> CallID {
    let index = calls.insert(RPCCall(connection: Int32(slot), deadline: deadline))
    let sequence = nextSequence
    nextSequence &+= 1
    connections[slot].lastUsed = now
    armCall(index)
    if connections[slot].waiting.isEmpty, connections[slot].hasStream {
      transmit(index, slot, effects: &effects) { output in
        RPCRequestHeader.encode(method: name, sequence: sequence, into: &output)
        body(&output)
      }
    } else {
      RPCRequestHeader.encode(method: name, sequence: sequence, into: &calls[index].request)
      body(&calls[index].request)
      connections[slot].waiting.append(Int32(index))
    }
    return CallID(slot: calls.name(index))
  }

  /// Sends a request on an idle stream or a new one, whose mode byte follows the SYN at once. Precondition:
  /// `hasStream`.
  private mutating func transmit(
    _ call: Int, _ slot: Int, effects: inout Effects, _ encode: (inout [UInt8]) -> Void
  ) {
    let stream: Int
    let isNew = connections[slot].idle.isEmpty
    if let reused = connections[slot].idle.popLast() {
      stream = Int(reused)
    } else {
      stream = streams.insert(RPCStream(.calling, connection: slot, id: 0))
    }
    streams[stream].phase = .calling
    streams[stream].call = Int32(call)
    calls[call].stream = Int32(stream)
    var id = streams[stream].id
    send(slot, effects: &effects) { output, connection in
      if isNew {
        id = connection.session.open(tag: stream, output: &output) ?? 0
        if connection.usesModeBytes {
          let start = connection.session.beginData(&output)
          output.append(FirstByte.plain.rawValue)
          connection.session.endData(start, of: id, output: &output)
        }
      }
      let start = connection.session.beginData(&output)
      encode(&output)
      connection.session.endData(start, of: id, output: &output)
    }
    streams[stream].id = id
  }

  /// Sends waiting calls as far as streams are available.
  mutating func startWaiting(_ slot: Int, at now: Instant, effects: inout Effects) {
    guard !connections[slot].waiting.isEmpty, connections[slot].stage == .multiplexed else { return }
    var started = 0
    while started < connections[slot].waiting.count, connections[slot].hasStream {
      let call = Int(connections[slot].waiting[started])
      started += 1
      var request: [UInt8] = []
      swap(&request, &calls[call].request)
      transmit(call, slot, effects: &effects) { $0.append(contentsOf: request) }
    }
    connections[slot].waiting.removeFirst(started)
    if connections[slot].session.isDraining { moveWaiting(slot, at: now, effects: &effects) }
  }

  /// The session accepts no more streams: moves the calls still waiting to a new connection, if we can dial the
  /// address.
  private mutating func moveWaiting(_ slot: Int, at now: Instant, effects: inout Effects) {
    let waitingCalls = connections[slot].waiting
    guard !waitingCalls.isEmpty else { return }
    connections[slot].waiting = []
    retire(slot)
    guard connections[slot].isDialer, connections.count < configuration.connectionsMax else {
      for call in waitingCalls { finishCall(Int(call), .failure(.noStream)) }
      return
    }
    let address = connections[slot].peer
    let next = pool[address] ?? dial(address, at: now, effects: &effects)
    for call in waitingCalls { calls[Int(call)].connection = Int32(next) }
    connections[next].waiting += waitingCalls
    startWaiting(next, at: now, effects: &effects)
    flush(&effects)
  }

  mutating func parseResponse(_ stream: Int, _ bytes: RawSpan) -> ParsedMessage {
    var reader = MessagePackReader(bytes)
    do throws(WireError) {
      let header = try RPCResponseHeader(&reader)
      let start = reader.offset
      try reader.skip()
      let call = Int(streams[stream].call)
      if !header.isPart { streams[stream].call = -1 }
      if header.isPart {
        let body: Range<Int> = pending.append(bytes.extracting(start..<reader.offset))
        pending.events.append(.responsePart(CallID(slot: calls.name(call)), body))
      } else if header.error.isEmpty {
        finishCall(call, .reply(pending.append(bytes.extracting(start..<reader.offset))))
      } else {
        // Go peers may end the stream after an error, so it is not reused.
        streams[stream].finishesAfterAnswer = true
        finishCall(call, .remoteError(pending.appendError(bytes.extracting(header.error))))
      }
      return .complete(reader.offset)
    } catch {
      return error == .truncated ? .incomplete : .malformed(position: reader.offset, hasHeader: false)
    }
  }

  /// Keeps the stream for the next call, or ends it, after its response has been delivered.
  mutating func reuseOrEndCallStream(_ stream: Int, at now: Instant, effects: inout Effects) {
    let slot = Int(streams[stream].connection)
    connections[slot].lastUsed = now
    streams[stream].phase = .finishing
    let isKept =
      connections[slot].isDialer && !connections[slot].isDraining && !streams[stream].finishesAfterAnswer
      && !streams[stream].peerFinished && streams[stream].bufferedCount == 0
      && (connections[slot].idle.count < configuration.idleStreams || !connections[slot].waiting.isEmpty)
    // A stream with leftover bytes is not reused, because they would be taken for the next call's response.
    guard isKept else { return finishStreamOrClose(stream, at: now, effects: &effects) }
    streams[stream].phase = .idle
    connections[slot].idle.append(Int32(stream))
  }

  /// Reports the result of a call and forgets the call.
  mutating func finishCall(_ call: Int, _ outcome: RPCOutcome) {
    guard calls.isUsed(call) else { return }
    pending.events.append(.response(CallID(slot: calls.name(call)), outcome))
    calls.remove(call)
  }

  /// Removes a call from its stream or its queue without an event.
  mutating func abandon(_ call: Int, at now: Instant, effects: inout Effects) {
    let slot = Int(calls[call].connection)
    let stream = Int(calls[call].stream)
    calls.remove(call)
    if stream >= 0 {
      streams[stream].call = -1
      // A reset frees the peer's handler and its window at once; a FIN would leave both until it answers.
      resetStream(stream, failure: .ended, effects: &effects)
    } else {
      connections[slot].waiting.removeAll { $0 == Int32(call) }
    }
  }

  /// Sends no new calls on this connection; a later one dials again.
  mutating func retire(_ slot: Int) {
    guard connections[slot].isDialer else { return }
    connections[slot].isDraining = true
    if pool[connections[slot].peer] == slot { pool[connections[slot].peer] = nil }
  }

  /// Closes a retired connection once its last stream in use has ended.
  mutating func closeIfDrained(_ slot: Int, at now: Instant, effects: inout Effects) {
    guard connections[slot].isDraining, connections[slot].waiting.isEmpty,
      connections[slot].session.streamCount <= connections[slot].idle.count
    else { return }
    close(slot, .ended, effects: &effects)
  }
}

extension RPCConnection {
  /// True if a call can be sent now.
  fileprivate var hasStream: Bool { stage == .multiplexed && (!idle.isEmpty || session.canOpen) }
}
