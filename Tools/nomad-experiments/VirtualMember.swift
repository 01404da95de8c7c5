import Base
import Gossip

/// One gossip machine with its surroundings.
struct VirtualMember {
  var machine: GossipMachine
  var layer: MemberLayer
  var effects: Effects
  var isRunning = true
  /// Gossip ticks as in memberlist: news waits for the next tick even after a quiet time.
  let hasStrictTicks: Bool
  /// The next valid wake-up; others are outdated.
  var wakeAt = Instant.distantFuture
  /// Until this time nothing is sent or received; traffic is held and passes then.
  var blockedUntil = Instant.start
  /// Until this time the member handles packets that were waiting.
  var busyUntil = Instant.start
  /// Loops that have been stuck in their first send since the block began.
  var hanging: GossipActivities = []
  /// Until this time no timer runs.
  var stalledUntil = Instant.start
  /// Share of incoming and outgoing datagrams that are lost.
  var ingressLoss = 0.0
  var egressLoss = 0.0
  var streams: [(id: ConnectionID, index: Int)] = []
  var packetsSent: UInt64 = 0
  var bytesSent: UInt64 = 0

  init(_ configuration: GossipConfiguration, relation: Kinship, hasStrictTicks: Bool, seed: UInt64, at now: Instant) {
    self.hasStrictTicks = hasStrictTicks
    effects = Effects(seed: seed, minimumLogLevel: .error)
    layer = MemberLayer()
    layer.relation = relation
    machine = GossipMachine(configuration: configuration, at: now, effects: &effects)
    machine.boot(at: now, above: &layer, effects: &effects)
  }

  mutating func receive(_ bytes: [UInt8], from peer: SocketAddress, at now: Instant) {
    passTicks(at: now)
    machine.handleDatagram(bytes.bytes, from: peer, at: now, above: &layer, effects: &effects)
  }

  mutating func wake(at now: Instant) {
    passTicks(at: now)
    machine.handleTimeout(at: now, above: &layer, effects: &effects)
  }

  /// Runs a blocked member's timers: suspicions end, and each loop continues until its first send.
  mutating func wakeBlocked(at now: Instant) {
    passTicks(at: now)
    machine.paused = .all
    machine.handleTimeout(at: now, above: &layer, effects: &effects)
    for activity: GossipActivities in [.probing, .exchanging, .gossiping] where !hanging.contains(activity) {
      let sent = effects.outbox.directives.count
      machine.paused = GossipActivities.all.subtracting(activity)
      machine.handleTimeout(at: now, above: &layer, effects: &effects)
      if effects.outbox.directives.count > sent { hanging.insert(activity) }
    }
    machine.paused = hanging
  }

  /// Ends the block: every loop returns from its send.
  mutating func unblock(at now: Instant) {
    if !hanging.contains(.gossiping) { passTicks(at: now) }
    hanging = []
    machine.paused = []
    machine.handleTimeout(at: now, above: &layer, effects: &effects)
  }

  /// Skips ticks with nothing to send, which need no wake-up.
  mutating func passTicks(at now: Instant) {
    if hasStrictTicks, !layer.hasBroadcasts, machine.queueDepth == 0 { machine.passGossipTicks(until: now) }
  }

  mutating func join(_ seed: SocketAddress, at now: Instant) {
    machine.exchange(with: seed, isJoin: true, token: ExchangeToken(number: 1), at: now, effects: &effects)
  }

  /// Makes the member know these peers as if they had joined long ago.
  mutating func learn(_ peers: [(name: [UInt8], address: SocketAddress)], at now: Instant) {
    machine.adopt(peers, at: now, above: &layer, effects: &effects)
  }

  /// When the machine needs to be woken.
  var deadline: Instant? {
    let deadline = machine.deadline
    guard layer.hasBroadcasts, !hanging.contains(.gossiping) else { return deadline }
    return min(deadline ?? .distantFuture, machine.gossipTick)
  }
}
