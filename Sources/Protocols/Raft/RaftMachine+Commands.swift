import Base
import MessagePack

// Commands from the owner.

/// Commands from the server that runs this Raft node: bootstrap, membership changes and leadership transfer.
extension RaftMachine {
  /// Writes the first configuration of a new cluster. Each of its servers may do so; only index and term must be the
  /// same.
  mutating func bootstrap(_ servers: [RaftServer], cluster: String? = nil) throws(RaftError) {
    guard !isHalted else { throw .storageFailed }
    guard isPristine, operations.isEmpty else { throw .notPristine }
    let first = RaftConfiguration(servers)
    if let defect = first.defect { throw .invalidConfiguration(defect) }
    // Protocol 2 has only a list of voters, in the deprecated entry kind.
    let isLegacy = configuration.protocolVersion < 3 && servers.allSatisfy { $0.isVoter && $0.id == $0.address }
    var entry =
      isLegacy
      ? LogEntry(index: 1, term: 1, kind: .removePeer, data: first.encodedPeers)
      : LogEntry(index: 1, term: 1, kind: .configuration, data: first.encoded)
    // The first entry carries the cluster ID; see `bootstrapClusterID`.
    entry.extensions = Array((cluster ?? "").utf8)
    self.cluster = entry.bootstrapClusterID
    hardState = HardState(term: 1)
    log.append([entry])
    write(LogWrite(hardState: hardState, append: [entry]), through: 1)
    configurationHistory.append(first, at: 1)
    events.append(.configurationChanged)
  }

  // MARK: Membership

  /// Allows one change at a time, and only after an entry of our own term is committed.
  mutating func changeConfiguration(
    _ change: RaftConfigurationChange, at now: Instant, effects: inout Effects
  ) throws(RaftError) -> LogIndex {
    try checkLeading(isOwn: true)
    guard configurationHistory.latestIndex <= commitIndex || plantedBug == .twoConfigurationChanges,
      commitIndex >= leadership.firstIndex
    else { throw .configurationChangeInProgress }
    let next = try configurationHistory.latest.applying(change)
    if let defect = next.defect { throw .invalidConfiguration(defect) }
    let index = log.lastIndex.next
    effects.log.log(
      .info, "nomad.raft", "updating configuration",
      ["servers": next.servers.map { "\($0.suffrage):\($0.id):\($0.address)" }.joined(separator: ",")])
    configurationHistory.append(next, at: index)
    events.append(.configurationChanged)
    synchronizePeers(at: now)
    appendAsLeader([(.configuration, next.encoded)], at: now, effects: &effects)
    return index
  }

  /// Matches the list of peers to the latest configuration. A removed peer stays for a while, so that it can learn of
  /// its removal.
  private mutating func synchronizePeers(at now: Instant) {
    for position in leadership.peers.indices {
      let id = leadership.peers[position].server.id
      if let server = configurationHistory.latest.server(id: id) {
        leadership.peers[position].server = server
        leadership.peers[position].removalDeadline = nil
      } else if leadership.peers[position].removalDeadline == nil {
        leadership.peers[position].removalDeadline = now + timings.heartbeatTimeout * 2
      }
    }
    for server in configurationHistory.latest.servers where !configuration.isSelf(server) {
      guard leadership.position(of: server.id) == nil else { continue }
      leadership.peers.append(PeerProgress(server, nextIndex: log.lastIndex.next, at: now))
    }
  }

  /// Drops removed peers that know of their removal, or whose time is up.
  mutating func dropRemovedPeers(at now: Instant) {
    guard leadership.peers.contains(where: { $0.removalDeadline != nil }) else { return }
    var kept: [PeerProgress] = []
    for peer in leadership.peers {
      if isReleased(peer, at: now) { outputs.append(.forget(id: peer.server.id)) } else { kept.append(peer) }
    }
    leadership.peers = kept
  }

  private func isReleased(_ peer: PeerProgress, at now: Instant) -> Bool {
    guard let end = peer.removalDeadline else { return false }
    return now >= end
      || (configurationHistory.latestIndex <= commitIndex && peer.confirmedCommit >= configurationHistory.latestIndex)
  }

  // MARK: Transfer

  /// Transfers leadership to `id`, or to the most up-to-date voter.
  mutating func transferLeadership(to id: String?, at now: Instant, effects: inout Effects) throws(RaftError) {
    try checkLeading(isOwn: true)
    var best: PeerProgress?
    for peer in leadership.peers where peer.server.isVoter && peer.removalDeadline == nil {
      if let id {
        if peer.server.id == id { best = peer }
      } else if now - peer.lastContact < adaptiveTiming.quorumTimeout,
        peer.matchIndex > best?.matchIndex ?? 0
      {
        best = peer
      }
    }
    guard let best else { throw .noTransferTarget }
    leadership.transfer = Replication.Transfer(target: best.server.id, deadline: now + adaptiveTiming.electionTimeout)
    effects.log.log(.info, "nomad.raft", "starting leadership transfer", ["id": best.server.id])
    continueTransfer(at: now)
  }

  /// Sends TimeoutNow once the target has the whole log.
  mutating func continueTransfer(at now: Instant) {
    guard let transfer = leadership.transfer, !transfer.isSent, let position = leadership.position(of: transfer.target),
      leadership.peers[position].matchIndex == log.lastIndex
    else { return }
    leadership.transfer?.isSent = true
    leadership.hasSentTimeoutNow = true
    let request = RaftRequest.timeoutNow(TimeoutNowRequest(header: header))
    outputs.append(.request(request, to: leadership.peers[position].server, .replication, .timeoutNow(term)))
  }

  /// Abandons the transfer if TimeoutNow was answered with an error, or not at all (`reply` is nil).
  mutating func handleTimeoutNowResult(_ reply: RaftReply?, term asked: Term) {
    guard role == .leader, asked == term, leadership.transfer?.isSent == true else { return }
    if let reply, reply.error.isEmpty { return }
    leadership.transfer = nil
    events.append(.transferFailed)
  }
}

extension LogEntry {
  /// The cluster ID that was chosen at bootstrap. It is in the extensions of the first entry, which leaders of every
  /// implementation pass on unchanged (docs/internals/protocol/raft.md).
  var bootstrapClusterID: String? {
    index == 1 && (1...RaftWire.nameBytesMax).contains(extensions.count)
      ? String(decoding: extensions, as: UTF8.self) : nil
  }
}

extension RaftConfiguration {
  /// The configuration after `change`; may be unchanged.
  func applying(_ change: RaftConfigurationChange) throws(RaftError) -> RaftConfiguration {
    var next = self
    switch change {
    case .addVoter(let server), .addNonvoter(let server):
      var server = server
      if case .addVoter = change { server.suffrage = .voter } else { server.suffrage = .nonvoter }
      if let position = servers.firstIndex(where: { $0.id == server.id }) {
        // Adding a voter as a non-voter only changes its address.
        if servers[position].isVoter { server.suffrage = .voter }
        next.servers[position] = server
      } else {
        next.servers.append(server)
      }
    case .swapAddresses(let id, let otherID):
      guard let one = servers.firstIndex(where: { $0.id == id }),
        let other = servers.firstIndex(where: { $0.id == otherID })
      else { throw .unknownServer }
      next.servers[one].address = servers[other].address
      next.servers[other].address = servers[one].address
    case .demote(let id):
      guard let position = servers.firstIndex(where: { $0.id == id }) else { throw .unknownServer }
      next.servers[position].suffrage = .nonvoter
    case .remove(let id):
      guard servers.contains(where: { $0.id == id }) else { throw .unknownServer }
      next.servers.removeAll { $0.id == id }
    }
    return next
  }
}
