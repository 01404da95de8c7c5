import Base
import Wire

/// Requests from peers and our responses.
extension RPCMachine {
  /// Answers a request; `body` appends exactly one encoded value. Does nothing if the request is gone.
  public mutating func respond(
    to request: RequestID, at now: Instant, effects: inout Effects, body: (inout [UInt8]) -> Void
  ) {
    guard let stream = find(request) else { return }
    let slot = Int(streams[stream].connection)
    // Answering may close the connection. Unlike the index, this handle is then no longer found.
    let name = connections.name(slot)
    answer(stream, error: "", at: now, effects: &effects, body: body)
    flush(&effects)
    if connections.find(name) != nil { recount(slot, at: now, effects: &effects) }
  }

  /// Sends one of many replies to a request that goes on waiting. `message` begins with `encodePart`'s header. Returns
  /// false, and sends nothing, while the peer has no room for the last one, or if the request is gone.
  public mutating func sendPart(_ message: [UInt8], to request: RequestID, effects: inout Effects) -> Bool {
    guard let stream: Int = find(request), streamBacklog(StreamHandle(slot: request.slot)) == 0 else { return false }
    write(stream, effects: &effects) { $0 += message }
    flush(&effects)
    return true
  }

  /// Answers with an error text; the stream stays usable.
  public mutating func fail(
    _ request: RequestID, error: String, at now: Instant, effects: inout Effects
  ) {
    guard let stream = find(request) else { return }
    // An error response needs a body too, so it gets an empty map.
    answer(stream, error: error, at: now, effects: &effects) { $0.packMapHeader(0) }
    flush(&effects)
  }

  /// Answers with an error text and ends the stream, as Go does for requests it cannot dispatch or decode.
  public mutating func failAndFinish(
    _ request: RequestID, error: String, at now: Instant, effects: inout Effects
  ) {
    guard let stream = find(request) else { return }
    streams[stream].finishesAfterAnswer = true
    answer(stream, error: error, at: now, effects: &effects) { $0.packMapHeader(0) }
    flush(&effects)
  }

  /// Answers a request for an unknown method with Go's error text and ends the stream.
  public mutating func reject(_ request: RequestID, at now: Instant, effects: inout Effects) {
    guard let stream = find(request) else { return }
    failAndFinish(request, error: streams[stream].unknownMethodError, at: now, effects: &effects)
  }

  /// The `Service.Method` text of a request that is still waiting.
  public func methodName(of request: RequestID) -> String? {
    find(request).map { streams[$0].nameBytes.bytes.text() }
  }

  /// False once the request is answered or abandoned.
  public func isWaiting(_ request: RequestID) -> Bool { find(request) != nil }

  func find(_ request: RequestID) -> Int? {
    guard let stream = streams.find(request.slot), streams[stream].phase == .serving,
      streams[stream].requestNumber == request.number
    else { return nil }
    return stream
  }

  /// Writes the answer to the stream's current request and continues with the next one.
  mutating func answer(
    _ stream: Int, error: String, at now: Instant, effects: inout Effects, body: (inout [UInt8]) -> Void
  ) {
    let slot = Int(streams[stream].connection)
    let id = streams[stream].id
    let method = streams[stream].method
    let sequence = streams[stream].sequence
    connections[slot].lastUsed = now
    let unknownMethod = streams[stream].methodName
    send(slot, effects: &effects) { output, connection in
      let start = connection.stage == .multiplexed ? connection.session.beginData(&output) : 0
      if method == .unrecognized {
        RPCResponseHeader.encode(method: unknownMethod, sequence: sequence, error: error, into: &output)
      } else {
        RPCResponseHeader.encode(method: method.name, sequence: sequence, error: error, into: &output)
      }
      body(&output)
      if connection.stage == .multiplexed { connection.session.endData(start, of: id, output: &output) }
    }
    streams[stream].methodName = []
    streams[stream].phase = .request
    guard connections[slot].session.pendingCount <= configuration.bufferedBytesMax else {
      effects.log.logRateLimited(
        .error, Self.logModule, "peer stopped reading, closing connection", ["peer": "\(connections[slot].peer)"],
        at: now)
      return close(slot, .ended, effects: &effects)
    }
    if streams[stream].finishesAfterAnswer { return finishStreamOrClose(stream, at: now, effects: &effects) }
    if connections[slot].stage == .multiplexed, connections[slot].session.pendingCount(of: id) > 0 {
      streams[stream].phase = .answering
    } else {
      nextRequest(stream, at: now, effects: &effects)
    }
  }

  /// Takes the next queued request, or ends the stream if the peer has ended it.
  mutating func nextRequest(_ stream: Int, at now: Instant, effects: inout Effects) {
    let name = streams.name(stream)
    if streams[stream].bufferedCount > 0 { parseBuffer(stream, at: now, effects: &effects) }
    guard streams.find(name) != nil, streams[stream].phase == .request, streams[stream].peerFinished else { return }
    finishStreamOrClose(stream, at: now, effects: &effects)
  }
}

extension RPCStream {
  /// The method's name, whether known or not.
  var nameBytes: [UInt8] { method == .unrecognized ? methodName : Array(method.name.utf8) }

  /// Go's words for a request that it cannot dispatch.
  var unknownMethodError: String {
    let name: [UInt8] = nameBytes
    let text: String = name.bytes.text()
    guard let dot: Int = name.lastIndex(of: UInt8(ascii: ".")) else {
      return "rpc: service/method request ill-formed: \(text)"
    }
    return "rpc: can't find \(RPCMethod.hasService(name.bytes(0..<dot)) ? "method" : "service") \(text)"
  }

  /// Number of objects in one message: header and body, or a single streaming header.
  var valuesPerMessage: Int { phase == .request || phase == .calling ? 2 : 1 }
}
