import Base
import MessagePack

// Duties of a leader.

/// Duties of a leader. A `position` is an index into `leadership.peers`, and `asked` is the term of our request.
extension RaftMachine {
  mutating func becomeLeader(at now: Instant, effects: inout Effects) {
    role = .leader
    if configurationHistory.latest.voterCount == 1 { soleLeaderTerm = term }
    ballot = VoteTally()
    shortElectionsUntil = nil
    peersWithoutLeader = []
    presumesPreVotesFrom = nil
    leadership = Replication()
    for server in configurationHistory.latest.servers where !configuration.isSelf(server) {
      leadership.peers.append(PeerProgress(server, nextIndex: log.lastIndex.next, at: now))
    }
    effects.log.log(.info, "nomad.raft", "entering leader state", ["leader": configuration.address])
    events.append(.leadershipGained(term: term, first: log.lastIndex.next))
    setLeader(RaftLeader(id: configuration.id, address: configuration.address))
    leadership.firstIndex = log.lastIndex.next
    appendAsLeader([(.noop, [])], at: now, effects: &effects)
    sendHeartbeats(at: now, effects: &effects)
  }

  // MARK: Time

  /// When leadership ends because no majority has answered for the length of the lease.
  ///
  /// Followers cannot answer a leader that was too busy to ask. Such a leader asks once more, unless they must have
  /// given up on it. Reads do not depend on this, since they have a lease of their own.
  private var leaseEnd: Instant {
    let contact: Instant = quorumValue(own: .distantFuture, none: .start) { $0.lastContact }
    return max(contact, min(leadership.resumedAt, contact + timings.heartbeatTimeout)) + adaptiveTiming.quorumTimeout
  }

  var leaderDeadline: Instant {
    var result = leaseEnd
    if let transfer = leadership.transfer { result = min(result, transfer.deadline) }
    for peer in leadership.peers {
      if !peer.isHeartbeatInFlight, peer.removalDeadline == nil { result = min(result, peer.heartbeatAt) }
      if let end = peer.removalDeadline { result = min(result, end) }
      switch peer.state {
      case .awaitingSnapshot: result = min(result, peer.retryAt)
      case .sendingSnapshot: break
      case .probe:
        if peer.inFlight == 0 { result = min(result, peer.retryAt) }
      case .pipeline:
        if peer.inFlight == 0 { result = min(result, max(peer.nextRequestAt, peer.retryAt)) }
      }
    }
    return result
  }

  mutating func leaderTimeout(at now: Instant, effects: inout Effects) {
    let overdue = timings.leaderLeaseTimeout / 4
    let wasStalled = leadership.peers.contains {
      !$0.isHeartbeatInFlight && $0.removalDeadline == nil && now >= $0.heartbeatAt + overdue
    }
    if wasStalled { leadership.resumedAt = now }
    if now >= leaseEnd {
      effects.log.log(.warn, "nomad.raft", "failed to contact quorum of nodes, stepping down")
      return becomeFollower(term: term, at: now, effects: &effects)
    }
    if let reason = reasonToStepDown(at: now) { return stepDownAndDelayElection(reason, at: now, effects: &effects) }
    if let transfer = leadership.transfer, now >= transfer.deadline {
      leadership.transfer = nil
      events.append(.transferFailed)
    }
    dropRemovedPeers(at: now)
    sendHeartbeats(at: now, effects: &effects)
    replicateToAll(at: now, effects: &effects)
  }

  func retryDelay(_ failures: Int, longest: Interval) -> Interval {
    min(timings.retryDelayMin * (1 << min(failures, 10)), longest)
  }

  // MARK: Heartbeats

  private mutating func sendHeartbeats(at now: Instant, effects: inout Effects) {
    var request = AppendEntriesRequest(header: header, term: term, leader: configuration.address)
    request.stalledServers = stalledServers(at: now)
    // Heartbeats are sent five to ten times per timeout.
    let spacing = timings.heartbeatTimeout / 10
    for position in leadership.peers.indices {
      let peer = leadership.peers[position]
      guard !peer.isHeartbeatInFlight, peer.heartbeatAt <= now, peer.removalDeadline == nil else { continue }
      leadership.peers[position].isHeartbeatInFlight = true
      leadership.peers[position].heartbeatSentAt = now
      leadership.peers[position].heartbeatAt = now + effects.random.interval(spacing, spacing * 2)
      outputs.append(.request(.appendEntries(request), to: peer.server, .heartbeat, .heartbeat(term)))
    }
  }

  mutating func handleHeartbeatReply(
    _ reply: RaftReply, from id: String, term asked: Term, at now: Instant, effects: inout Effects
  ) {
    guard role == .leader, asked == term, let position = leadership.position(of: id) else { return }
    leadership.peers[position].isHeartbeatInFlight = false
    guard case .appendEntries(let response)? = reply.response, reply.error.isEmpty else {
      return heartbeatFailed(position, at: now)
    }
    if response.term > term { return becomeFollower(term: response.term, at: now, effects: &effects) }
    let wasUnreachable = now - leadership.peers[position].lastContact >= timings.stallTimeout
    // Any answer counts as contact; success says nothing about the log.
    leadership.peers[position].lastContact = now
    adaptiveTiming.recordRoundTrip(now - leadership.peers[position].heartbeatSentAt, at: now)
    if response.success {
      leadership.peers[position].followedAt =
        plantedBug == .leaseFromArrival ? now : leadership.peers[position].heartbeatSentAt
    }
    if leadership.peers[position].heartbeatFailures > 0 {
      // The peer is back, so do not wait for the rest of a long back-off.
      if wasUnreachable { leadership.peers[position].madeProgress(at: now) }
      leadership.peers[position].heartbeatFailures = 0
      leadership.peers[position].failures = 0
      leadership.peers[position].retryAt = min(leadership.peers[position].retryAt, now)
      replicate(to: position, at: now, effects: &effects)
    }
  }

  mutating func handleHeartbeatFailure(of id: String, term asked: Term, at now: Instant) {
    guard role == .leader, asked == term, let position = leadership.position(of: id) else { return }
    leadership.peers[position].isHeartbeatInFlight = false
    // A peer with broken connections may be about to conclude that we are gone, and vote early.
    leadership.peers[position].followedAt = nil
    heartbeatFailed(position, at: now)
  }

  private mutating func heartbeatFailed(_ position: Int, at now: Instant) {
    let failures = leadership.peers[position].heartbeatFailures
    leadership.peers[position].heartbeatFailures = min(failures + 1, 30)
    // In the long run, a peer that rejects requests at once is not asked more often than a healthy one.
    leadership.peers[position].heartbeatAt = now + retryDelay(failures, longest: timings.heartbeatTimeout / 5)
  }
}
