import Base
import Wire

/// The way of an entry: proposed, appended, stored by a majority, delivered.
extension RaftMachine {
  func checkLeading(isOwn: Bool = false) throws(RaftError) {
    guard !isHalted else { throw .storageFailed }
    guard role == .leader else { throw .notLeader }
    guard leadership.transfer == nil else { throw .leadershipTransferInProgress }
    guard isOwn || log.lastIndex - commitIndex < configuration.limits.uncommittedEntries else { throw .busy }
  }

  mutating func propose(
    _ kind: LogEntry.Kind, _ data: [UInt8], sendsLater: Bool = false, isOwn: Bool = false, at now: Instant,
    effects: inout Effects
  ) throws(RaftError) -> LogIndex {
    try checkLeading(isOwn: isOwn)
    guard data.count <= configuration.limits.commandBytes else { throw .tooLarge }
    let index = log.lastIndex.next
    appendAsLeader([(kind, data)], sendsLater: sendsLater, at: now, effects: &effects)
    return index
  }

  /// Appends to our own log and sends at once, or with the owner's next `sendProposals`. Our disk and the peers' work
  /// in parallel.
  mutating func appendAsLeader(
    _ items: [(LogEntry.Kind, [UInt8])], sendsLater: Bool = false, at now: Instant, effects: inout Effects
  ) {
    var entries: [LogEntry] = []
    var index = log.lastIndex
    for (kind, data) in items {
      index = index.next
      entries.append(LogEntry(index: index, term: term, kind: kind, data: data))
    }
    log.append(entries)
    write(LogWrite(append: entries), through: log.lastIndex)
    if !sendsLater { replicateToAll(at: now, effects: &effects) }
  }

  /// Commits an entry of our own term once a majority of voters stores it, together with all entries before it. An
  /// older entry is never committed by counting copies alone.
  mutating func commitByCounting(at now: Instant, effects: inout Effects) {
    guard role == .leader else { return }
    let agreed = quorumValue(own: log.durableIndex, none: 0) { $0.matchIndex }
    guard agreed > commitIndex, agreed <= log.lastIndex,
      agreed >= leadership.firstIndex || flaw == .oldTermCommittedByCounting
    else { return }
    advanceCommit(to: agreed, effects: &effects)
    guard role == .leader else { return }
    for position in leadership.peers.indices where leadership.peers[position].sentCommit < commitIndex {
      leadership.peers[position].noticeAt = leadership.peers[position].noticeAt ?? now + timings.commitNotice
    }
    replicateToAll(at: now, effects: &effects)
    if history.latestIndex <= commitIndex, !isVoter {
      effects.log.log(.info, "nomad.raft", "no longer a voter, stepping down")
      becomeFollower(term: term, at: now, effects: &effects)
    }
  }

  /// The highest value that a majority of voters has reached.
  func quorumValue<V: Comparable>(own: V, none: V, _ value: (PeerProgress) -> V) -> V {
    var values: [V] = []
    for server in history.latest.servers where server.isVoter {
      if configuration.isSelf(server) {
        values.append(own)
      } else {
        values.append(leadership.position(of: server.id).map { value(leadership.peers[$0]) } ?? none)
      }
    }
    guard !values.isEmpty else { return none }
    values.sort(by: >)
    return values[values.count / 2]
  }

  /// Precondition: `index` is in the log and agreed on.
  mutating func advanceCommit(to index: LogIndex, effects: inout Effects) {
    guard index > commitIndex else { return }
    precondition(index <= log.lastIndex)
    let configurationCommitted = commitIndex < history.latestIndex && history.latestIndex <= index
    commitIndex = index
    if configurationCommitted { events.append(.configurationChanged) }
    deliver(effects: &effects)
  }

  /// Passes committed entries to the owner, a limited number per call; `deadline` asks for another call.
  mutating func deliver(effects: inout Effects) {
    guard deliveredIndex < commitIndex, !isHalted else { return }
    var budget = configuration.limits.entriesPerDelivery
    // The owner applies them in one turn of its loop.
    var bytes = 2 << 20
    while deliveredIndex < commitIndex, budget > 0, bytes > 0 {
      let entries = log.entries(from: deliveredIndex.next, through: commitIndex, count: budget, bytes: bytes)
      guard let last = entries.last else {
        return halt("cannot read entry \(deliveredIndex.next) of the log", effects: &effects)
      }
      budget -= entries.count
      for entry in entries { bytes -= entry.data.count }
      deliveredIndex = last.index
      events.append(.committed(entries: entries))
    }
    askForSnapshotWhenLogHasGrown()
  }

  private mutating func askForSnapshotWhenLogHasGrown() {
    let grown = deliveredIndex - log.snapshotIndex
    guard grown >= configuration.limits.snapshotThreshold, !isSavingSnapshot else { return }
    // A failed snapshot is requested again, but not for every new entry.
    if let asked = snapshotAskedAt, deliveredIndex - asked < configuration.limits.snapshotThreshold / 4 { return }
    snapshotAskedAt = deliveredIndex
    events.append(.snapshotWanted)
  }
}
