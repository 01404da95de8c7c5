import Base
import MessagePack

// Restoring a snapshot on behalf of an operator. The leader installs it above its log, and the resulting gap in the log
// makes every follower need the snapshot too.

extension RaftMachine {
  /// Replaces the state with `state`, at an index above everything in the log and above `floor` (the index at which the
  /// state was saved). The configuration stays. Returns the index of a no-op entry after it: once that is committed, a
  /// majority has the new state.
  ///
  /// The owner calls this right after one of its own entries was applied, so that only a leader with a majority does
  /// it. If a single server restored a state and did not come back as leader, that state would be lost or contradict
  /// the others. The rest of that window is covered by `contradiction(of:)`.
  mutating func restore(
    _ state: Spool, above floor: LogIndex, at now: Instant, effects: inout Effects
  ) throws(RaftError) -> LogIndex {
    try checkLeading()
    guard deliveredIndex == commitIndex, incoming == nil, restoreTicket == nil else { throw .busy }
    guard history.latestIndex <= commitIndex, commitIndex >= leadership.firstIndex else {
      throw .configurationChangeInProgress
    }
    let index = max(log.lastIndex, floor).next
    let metadata = SnapshotMetadata(
      index: index, term: term, configuration: history.latest, configurationIndex: history.latestIndex,
      cluster: cluster)
    effects.log.log(
      .warn, "nomad.raft", "replacing the state with a restored snapshot",
      ["index": "\(index)", "term": "\(term)", "last-index": "\(log.lastIndex)"])
    if commitIndex < log.lastIndex { events.append(.proposalsFailed(commitIndex.next...log.lastIndex)) }
    let ticket = makeTicket(.restoredSnapshot)
    restoreTicket = ticket
    storage.append(.saveSnapshot(ticket, metadata, state))
    // Needed even if the log is empty: it tells the disk to write nothing that follows without the snapshot.
    hasFailedCompaction = false
    write(LogWrite(truncateFrom: 1), through: index)
    log.reset(toSnapshot: index, term: term)
    history = ConfigurationHistory(metadata.configuration, at: metadata.configurationIndex)
    commitIndex = index
    deliveredIndex = index
    snapshotAskedAt = nil
    events.append(.restoreSnapshot(metadata, state))
    events.append(.configurationChanged)
    // Until a majority has the state, nobody may read it or build on it.
    if flaw != .restoreReadEarly { leadership.firstIndex = log.lastIndex.next }
    appendAsLeader([(.noop, [])], at: now, effects: &effects)
    return log.lastIndex
  }

  mutating func restoredSnapshotSaved(_ result: StorageResult, at now: Instant, effects: inout Effects) {
    restoreTicket = nil
    if case .failed(let reason) = result { return halt(reason, effects: &effects) }
    guard role == .leader else { return }
    // The peers had to wait for this.
    for position in leadership.peers.indices { leadership.peers[position].retryAt = now }
    replicateToAll(at: now, effects: &effects)
  }

  /// The index at which the leader's log differs from what we have committed. This cannot happen unless a restored
  /// snapshot never reached a majority, or a recovery split one cluster into two. Nothing may be answered from such a
  /// state, and no Raft rule can repair it.
  func contradiction(of request: AppendEntriesRequest) -> LogIndex? {
    if request.previousIndex > 0, differs(request.previousIndex, request.previousTerm) { return request.previousIndex }
    return request.entries.first { differs($0.index, $0.term) }?.index
  }

  /// Rejects requests of a leader that contradict our committed entries, and halts if it insists. A single message may
  /// come from anywhere or be a late duplicate, and only a server in our own configuration can make us halt.
  mutating func dispute(_ reason: String, effects: inout Effects) {
    if disputes.leader != leader || disputes.term != term { disputes = Disputes(leader: leader, term: term) }
    disputes.count += 1
    if disputes.count == 1 {
      effects.log.log(.error, "nomad.raft", "rejecting entries", ["from": leader?.address ?? "", "reason": reason])
    }
    guard disputes.count >= Disputes.limit, let leader, history.latest.server(address: leader.address) != nil else {
      return
    }
    isContradicted = true
    halt(reason, effects: &effects)
  }

  /// True if the request lies below a snapshot that replaced our whole log, and does not show that the leader has that
  /// snapshot too. We do not have the entries it refers to, so we must not confirm them: if the snapshot was restored
  /// and never reached a majority, the leader would count a copy that does not exist. A leader that has committed
  /// that far counts nothing below it any more. It may have missed our answer to its snapshot, and must not be refused.
  func isUnproven(_ request: AppendEntriesRequest) -> Bool {
    let index = log.snapshotIndex
    return request.previousIndex < index && commitIndex == index && log.firstIndex > index
      && request.commitIndex < index && !request.entries.contains { $0.index == index } && flaw != .restoreHidesGap
  }

  private func differs(_ index: LogIndex, _ term: Term) -> Bool {
    guard index <= commitIndex, let own = log.term(at: index) else { return false }
    return own != term
  }
}

/// Repeated requests of a leader that contradict our committed entries.
struct Disputes: Hashable {
  static let limit = 16
  var leader: RaftLeader?
  var term: Term = 0
  var count = 0
}
