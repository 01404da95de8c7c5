import Agent
import Base

/// A directed pair of agents that nothing passes between.
struct Cut: Hashable {
  var from: Int
  var to: Int
}

/// Performs the machines' network directives.
extension Simulation {
  static let pieceBytesMax = 16 << 10
  static let smallPacketBytes = 1400

  var latency: Interval { random.interval(conditions.latencyMin, conditions.latencyMax) }

  func isCut(from: Int, to: Int) -> Bool { !cuts.isEmpty && cuts.contains(Cut(from: from, to: to)) }

  func perform(_ pending: inout Outbox, of agent: VirtualAgent) {
    guard !pending.isEmpty else { return }
    let outbox = pending
    pending.removeAll()
    for directive in outbox.directives {
      switch directive {
      case .datagram(let address, let payload): sendDatagram(Array(outbox.arena[payload]), agent, to: address)
      case .connect(let id, let address, let within): connect(agent, id, to: address, within)
      case .secure(let id, let handshake, _, let limit): secure(agent, id, handshake, within: limit)
      case .send(let id, let payload):
        if payload.count > Outbox.queuedBytesMax {
          checker.violation("\(payload.count) bytes are sent at once, which a real connection refuses")
        }
        let bytes = Array(outbox.arena[payload])
        willSend?(agent, bytes)
        if let handle = agent.streams[id] { send(.bytes(bytes), from: handle) } else { receive(bytes, id, agent) }
      case .sendLarge(let id, let bytes):
        if let handle = agent.streams[id] { send(.bytes(bytes), from: handle) } else { receive(bytes, id, agent) }
      case .close(let id): release(agent, id, .finished)
      case .abort(let id): release(agent, id, .reset)
      case .pauseReading(let id):
        if let handle = agent.streams[id] { handle.stream[handle.side].isPaused = true }
      case .resumeReading(let id): resume(agent, id)
      }
    }
  }

  // MARK: Datagrams

  private func sendDatagram(_ bytes: [UInt8], _ agent: VirtualAgent, to address: SocketAddress) {
    statistics.datagrams += 1
    guard let target = agentsByHost[address.host], !isCut(from: agent.number, to: target.number) else { return }
    if conditions.dropsDatagrams || random.chance(conditions.loss) {
      statistics.datagramsLost += 1
      return
    }
    let from = agent.plan.gossipAddress
    queue.push(.datagram(to: address, from: from, bytes), at: now + latency)
    guard conditions.duplication > 0, random.chance(conditions.duplication) else { return }
    statistics.datagramsDuplicated += 1
    queue.push(.datagram(to: address, from: from, bytes), at: now + latency + latency)
  }

  func deliver(_ bytes: [UInt8], to: SocketAddress, from: SocketAddress) {
    guard to.port == AgentPlan.gossipPort, let agent = agentsByHost[to.host], agent.isServing, !agent.dropsIncoming
    else { return }
    turn(agent) { $0.handleDatagram(bytes.bytes, from: from, at: $1) }
  }

  // MARK: Sending

  func send(_ item: VirtualStream.Item, from handle: VirtualStream.Handle) {
    let stream = handle.stream
    let side = handle.side
    if side == .dialer, stream.isDialing { return stream.early.append(item) }
    guard stream.acceptor != nil else { return }
    guard case .bytes(let bytes) = item else { return enqueue(item, stream, to: side.other) }
    if conditions.resets > 0, random.chance(conditions.resets) {
      statistics.streamsReset += 1
      enqueue(.end(.reset), stream, to: side)
      return enqueue(.end(.reset), stream, to: side.other)
    }
    var rest = bytes[...]
    // Signatures differ in length from run to run, so no draw may depend on the size of a message that has one.
    if stream.isForJoining {
      guard bytes.count > 1, random.chance(conditions.splitting) else { return enqueue(item, stream, to: side.other) }
      enqueue(.bytes(Array(rest.prefix(bytes.count / 2))), stream, to: side.other)
      return enqueue(.bytes(Array(rest.dropFirst(bytes.count / 2))), stream, to: side.other)
    }
    while rest.count > Self.pieceBytesMax || (rest.count > 1 && random.chance(conditions.splitting)) {
      let count = 1 + random.below(min(rest.count - 1, Self.pieceBytesMax))
      enqueue(.bytes(Array(rest.prefix(count))), stream, to: side.other)
      rest = rest.dropFirst(count)
    }
    enqueue(.bytes(Array(rest)), stream, to: side.other)
  }

  func enqueue(_ item: VirtualStream.Item, _ stream: VirtualStream, to side: VirtualStream.Side) {
    var due = agents[stream[side.other].agent].departure(of: item, at: now, rate: conditions.bytesPerSecond) + latency
    if conditions.loss > 0, random.chance(conditions.loss) {
      statistics.segmentsDelayed += 1
      due += VirtualStream.retransmission
    }
    due = max(due, stream[side].lastDue)
    stream[side].lastDue = due
    stream[side].queue.append(item)
    queue.push(.arrival(stream, side), at: due)
  }

  /// The owner is done with a stream.
  func release(_ agent: VirtualAgent, _ id: ConnectionID, _ end: StreamEnd) {
    guard let handle = agent.streams.removeValue(forKey: id) else { return }
    handle.stream[handle.side].state = end == .reset ? .reset : .closed
    if handle.stream.acceptor != nil { enqueue(.end(end), handle.stream, to: handle.side.other) }
  }

  private func resume(_ agent: VirtualAgent, _ id: ConnectionID) {
    guard let handle = agent.streams[id] else { return }
    handle.stream[handle.side].isPaused = false
    let held = handle.stream[handle.side].held
    handle.stream[handle.side].held = 0
    for _ in 0..<held { queue.push(.arrival(handle.stream, handle.side), at: now) }
  }

  // MARK: Receiving

  /// The next item for one side is due. There is one arrival for every item, so each delivers at most one.
  func arrive(_ stream: VirtualStream, _ side: VirtualStream.Side) {
    guard let item = stream[side].next else { return }
    let sender = stream[side.other]
    if case .bytes = item, let ended = agents[sender.agent].lifeEndedByReboot, sender.life <= ended {
      return stream[side].removeNext()
    }
    let agent = agents[stream[side].agent]
    // Another machine at the same address answers for one that is gone, with a reset.
    let hasSuccessor = agentsByHost[(side == .dialer ? stream.source : stream.target).host] !== agent
    let isDropped = side == .acceptor && agent.dropsIncoming || isCut(from: stream[side.other].agent, to: agent.number)
    if agent.isWithoutPower && !hasSuccessor || isDropped {
      // Resets are not retransmitted; everything else is.
      if case .end(.reset) = item { return stream[side].removeNext() }
      return queue.push(.arrival(stream, side), at: stream[side].retransmit(at: now))
    }
    if case .bytes(let bytes) = item, bytes.count > Self.smallPacketBytes,
      now < max(agents[stream[side.other].agent].dropsLargePacketsUntil, agent.missesLargePacketsUntil)
    {
      return queue.push(.arrival(stream, side), at: stream[side].retransmit(at: now))
    }
    if let retryAt = stream[side].retryAt, retryAt > now { return queue.push(.arrival(stream, side), at: retryAt) }
    stream[side].retryAt = nil
    stream[side].retries = 0
    if stream[side].isPaused {
      stream[side].held += 1
      return
    }
    stream[side].removeNext()
    let isAlive = agent.isRunning && agent.life == stream[side].life
    switch stream[side].state {
    case .closed where isAlive: return
    case .open where isAlive: hand(item, stream, side, agent)
    case .open, .closed, .reset:
      stream[side].state = .reset
      if case .end = item { return }
      enqueue(.end(.reset), stream, to: side.other)
    }
  }

  private func hand(
    _ item: VirtualStream.Item, _ stream: VirtualStream, _ side: VirtualStream.Side, _ agent: VirtualAgent
  ) {
    guard let id = stream[side].id, agent.streams[id] != nil else { return }
    switch item {
    case .bytes(let bytes): tell(agent, .received(bytes), on: id)
    case .secured(let peer):
      tell(agent, .secured(peer), on: id)
      guard side == .dialer else { return }
      stream.handshake = nil
      tell(agent, .connected, on: id)
    case .end(var end):
      agent.streams[id] = nil
      stream[side].state = end == .finished ? .closed : .reset
      // The real shell finishes its side too when the peer has finished.
      if end == .finished, isOpen(stream, side.other) { enqueue(.end(.finished), stream, to: side.other) }
      if side == .dialer { stream.isDialing = false }
      if side == .dialer, let handshake = stream.handshake, end == .finished || end == .reset {
        if case .dialServer(_, orPlain: true) = handshake {
          return connect(agent, id, to: stream.target, stream.dialUntil - now)
        }
        end = .tls(.hungUp, peer: stream.target)
      }
      tell(agent, .disconnected(end), on: id)
    }
  }
}
