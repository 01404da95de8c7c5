import Agent
import Base

/// Stream setup.
extension Simulation {
  static let dialRetransmission = Interval.seconds(1)

  func connect(_ agent: VirtualAgent, _ id: ConnectionID, to address: SocketAddress, _ within: Interval) {
    let address = balanced(agent.plan.client?.routes[address] ?? address)
    statistics.streams += 1
    nextPort = nextPort == .max ? 30_000 : nextPort + 1
    let stream = VirtualStream(
      from: agent, id, source: SocketAddress(agent.plan.host, port: nextPort), to: address, until: now + within)
    agent.streams[id] = VirtualStream.Handle(stream: stream, side: .dialer)
    queue.push(.dial(stream), at: now + latency)
  }

  /// The first packet of a dial reaches its target, or would have.
  func dial(_ stream: VirtualStream) {
    guard isOpen(stream, .dialer), stream.isDialing else { return }
    guard now < stream.dialUntil else { return finishDial(stream, .timedOut) }
    guard let target = agentsByHost[stream.target.host], !isSilent(target, to: stream) else {
      let pause = Self.dialRetransmission * (1 << min(stream.dialAttempts, 5))
      stream.dialAttempts += 1
      return queue.push(.dial(stream), at: min(now + pause, stream.dialUntil))
    }
    let isGossip = stream.target.port == AgentPlan.gossipPort
    let isListening = target.isServing && (isGossip || stream.target.port == AgentPlan.rpcPort)
    let answerAt = now + latency
    queue.push(.dialEnded(stream, isListening ? nil : .refused), at: answerAt)
    guard isListening, let process = target.process else { return }
    let id = process.machine.effects.outbox.makeConnectionID()
    stream.acceptor = VirtualStream.Half(agent: target.number, life: target.life, id: id)
    stream.dialer.lastDue = answerAt
    target.streams[id] = VirtualStream.Handle(stream: stream, side: .acceptor)
    turn(target) { $0.handleAccepted(id, from: stream.source, on: isGossip ? .gossip : .rpc, at: $1) }
  }

  private func isSilent(_ target: VirtualAgent, to stream: VirtualStream) -> Bool {
    target.isWithoutPower || target.dropsIncoming || isCut(from: stream.dialer.agent, to: target.number)
      || isCut(from: target.number, to: stream.dialer.agent) || random.chance(conditions.loss)
  }

  /// `end` nil: the stream is established.
  func finishDial(_ stream: VirtualStream, _ end: StreamEnd?) {
    guard stream.isDialing else { return }
    stream.isDialing = false
    guard isOpen(stream, .dialer), let id = stream.dialer.id else { return }
    let agent = agents[stream.dialer.agent]
    guard let end else {
      let early = stream.early
      stream.early = []
      for item in early { send(item, from: VirtualStream.Handle(stream: stream, side: .dialer)) }
      guard stream.handshake == nil else { return }
      return tell(agent, .connected, on: id)
    }
    stream.dialer.state = .closed
    agent.streams[id] = nil
    tell(agent, .disconnected(end), on: id)
  }

  /// The end is still in use by the run of the agent that opened it.
  func isOpen(_ stream: VirtualStream, _ side: VirtualStream.Side) -> Bool {
    let end = stream[side]
    guard case .open = end.state else { return false }
    return agents[end.agent].isRunning && agents[end.agent].life == end.life
  }
}
