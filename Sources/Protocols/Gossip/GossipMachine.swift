import Base
import MessagePack
import Metrics

/// memberlist's protocol: tracks who is in the pool, using SWIM with the Lifeguard extensions.
///
/// Call `init`, then `boot` once, then `handle...` for external events, and the commands at any time. Call
/// `handleTimeout` at `deadline`. Bytes leave through the outbox. The layer above hears of changes through
/// `GossipLayer`, which is passed to every call that may cause one.
public struct GossipMachine {
  public let configuration: GossipConfiguration
  /// Running totals since the start.
  public private(set) var statistics = GossipStatistics()
  /// How long the rounds of gossip took.
  public private(set) var roundTimes = Series()
  /// The size of the state that was last sent in an exchange.
  public internal(set) var lastStateBytes: Int?
  /// Encrypts and decrypts if set; its keys may be changed at any time.
  public var cipher: (any PacketCipher)?
  /// Whether there is a cipher. Keys change, but a cipher is never added or removed. Stored, because comparing `cipher`
  /// with nil copies it.
  public let isEncrypted: Bool
  /// Serf's network coordinate, sent with every direct ack.
  public var ackPayload: [UInt8]?
  /// Loops that are stopped until removed from this set, to simulate members that partly hang.
  public var paused: GossipActivities = []

  /// Every known node, including ourselves and those that have gone.
  public internal(set) var nodes = NameTable<NodeRecord>()
  /// Our own ID in `nodes`; valid after `boot`.
  public internal(set) var localID = 0
  /// All IDs in `nodes`, in probing order.
  var probeOrder: [Int] = []
  var probeOrderPosition = 0
  var incarnation: UInt32 = 0
  var sequence: UInt32 = 0
  /// Lifeguard's local health score; 0 is healthy.
  public internal(set) var awareness = 0
  /// Addresses of nodes that we do not answer.
  var blockedAddresses: Set<SocketAddress> = []
  static let blockedAddressesMax = 256
  /// The last peers whose streams were encrypted with another key, or in contrast to ours not at all; the latest last.
  public internal(set) var keyMismatches: [(host: IPAddress, isEncrypted: Bool, at: Instant)] = []
  /// Whether this member has announced that it leaves the pool.
  public internal(set) var hasLeft = false
  /// Set before a leave: the gossip interval becomes `leaveGossipInterval`, so that the last messages go out soon.
  public var usesLeaveGossipInterval = false
  /// Identifies our leave message in `queue`; nil before a leave, or if there was nobody to tell.
  var leaveToken: BroadcastQueue.Token?

  var queue: BroadcastQueue
  /// The probing loop for members that are not neighbours.
  var far: ProbeLoop
  /// The faster probing loop for neighbours, the nomadd servers of our region.
  var near = ProbeLoop(next: .distantFuture)
  /// Neighbours still to probe in the current round of their probing loop.
  var neighbourProbeOrder: [Int] = []
  /// The indirect pings that we are carrying out for other members.
  var relays: [IndirectProbe] = []
  var streams: [GossipStream] = []
  /// IDs of nodes under suspicion.
  var suspects: [Int] = []
  /// IDs of flapping nodes that are alive again but not yet reported to the layer above.
  var nodesOnProbation: [Int] = []

  var nextGossip: Instant
  var nextPushPull: Instant
  /// When to ask another node for its full state because the pool is growing fast.
  var nextCatchUp: Instant?
  /// The number of new nodes since the last catch-up exchange.
  var newNodeCount = 0
  /// When the next urgent round is due: an extra round of gossip that sends new messages before the regular tick.
  var urgentGossip: Instant?
  var lastUrgentGossip: Instant?
  /// A token bucket: the number of urgent rounds that may still run.
  var urgentCredit: Int
  var nextUrgentCredit: Instant
  var nextWarningAt: Instant
  /// The earliest time at which another refutation may be logged.
  var nextRefutationLogAt: Instant
  /// The earliest time at which `resendRefutation` may correct another outdated claim about us.
  var nextRefutationResendAt: Instant
  /// The earliest time at which a probe may again make us join its sender's pool.
  var nextRejoin: Instant
  /// Whether the current packet has already caused the one response that a non-member may get.
  var hasAnsweredNonMember = false
  var streamLimiter: SourceLimiter
  /// Limits the bytes that each host can make us decompress.
  var expansionLimiter: SourceLimiter

  // Scratch buffers, kept between calls.
  var plainScratch: [UInt8] = []
  var expandedScratch: [UInt8] = []
  var partScratch: [[UInt8]] = []
  var candidateScratch: [Int] = []
  var decompressor = LempelZivWelchDecoder()

  static let logModule = "nomad"

  /// Without a `cipher`, gossip is not encrypted. Precondition: the name is not empty, and name and metadata are within
  /// `GossipLimits`.
  public init(
    configuration: GossipConfiguration, cipher: (any PacketCipher)? = nil, at now: Instant, effects: inout Effects
  ) {
    precondition(configuration.metadata.count <= GossipLimits.metadataBytesMax)
    precondition(!configuration.name.isEmpty && configuration.name.count <= GossipLimits.nameBytesMax)
    self.configuration = configuration
    self.cipher = cipher
    isEncrypted = cipher != nil
    queue = BroadcastQueue(
      entriesMax: configuration.nodesMax, messageBytesMax: configuration.broadcastBytesMax)
    far = ProbeLoop(next: now + effects.random.interval(.zero, configuration.probeInterval))
    nextGossip = now + effects.random.interval(.zero, configuration.gossipInterval)
    nextPushPull = now + effects.random.interval(.zero, configuration.pushPullInterval)
    nextWarningAt = now
    nextRefutationLogAt = now
    nextRefutationResendAt = now
    nextRejoin = now
    streamLimiter = SourceLimiter(burst: configuration.streamBurst, perSecond: configuration.streamsPerSecond)
    expansionLimiter = SourceLimiter(
      burst: configuration.expansionBurstBytes, perSecond: configuration.expandedBytesPerSecond)
    urgentCredit = configuration.urgentGossipBurst
    nextUrgentCredit = now
  }

  /// Announces ourselves; the layer above is told that we joined.
  public mutating func boot(at now: Instant, above: inout some GossipLayer, effects: inout Effects) {
    precondition(nodes.count == 0)
    announce(metadata: configuration.metadata, at: now, above: &above, effects: &effects)
  }

  /// Number of known nodes, as used in all formulas of the protocol.
  var poolSize: Int { probeOrder.count }
  var isLargePool: Bool { poolSize > configuration.smallPoolMaximum }

  /// Our own record.
  public var local: NodeRecord { nodes[localID] }

  /// True while this stream belongs to the machine.
  public func owns(_ id: ConnectionID) -> Bool { streams.contains { $0.id == id } }

  /// When to call `handleTimeout`.
  public var deadline: Instant? {
    var result = Instant.distantFuture
    if !paused.contains(.probing) { result = min(far.deadline, near.deadline) }
    if !paused.contains(.exchanging) {
      if poolSize > 1 { result = min(result, nextPushPull) }
      if let nextCatchUp { result = min(result, nextCatchUp) }
    }
    if !paused.contains(.gossiping) {
      if let urgentGossip { result = min(result, urgentGossip) }
      if !queue.isEmpty, poolSize > 1 { result = min(result, nextGossip) }
    }
    for relay in relays { result = min(result, relay.deadline) }
    for stream in streams { result = min(result, stream.deadline) }
    for id in suspects {
      if let suspicion = nodes[id].suspicion { result = min(result, suspicion.deadline) }
    }
    for id in nodesOnProbation { result = min(result, nodes[id].probationEnd ?? .distantFuture) }
    return result
  }

  /// The next gossip tick, for when the layer above has broadcasts waiting; `deadline` does not take those into
  /// account.
  public var gossipTick: Instant { nextGossip }

  /// Does everything that is due at `now`.
  public mutating func handleTimeout(at now: Instant, above: inout some GossipLayer, effects: inout Effects) {
    expireStreams(at: now, above: &above, effects: &effects)
    expireRelays(at: now, effects: &effects)
    expireSuspicions(at: now, above: &above, effects: &effects)
    if !nodesOnProbation.isEmpty { endProbations(at: now, above: &above, effects: &effects) }
    if !paused.contains(.probing) {
      advanceProbe(.far, at: now, above: &above, effects: &effects)
      if configuration.near != nil { advanceProbe(.near, at: now, above: &above, effects: &effects) }
    }
    if !paused.contains(.exchanging) { exchangeWhenDue(at: now, effects: &effects) }
    if !paused.contains(.gossiping) { gossipWhenDue(at: now, above: &above, effects: &effects) }
    scheduleUrgentGossip(at: now, above: above)
  }

  private mutating func exchangeWhenDue(at now: Instant, effects: inout Effects) {
    if now >= nextPushPull {
      nextPushPull =
        now
        + GossipTiming.pushPullInterval(
          base: configuration.pushPullInterval, threshold: configuration.pushPullScaleThreshold, nodes: poolSize)
      exchangeWithRandomNode(at: now, effects: &effects)
    }
    if let due = nextCatchUp, now >= due { catchUp(at: now, effects: &effects) }
  }

  private mutating func gossipWhenDue(at now: Instant, above: inout some GossipLayer, effects: inout Effects) {
    if let due = urgentGossip, now >= due { gossipUrgently(at: now, above: &above, effects: &effects) }
    guard now >= nextGossip else { return }
    let interval = usesLeaveGossipInterval || hasLeft ? configuration.leaveGossipInterval : configuration.gossipInterval
    nextGossip += interval
    if nextGossip <= now { nextGossip = now + interval }
    let start = configuration.stopwatch.start()
    if !queue.isEmpty || above.hasBroadcasts { gossip(at: now, above: &above, effects: &effects) }
    roundTimes.record(configuration.stopwatch.stop(start))
  }

  // MARK: Commands

  /// Replaces our tags everywhere by gossiping a new incarnation. At most 512 bytes; the caller checks this.
  public mutating func setMetadata(
    _ metadata: [UInt8], at now: Instant, above: inout some GossipLayer, effects: inout Effects
  ) {
    precondition(metadata.count <= GossipLimits.metadataBytesMax)
    guard !hasLeft else { return }
    announce(metadata: metadata, at: now, above: &above, effects: &effects)
    scheduleUrgentGossip(at: now, above: above)
  }

  /// Announces that we leave. Returns true if there is nobody to tell; otherwise `hasBroadcastLeave` becomes true once
  /// the message was sent often enough. Probes are still answered. This machine cannot rejoin.
  @discardableResult
  public mutating func leave(at now: Instant, above: inout some GossipLayer, effects: inout Effects) -> Bool {
    guard !hasLeft else { return hasBroadcastLeave }
    hasLeft = true
    let token = BroadcastQueue.Token(number: 1)
    let name = configuration.name
    if hasLivePeer { leaveToken = token }
    handleDead(
      AccusationMessage(incarnation: local.incarnation, node: name.bytes, from: name.bytes), token: token, at: now,
      above: &above, effects: &effects)
    nextGossip = min(nextGossip, now + configuration.leaveGossipInterval)
    scheduleUrgentGossip(at: now, above: above)
    return leaveToken == nil
  }

  /// True once our leave was sent as often as the protocol requires.
  public var hasBroadcastLeave: Bool {
    guard hasLeft else { return false }
    guard let leaveToken else { return true }
    return queue.finished.contains(leaveToken)
  }

  /// True if any node other than us is alive or suspect.
  public var hasLivePeer: Bool {
    probeOrder.contains { $0 != localID && !nodes[$0].state.isGone }
  }

  /// Schedules an urgent gossip round if there are messages that were never sent. Call it after filling the layer's
  /// queues outside of a `handle...` call.
  public mutating func scheduleUrgentGossip(at now: Instant, above: some GossipLayer) {
    guard urgentGossip == nil, queue.hasUnsent || above.hasFreshBroadcasts, hasLivePeer else { return }
    while urgentCredit < configuration.urgentGossipBurst, nextUrgentCredit <= now {
      urgentCredit += 1
      nextUrgentCredit += configuration.urgentGossipRefill
    }
    // If the token bucket is empty, the update goes out with the next regular tick.
    guard urgentCredit > 0 else { return }
    if let last = lastUrgentGossip {
      urgentGossip = max(now, last + configuration.urgentGossipSpacing)
    } else {
      urgentGossip = now
    }
  }

  mutating func spendUrgentCredit(at now: Instant) {
    if urgentCredit >= configuration.urgentGossipBurst { nextUrgentCredit = now + configuration.urgentGossipRefill }
    urgentCredit -= 1
  }

  // MARK: Helpers

  mutating func count(_ cause: DropCause) { statistics.count(cause) }
  mutating func count(_ counter: WritableKeyPath<GossipStatistics, UInt64>) { statistics[keyPath: counter] &+= 1 }

  mutating func recordRoundTrip(_ roundTrip: Interval) {
    statistics.lastRoundTrip = roundTrip
    statistics.roundTripSum = statistics.roundTripSum + roundTrip
    statistics.roundTrips &+= 1
  }

  /// Number of messages waiting to be gossiped.
  public var queueDepth: Int { queue.count }
  /// Number of nodes under suspicion.
  public var suspectCount: Int { suspects.count }
  /// Nodes that can be reached over TCP but not over UDP.
  public var datagramBlockedNames: [String] {
    nodes.ids.filter { nodes[$0].areDatagramsBlocked && !nodes[$0].state.isGone }.map { nodes[$0].displayName }
  }

  /// Counts a dropped message. Logs at most one per second.
  mutating func warnThrottled(
    _ cause: DropCause, _ words: String? = nil, from peer: SocketAddress?, at now: Instant, effects: inout Effects
  ) {
    statistics.count(cause)
    guard now >= nextWarningAt else { return }
    nextWarningAt = now + .seconds(1)
    effects.log.log(
      .warn, Self.logModule, "memberlist: dropped a message: \(words ?? cause.explanation)",
      ["from": peer.map { $0.description } ?? "unknown"])
  }

  mutating func nextSequence() -> UInt32 {
    sequence &+= 1
    return sequence
  }

  mutating func changeAwareness(by delta: Int) {
    awareness = min(max(awareness + delta, 0), configuration.awarenessMaximum - 1)
  }

  private static let fullScanNodesMax = 64

  var retransmitLimit: Int {
    GossipTiming.retransmitLimit(multiplier: configuration.retransmitMultiplier, nodes: poolSize)
  }

  /// Up to `count` distinct random nodes, other than us, that satisfy `isWanted`.
  mutating func randomNodes(
    _ count: Int, effects: inout Effects, where isWanted: (Int, NodeRecord) -> Bool
  ) -> [Int] {
    // In a large pool most random picks qualify, and scanning all nodes to find three is too slow.
    if probeOrder.count > Self.fullScanNodesMax {
      var chosen: [Int] = []
      for _ in 0..<count * 4 where chosen.count < count {
        let id = probeOrder[effects.random.below(probeOrder.count)]
        if id != localID, isWanted(id, nodes[id]), !chosen.contains(id) { chosen.append(id) }
      }
      if chosen.count == count { return chosen }
    }
    candidateScratch.removeAll(keepingCapacity: true)
    for id in probeOrder where id != localID && isWanted(id, nodes[id]) { candidateScratch.append(id) }
    let wanted = min(count, candidateScratch.count)
    for index in 0..<max(0, wanted) {
      candidateScratch.swapAt(index, index + effects.random.below(candidateScratch.count - index))
    }
    return Array(candidateScratch.prefix(max(0, wanted)))
  }
}
