import Base
import Raft
import Region
import State
import Wire

/// Handles Raft's events: committed entries, changes of leader and snapshots.
extension ServerMachine {
  /// Handles Raft's pending events. Returns false if there were none.
  mutating func drainRaft(_ effects: inout Effects) -> Bool {
    let raftEvents = core.region.raft.takeEvents()
    guard !raftEvents.isEmpty else { return false }
    for event in raftEvents {
      core.activity.observe(event, at: core.now.instant)
      core.region.observe(event, &effects)
      switch event {
      case .committed(let entries): apply(entries, &effects)
      case .leadershipGained(_, let first): awaitBarrier(first, &effects)
      case .leadershipLost: leadershipLost(&effects)
      case .leaderChanged(let leader):
        core.parsedLeader = leader.map { ($0.address, SocketAddress($0.address)) }
        core.events.append(.leaderChanged(leader?.address))
        operators.leaderChanged(&core, &effects)
        for read in core.takeReadsOfFormerLeaders(&effects) { queue(read, .held, &effects) }
        core.probeFormerLeaders(&effects)
        retryHeld(&effects)
      case .proposalsFailed(let range): failProposals(range, &effects)
      case .snapshotWanted: core.snapshotWanted(&effects)
      case .snapshotReceived(let metadata, let snapshot): core.check(snapshot, at: metadata.index)
      case .restoreSnapshot(let metadata, _):
        guard core.restore(at: metadata.index) else { break }
        checks.stateReplaced(&core, &effects)
        if core.region.isEstablished { initializeLeaderState(&effects) }
      case .transferFailed:
        core.proposePostponed(&effects)
        planning.didProposePostponedEntries(core)
        operators.transferEnded(&core, &effects)
      case .configurationChanged, .storageFailed: break
      }
    }
    if core.region.isEstablished || core.region.raft.hasCaughtUp { core.replica.hasCaughtUp = true }
    // The new entries or snapshot may hold Nomad data that nomadd does not support.
    keyring.warnAboutUnsupportedTables(&core, &effects)
    core.warnAboutUnreadableRecords(&effects)
    core.region.applySettings(core.replica.state.regionSettings, &effects)
    core.region.updateBootstrapView(&effects)
    return true
  }

  /// Installs the snapshot of a pending `operator snapshot restore`; false if there is none. Raft and the in-memory
  /// state change in one step, so that no subsystem runs in between. Precondition: Raft has no pending events.
  mutating func installRestore(_ effects: inout Effects) -> Bool {
    guard streams.installRestore(&core, &effects) else { return false }
    _ = drainRaft(&effects)
    return true
  }

  private mutating func apply(_ entries: [LogEntry], _ effects: inout Effects) {
    let couldSnapshot = core.replica.state.canSnapshot
    for entry in entries {
      let start = core.activity.stopwatch.start()
      let result = core.replica.state.apply(entry, waking: &core.replica.watches)
      core.activity.applied(entry, since: start)
      if case .failed(let error) = result {
        effects.log.log(.debug, "nomad.fsm", "entry had no effect", ["index": "\(entry.index)", "error": error.text])
      }
      checks.observe(entry, &core, &effects)
      if core.barrier == entry.index {
        core.barrier = nil
        becomeLeader(&effects)
      }
      if let proposal = core.requests.proposals.removeValue(forKey: entry.index) {
        answer(proposal, result, index: entry.index.value, &effects)
      }
    }
    if couldSnapshot, !core.replica.state.canSnapshot {
      core.warnAboutUnsupportedEntries("from now on this server takes no snapshots and keeps its whole log", &effects)
    }
    guard let last = entries.last else { return }
    core.pending.release(through: last.index)
    notifyServices(.applied(through: last.index), &effects)
    // Requests are held until a majority has a restored state. The commit of the no-op entry after the restore proves
    // that.
    if entries.contains(where: { $0.kind == .noop }) { retryHeld(&effects) }
  }

  private mutating func answer(
    _ proposal: RequestTable.Proposal, _ result: ApplyResult, index: UInt64, _ effects: inout Effects
  ) {
    let caller = proposal.caller
    // False if the entry was a check-and-set whose index did not match.
    var isChecked = true
    switch result {
    case .failed(let error): return core.fail(caller, error.text, &effects)
    case .checked(let value): isChecked = value
    case .done, .unsupported: break
    }
    switch proposal.answer {
    case .node(.change(let node?, let fillsModifyIndex)) where core.region.isEstablished:
      let response = NodeChangeResponse(index: index, nodeModifyIndex: fillsModifyIndex ? index : 0)
      // The planning service sends the reply, because the change may need evaluations.
      planning.nodeChanges.append(AppliedNodeChange(node: node, caller: caller, response: response))
    case .node(let answer): nodes.respond(caller, answer, index: index, &core, &effects)
    case .reply(let answer): core.respond(answer, index: index, to: caller, &effects)
    case .fields(var reply):
      reply.append("Index", index)
      core.respond(caller, &effects) { reply.pack(into: &$0) }
    case .writeMeta, .repeatable: core.respond(caller, &effects) { WriteMeta(index: index).pack(into: &$0) }
    case .then(let finish): finish(&self, AppliedEntry(caller: caller, index: index, isChecked: isChecked), &effects)
    }
  }

  private mutating func failProposals(_ range: ClosedRange<LogIndex>, _ effects: inout Effects) {
    let lost = core.requests.proposals.keys.filter { range.contains($0) }.sorted()
    for index in lost {
      guard let proposal = core.requests.proposals.removeValue(forKey: index) else { continue }
      core.fail(
        proposal.caller, "leadership lost while committing log", invitesRetry: proposal.answer.isRepeatable, &effects)
    }
  }

  // MARK: Leadership

  /// The first entry of our own term is the barrier: when it is applied, so is everything that earlier leaders
  /// acknowledged. That entry is already in the log, so unlike a new proposal it cannot be rejected.
  private mutating func awaitBarrier(_ first: LogIndex, _ effects: inout Effects) {
    core.barrier = first
    // The rest is a bug that only tests inject: it proposes a separate barrier, which Raft may reject.
    guard core.hasPlantedBug(.barrierRefused) else { return }
    core.barrier = nil
    do throws(RaftError) {
      core.barrier = try core.region.raft.barrier(at: core.now.instant, effects: &effects)
    } catch {
      effects.log.log(.error, "nomad", "failed to wait for barrier", ["error": error.text])
    }
  }

  /// Called once the barrier is applied. Starts serving requests, and writes the initial settings of a new region.
  private mutating func becomeLeader(_ effects: inout Effects) {
    let start = core.activity.stopwatch.start()
    core.region.leadershipEstablished()
    initializeLeaderState(&effects)
    core.activity.leadershipEstablished(since: start, at: core.now.instant)
    core.events.append(.leadership(true))
    retryHeld(&effects)
  }

  /// Initializes a state that is new to this leader: missing settings and heartbeat timers.
  private mutating func initializeLeaderState(_ effects: inout Effects) {
    if core.replica.state.autopilot == nil {
      let settings = core.configuration.region.autopilot
      core.proposeInternal(StateMessage.autopilot(settings, checked: false, write: WriteRequest()), &effects)
    }
    if core.replica.state.scheduler == nil {
      core.proposeInternal(
        StateMessage.scheduler(core.configuration.scheduler, checked: false, write: WriteRequest()), &effects)
    }
    if core.replica.state.cluster == nil {
      let metadata = ClusterMetadata(
        clusterID: core.region.raft.cluster ?? effects.random.uuid(), createTime: core.now.wall.unixNanoseconds)
      core.proposeInternal(StateMessage.clusterMetadata(metadata), &effects)
      effects.log.log(.info, "nomad.core", "established cluster id", ["cluster_id": metadata.clusterID])
    }
    notifyServices(.didBecomeLeader, &effects)
  }

  private mutating func leadershipLost(_ effects: inout Effects) {
    core.leadershipLost()
    notifyServices(.leadershipLost, &effects)
    // Wake the blocking queries, so that the consistent ones are forwarded to the new leader.
    core.replica.watches.wakeAll()
    core.events.append(.leadership(false))
  }
}
