import Base
import MessagePack

/// One TCP connection to the gossip port. Each carries one exchange.
struct GossipStream {
  enum Role: Hashable {
    /// Accepted from a peer.
    case inbound
    /// We dialed to exchange state; the token identifies a waiting caller.
    case exchange(isJoin: Bool, token: ExchangeToken?)
    /// We dialed because a probe got no ack.
    case probe(sequence: UInt32, node: Int)
  }

  let id: ConnectionID
  let peer: SocketAddress
  let role: Role
  var deadline: Instant
  var reader: StreamReader
}

extension GossipMachine {
  // MARK: Events

  /// Starts reading an inbound stream, or aborts it if a limit on streams or on its host is reached.
  public mutating func handleAccepted(
    _ id: ConnectionID, from peer: SocketAddress, at now: Instant, effects: inout Effects
  ) {
    let perHost = streams.count(where: { $0.role == .inbound && $0.peer.host == peer.host })
    // All servers of a test pool on one host share the loopback address.
    let isHostFull = perHost >= configuration.streamsPerHostMax && !peer.host.isLoopback
    let isOverRate = !peer.host.isLoopback && !streamLimiter.take(1, from: peer.host, at: now)
    // Taking 0 only checks whether the host has used up its budget of decompressed bytes.
    let isOverBudget = !expansionLimiter.take(0, from: peer.host, at: now)
    guard !isHostFull, !isOverRate, !isOverBudget else {
      count(.limit)
      return effects.outbox.abort(id)
    }
    streams.append(
      GossipStream(
        id: id, peer: peer, role: .inbound, deadline: now + configuration.streamTimeout,
        reader: StreamReader(expectsLabel: true)))
    if streams.count > configuration.streamsMax, let largest = largestInboundStream(by: { _ in 1 }) {
      evict(largest, effects: &effects)
    }
    if owns(id) { count(\.streamsAccepted) }
  }

  /// Answers an inbound stream with an error instead of reading it. Gossip must not be encrypted.
  public static func refuse(_ id: ConnectionID, because reason: String, effects: inout Effects) {
    effects.outbox.send(id) { ErrorMessage.encode(reason, into: &$0) }
    effects.outbox.close(id)
  }

  /// The largest inbound stream of the host that holds most. A stream proves the gossip key only with its last byte, so
  /// refusing newcomers instead would let anybody keep the members out.
  private func largestInboundStream(by amount: (GossipStream) -> Int) -> ConnectionID? {
    var holdings: [(id: ConnectionID, host: IPAddress, amount: Int)] = []
    for stream in streams where stream.role == .inbound {
      // A local user can send from any loopback address.
      let host: IPAddress = stream.peer.host.isLoopback ? .loopback : stream.peer.host
      holdings.append((stream.id, host, amount(stream)))
    }
    return PerAddressCounter.largestConsumer(of: holdings)
  }

  private mutating func evict(_ id: ConnectionID, effects: inout Effects) {
    count(.limit)
    streams.removeAll { $0.id == id }
    effects.outbox.abort(id)
  }

  private func canBuffer(_ byteCount: Int) -> Bool {
    streams.reduce(byteCount) { $0 + $1.reader.buffer.count } <= configuration.bufferedBytesMax
  }

  /// A dial has succeeded: sends our state or the ping that the stream was opened for.
  public mutating func handleConnected(
    _ id: ConnectionID, at now: Instant, above: inout some GossipLayer, effects: inout Effects
  ) {
    guard let index = streams.firstIndex(where: { $0.id == id }) else { return }
    switch streams[index].role {
    case .inbound: break
    case .exchange(let isJoin, _):
      streams[index].deadline = now + configuration.streamTimeout
      sendState(on: id, isJoin: isJoin, isDialer: true, above: &above, effects: &effects)
    case .probe(let sequence, let node):
      var message: [UInt8] = []
      PingMessage.encode(
        sequence: sequence, node: nodes[node].name, source: local.address, sourceNode: configuration.name,
        into: &message)
      sendMessage(message, on: id, isDialer: true, effects: &effects)
    }
  }

  /// Takes a chunk of any size, and acts on the stream's message once it is complete. Ignores unknown streams.
  public mutating func handleReceived(
    _ id: ConnectionID, _ bytes: RawSpan, at now: Instant, above: inout some GossipLayer, effects: inout Effects
  ) {
    while !canBuffer(bytes.byteCount), owns(id), let largest = largestInboundStream(by: { $0.reader.buffer.count }) {
      evict(largest, effects: &effects)
    }
    guard let index = streams.firstIndex(where: { $0.id == id }) else { return }
    if streams[index].isJoin, streams[index].reader.buffer.isEmpty, let port = NonGossipService(answer: bytes) {
      effects.outbox.abort(id)
      return finish(streams.remove(at: index), .wrongPort(port), at: now, above: &above, effects: &effects)
    }
    do throws(StreamFailure) {
      guard canBuffer(bytes.byteCount) else { throw .envelope(.tooLarge) }
      try streams[index].reader.append(bytes)
      guard
        let message = try streams[index].reader.next(
          cipher: &cipher, label: configuration.label, expander: &decompressor)
      else { return }
      let stream = streams.remove(at: index)
      if stream.role == .inbound {
        _ = expansionLimiter.take(stream.reader.buffer.count, from: stream.peer.host, at: now)
      }
      handle(message, on: stream, at: now, above: &above, effects: &effects)
    } catch {
      let stream = streams.remove(at: index)
      if stream.role == .inbound {
        _ = expansionLimiter.take(stream.reader.decompressedByteCount, from: stream.peer.host, at: now)
      }
      fail(stream, error, at: now, above: &above, effects: &effects)
    }
    scheduleUrgentGossip(at: now, above: above)
  }

  /// A stream ended before its message was complete, so its exchange or ping has failed. Ignores unknown streams.
  public mutating func handleDisconnected(
    _ id: ConnectionID, _ end: StreamEnd, at now: Instant, above: inout some GossipLayer, effects: inout Effects
  ) {
    guard let index = streams.firstIndex(where: { $0.id == id }) else { return }
    let stream = streams.remove(at: index)
    finish(stream, .ended(end), at: now, above: &above, effects: &effects)
  }

  mutating func expireStreams(at now: Instant, above: inout some GossipLayer, effects: inout Effects) {
    while let index = streams.firstIndex(where: { now >= $0.deadline }) {
      let stream = streams.remove(at: index)
      effects.outbox.abort(stream.id)
      finish(stream, .ended(.timedOut), at: now, above: &above, effects: &effects)
    }
  }

  // MARK: Messages

  private mutating func handle(
    _ message: StreamMessage, on stream: GossipStream, at now: Instant, above: inout some GossipLayer,
    effects: inout Effects
  ) {
    let bytes = stream.reader.buffer.bytes
    switch (stream.role, message) {
    case (.inbound, .pushPull(let header, let nodes, let state)):
      if let reason = refusal(of: header, nodes: bytes.extracting(nodes), from: stream.peer, above: above) {
        count(\.exchangesRefused)
        effects.log.logRateLimited(
          .warn, Self.logModule, "memberlist: rejected a push/pull exchange",
          ["reason": reason, "from": stream.peer.description], at: now)
        return sendError(reason, on: stream, effects: &effects)
      }
      // Answer before validating anything else. Nomad 1.1.2 was observed to do so: a joiner with a wrong role or
      // protocol version got the complete state, and was then dropped without notice.
      sendState(on: stream.id, isJoin: header.isJoin, isDialer: false, above: &above, effects: &effects)
      effects.outbox.close(stream.id)
      _ = merge(
        header, nodes: bytes.extracting(nodes), state: bytes.extracting(state), isOurs: false, from: stream.peer,
        at: now, above: &above, effects: &effects)
    case (.exchange, .pushPull(let header, let nodes, let state)):
      effects.outbox.close(stream.id)
      let outcome = merge(
        PushPullHeader(nodes: header.nodes, userStateBytes: header.userStateBytes, isJoin: stream.isJoin),
        nodes: bytes.extracting(nodes), state: bytes.extracting(state), isOurs: true, from: stream.peer,
        at: now, above: &above, effects: &effects)
      finish(stream, outcome, at: now, above: &above, effects: &effects)
    case (.exchange, .error(let range)):
      effects.outbox.close(stream.id)
      let text = (try? ErrorMessage.decode(bytes.extracting(range))) ?? "unreadable error"
      finish(stream, .refused("remote error: \(text)"), at: now, above: &above, effects: &effects)
    case (.inbound, .ping(let range)):
      answerPing(bytes.extracting(range), on: stream, effects: &effects)
    case (.inbound, .user(let range)):
      effects.outbox.close(stream.id)
      if !range.isEmpty { above.handleUserMessage(bytes.extracting(range), at: now, effects: &effects) }
    case (.probe(let sequence, _), .ack(let range)):
      effects.outbox.close(stream.id)
      let answered = (try? AckMessage(bytes.extracting(range)).sequence) == sequence
      if answered { handleStreamAck(sequence: sequence) } else { count(.malformed) }
    case (.inbound, _), (.exchange, _), (.probe, _):
      effects.outbox.close(stream.id)
      warnThrottled(.unknownKind, from: stream.peer, at: now, effects: &effects)
      finish(stream, .refused("unexpected message"), at: now, above: &above, effects: &effects)
    }
  }

  private mutating func answerPing(_ body: RawSpan, on stream: GossipStream, effects: inout Effects) {
    do throws(WireError) {
      let ping = try PingMessage(body)
      if isHostBlocked(stream.peer.host) {
        count(.shunned)
      } else if ping.node.byteCount == 0 || ping.node.equals(configuration.name) {
        var message: [UInt8] = []
        AckMessage.encode(sequence: ping.sequence, payload: nil, into: &message)
        sendMessage(message, on: stream.id, isDialer: false, effects: &effects)
      } else {
        count(.misaddressed)
      }
    } catch {
      count(.malformed)
    }
    effects.outbox.close(stream.id)
  }

  private mutating func sendError(_ text: String, on stream: GossipStream, effects: inout Effects) {
    var message: [UInt8] = []
    ErrorMessage.encode(text, into: &message)
    sendMessage(message, on: stream.id, isDialer: false, effects: &effects)
    effects.outbox.close(stream.id)
  }

  private mutating func fail(
    _ stream: GossipStream, _ failure: StreamFailure, at now: Instant, above: inout some GossipLayer,
    effects: inout Effects
  ) {
    switch failure {
    case .envelope(let reason):
      warnThrottled(
        reason == .undecryptable ? .undecryptable : .malformed, reason.text, from: stream.peer, at: now,
        effects: &effects)
      if stream.role == .inbound {
        if [.undecryptable, .encryptedWithoutKey].contains(reason) {
          recordKeyMismatch(of: stream.peer.host, isEncrypted: true, at: now)
        } else if reason == .notEncrypted, stream.reader.buffer.first == GossipMessageKind.pushPull.rawValue {
          recordKeyMismatch(of: stream.peer.host, isEncrypted: false, at: now)
        }
        sendError(reason.text, on: stream, effects: &effects)
      } else {
        effects.outbox.close(stream.id)
      }
      finish(stream, .refused(reason.text), at: now, above: &above, effects: &effects)
    case .body:
      warnThrottled(.malformed, from: stream.peer, at: now, effects: &effects)
      effects.outbox.close(stream.id)
      finish(stream, .refused("malformed message"), at: now, above: &above, effects: &effects)
    }
  }

  /// Counts a failed stream, and reports the stream's outcome to the waiting caller, if any.
  private mutating func finish(
    _ stream: GossipStream, _ outcome: ExchangeOutcome, at now: Instant, above: inout some GossipLayer,
    effects: inout Effects
  ) {
    switch outcome {
    case .merged, .reachedOurselves: break
    case .refused, .wrongPort, .ended: count(\.streamsFailed)
    }
    guard case .exchange(_, let token?) = stream.role else { return }
    above.handleExchangeFinished(token, outcome, at: now, effects: &effects)
  }

  // MARK: Sending

  @discardableResult
  mutating func openStream(
    to address: SocketAddress, role: GossipStream.Role, deadline: Instant, at now: Instant, effects: inout Effects
  ) -> ConnectionID {
    let id = effects.outbox.connect(to: address, within: min(configuration.dialTimeout, deadline - now))
    streams.append(
      GossipStream(
        id: id, peer: address, role: role, deadline: deadline, reader: StreamReader(expectsLabel: false)))
    return id
  }

  /// Wraps a complete message in its envelopes and sends it.
  mutating func sendMessage(
    _ message: [UInt8], on id: ConnectionID, isDialer: Bool, effects: inout Effects
  ) {
    let label = configuration.label
    effects.outbox.send(id) { arena in
      if isDialer { _ = Self.openEnvelope(&arena, label: label) }
      guard let overhead = cipher?.overhead else { return arena.append(contentsOf: message) }
      var header: [UInt8] = [GossipMessageKind.encrypted.rawValue]
      header.append(bigEndian: UInt32(truncatingIfNeeded: message.count + overhead))
      arena.append(contentsOf: header)
      let start = arena.count
      arena.append(contentsOf: message)
      cipher?.seal(&arena, from: start, header: header.bytes, label: label.bytes)
    }
  }
}

extension GossipStream {
  var isJoin: Bool {
    switch role {
    case .exchange(let isJoin, _): isJoin
    case .inbound, .probe: false
    }
  }
}

extension GossipMachine {
  private static let keyMismatchesMax: Int = 16

  fileprivate mutating func recordKeyMismatch(of host: IPAddress, isEncrypted: Bool, at now: Instant) {
    keyMismatches =
      keyMismatches.filter { $0.host != host }.suffix(Self.keyMismatchesMax - 1) + [(host, isEncrypted, now)]
  }
}
