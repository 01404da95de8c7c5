import Base
import MessagePack

/// A probe in progress. Each of the two probing loops, for neighbours and for other members, has at most one.
struct Probe: Sendable {
  enum Phase: Sendable {
    /// Waiting for the direct ack. Next: `indirect`, or the end.
    case direct
    /// Other members (helpers) ping the node for us, and we also ping it over TCP. This is the last phase.
    case indirect
  }

  let node: Int
  let sequence: UInt32
  let sent: Instant
  /// When the direct phase ends.
  let directDeadline: Instant
  /// When the probe fails.
  let finalDeadline: Instant
  /// When to send the next direct ping, if there is another one before helpers are asked.
  var nextPing: Instant
  /// Direct pings sent so far.
  var pings = 1
  var phase = Phase.direct
  var expectedNacks = 0
  var receivedNacks = 0
  var hasStreamAnswer = false

  var deadline: Instant {
    phase == .direct ? min(nextPing, min(directDeadline, finalDeadline)) : finalDeadline
  }
}

/// An indirect ping that we carry out for another node.
struct IndirectProbe: Sendable {
  let sequence: UInt32
  let requesterSequence: UInt32
  let requester: SocketAddress
  let wantsNack: Bool
  let deadline: Instant
}

extension GossipMachine {
  // MARK: Our probes

  mutating func advanceProbe(
    _ scope: ProbeScope, at now: Instant, above: inout some GossipLayer, effects: inout Effects
  ) {
    if let current = self[scope].current, now >= current.deadline {
      switch current.phase {
      case .direct where now < min(current.directDeadline, current.finalDeadline):
        repeatPing(scope, at: now, above: &above, effects: &effects)
      case .direct where now < current.finalDeadline: probeIndirectly(scope, at: now, above: &above, effects: &effects)
      case .direct, .indirect: finishProbe(scope, at: now, above: &above, effects: &effects)
      }
    }
    guard now >= self[scope].next, advanceTick(scope, at: now), self[scope].current == nil else { return }
    guard let node = nextTarget(scope, at: now, effects: &effects) else { return }
    startProbe(of: node, scope, at: now, above: &above, effects: &effects)
  }

  /// Advances the probing loop's tick, and returns true if this tick may start a probe. If ticks were missed while our
  /// health score is poor, one period without probes comes first.
  private mutating func advanceTick(_ scope: ProbeScope, at now: Instant) -> Bool {
    let interval = probeInterval(scope)
    let isMissed = self[scope].next + interval <= now
    let stretch = probeIntervalScale
    self[scope].next = isMissed || stretch > 1 ? now + interval * stretch : self[scope].next + interval
    return !(isMissed && stretch > 1)
  }

  /// The factor by which a slow member probes less often and waits longer before suspecting others. It is 1 in a small
  /// pool, where too few other members could detect a crash instead.
  private var probeIntervalScale: Int { configuration.scalesProbeInterval && isLargePool ? awareness + 1 : 1 }

  private mutating func nextTarget(_ scope: ProbeScope, at now: Instant, effects: inout Effects) -> Int? {
    switch scope {
    case .far: nextProbeTarget(at: now, effects: &effects)
    case .near: nextNeighbour(effects: &effects)
    }
  }

  private mutating func nextProbeTarget(at now: Instant, effects: inout Effects) -> Int? {
    for _ in 0...probeOrder.count {
      if probeOrderPosition >= probeOrder.count {
        purge(at: now)
        probeOrder.shuffle(using: &effects.random)
        probeOrderPosition = 0
      }
      guard probeOrderPosition < probeOrder.count else { return nil }
      let id = probeOrder[probeOrderPosition]
      probeOrderPosition += 1
      if id != localID && !nodes[id].state.isGone && !isNeighbour(id) { return id }
    }
    return nil
  }

  private mutating func startProbe(
    of id: Int, _ scope: ProbeScope, at now: Instant, above: inout some GossipLayer, effects: inout Effects
  ) {
    let sequence = nextSequence()
    // `awareness` is Lifeguard's local health score: 0 when healthy, and higher when we seem to be slow ourselves.
    let interval = probeInterval(scope) * (awareness + 1)
    self[scope].current = Probe(
      node: id, sequence: sequence, sent: now,
      directDeadline: now + probeTimeout(scope) * probeIntervalScale,
      finalDeadline: now + interval, nextPing: now + pingInterval(scope))
    sendPing(scope, above: &above, effects: &effects)
  }

  /// Repeats the ping, because with packet loss a single lost ping is no reason for a suspicion.
  private mutating func repeatPing(
    _ scope: ProbeScope, at now: Instant, above: inout some GossipLayer, effects: inout Effects
  ) {
    guard var current = self[scope].current else { return }
    current.nextPing = now + pingInterval(scope)
    current.pings += 1
    self[scope].current = current
    sendPing(scope, above: &above, effects: &effects)
  }

  private mutating func sendPing(_ scope: ProbeScope, above: inout some GossipLayer, effects: inout Effects) {
    guard let current = self[scope].current else { return }
    let id = current.node
    let sequence = current.sequence
    let name = nodes[id].name
    let address = nodes[id].address
    let source = local.address
    let ownName = configuration.name
    if nodes[id].state == .alive || !configuration.notifiesSuspects {
      sendControl(to: address, above: &above, effects: &effects) { out in
        PingMessage.encode(sequence: sequence, node: name, source: source, sourceNode: ownName, into: &out)
      }
    } else {
      // Tells a suspect about the suspicion together with the ping, so that it can refute it at once.
      var ping: [UInt8] = []
      PingMessage.encode(sequence: sequence, node: name, source: source, sourceNode: ownName, into: &ping)
      var suspect: [UInt8] = []
      AccusationMessage.encode(.suspect, incarnation: nodes[id].incarnation, node: name, from: ownName, into: &suspect)
      send([ping, suspect], to: address, hasChecksum: nodes[id].versions.hasChecksum, effects: &effects)
    }
  }

  private mutating func probeIndirectly(
    _ scope: ProbeScope, at now: Instant, above: inout some GossipLayer, effects: inout Effects
  ) {
    guard var current = self[scope].current else { return }
    current.phase = .indirect
    let target = nodes[current.node]
    // A helper for a neighbour must use the same fast timing.
    let helpers = randomNodes(configuration.indirectChecks, effects: &effects) { id, node in
      id != current.node && node.state == .alive && (scope == .far || node.compatibility == .neighbour)
    }
    let source = local.address
    let ownName = configuration.name
    for id in helpers {
      let wantsNack = nodes[id].versions.hasNack
      if wantsNack { current.expectedNacks += 1 }
      sendControl(to: nodes[id].address, above: &above, effects: &effects) { out in
        IndirectPingMessage.encode(
          sequence: current.sequence, target: target.address, node: target.name, wantsNack: wantsNack,
          source: source, sourceNode: ownName, into: &out)
      }
    }
    if target.versions.hasStreamPing, configuration.usesStreamPings, streams.count < configuration.streamsMax {
      openStream(
        to: target.address, role: .probe(sequence: current.sequence, node: current.node),
        deadline: current.finalDeadline, at: now, effects: &effects)
    }
    self[scope].current = current
    if current.pings < pings(scope) { repeatPing(scope, at: now, above: &above, effects: &effects) }
  }

  private mutating func finishProbe(
    _ scope: ProbeScope, at now: Instant, above: inout some GossipLayer, effects: inout Effects
  ) {
    guard let current = self[scope].current else { return }
    self[scope].current = nil
    let name = nodes[current.node].name
    if current.hasStreamAnswer {
      nodes[current.node].lastHeard = now
      count(\.probesSucceeded)
      changeAwareness(by: -1)
      recordUDPReachability(of: current.node, areBlocked: true, effects: &effects)
      return
    }
    count(\.probesFailed)
    changeAwareness(by: awarenessPenalty(for: current))
    guard !nodes[current.node].state.isGone else { return }
    effects.log.log(
      .info, Self.logModule, "memberlist: Suspect \(name.bytes.text()) has failed, no acks received")
    let ownName = configuration.name
    handleSuspect(
      AccusationMessage(incarnation: nodes[current.node].incarnation, node: name.bytes, from: ownName.bytes),
      at: now, above: &above, effects: &effects)
  }

  /// How much a failed probe worsens our own health score. If we were so late that no helper was even asked, each of
  /// them counts as a missing nack.
  private func awarenessPenalty(for probe: Probe) -> Int {
    if probe.phase == .direct { return max(1, min(configuration.indirectChecks, poolSize - 2)) }
    return probe.expectedNacks > 0 ? probe.expectedNacks - probe.receivedNacks : 1
  }

  mutating func handleAck(_ ack: AckMessage, at now: Instant, effects: inout Effects) {
    for scope in ProbeScope.allCases {
      guard let current = self[scope].current, current.sequence == ack.sequence else { continue }
      nodes[current.node].lastHeard = now
      self[scope].current = nil
      count(\.probesSucceeded)
      changeAwareness(by: -1)
      recordUDPReachability(of: current.node, areBlocked: false, effects: &effects)
      // Later acks may have come through a helper or belong to an earlier ping, so they say nothing about the
      // round-trip time.
      if current.phase == .direct, current.pings == 1 { recordRoundTrip(now - current.sent) }
      return
    }
    guard let index = relays.firstIndex(where: { $0.sequence == ack.sequence }) else { return }
    let relay = relays.remove(at: index)
    sendDirect(to: relay.requester, effects: &effects) { out in
      AckMessage.encode(sequence: relay.requesterSequence, payload: nil, into: &out)
    }
  }

  /// Logs when blocked UDP is first detected and when it ends. The warning uses memberlist's wording, which operators
  /// know.
  private mutating func recordUDPReachability(of id: Int, areBlocked: Bool, effects: inout Effects) {
    guard nodes[id].areDatagramsBlocked != areBlocked else { return }
    nodes[id].areDatagramsBlocked = areBlocked
    count(\.udpReachabilityChanges)
    let name = nodes[id].displayName
    if areBlocked {
      effects.log.log(
        .warn, Self.logModule,
        "memberlist: Was able to connect to \(name) over TCP but UDP probes failed, network may be misconfigured",
        ["condition": "UDP blocked, TCP works", "address": nodes[id].address.description])
    } else {
      effects.log.log(.info, Self.logModule, "memberlist: UDP probes to \(name) succeed again")
    }
  }

  mutating func handleNack(_ nack: NackMessage) {
    for scope in ProbeScope.allCases where self[scope].current?.sequence == nack.sequence {
      self[scope].current?.receivedNacks += 1
    }
  }

  /// Records that the probed node has answered the ping over TCP.
  mutating func handleStreamAck(sequence: UInt32) {
    for scope in ProbeScope.allCases where self[scope].current?.sequence == sequence {
      self[scope].current?.hasStreamAnswer = true
    }
  }

  // MARK: Probes by others

  mutating func handlePing(
    _ ping: PingMessage, from peer: SocketAddress, at now: Instant, above: inout some GossipLayer,
    effects: inout Effects
  ) {
    guard ping.node.byteCount == 0 || ping.node.equals(configuration.name) else { return count(.misaddressed) }
    let sequence = ping.sequence
    let payload = ackPayload
    let destination = replyAddress(ping.sourceAddress, port: ping.sourcePort, packetFrom: peer)
    if ping.node.byteCount > 0, destination.host == peer.host { rejoin(destination, at: now, effects: &effects) }
    if let id = nodes.find(ping.sourceNode), nodes[id].address == peer {
      nodes[id].lastHeard = now
      if nodes[id].state == .dead, configuration.notifiesDeadNodes {
        return ackWithDeadMessage(id, sequence: sequence, effects: &effects)
      }
    } else if verifiesAddresses, !isMember(destination.host) {
      // The source address may be forged to attack a victim. Send one short answer per packet, never longer than the
      // request.
      guard !hasAnsweredNonMember else { return count(.limit) }
      hasAnsweredNonMember = true
      return sendDirect(to: destination, effects: &effects) { out in
        AckMessage.encode(sequence: sequence, payload: nil, into: &out)
      }
    }
    sendControl(to: destination, above: &above, effects: &effects) { out in
      AckMessage.encode(sequence: sequence, payload: payload, into: &out)
    }
  }

  /// Joins the pool of a peer that probes us by name while we know no other member. This happens when we restart
  /// without our data before the others notice. Otherwise we would not learn about them until the next state exchange.
  private mutating func rejoin(_ peer: SocketAddress, at now: Instant, effects: inout Effects) {
    guard configuration.rejoinsWhenProbed, poolSize == 1, !hasLeft, !paused.contains(.exchanging), now >= nextRejoin,
      !isHostBlocked(peer.host)
    else { return }
    nextRejoin = now + configuration.probeInterval
    exchange(with: peer, isJoin: true, token: nil, at: now, effects: &effects)
  }

  mutating func handleIndirectPing(
    _ request: IndirectPingMessage, from peer: SocketAddress, at now: Instant, above: inout some GossipLayer,
    effects: inout Effects
  ) {
    guard let host = IPAddress(network: request.target) else {
      return warnThrottled(.malformed, from: peer, at: now, effects: &effects)
    }
    guard request.node.byteCount <= GossipLimits.nameBytesMax else { return count(.unusable) }
    let target = SocketAddress(host, port: request.port == 0 ? configuration.bindPort : request.port)
    guard !verifiesAddresses || isKnown(target) else { return count(.unusable) }
    guard relays.count < configuration.relaysMax else { return count(.limit) }
    let sequence = nextSequence()
    relays.append(
      IndirectProbe(
        sequence: sequence, requesterSequence: request.sequence,
        requester: replyAddress(request.sourceAddress, port: request.sourcePort, packetFrom: peer),
        wantsNack: request.wantsNack, deadline: now + nackTimeout(for: target)))
    let name = request.node.copy()
    let source = local.address
    let ownName = configuration.name
    sendControl(to: target, above: &above, effects: &effects) { out in
      PingMessage.encode(sequence: sequence, node: name, source: source, sourceNode: ownName, into: &out)
    }
  }

  mutating func expireRelays(at now: Instant, effects: inout Effects) {
    guard relays.contains(where: { now >= $0.deadline }) else { return }
    for relay in relays where now >= relay.deadline && relay.wantsNack {
      sendDirect(to: relay.requester, effects: &effects) { out in
        NackMessage.encode(sequence: relay.requesterSequence, into: &out)
      }
    }
    relays.removeAll { now >= $0.deadline }
  }

  // MARK: Reply addresses

  /// True if reply addresses are checked. Anyone can write a victim's address into an unencrypted packet.
  public var verifiesAddresses: Bool { !isEncrypted && configuration.verifiesReplyAddresses }

  /// Whether a node on record, in any state, has this address. Takes linear time.
  public func isKnown(_ address: SocketAddress) -> Bool {
    // A record with an empty name is a free slot of the table.
    nodes.records.contains { $0.address == address && !$0.name.isEmpty }
  }

  private func isMember(_ host: IPAddress) -> Bool {
    nodes.records.contains { $0.address.host == host && !$0.name.isEmpty }
  }

  private func replyAddress(_ host: RawSpan, port: UInt16, packetFrom peer: SocketAddress) -> SocketAddress {
    guard port > 0, let host = IPAddress(network: host) else { return peer }
    let claimed = SocketAddress(host, port: port)
    if claimed == peer || !verifiesAddresses || isKnown(claimed) { return claimed }
    return peer
  }
}
