import Base
import Gossip
import MessagePack

/// The pool of servers: Serf and memberlist combined into one machine.
///
/// `init` announces us. Then call `handle...` for external events, commands at any time, and `handleTimeout` at
/// `deadline`. Network directives go to the outbox; the owner drains `events` after each call.
public struct MembershipMachine {
  public let configuration: MembershipConfiguration
  /// The memberlist layer below Serf; public for telemetry.
  public private(set) var gossip: GossipMachine
  var serf: SerfLayer

  var nextReap: Instant
  var nextReconnect: Instant
  /// The earliest time at which the Lamport clocks may be written to Serf's snapshot file again.
  var nextClockWriteAt: Instant
  /// The member, event and query clocks when they were last written to Serf's snapshot file.
  var recordedClocks: (UInt64, UInt64, UInt64)
  var departure = Departure.none
  var rejoin = Rejoin()
  /// Whether the previous run ended with a graceful leave, after which the server does not return by itself.
  public let hadLeft: Bool
  /// Key changes whose responses wait for `keyringStored`.
  var answersAwaitingStorage: [QueryReplyTarget] = []

  /// Steps of a graceful leave; each lasts until its deadline at most.
  enum Departure {
    case none
    case spreadingIntent(notBefore: Instant, until: Instant)
    case leavingGossip(until: Instant)
    case propagating(until: Instant)
    case finished
  }

  static let leaveIntentToken = BroadcastQueue.Token(number: 1)

  /// Starts the machine, and rejoins the members of `snapshot` if it has any. Precondition: the tags fit (`fits`).
  public init(
    configuration: MembershipConfiguration, cipher: (any PacketCipher)? = nil, restoring snapshot: [String] = [],
    at now: Instant, effects: inout Effects
  ) {
    var configuration = configuration
    let metadata = SerfTags(configuration.tags).metadata
    precondition(metadata.count <= GossipLimits.metadataBytesMax)
    configuration.gossip.metadata = metadata
    self.configuration = configuration
    let restored = Snapshot(lines: snapshot, rejoinAfterLeave: configuration.rejoinAfterLeave)
    serf = SerfLayer(configuration: configuration, snapshot: restored)
    gossip = GossipMachine(configuration: configuration.gossip, cipher: cipher, at: now, effects: &effects)
    gossip.ackPayload = NetworkCoordinate().payload
    nextReap = now + configuration.reapInterval
    nextReconnect = now + configuration.reconnectInterval
    nextClockWriteAt = now
    recordedClocks = (serf.clock.time, serf.eventClock.time, serf.queryClock.time)
    hadLeft = restored.hasLeft
    gossip.boot(at: now, above: &serf, effects: &effects)
    restore(restored, at: now, effects: &effects)
    runDeferredWork(at: now, effects: &effects)
  }

  /// Whether tags fit into the 512 bytes that a node may announce.
  public static func fits(_ tags: [String: String]) -> Bool {
    SerfTags(tags).metadata.count <= GossipLimits.metadataBytesMax
  }

  // MARK: State

  /// All members in ascending order of names, including ourselves and members that have gone.
  public var members: [Member] {
    (0..<serf.members.count).map { serf.members[serf.members.id(at: $0)].member }
  }

  /// The member with this name in any status, or nil if none is remembered.
  public func member(named name: String) -> Member? {
    let bytes = Array(name.utf8)
    return serf.members.find(bytes.bytes).map { serf.members[$0].member }
  }

  /// Our own entry.
  public var local: Member {
    let name = serf.localName
    let id = serf.members.find(name.bytes)
    precondition(id != nil, "we never forget ourselves")
    return serf.members[id ?? 0].member
  }

  /// Lamport times of members, events and queries.
  public var clocks: (members: UInt64, events: UInt64, queries: UInt64) {
    (serf.clock.time, serf.eventClock.time, serf.queryClock.time)
  }

  /// Number of messages that are still spreading.
  public var queueDepths: (intents: Int, events: Int, queries: Int) {
    (serf.intentQueue.count, serf.eventQueue.count, serf.queryQueue.count)
  }

  /// Number of members in any status.
  public var memberCount: Int { serf.members.count }

  /// Events since the last drain.
  public var events: [MembershipEvent] { serf.events }

  /// Returns the events and removes them.
  public mutating func takeEvents() -> [MembershipEvent] {
    if serf.events.isEmpty { return [] }
    defer { serf.events.removeAll(keepingCapacity: true) }
    return serf.events
  }

  /// True for streams that belong to this machine.
  public func owns(_ id: ConnectionID) -> Bool { gossip.owns(id) }

  /// When to call `handleTimeout`.
  public var deadline: Instant? {
    var result = min(nextReap, nextReconnect)
    result = earliest(result, gossip.deadline) ?? result
    if serf.hasBroadcasts, gossip.hasLivePeer { result = min(result, gossip.gossipTick) }
    if let due = rejoin.due { result = min(result, due) }
    for query in serf.queries { result = min(result, query.deadline) }
    if areClocksDirty { result = min(result, nextClockWriteAt) }
    switch departure {
    case .none, .finished: break
    case .spreadingIntent(let notBefore, let until):
      result = min(result, isIntentSpread ? min(notBefore, until) : until)
    case .leavingGossip(let until), .propagating(let until): result = min(result, until)
    }
    return result
  }

  // MARK: External events

  /// Processes one UDP packet from the gossip port.
  public mutating func handleDatagram(
    _ bytes: RawSpan, from peer: SocketAddress, at now: Instant, effects: inout Effects
  ) {
    gossip.handleDatagram(bytes, from: peer, at: now, above: &serf, effects: &effects)
    runDeferredWork(at: now, effects: &effects)
  }

  /// Starts reading an inbound gossip stream, or aborts it if a limit is reached.
  public mutating func handleAccepted(
    _ id: ConnectionID, from peer: SocketAddress, at now: Instant, effects: inout Effects
  ) {
    gossip.handleAccepted(id, from: peer, at: now, effects: &effects)
  }

  /// Answers an inbound stream with an error instead of reading it. Gossip must not be encrypted.
  public static func refuse(_ id: ConnectionID, because reason: String, effects: inout Effects) {
    GossipMachine.refuse(id, because: reason, effects: &effects)
  }

  /// One of our dials has succeeded: sends the state or ping that it was made for.
  public mutating func handleConnected(_ id: ConnectionID, at now: Instant, effects: inout Effects) {
    gossip.handleConnected(id, at: now, above: &serf, effects: &effects)
    runDeferredWork(at: now, effects: &effects)
  }

  /// Takes a chunk of any size from a gossip stream.
  public mutating func handleReceived(
    _ id: ConnectionID, _ bytes: RawSpan, at now: Instant, effects: inout Effects
  ) {
    gossip.handleReceived(id, bytes, at: now, above: &serf, effects: &effects)
    runDeferredWork(at: now, effects: &effects)
  }

  /// A gossip stream has ended or a dial has failed; a join that waited for it fails.
  public mutating func handleDisconnected(
    _ id: ConnectionID, _ end: StreamEnd, at now: Instant, effects: inout Effects
  ) {
    gossip.handleDisconnected(id, end, at: now, above: &serf, effects: &effects)
    runDeferredWork(at: now, effects: &effects)
  }

  /// Does what is due: gossip's timers, expiring queries, reaping, reconnecting, rejoining and recording the clocks.
  public mutating func handleTimeout(at now: Instant, effects: inout Effects) {
    gossip.handleTimeout(at: now, above: &serf, effects: &effects)
    serf.pruneDue(now: now, effects: &effects)
    serf.expireQueries(at: now)
    if now >= nextReap {
      nextReap = now + configuration.reapInterval
      serf.reap(now: now, effects: &effects)
    }
    if now >= nextReconnect {
      nextReconnect = now + configuration.reconnectInterval
      reconnect(effects: &effects)
    }
    advanceRejoin(at: now, effects: &effects)
    recordClocks(at: now)
    runDeferredWork(at: now, effects: &effects)
  }

  // MARK: Internals

  /// Carries out the work that the Serf layer had to defer while the gossip machine was calling it.
  mutating func runDeferredWork(at now: Instant, effects: inout Effects) {
    if !serf.keyOperations.isEmpty { performKeyOperations(effects: &effects) }
    if !serf.outgoing.isEmpty {
      let outgoing = serf.outgoing
      serf.outgoing.removeAll()
      for item in outgoing {
        if item.to == configuration.gossip.address {
          serf.handleUserMessage(item.message.bytes, at: now, effects: &effects)
        } else {
          gossip.sendUserMessage(to: item.to, effects: &effects) { $0.append(contentsOf: item.message) }
        }
      }
    }
    if !serf.rejoiningNames.isEmpty { readmitPrunedMembers(at: now, effects: &effects) }
    if !serf.exchanges.isEmpty { startExchanges(at: now, effects: &effects) }
    advanceDeparture(at: now, effects: &effects)
    gossip.scheduleUrgentGossip(at: now, above: serf)
  }

  /// Adds back members that were pruned before memberlist declared them dead. memberlist reports no join when such a
  /// member returns, so only its join intent announces it.
  private mutating func readmitPrunedMembers(at now: Instant, effects: inout Effects) {
    let names = serf.rejoiningNames
    serf.rejoiningNames = []
    for name in names where serf.members.find(name.bytes) == nil {
      guard let id = gossip.nodes.find(name.bytes) else { continue }
      let node = gossip.nodes[id]
      if node.state == .alive || node.state == .suspect { serf.handleJoined(node, at: now, effects: &effects) }
    }
  }

  private mutating func startExchanges(at now: Instant, effects: inout Effects) {
    var running = serf.exchanges.reduce(0) { $0 + ($1.isStarted ? 1 : 0) }
    for index in serf.exchanges.indices where !serf.exchanges[index].isStarted {
      guard running < configuration.concurrentDialsMax else { return }
      serf.exchanges[index].isStarted = true
      running += 1
      gossip.exchange(
        with: serf.exchanges[index].address, isJoin: true, token: serf.exchanges[index].token, at: now,
        effects: &effects)
    }
  }

  private mutating func reconnect(effects: inout Effects) {
    guard serf.lifecycle == .alive else { return }
    let failed = serf.members.ids.filter { serf.members[$0].member.status == .failed }
    guard !failed.isEmpty else { return }
    let gone = serf.members.ids.filter { serf.members[$0].member.status == .left }.count + failed.count
    let alive = max(1, serf.members.count - gone)
    // With this probability, the whole pool makes about one attempt per failed member in each interval.
    guard effects.random.chance(Double(failed.count) / Double(alive)) else { return }
    let member = serf.members[failed[effects.random.below(failed.count)]].member
    effects.log.log(.info, SerfLayer.logModule, "serf: attempting reconnect to \(member.name) \(member.address)")
    serf.requestExchange(with: member.address, .reconnect)
  }

  var isIntentSpread: Bool { serf.intentQueue.finished.contains(Self.leaveIntentToken) }

  private var areClocksDirty: Bool {
    serf.lifecycle == .alive
      && recordedClocks != (serf.clock.time, serf.eventClock.time, serf.queryClock.time)
  }

  private mutating func recordClocks(at now: Instant) {
    guard areClocksDirty, now >= nextClockWriteAt else { return }
    nextClockWriteAt = now + configuration.snapshotClockInterval
    let clocks = (serf.clock.time, serf.eventClock.time, serf.queryClock.time)
    // The file holds the last time seen, which is one less than a clock's value.
    if clocks.0 != recordedClocks.0 { serf.emitSnapshot("clock: \(clocks.0 - 1)") }
    if clocks.1 != recordedClocks.1 { serf.emitSnapshot("event-clock: \(clocks.1 - 1)") }
    if clocks.2 != recordedClocks.2 { serf.emitSnapshot("query-clock: \(clocks.2 - 1)") }
    recordedClocks = clocks
  }

  /// Lets extensions in other files change `gossip`, whose setter is private.
  mutating func withGossip<Result>(
    _ body: (inout GossipMachine, inout SerfLayer) -> Result
  ) -> Result {
    body(&gossip, &serf)
  }
}
