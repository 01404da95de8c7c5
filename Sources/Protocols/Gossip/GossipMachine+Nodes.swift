import Base
import MessagePack

// Changes to the node table: alive, suspect, dead, refutation.
extension GossipMachine {
  /// Sends our first alive message, and another one after each change of our metadata.
  mutating func announce(
    metadata: [UInt8], at now: Instant, above: inout some GossipLayer, effects: inout Effects
  ) {
    raiseIncarnation(above: incarnation)
    if nodes.count == 0 {
      localID = addNode(
        NodeRecord(
          name: configuration.name, address: configuration.address, metadata: metadata,
          versions: configuration.versions, incarnation: incarnation, state: .alive, stateChange: now),
        effects: &effects)
      queueAlive(localID)
      above.handleJoined(nodes[localID], at: now, effects: &effects)
    } else {
      nodes[localID].incarnation = incarnation
      nodes[localID].metadata = metadata
      queueAlive(localID)
      above.handleUpdated(nodes[localID], at: now, effects: &effects)
    }
  }

  /// Raises our incarnation above `other`. It never wraps to zero, because every peer would take that for an outdated
  /// message.
  private mutating func raiseIncarnation(above other: UInt32) {
    let highest = max(incarnation, other)
    incarnation = highest == .max ? .max : highest + 1
  }

  /// A member raises its incarnation by one at a time. A message with a large jump, or with the highest possible value,
  /// may be an attempt to make refutation impossible, so we verify it by a state exchange with the member.
  static let incarnationJumpMax: UInt32 = 1 << 20

  private func isPlausibleIncarnation(_ claimed: UInt32, about id: Int) -> Bool {
    let known = nodes[id].incarnation
    return claimed <= known || (claimed != .max && claimed - known <= Self.incarnationJumpMax)
  }

  /// Whether to process an accusation. If its incarnation is so high that the accused node might be unable to refute
  /// it, returns false and starts a state exchange with that node instead.
  mutating func admits(_ message: AccusationMessage, at now: Instant, effects: inout Effects) -> Bool {
    guard let id = nodes.find(message.node), id != localID else { return true }
    if message.incarnation != .max, isPlausibleIncarnation(message.incarnation, about: id) { return true }
    count(.unusable)
    startPushPull(of: id, at: now, effects: &effects)
    return false
  }

  /// Stops answering this address, unless an admitted node has it: messages from peers must not cut us off from our own
  /// members.
  private mutating func blockAddress(_ address: SocketAddress) {
    guard blockedAddresses.count < Self.blockedAddressesMax, !hasNode(where: { $0 == address }) else { return }
    blockedAddresses.insert(address)
  }

  /// Forgets a node without announcing it, and stops answering it until the layer above admits it again.
  public mutating func evictNode(_ name: RawSpan) {
    guard let id = nodes.find(name), id != localID else { return }
    let address = nodes[id].address
    endSuspicion(of: id)
    for scope in ProbeScope.allCases where self[scope].current?.node == id { self[scope].current = nil }
    probeOrder.removeAll { $0 == id }
    nodes.remove(id)
    blockAddress(address)
  }

  /// Starts answering all blocked addresses again; each node is then checked for admission again.
  public mutating func unblockAll() { blockedAddresses.removeAll() }

  /// Whether the host has a blocked address and no admitted node. The port is ignored, because an agent may connect
  /// from any port.
  func isHostBlocked(_ host: IPAddress) -> Bool {
    blockedAddresses.contains { $0.host == host } && !hasNode(where: { $0.host == host })
  }

  private func hasNode(where matches: (SocketAddress) -> Bool) -> Bool {
    (0..<nodes.count).contains { matches(nodes[nodes.id(at: $0)].address) }
  }

  /// `isFirstHand` means that the message came over a stream from the member's own host.
  mutating func handleAlive(
    _ alive: AliveMessage, from peer: SocketAddress?, isFirstHand: Bool = false, at now: Instant,
    above: inout some GossipLayer, effects: inout Effects
  ) {
    guard alive.node.byteCount > 0, alive.node.byteCount <= GossipLimits.nameBytesMax,
      alive.metadata.byteCount <= GossipLimits.metadataBytesMax,
      let host = IPAddress(network: alive.address), let versions = alive.versions, versions.isPlausible
    else { return warnThrottled(.unusable, from: peer, at: now, effects: &effects) }
    let address = SocketAddress(host, port: alive.port == 0 ? configuration.bindPort : alive.port)
    let known = nodes.find(alive.node)
    // Most alive messages are duplicates. They are dropped here, before the tags are examined.
    if let known, known != localID, nodes[known].address == address, alive.incarnation <= nodes[known].incarnation {
      guard isFirstHand, overridesAtLastIncarnation(alive, about: known) else { return }
    }
    if let refusal = above.refusal(of: alive) {
      if above.shuns(alive) { blockAddress(address) }
      return warnThrottled(.notAdmitted, refusal, from: peer, at: now, effects: &effects)
    }
    blockedAddresses.remove(address)

    guard let id = known else {
      // Ignore incarnation 0. A node's first announcement has incarnation 1, and an unknown node counts as having 0.
      guard alive.incarnation > 0 else { return }
      guard nodes.count < configuration.nodesMax else {
        return warnThrottled(.limit, from: peer, at: now, effects: &effects)
      }
      let id = addNode(
        NodeRecord(
          name: alive.node.copy(), address: address, metadata: alive.metadata.copy(), versions: versions,
          incarnation: alive.incarnation, state: .alive, stateChange: now),
        effects: &effects)
      nodes[id].compatibility = above.compatibility(of: alive.metadata)
      recordNeighbour(id, at: now, effects: &effects)
      recordNewNode(at: now, effects: &effects)
      queueAlive(id)
      above.handleJoined(nodes[id], at: now, effects: &effects)
      return
    }

    var takesOverName = false
    let record = nodes[id]
    if record.address != address {
      if namesFormerAddress(alive) {
        guard now >= nextRefutationResendAt else { return }
        nextRefutationResendAt = now + configuration.urgentGossipSpacing
        return leaveFormerAddress(incarnation: alive.incarnation, at: now, effects: &effects)
      }
      // What a third member repeats from before a move is no claim.
      let isHearsay = id != localID && peer?.host != host && alive.incarnation < record.incarnation
      if isHearsay, record.state == .alive, above.isAddressChange(of: record, alive) { return }
      let reclaimTime = configuration.deadNodeReclaimTime
      // The replacement of a lost server need not wait until the dead record is forgotten, which takes a minute more.
      let isReplacement = record.compatibility == .neighbour && above.compatibility(of: alive.metadata) == .neighbour
      let isReclaimable = isReplacement || reclaimTime > .zero && now - record.stateChange >= reclaimTime
      // A name stays with its address until that address goes silent. If two live nodes claim it, the conflict is
      // reported.
      let isAddressChange = id != localID && record.state != .alive && above.isAddressChange(of: record, alive)
      guard id != localID, isAddressChange || record.state == .left || (record.state == .dead && isReclaimable) else {
        return reportConflict(id, claimedBy: address, at: now, above: &above, effects: &effects)
      }
      takesOverName = true
    }
    if id == localID {
      if hasLeft || alive.incarnation < record.incarnation { return }
      let isEcho =
        alive.incarnation == record.incarnation && alive.metadata.equals(record.metadata)
        && versions == record.versions
      if !isEcho { refute(alive.incarnation, kind: "an alive", at: now, effects: &effects) }
      return
    }
    if !isFirstHand, !takesOverName, !isPlausibleIncarnation(alive.incarnation, about: id) {
      count(.unusable)
      return startPushPull(of: id, at: now, effects: &effects)
    }
    let overridesAtLastIncarnation = isFirstHand && overridesAtLastIncarnation(alive, about: id)
    if alive.incarnation <= record.incarnation && !takesOverName && !overridesAtLastIncarnation { return }

    endSuspicion(of: id)
    let wasGone = record.state.isGone
    let isChanged = !alive.metadata.equals(record.metadata)
    nodes[id].versions = versions
    nodes[id].incarnation = alive.incarnation
    nodes[id].address = address
    if isChanged {
      nodes[id].metadata = alive.metadata.copy()
      nodes[id].compatibility = above.compatibility(of: alive.metadata)
    }
    if record.state != .alive {
      nodes[id].state = .alive
      nodes[id].stateChange = now
    }
    if wasGone || isChanged { recordNeighbour(id, at: now, effects: &effects) }
    queueAlive(id)
    if wasGone {
      if !startProbation(of: id, at: now) { above.handleJoined(nodes[id], at: now, effects: &effects) }
    } else if isChanged || takesOverName, nodes[id].probationEnd == nil {
      above.handleUpdated(nodes[id], at: now, effects: &effects)
    }
  }

  /// True if the message changes the record of a member that has used up its incarnation numbers. Such a member's own
  /// message overrides what others have said with the same number.
  private func overridesAtLastIncarnation(_ alive: AliveMessage, about id: Int) -> Bool {
    alive.incarnation == .max && (nodes[id].state != .alive || !alive.metadata.equals(nodes[id].metadata))
  }

  /// `peer` is the sender of the packet. It is nil if the accusation came in a state exchange, which we answer with our
  /// own state.
  mutating func handleSuspect(
    _ message: AccusationMessage, from peer: SocketAddress? = nil, at now: Instant, above: inout some GossipLayer,
    effects: inout Effects
  ) {
    guard message.from.byteCount <= GossipLimits.nameBytesMax else { return count(.unusable) }
    guard let id = nodes.find(message.node) else { return }
    guard message.incarnation >= nodes[id].incarnation else {
      return resendRefutation(message.node, for: peer, at: now, effects: &effects)
    }
    // Avoids the table's own subscript, whose coroutine would allocate a frame for every repeated message.
    if let isNewClaim = nodes.records[id].suspicion?.isNewClaim(from: message.from) {
      if isNewClaim {
        nodes[id].suspicion?.confirm(from: message.from)
        queueAccusation(.suspect, message, about: id)
      }
      return
    }
    guard nodes[id].state == .alive else { return }
    if id == localID {
      return refute(message.incarnation, kind: "a suspect", from: message.from.text(), at: now, effects: &effects)
    }
    count(\.suspicions)
    queueAccusation(.suspect, message, about: id)
    nodes[id].incarnation = message.incarnation
    nodes[id].state = .suspect
    nodes[id].stateChange = now
    nodes[id].suspicion = makeSuspicion(of: id, accuser: message.from, at: now)
    suspects.append(id)
  }

  mutating func handleDead(
    _ message: AccusationMessage, from peer: SocketAddress? = nil, token: BroadcastQueue.Token? = nil, at now: Instant,
    above: inout some GossipLayer, effects: inout Effects
  ) {
    guard message.from.byteCount <= GossipLimits.nameBytesMax else { return count(.unusable) }
    guard let id = nodes.find(message.node) else { return }
    guard message.incarnation >= nodes[id].incarnation else {
      return resendRefutation(message.node, for: peer, at: now, effects: &effects)
    }
    endSuspicion(of: id)
    guard !nodes[id].state.isGone else { return }
    if id == localID, !hasLeft {
      return refute(message.incarnation, kind: "a dead", from: message.from.text(), at: now, effects: &effects)
    }
    // A node announces a graceful leave by declaring itself dead.
    let isLeft = message.node.equals(message.from)
    if configuration.verifiesDeaths, isLargePool, nodes[id].state == .alive, !isLeft {
      return handleSuspect(message, at: now, above: &above, effects: &effects)
    }
    queueAccusation(.dead, message, about: id, token: token)
    nodes[id].incarnation = message.incarnation
    nodes[id].state = isLeft ? .left : .dead
    nodes[id].stateChange = now
    if !recordDeath(of: id, at: now) { above.handleDeparted(nodes[id], at: now, effects: &effects) }
  }

  /// Refutes a claim about us by raising our incarnation, unless it is already at the maximum, and announcing that we
  /// are alive.
  mutating func refute(
    _ accused: UInt32, kind: StaticString, from: String? = nil, at now: Instant, effects: inout Effects
  ) {
    raiseIncarnation(above: accused)
    nodes[localID].incarnation = incarnation
    changeAwareness(by: 1)
    count(\.refutations)
    queueAlive(localID)
    guard now >= nextRefutationLogAt else { return }
    nextRefutationLogAt = now + .seconds(1)
    effects.log.log(
      .warn, Self.logModule, "memberlist: Refuting \(kind) message" + (from.map { " (from: \($0))" } ?? ""))
  }

  mutating func expireSuspicions(at now: Instant, above: inout some GossipLayer, effects: inout Effects) {
    for id in suspects {
      guard let suspicion = nodes[id].suspicion, now >= suspicion.deadline else { continue }
      if shouldExtendSuspicion(for: id, suspicion, at: now) {
        if hasAnswered(id, since: suspicion.start) { startPushPull(of: id, at: now, effects: &effects) }
        nodes[id].suspicion?.postpone(until: now + suspicion.recheckInterval)
        continue
      }
      if let end = batchedRemovalTime(of: suspicion, at: now) {
        nodes[id].suspicion?.hold(until: end)
        continue
      }
      let name = nodes[id].name
      let from = configuration.name
      effects.log.log(
        .info, Self.logModule,
        "memberlist: Marking \(name.bytes.text()) as failed, suspect timeout reached")
      handleDead(
        AccusationMessage(incarnation: nodes[id].incarnation, node: name.bytes, from: from.bytes), at: now,
        above: &above, effects: &effects)
    }
  }

  /// The time until which to defer an expired suspicion. In a large pool, one fault often affects several nodes. They
  /// are removed together, so that the layer above sees a single change. Nil if there is nothing to wait for, or if we
  /// have waited long enough.
  private func batchedRemovalTime(of suspicion: Suspicion, at now: Instant) -> Instant? {
    guard isLargePool, !suspicion.isRemovalDeferred, configuration.removalHold > .zero else { return nil }
    let latest = now + configuration.removalHold
    let ends = suspects.compactMap { nodes[$0].suspicion?.deadline }.filter { $0 > now && $0 <= latest }
    return ends.max()
  }

  /// Forgets nodes that have been gone for a long time. Called at the end of each probing round.
  mutating func purge(at now: Instant) {
    let gossipToTheDeadTime = configuration.gossipToTheDeadTime
    let forgotten = probeOrder.filter { id in
      id != localID && nodes[id].state.isGone && now - nodes[id].stateChange > gossipToTheDeadTime
    }
    guard !forgotten.isEmpty else { return }
    probeOrder.removeAll { forgotten.contains($0) }
    for id in forgotten { nodes.remove(id) }
  }

  /// Adds nodes as known and alive without announcing them, so that a simulation can start in the middle of a pool's
  /// life.
  public mutating func adopt(
    _ peers: [(name: [UInt8], address: SocketAddress)], at now: Instant, above: inout some GossipLayer,
    effects: inout Effects
  ) {
    queue.removeAll()
    for peer in peers where nodes.find(peer.name.bytes) == nil {
      let id = addNode(
        NodeRecord(
          name: peer.name, address: peer.address, metadata: [], versions: .nomad, incarnation: 1, state: .alive,
          stateChange: now),
        effects: &effects)
      nodes[id].compatibility = above.compatibility(of: RawSpan())
      recordNeighbour(id, at: now, effects: &effects)
      above.handleJoined(nodes[id], at: now, effects: &effects)
    }
  }

  private mutating func addNode(_ record: NodeRecord, effects: inout Effects) -> Int {
    let id = nodes.insert(record)
    probeOrder.append(id)
    probeOrder.swapAt(probeOrder.count - 1, effects.random.below(probeOrder.count))
    return id
  }

  private mutating func endSuspicion(of id: Int) {
    guard nodes[id].suspicion != nil else { return }
    nodes[id].suspicion = nil
    suspects.removeAll { $0 == id }
  }

  private mutating func reportConflict(
    _ id: Int, claimedBy address: SocketAddress, at now: Instant, above: inout some GossipLayer,
    effects: inout Effects
  ) {
    count(.conflict)
    above.handleConflict(nodes[id], claimedBy: address, at: now, effects: &effects)
    guard now >= nextWarningAt else { return }
    nextWarningAt = now + .seconds(1)
    let record = nodes[id]
    effects.log.log(
      .error, Self.logModule,
      "memberlist: Conflicting address for \(record.displayName). Mine: \(record.address) Theirs: \(address) "
        + "Old state: \(record.state.rawValue)")
  }

  private mutating func queueAlive(_ id: Int) {
    var bytes: [UInt8] = []
    let record = nodes[id]
    AliveMessage.encode(
      incarnation: record.incarnation, node: record.name, address: record.address, metadata: record.metadata,
      versions: record.versions, into: &bytes)
    queue.add(bytes, subject: id, mayDisplace: record.wasBroadcast)
    nodes[id].wasBroadcast = true
  }

  private mutating func queueAccusation(
    _ kind: GossipMessageKind, _ message: AccusationMessage, about id: Int, token: BroadcastQueue.Token? = nil
  ) {
    var bytes: [UInt8] = []
    AccusationMessage.encode(
      kind, incarnation: message.incarnation, node: nodes[id].name, from: message.from.copy(), into: &bytes)
    queue.add(bytes, subject: id, mayDisplace: nodes[id].wasBroadcast, token: token)
    nodes[id].wasBroadcast = true
  }
}
