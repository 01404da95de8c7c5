import Base
import Gossip
import MessagePack

extension MembershipMachine {
  /// Dials all addresses at once and exchanges state. `joinFinished` follows when all have a result. Our own address is
  /// never dialed and never counts as success.
  public mutating func join(_ addresses: [SocketAddress], at now: Instant, effects: inout Effects) -> JoinID {
    let id = JoinID(number: serf.takeNumber())
    serf.joins.append(
      PendingJoin(id: id, addresses: addresses, results: Array(repeating: nil, count: addresses.count)))
    for (position, address) in addresses.enumerated() {
      if serf.lifecycle != .alive {
        serf.recordJoinResult(id, position: position, .refused("this server is leaving"))
      } else if isOwn(address) {
        serf.recordJoinResult(id, position: position, .ownAddress)
      } else {
        serf.requestExchange(with: address, .join(id, position: position))
      }
    }
    if addresses.isEmpty, let index = serf.joins.firstIndex(where: { $0.id == id }) { serf.finishIfComplete(index) }
    runDeferredWork(at: now, effects: &effects)
    return id
  }

  /// Leaves gracefully: first the intent spreads, then memberlist's own leave message, then probes are answered for one
  /// more second. `leaveFinished` follows. This machine cannot rejoin.
  public mutating func leave(at now: Instant, effects: inout Effects) {
    guard serf.lifecycle == .alive else { return }
    serf.emitSnapshot("leave")
    serf.lifecycle = .leaving
    rejoin.due = nil
    let hasLivePeer = gossip.hasLivePeer
    let message = serf.makeLeaveIntent(serf.localName, prune: false, now: now, effects: &effects)
    if hasLivePeer {
      SerfLayer.queue(message.bytes, in: &serf.intentQueue, token: Self.leaveIntentToken)
      departure = .spreadingIntent(
        notBefore: now + configuration.leaveIntentLeadTime, until: now + configuration.broadcastTimeout)
    } else {
      departure = .spreadingIntent(notBefore: now, until: now)
    }
    withGossip { gossip, _ in gossip.usesLeaveGossipInterval = true }
    runDeferredWork(at: now, effects: &effects)
  }

  /// Declares another member gone. A failed member becomes left everywhere; a live one refutes the claim. With `prune`,
  /// all members forget it.
  public mutating func forceLeave(
    _ name: String, prune: Bool, at now: Instant, effects: inout Effects
  ) -> ForceLeaveOutcome {
    let bytes = Array(name.utf8)
    guard bytes != serf.localName else { return .ourselves }
    rejoin.members.removeAll { $0.name == name }
    guard let id = serf.members.find(bytes.bytes) else { return .unknown }
    let previous = serf.members[id].member.status
    let hasLivePeer = gossip.hasLivePeer
    let message = serf.makeLeaveIntent(bytes, prune: prune, now: now, effects: &effects)
    if hasLivePeer { SerfLayer.queue(message.bytes, in: &serf.intentQueue) }
    runDeferredWork(at: now, effects: &effects)
    return .spread(previous: previous)
  }

  /// Announces new tags.
  public mutating func setTags(
    _ tags: [String: String], at now: Instant, effects: inout Effects
  ) throws(TagError) {
    let metadata = SerfTags(tags).metadata
    guard metadata.count <= GossipLimits.metadataBytesMax else { throw .tooLarge(bytes: metadata.count) }
    guard serf.lifecycle == .alive else { throw .leaving }
    serf.configuration.tags = tags
    withGossip { gossip, serf in gossip.setMetadata(metadata, at: now, above: &serf, effects: &effects) }
    runDeferredWork(at: now, effects: &effects)
  }

  /// Broadcasts an application event. Returns false if the event is too large.
  public mutating func sendUserEvent(
    name: String, payload: [UInt8], mayCoalesce: Bool, at now: Instant, effects: inout Effects
  ) -> Bool {
    guard name.utf8.count + payload.count <= Self.userEventBytesMax else { return false }
    let time = serf.eventClock.time
    serf.eventClock.increment()
    let bytes = Array(name.utf8)
    var message: [UInt8] = []
    SerfUserEvent.encode(lamportTime: time, name: bytes, payload: payload, mayCoalesce: mayCoalesce, into: &message)
    // Delivers the event locally, and records it so that its echo is ignored.
    _ = serf.recordUserEvent(bytes.bytes, payload.bytes, at: time)
    SerfLayer.queue(message.bytes, in: &serf.eventQueue)
    runDeferredWork(at: now, effects: &effects)
    return true
  }

  static let userEventBytesMax = 512

  func isOwn(_ address: SocketAddress) -> Bool {
    address == configuration.gossip.address || configuration.localAddresses.contains(address)
  }

  // MARK: Leaving

  mutating func advanceDeparture(at now: Instant, effects: inout Effects) {
    while true {
      switch departure {
      case .none, .finished: return
      case .spreadingIntent(let notBefore, let until):
        guard now >= until || (now >= notBefore && isIntentSpread) else { return }
        let isAlone = withGossip { gossip, serf in gossip.leave(at: now, above: &serf, effects: &effects) }
        departure = isAlone ? .propagating(until: now) : .leavingGossip(until: now + configuration.broadcastTimeout)
      case .leavingGossip(let until):
        guard now >= until || gossip.hasBroadcastLeave else { return }
        departure = .propagating(until: now + configuration.leavePropagateDelay)
      case .propagating(let until):
        guard now >= until else { return }
        departure = .finished
        serf.lifecycle = .left
        serf.events.append(.leaveFinished)
      }
    }
  }
}
