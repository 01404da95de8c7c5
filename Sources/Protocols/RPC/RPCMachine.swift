import Base
import Wire

/// All RPC connections of an agent: accepted and dialed, requests served and calls made. Does no I/O.
///
/// The I/O layer passes external events to the `handle...` methods and calls `handleTimeout` when `deadline` has
/// passed. After any of them, and after commands, the owner takes the events with `takeEvents` and reacts with commands
/// (`respond`, `call`, ...) until there are no more events. Network directives are in `effects.outbox`.
///
/// Requests of one stream are delivered one at a time, so that answers keep their order, as peers require. Requests of
/// different streams are independent.
public struct RPCMachine: Sendable {
  public internal(set) var configuration: RPCConfiguration

  var connections = SlotMap(vacant: RPCConnection.vacant)
  var streams = SlotMap(vacant: RPCStream.vacant)
  var calls = SlotMap(vacant: RPCCall.vacant)
  var timers = DeadlineQueue<Timer>()
  /// When the timer heap will check each call slot.
  var callTimers: [Instant] = []
  /// The events that `takeEvents` will return.
  var pending = RPCEventBatch()
  /// Each connection's index in `connections`, called its slot.
  private(set) var slots: [ConnectionID: Int] = [:]
  /// The connection that new calls to an address use.
  var pool: [SocketAddress: Int] = [:]
  /// The regions of addresses that are not in ours.
  var otherRegions: [SocketAddress: String] = [:]
  private var accepted: [IPAddress: AddressCount] = [:]
  /// Bytes received and not delivered, or written and not allowed by the peer's window, on all connections.
  private(set) var totalBufferedBytes = 0
  /// By how much the windows of all streams exceed their first size.
  public private(set) var totalWindowGrowth = 0
  /// The hosts that cannot connect to us, for the status.
  public internal(set) var failedHandshakes: FailedHandshakes = .init()
  var nextSequence: UInt64 = 1
  /// Small frames (ACK, window, FIN, ping) of the current connection; they are sent together with its next data.
  var control: [UInt8] = []
  /// The connection that the frames in `control` belong to.
  var controlSlot = -1

  static let logModule = "nomad.rpc"

  public init(configuration: RPCConfiguration = RPCConfiguration()) { self.configuration = configuration }

  /// Moves the events into `batch`, which is emptied first. Its memory is reused for the next events.
  public mutating func takeEvents(into batch: inout RPCEventBatch) {
    batch.removeAll()
    swap(&batch, &pending)
  }

  /// Whether `takeEvents` would return any events.
  public var hasEvents: Bool { !pending.isEmpty }

  /// When `handleTimeout` should be called; may be earlier than anything is due.
  public var deadline: Instant? { timers.next }

  /// Whether the events of this connection must be passed to this machine.
  public func owns(_ id: ConnectionID) -> Bool { slots[id] != nil }

  /// Accepted and dialed connections together.
  public var connectionCount: Int { connections.count }

  /// The peer's address as seen by the connection; nil if the session is over.
  public func peer(of session: SessionID) -> SocketAddress? {
    connections.find(session.slot).map { connections[$0].peer }
  }

  // MARK: External events

  /// A connection was accepted. If a limit is exceeded, it is aborted before any byte is read.
  public mutating func handleAccepted(
    _ id: ConnectionID, from peer: SocketAddress, at now: Instant, effects: inout Effects
  ) {
    let limit = configuration.connectionsPerAddress
    let count = accepted[peer.host, default: AddressCount()].connections
    guard connections.count < configuration.connectionsMax, limit == 0 || count < limit else {
      effects.log.logRateLimited(
        .warn, Self.logModule, "rejecting client: too many concurrent connections",
        ["from": "\(peer)", "limits.rpc_max_conns_per_client": "\(limit)"], at: now)
      return effects.outbox.abort(id)
    }
    accepted[peer.host, default: AddressCount()].connections += 1
    let connection = RPCConnection(
      id: id, peer: peer, isDialer: false, stage: .accepted, streams: configuration.streamsPerSession, at: now)
    let slot = connections.insert(connection)
    slots[id] = slot
    cacheCertificateRole(slot)
    awaitFirstByte(slot, at: now)
  }

  /// One of our dials succeeded: sends the mode byte at once, with the requests that were waiting.
  public mutating func handleConnected(_ id: ConnectionID, at now: Instant, effects: inout Effects) {
    guard let slot = slots[id], connections[slot].stage == .dialing else { return }
    connections[slot].stage = .multiplexed
    connections[slot].session = YamuxSession(
      isDialer: true, streamsMax: configuration.streamsPerSession, at: now)
    connections[slot].lastUsed = now
    writeControlFrames(slot, effects: &effects) { output, _ in output.append(FirstByte.multiplexed2.rawValue) }
    pending.events.append(.sessionStarted(sessionID(slot), peer: connections[slot].peer, isDialer: true))
    startWaiting(slot, at: now, effects: &effects)
    startWaitingStreams(slot, at: now, effects: &effects)
    flush(&effects)
    arm(slot)
  }

  /// A dial failed, or the stream ended.
  public mutating func handleDisconnected(
    _ id: ConnectionID, _ end: StreamEnd, at now: Instant, effects: inout Effects
  ) {
    guard let slot = slots[id] else { return }
    if case .tls(let failure, let peer) = end, !connections[slot].isDialer {
      failedHandshakes.record(failure, of: peer.host, isJoiner: connections[slot].stage == .securingJoiner, at: now)
    }
    var isDialFailure = connections[slot].stage == .dialing
    // A TLS rejection arrives after our side of the handshake, but counts as a failed dial because the peer has read no
    // request.
    if case .tls(.refused, _) = end { isDialFailure = connections[slot].isDialer }
    remove(slot, failure: isDialFailure ? .dial(end) : .ended)
  }

  // MARK: Commands for connections

  /// Ends a session and everything on it. The resulting events are reported to the owner.
  public mutating func endSession(_ session: SessionID, at now: Instant, effects: inout Effects) {
    guard let slot = connections.find(session.slot) else { return }
    close(slot, .ended, effects: &effects)
  }

  /// Closes the pooled connection to an address. Its calls fail with `.ended`, and the next one dials again.
  public mutating func disconnect(from address: SocketAddress, effects: inout Effects) {
    if let slot = pool[address], connections[slot].stage == .multiplexed { close(slot, .ended, effects: &effects) }
  }

  /// Closes every connection, also those that are still being dialed. The resulting events are reported to the owner.
  public mutating func closeAll(effects: inout Effects) {
    for slot in slots.values.sorted() { close(slot, .ended, effects: &effects) }
  }

  // MARK: Connections

  func sessionID(_ slot: Int) -> SessionID { SessionID(slot: connections.name(slot)) }

  /// Dials `address` and adds the connection to the pool.
  mutating func dial(_ address: SocketAddress, at now: Instant, effects: inout Effects) -> Int {
    let handshake = configuration.tls?.dial(into: otherRegions[address])
    let id = effects.outbox.connect(to: address, within: configuration.dialTimeout, securing: handshake)
    let slot = connections.insert(
      RPCConnection(
        id: id, peer: address, isDialer: true, stage: .dialing, streams: configuration.streamsPerSession, at: now))
    slots[id] = slot
    pool[address] = slot
    cacheCertificateRole(slot)
    return slot
  }

  mutating func awaitFirstByte(_ slot: Int, at now: Instant) {
    guard configuration.handshakeTimeout > .zero else { return }
    connections[slot].handshakeDeadline = now + configuration.handshakeTimeout
    arm(slot)
  }

  /// Selects the connection's protocol. Returns false if the caller must not parse the rest of `bytes` as RPC.
  mutating func handleFirstByte(
    _ slot: Int, _ bytes: RawSpan, at now: Instant, effects: inout Effects
  ) -> Bool {
    connections[slot].handshakeDeadline = nil
    guard admit(slot, bytes, at: now, effects: &effects) else { return false }
    let peer = connections[slot].peer
    switch FirstByte(rawValue: bytes.byte(at: 0)) {
    case .plain:
      connections[slot].stage = .plain
      connections[slot].plainStream = Int32(streams.insert(RPCStream(.request, connection: slot, id: 0)))
    case .streaming:
      let limit = configuration.streamingConnectionsPerAddress
      guard configuration.servesStreaming,
        configuration.connectionsPerAddress == 0 || accepted[peer.host, default: AddressCount()].streaming < limit
      else {
        effects.log.logRateLimited(
          .warn, Self.logModule, "rejecting a streaming connection",
          ["from": "\(peer)", "limits.rpc_max_conns_per_client": "\(configuration.connectionsPerAddress)"], at: now)
        close(slot, .ended, effects: &effects)
        return false
      }
      accepted[peer.host, default: AddressCount()].streaming += 1
      connections[slot].isStreaming = true
      connections[slot].stage = .plain
      connections[slot].plainStream = Int32(streams.insert(RPCStream(.streamHeader, connection: slot, id: 0)))
      setDeadline(of: Int(connections[slot].plainStream), now + configuration.streamHeaderTimeout)
    case .multiplexed, .multiplexed2:
      connections[slot].usesModeBytes = bytes.byte(at: 0) == FirstByte.multiplexed2.rawValue
      connections[slot].stage = .multiplexed
      connections[slot].session = YamuxSession(
        isDialer: false, streamsMax: configuration.streamsPerSession, at: now)
    case .raft:
      let leftover = pending.append(bytes.extracting(1..<bytes.byteCount))
      pending.events.append(.raftConnection(connections[slot].id, from: peer, leftover: leftover))
      forget(slot)
      return false
    case nil:
      let byte = bytes.byte(at: 0)
      effects.log.logRateLimited(
        .error, Self.logModule, "unrecognized RPC byte", ["byte": "\(byte)", "from": "\(peer)"], at: now)
      close(slot, .ended, effects: &effects)
      return false
    }
    pending.events.append(.sessionStarted(sessionID(slot), peer: peer, isDialer: false))
    return true
  }

  /// Sends what is queued, closes the connection and reports everything that ends with it.
  mutating func close(_ slot: Int, _ failure: RPCFailure, effects: inout Effects) {
    flush(&effects)
    effects.outbox.close(connections[slot].id)
    remove(slot, failure: failure)
  }

  /// Forgets a connection and reports the end of its requests, calls and streams.
  mutating func remove(_ slot: Int, failure: RPCFailure) {
    if controlSlot == slot { control.removeAll(keepingCapacity: true) }
    let session = sessionID(slot)
    let wasSession = connections[slot].stage == .multiplexed || connections[slot].stage == .plain
    if connections[slot].plainStream >= 0 { endStream(Int(connections[slot].plainStream), failure: failure) }
    for position in 0..<connections[slot].session.streamCount {
      let tag = connections[slot].session.tag(at: position)
      if tag >= 0 { endStream(tag, failure: failure) }
    }
    for call in connections[slot].waiting { finishCall(Int(call), .failure(failure)) }
    for stream in connections[slot].waitingStreams { endStream(Int(stream), failure: failure) }
    if wasSession { pending.events.append(.sessionEnded(session)) }
    forget(slot)
  }

  mutating func forget(_ slot: Int) {
    let connection = connections[slot]
    totalBufferedBytes -= connection.accountedBytes
    totalWindowGrowth -= connection.accountedGrowth
    slots[connection.id] = nil
    if connection.isDialer {
      if pool[connection.peer] == slot { pool[connection.peer] = nil }
    } else if var count = accepted[connection.peer.host] {
      count.connections -= 1
      if connection.isStreaming { count.streaming -= 1 }
      accepted[connection.peer.host] = count.connections > 0 ? count : nil
    }
    connections.remove(slot)
  }

  // MARK: Memory

  /// Updates `totalBufferedBytes` after a connection's buffers have changed. While the total exceeds the limit, closes
  /// the largest connection of the host that has the most bytes buffered.
  mutating func recount(_ slot: Int, at now: Instant, effects: inout Effects) {
    recountWindows(slot)
    let held = connections[slot].buffered + connections[slot].session.pendingCount
    guard held != connections[slot].accountedBytes else { return }
    totalBufferedBytes += held - connections[slot].accountedBytes
    connections[slot].accountedBytes = held
    while totalBufferedBytes > configuration.totalBufferedBytesMax {
      var holdings: [(id: Int, host: IPAddress, amount: Int)] = []
      for slot in 0..<connections.capacity where connections.isUsed(slot) && connections[slot].accountedBytes > 0 {
        holdings.append((slot, connections[slot].peer.host, connections[slot].accountedBytes))
      }
      guard let largestConsumer = PerAddressCounter.largestConsumer(of: holdings) else { return }
      effects.log.logRateLimited(
        .error, Self.logModule, "too many buffered bytes, closing the connection that holds the most",
        ["from": "\(connections[largestConsumer].peer)"], at: now)
      close(largestConsumer, .ended, effects: &effects)
    }
  }

  mutating func recountWindows(_ slot: Int) {
    let growth = connections[slot].session.windowGrowth
    totalWindowGrowth += growth - exchange(&connections[slot].accountedGrowth, with: growth)
  }

  /// See `YamuxSession.measureRoundTrip`.
  mutating func measureRoundTrip(_ slot: Int, at now: Instant, effects: inout Effects) {
    guard connections[slot].stage == .multiplexed else { return }
    writeControlFrames(slot, effects: &effects) { $1.session.measureRoundTrip(at: now, output: &$0) }
  }

  // MARK: Output

  /// Runs a session operation that may write small frames.
  mutating func writeControlFrames<Result>(
    _ slot: Int, effects: inout Effects, _ body: (inout [UInt8], inout RPCConnection) -> Result
  ) -> Result {
    if controlSlot != slot { flush(&effects) }
    controlSlot = slot
    return body(&control, &connections[slot])
  }

  /// Writes straight into the outbox, after the small frames of the same connection.
  mutating func send(
    _ slot: Int, effects: inout Effects, _ body: (inout [UInt8], inout RPCConnection) -> Void
  ) {
    if controlSlot != slot { flush(&effects) }
    effects.outbox.send(connections[slot].id) { output in
      if !control.isEmpty {
        output.append(contentsOf: control)
        control.removeAll(keepingCapacity: true)
      }
      body(&output, &connections[slot])
    }
  }

  /// Must be the last call of every public method that may have written small frames.
  mutating func flush(_ effects: inout Effects) {
    guard !control.isEmpty else { return }
    effects.outbox.send(connections[controlSlot].id) { $0.append(contentsOf: control) }
    control.removeAll(keepingCapacity: true)
  }
}

/// The accepted connections from one address.
private struct AddressCount: Sendable {
  var connections = 0
  var streaming = 0
}

/// The first byte of every connection, unless one of `TLSHandshake` comes before it. In a version 2 session, the first
/// byte of every stream is `plain` or `streaming`.
enum FirstByte: UInt8 {
  case plain = 1
  case raft = 2
  case multiplexed = 3
  case streaming = 5
  case multiplexed2 = 6
}
