import Base
import MessagePack

// Full state exchanges.
extension GossipMachine {
  /// Dials `address` and exchanges state. If a token is given, the outcome is reported through
  /// `GossipLayer.handleExchangeFinished`. With `isJoin`, both sides check their merge rules.
  public mutating func exchange(
    with address: SocketAddress, isJoin: Bool, token: ExchangeToken?, at now: Instant, effects: inout Effects
  ) {
    openStream(
      to: address, role: .exchange(isJoin: isJoin, token: token), deadline: now + configuration.streamTimeout, at: now,
      effects: &effects)
  }

  mutating func exchangeWithRandomNode(at now: Instant, effects: inout Effects) {
    guard !hasLeft, streams.count < configuration.streamsMax else { return }
    let chosen = randomNodes(1, effects: &effects) { _, node in node.state == .alive }
    for id in chosen { exchange(with: nodes[id].address, isJoin: false, token: nil, at: now, effects: &effects) }
  }

  /// Schedules a state exchange when many new nodes appear at once. A gossip packet carries a dozen nodes, and each is
  /// repeated many times, so by gossip alone a large pool takes minutes to form. One exchange carries them all.
  mutating func recordNewNode(at now: Instant, effects: inout Effects) {
    newNodeCount += 1
    guard let interval = configuration.catchUpInterval, newNodeCount >= configuration.catchUpNewNodes,
      nextCatchUp == nil
    else { return }
    nextCatchUp = now + interval / 2 + effects.random.interval(.zero, interval)
  }

  mutating func catchUp(at now: Instant, effects: inout Effects) {
    nextCatchUp = nil
    newNodeCount = 0
    exchangeWithRandomNode(at: now, effects: &effects)
  }

  mutating func sendState(
    on id: ConnectionID, isJoin: Bool, isDialer: Bool, above: inout some GossipLayer, effects: inout Effects
  ) {
    var state: [UInt8] = []
    above.appendLocalState(isJoin: isJoin, to: &state)
    var message: [UInt8] = []
    PushPullHeader(nodes: nodes.count, userStateBytes: state.count, isJoin: isJoin).encode(into: &message)
    for position in 0..<nodes.count {
      let node = nodes[nodes.id(at: position)]
      PushPullNode.encode(
        name: node.name, address: node.address, metadata: node.metadata, incarnation: node.incarnation,
        state: node.state, versions: node.versions, into: &message)
    }
    message.append(contentsOf: state)
    lastStateBytes = message.count
    sendMessage(message, on: id, isDialer: isDialer, effects: &effects)
  }

  /// The reason to reject a peer's exchange without sending our state, or nil. A blocked peer that received our state
  /// would take us for a member of its pool.
  func refusal(
    of header: PushPullHeader, nodes list: RawSpan, from peer: SocketAddress, above: some GossipLayer
  ) -> String? {
    if isHostBlocked(peer.host) { return "this server does not share a gossip pool with the server at \(peer.host)" }
    guard header.isJoin else { return nil }
    var offset = 0
    for _ in 0..<header.nodes {
      var length = 0
      // Entries that cannot be decoded are reported when the list is merged.
      guard let entry = try? PushPullNode(list.extracting(offset..<list.byteCount), length: &length) else { return nil }
      offset += length
      if above.shuns(AliveMessage(entry)), let reason = above.refusal(of: entry) { return reason }
    }
    return nil
  }

  /// Checks a peer's whole state, then merges it. Changes nothing if a check fails.
  mutating func merge(
    _ header: PushPullHeader, nodes list: RawSpan, state: RawSpan, isOurs: Bool, from peer: SocketAddress,
    at now: Instant, above: inout some GossipLayer, effects: inout Effects
  ) -> ExchangeOutcome {
    var isOnlyUs = header.nodes > 0
    do throws(WireError) {
      if let refusal = try verify(header, list, above: above, isOnlyUs: &isOnlyUs) {
        count(\.exchangesRefused)
        effects.log.logRateLimited(
          .warn, Self.logModule, "memberlist: Failed push/pull merge", ["reason": refusal, "from": peer.description],
          at: now)
        return .refused(refusal)
      }
      var offset = 0
      var position = 0
      var formerIncarnation: UInt32?
      for _ in 0..<header.nodes {
        var length = 0
        let entry = try PushPullNode(list.extracting(offset..<list.byteCount), length: &length)
        offset += length
        if isAlreadyKnown(entry, next: &position) { continue }
        if entry.state == .alive, namesFormerAddress(AliveMessage(entry)) {
          formerIncarnation = entry.incarnation
          continue
        }
        mergeNode(entry, from: peer, at: now, above: &above, effects: &effects)
      }
      // Only now are all members known that must hear of it.
      if let formerIncarnation { leaveFormerAddress(incarnation: formerIncarnation, at: now, effects: &effects) }
    } catch {
      warnThrottled(.malformed, from: peer, at: now, effects: &effects)
      return .refused("malformed node list")
    }
    if state.byteCount > 0 {
      above.mergeRemoteState(state, isOurJoin: isOurs && header.isJoin, at: now, effects: &effects)
    }
    count(\.exchangesMerged)
    scheduleUrgentGossip(at: now, above: above)
    return isOnlyUs ? .reachedOurselves : .merged(nodes: header.nodes)
  }

  /// Whether the entry is an alive node exactly as we know it, which is true of most entries of most exchanges.
  private func isAlreadyKnown(_ entry: PushPullNode, next position: inout Int) -> Bool {
    guard entry.state == .alive, entry.incarnation != .max, let id = nodes.find(entry.name, next: &position),
      id != localID, nodes[id].state == .alive, entry.incarnation <= nodes[id].incarnation,
      entry.port == nodes[id].address.port
    else { return false }
    return IPAddress(network: entry.address) == nodes[id].address.host
  }

  private mutating func mergeNode(
    _ entry: PushPullNode, from peer: SocketAddress, at now: Instant, above: inout some GossipLayer,
    effects: inout Effects
  ) {
    let ownName = configuration.name
    switch entry.state {
    case .alive:
      handleAlive(
        AliveMessage(entry), from: peer, isFirstHand: IPAddress(network: entry.address) == peer.host, at: now,
        above: &above, effects: &effects)
    case .left:
      let message = AccusationMessage(incarnation: entry.incarnation, node: entry.name, from: entry.name)
      guard admits(message, at: now, effects: &effects) else { return }
      handleDead(message, at: now, above: &above, effects: &effects)
    case .dead, .suspect:
      // A dead entry in another member's list only makes us suspect the node; our own timer must confirm it.
      if !configuration.pushPullConfirmsSuspicion,
        nodes.find(entry.name).map({ nodes.records[$0].suspicion != nil }) ?? false
      {
        return
      }
      let message = AccusationMessage(incarnation: entry.incarnation, node: entry.name, from: ownName.bytes)
      guard admits(message, at: now, effects: &effects) else { return }
      handleSuspect(message, at: now, above: &above, effects: &effects)
    case nil: count(.unusable)
    }
  }

  /// Returns `nil` if all protocol versions overlap and, for a join, the layer above admits every entry.
  private func verify(
    _ header: PushPullHeader, _ list: RawSpan, above: some GossipLayer, isOnlyUs: inout Bool
  ) throws(WireError) -> String? {
    var range = VersionRange()
    for id in probeOrder where nodes[id].state == .alive { range.narrow(nodes[id].versions) }
    // Nearly always all entries have the same versions. Unless this is a join, that saves the second pass below.
    var commonVersions: ProtocolVersions?
    var isUniform = !header.isJoin
    var offset = 0
    for _ in 0..<header.nodes {
      var length = 0
      let entry = try PushPullNode(list.extracting(offset..<list.byteCount), length: &length)
      offset += length
      guard entry.name.byteCount > 0 else { throw .malformed }
      if let versions = entry.versions, commonVersions == nil || commonVersions == versions {
        commonVersions = versions
      } else {
        isUniform = false
      }
      if entry.state == .alive, let versions = entry.versions { range.narrow(versions) }
      if !entry.name.equals(configuration.name) { isOnlyUs = false }
    }
    for id in probeOrder where !range.allows(nodes[id].versions) {
      return "protocol version of node '\(nodes[id].displayName)' is incompatible"
    }
    if isUniform, range.allows(commonVersions) { return nil }
    offset = 0
    for _ in 0..<header.nodes {
      var length = 0
      let entry = try PushPullNode(list.extracting(offset..<list.byteCount), length: &length)
      offset += length
      if !range.allows(entry.versions) {
        return "protocol version of node '\(entry.name.text())' is incompatible"
      }
      if header.isJoin, let reason = above.refusal(of: entry) { return reason }
    }
    return nil
  }

  /// The protocol versions that all live nodes understand.
  private struct VersionRange {
    private var protocols: (low: UInt8, high: UInt8) = (0, .max)
    private var delegates: (low: UInt8, high: UInt8) = (0, .max)

    mutating func narrow(_ versions: ProtocolVersions) {
      protocols = (max(protocols.low, versions.protocolMin), min(protocols.high, versions.protocolMax))
      delegates = (max(delegates.low, versions.delegateMin), min(delegates.high, versions.delegateMax))
    }

    /// A node that announced no versions counts as version 0.
    func allows(_ versions: ProtocolVersions?) -> Bool {
      let spoken = versions?.protocolCurrent ?? 0
      let delegate = versions?.delegateCurrent ?? 0
      return protocols.low <= spoken && spoken <= protocols.high && delegates.low <= delegate
        && delegate <= delegates.high
    }
  }
}
