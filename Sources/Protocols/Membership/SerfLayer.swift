import Base
import Gossip
import MessagePack

/// Serf's state: members with their status, Lamport clocks, intents, events and queries. This is the layer above the
/// gossip machine; `MembershipMachine` owns both.
struct SerfLayer {
  var configuration: MembershipConfiguration
  let localName: [UInt8]

  var members = NameTable<MemberRecord>()
  /// Announcements of joins and leaves (intents) about members that we do not know yet.
  var intents = IntentBuffer()
  /// The names of non-members whose join intent has just arrived. `MembershipMachine` checks after the call whether
  /// they were pruned and must be added back.
  var rejoiningNames: [[UInt8]] = []
  var clock = LamportClock()
  var eventClock = LamportClock()
  var queryClock = LamportClock()
  /// User events with an earlier Lamport time are from before our restart or join, and are ignored.
  var eventMinimum: UInt64 = 0
  /// Queries with an earlier Lamport time are from before our restart, and are ignored.
  var queryMinimum: UInt64 = 0
  var eventRing: EventRing
  var queryRing: QueryRing

  var intentQueue: BroadcastQueue
  var queryQueue: BroadcastQueue
  var eventQueue: BroadcastQueue

  var lifecycle = Lifecycle.alive
  var events: [MembershipEvent] = []
  /// Datagrams that `MembershipMachine` sends after the current call: Serf messages without the leading user byte.
  var outgoing: [(to: SocketAddress, message: [UInt8])] = []
  /// Key operations that `MembershipMachine` carries out after the current call.
  var keyOperations: [KeyOperation] = []
  var exchanges: [PendingExchange] = []
  var joins: [PendingJoin] = []
  var queries: [PendingQuery] = []
  /// Addresses that have recently claimed the name of another member.
  var claimants: [NameClaimant] = []
  var detachments: Detachments
  var nextConflictQuery = Instant.start
  var nextNumber: UInt64 = 1

  enum Lifecycle: Hashable {
    /// Next: `leaving`.
    case alive
    /// Next: `left`.
    case leaving
    case left
  }

  static let logModule = "nomad"

  init(configuration: MembershipConfiguration, snapshot: Snapshot) {
    self.configuration = configuration
    localName = configuration.gossip.name
    detachments = snapshot.detachments
    eventRing = EventRing(configuration: configuration)
    queryRing = QueryRing(configuration: configuration)
    let empty = BroadcastQueue(
      entriesMax: configuration.queuedBroadcastsMax,
      messageBytesMax: configuration.gossip.broadcastBytesMax)
    intentQueue = empty
    queryQueue = empty
    eventQueue = empty
    if snapshot.clock > 0 { clock.witness(snapshot.clock) }
    if snapshot.eventClock > 0 { eventClock.witness(snapshot.eventClock) }
    if snapshot.queryClock > 0 { queryClock.witness(snapshot.queryClock) }
    eventMinimum = snapshot.eventClock == 0 ? 0 : snapshot.eventClock &+ 1
    queryMinimum = snapshot.queryClock == 0 ? 0 : snapshot.queryClock &+ 1
  }

  mutating func takeNumber() -> UInt64 {
    defer { nextNumber += 1 }
    return nextNumber
  }

  mutating func emitSnapshot(_ line: String) {
    if lifecycle == .alive, Snapshot.isSingleLine(line) { events.append(.snapshotLine(line)) }
  }

  /// Queues a Serf message, prefixed with memberlist's type byte for user messages.
  static func queue(
    _ message: RawSpan, in queue: inout BroadcastQueue, subject: Int? = nil, token: BroadcastQueue.Token? = nil
  ) {
    var bytes: [UInt8] = [GossipMessageKind.user.rawValue]
    bytes.reserveCapacity(1 + message.byteCount)
    bytes.append(contentsOf: message)
    queue.add(bytes, subject: subject, token: token)
  }
}

extension SerfLayer: GossipLayer {
  func refusal(of node: AliveMessage) -> String? {
    isOwn(node) ? nil : refusal(of: node.node, metadata: node.metadata)
  }

  /// Whether the record has our name and address, as that of a server that ran here before. We must refute such a
  /// record whatever cluster it names, or the other regions would keep its tags.
  private func isOwn(_ node: AliveMessage) -> Bool {
    let own = configuration.gossip.address
    return node.node.equals(localName) && node.port == own.port && IPAddress(network: node.address) == own.host
  }

  func shuns(_ node: AliveMessage) -> Bool {
    guard configuration.federation != nil || !detachments.isEmpty else { return false }
    return unfederatedRegion(in: SerfTags(metadata: node.metadata)) != nil
  }

  /// The region in the tags, if we must not share a pool with it.
  func unfederatedRegion(in tags: SerfTags) -> String? {
    guard let region = tags["region"], region != configuration.tags["region"] else { return nil }
    if detachments.contains(region) { return region }
    guard let federation = configuration.federation, !federation.contains(region) else { return nil }
    return region
  }

  /// True if both have the same tag `id`, which a server generates once and keeps on its disk.
  func isAddressChange(of record: NodeRecord, _ claim: AliveMessage) -> Bool {
    guard let id = SerfTags(metadata: claim.metadata)["id"], !id.isEmpty else { return false }
    return SerfTags(metadata: record.metadata.bytes)["id"] == id
  }

  /// The ID of another cluster in our own region, if the tags contain one. Two established clusters have different
  /// histories, so they must not become one pool.
  func otherClusterID(in tags: SerfTags) -> String? {
    guard let own = configuration.tags["cluster"], let other = tags["cluster"], other != own,
      tags["region"] == configuration.tags["region"]
    else { return nil }
    return other
  }

  /// Recognises nomadd servers by their tags, and those of our own region as neighbours.
  func compatibility(of metadata: RawSpan) -> PeerCompatibility {
    let own = configuration.tags
    guard own["nomadd"] != nil else { return .memberlist }
    let tags = SerfTags(metadata: metadata)
    guard tags["nomadd"] != nil else { return .memberlist }
    return tags["region"] == own["region"] ? .neighbour : .otherRegion
  }

  func refusal(of entry: PushPullNode) -> String? {
    guard configuration.admission != .anybody else { return nil }
    guard entry.address.byteCount == 4 || entry.address.byteCount == 16 else {
      return "Member '\(entry.name.text())' has an invalid address"
    }
    guard entry.metadata.byteCount <= GossipLimits.metadataBytesMax else {
      return "Member '\(entry.name.text())' has too many tags"
    }
    return refusal(of: AliveMessage(entry))
  }

  /// Returns `nil` to admit a member, otherwise the reason and how to fix it.
  private func refusal(of name: RawSpan, metadata: RawSpan) -> String? {
    guard configuration.admission != .anybody else { return nil }
    let tags = SerfTags(metadata: metadata)
    // A member that we knew before it belonged to a cluster must be able to tell us which cluster it has joined.
    if let other = otherClusterID(in: tags), !isMember(name, id: tags["id"]) {
      return "Member '\(name.text())' belongs to cluster \(other) of region \(tags["region"] ?? ""), but this server "
        + "to \(configuration.tags["cluster"] ?? ""): two established clusters of one region cannot be joined; both go "
        + "on unchanged. Remove the address from retry_join. If one was founded by mistake and has no job that you "
        + "need, start its servers with new data directories and the bootstrap_expect of the others. If one was "
        + "restored from a backup of the other, try again when the lost servers count as failed, within two minutes"
    }
    if let region = unfederatedRegion(in: tags), detachments.contains(region) {
      return "Member '\(name.text())' is in region \(region), which was detached from this region; to allow it again, "
        + "run: nomad server detach -undo \(region)"
    }
    if let region = unfederatedRegion(in: tags) {
      return "Member '\(name.text())' is in region \(region), which this server does not federate with; remove it "
        + "from the join addresses, or add \"\(region)\" to server.federates_with and restart"
    }
    return configuration.admission.refusal(of: tags).map { "Member '\(name.text())' \($0)" }
  }

  private func isMember(_ name: RawSpan, id: String?) -> Bool {
    guard let known = members.find(name) else { return false }
    return members[known].member.tags["id"] == id
  }

  mutating func handleJoined(_ node: NodeRecord, at now: Instant, effects: inout Effects) {
    let id: Int
    if let known = members.find(node.name.bytes) {
      id = known
      members[id].member.status = .alive
      members[id].leaveTime = nil
      members[id].pruneTime = nil
      updateMember(id, from: node)
    } else {
      evictMemberIfFull(effects: &effects)
      id = members.insert(
        MemberRecord(
          name: node.name,
          member: Member(
            name: node.displayName, address: node.address, tags: SerfTags(metadata: node.metadata.bytes),
            status: .alive, versions: node.versions, statusTime: 0)))
      if let intent = intents.take(node.name) {
        members[id].member.statusTime = intent.lamportTime
        if intent.isLeave { members[id].member.status = .leaving }
      }
    }
    let member = members[id].member
    effects.log.log(.info, Self.logModule, "serf: EventMemberJoin: \(member.name) \(member.address.host)")
    events.append(.joined(member))
    recordInSnapshot(id)
  }

  mutating func handleUpdated(_ node: NodeRecord, at now: Instant, effects: inout Effects) {
    guard let id = members.find(node.name.bytes) else { return }
    let hasMoved = members[id].member.address != node.address
    updateMember(id, from: node)
    if hasMoved { recordInSnapshot(id) }
    effects.log.log(.info, Self.logModule, "serf: EventMemberUpdate: \(members[id].member.name)")
    events.append(.updated(members[id].member))
  }

  /// Marks the member as left if it had announced its leave through Serf, and otherwise as failed.
  mutating func handleDeparted(_ node: NodeRecord, at now: Instant, effects: inout Effects) {
    guard let id = members.find(node.name.bytes) else { return }
    switch members[id].member.status {
    case .leaving:
      members[id].leaveTime = now
      markLeft(id, isForced: false, effects: &effects)
    case .alive:
      members[id].member.status = .failed
      members[id].leaveTime = now
      let member = members[id].member
      effects.log.log(.info, Self.logModule, "serf: EventMemberFailed: \(member.name) \(member.address.host)")
      events.append(.failed(member))
      recordInSnapshot(id)
    case .none, .left, .failed:
      effects.log.log(
        .warn, Self.logModule,
        "serf: \(node.displayName) departed with status \(members[id].member.status)")
    }
  }

  mutating func handleConflict(
    _ node: NodeRecord, claimedBy address: SocketAddress, at now: Instant, effects: inout Effects
  ) {
    guard let id = members.find(node.name.bytes) else { return }
    events.append(.nameConflict(members[id].member, claimedBy: address))
    recordClaim(of: address, at: now)
    if node.name == localName { queryNameOwner(claimedBy: address, at: now, effects: &effects) }
  }

  var hasBroadcasts: Bool { !intentQueue.isEmpty || !queryQueue.isEmpty || !eventQueue.isEmpty }
  var hasFreshBroadcasts: Bool { intentQueue.hasUnsent || queryQueue.hasUnsent || eventQueue.hasUnsent }

  mutating func takeBroadcasts(budget: Int, partsMax: Int, into parts: inout [[UInt8]]) {
    let limit = GossipTiming.retransmitLimit(
      multiplier: configuration.gossip.retransmitMultiplier, nodes: members.count)
    var left = budget
    left -= intentQueue.take(budget: left, overhead: 2, limit: limit, partsMax: partsMax, into: &parts)
    left -= queryQueue.take(budget: left, overhead: 2, limit: limit, partsMax: partsMax, into: &parts)
    _ = eventQueue.take(budget: left, overhead: 2, limit: limit, partsMax: partsMax, into: &parts)
  }

  mutating func handleUserMessage(_ bytes: RawSpan, at now: Instant, effects: inout Effects) {
    guard bytes.byteCount > 0 else { return }
    let body = bytes.extracting(1..<bytes.byteCount)
    do throws(WireError) {
      switch SerfMessageKind(rawValue: bytes.byte(at: 0)) {
      case .leave:
        let intent = try SerfIntent(body)
        if applyLeave(intent.node, at: intent.lamportTime, prune: intent.prune, now: now, effects: &effects) {
          Self.queue(bytes, in: &intentQueue)
        }
      case .join:
        let intent = try SerfIntent(body)
        if applyJoin(intent.node, at: intent.lamportTime, now: now, effects: &effects) {
          Self.queue(bytes, in: &intentQueue)
        }
      case .userEvent:
        let event = try SerfUserEvent(body)
        if recordUserEvent(event.name, event.payload, at: event.lamportTime) { Self.queue(bytes, in: &eventQueue) }
      case .query: try handleQuery(try SerfQuery(body), whole: bytes, at: now, effects: &effects)
      case .queryResponse: handleResponse(try SerfQueryResponse(body))
      case .relay: relay(try SerfRelay(body))
      case .pushPull, .conflictResponse, .keyRequest, .keyResponse, nil:
        effects.log.log(.debug, Self.logModule, "serf: Received message of unknown type: \(bytes.byte(at: 0))")
      }
    } catch {
      effects.log.log(.debug, Self.logModule, "serf: Failed to decode a message: \(error)")
    }
  }

  /// If the table is full, forgets the member that left first, or else the one that failed last. A peer that floods the
  /// pool with names then evicts its own fake members, and not servers that failed before.
  private mutating func evictMemberIfFull(effects: inout Effects) {
    guard members.count >= configuration.membersMax else { return }
    var left: (id: Int, time: Instant)?
    var failed: (id: Int, time: Instant)?
    for position in 0..<members.count {
      let id = members.id(at: position)
      guard let time = members[id].leaveTime else { continue }
      switch members[id].member.status {
      case .left: if left.map({ time < $0.time }) ?? true { left = (id, time) }
      case .failed: if failed.map({ time > $0.time }) ?? true { failed = (id, time) }
      case .none, .alive, .leaving: break
      }
    }
    if let id = left?.id ?? failed?.id { erase(id, effects: &effects) }
  }

  private mutating func updateMember(_ id: Int, from node: NodeRecord) {
    members[id].member.address = node.address
    members[id].member.tags = SerfTags(metadata: node.metadata.bytes)
    members[id].member.versions = node.versions
  }
}
