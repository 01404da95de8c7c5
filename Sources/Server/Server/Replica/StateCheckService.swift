import Base
import RPC
import Raft
import Region
import State
import Wire

/// Detects divergence between replicas: servers that have applied the same log must have the same state.
///
/// From time to time, if something has changed, the leader writes a marker entry, the mark. Every server computes the
/// digest of its state at exactly that entry and reports it to the leader, which commits the majority's digest. A
/// server with a different digest restores the leader's state. If the leader itself has diverged, it transfers
/// leadership first.
struct StateCheckService: Service {
  private static let snapshotRequestInterval = Interval.seconds(5)

  /// The index of the last entry that changed the state.
  private var changedAt: LogIndex = 0
  /// The last mark whose comparison has finished. No check is needed unless `changedAt` is later.
  private var lastDecidedMark: LogIndex = 0
  /// The newest mark and the digests at that mark: this server's, the majority's, and each server's (on the leader
  /// only, by Raft ID).
  private var mark: LogIndex = 0
  private var ownDigest: UInt64?
  private var agreed: UInt64?
  private var reports: [String: UInt64] = [:]
  /// When this server, having diverged, next asks for the leader's state.
  private var snapshotRequestAt: Instant?
  /// When the leader compares states next.
  private var nextMarkAt: Instant?

  func deadline(_ core: ServerCore) -> Instant? {
    earliest(snapshotRequestAt, core.region.isEstablished ? nextMarkAt : nil)
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    if core.region.isEstablished, core.isDue(nextMarkAt) { markState(&core, &effects) }
    guard core.isDue(snapshotRequestAt) else { return }
    snapshotRequestAt = core.now.instant + Self.snapshotRequestInterval
    reportToLeader(StateReport(id: core.configuration.region.raftID, wantsState: true), &core, &effects)
  }

  /// Compares once after each election, even if nothing has changed: a restarted server may have restored an incomplete
  /// state.
  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    changedAt = core.replica.appliedIndex
    nextMarkAt = core.now.instant + core.configuration.stateCheckInterval
  }

  private mutating func begin(at index: LogIndex) {
    mark = index
    ownDigest = nil
    agreed = nil
    reports = [:]
  }

  private enum ComparisonResult: Hashable {
    case undecided
    case agreed(UInt64)
    /// All servers have reported, and no majority agrees.
    case disagreement
  }

  private func result(of voters: [String], quorum: Int) -> ComparisonResult {
    var counts: [UInt64: Int] = [:]
    for voter in voters {
      guard let digest = reports[voter] else { continue }
      counts[digest, default: 0] += 1
      if counts[digest] == quorum { return .agreed(digest) }
    }
    return voters.allSatisfy { reports[$0] != nil } ? .disagreement : .undecided
  }

  /// Call for each applied entry: a mark starts a digest, and the majority's digest is compared with ours.
  mutating func observe(_ entry: LogEntry, _ core: inout ServerCore, _ effects: inout Effects) {
    guard let check = StateCheck(entry) else {
      if entry.kind == .command { changedAt = entry.index }
      return
    }
    switch check.content {
    case .mark:
      // Marks of earlier terms are replayed after a restart. No leader waits for their digests.
      guard entry.term == core.region.raft.term, !core.replica.hasDiverged, areStatesComparable(core) else { return }
      begin(at: entry.index)
      let state = core.replica.state
      let index = core.replica.appliedIndex
      core.offLoop("digest", in: .bulk, { state.digest() }) { server, digest, effects in
        server.checks.stateDigested(digest, at: index, &server.core, &effects)
      }
    case .agreed(let settled, let digest):
      lastDecidedMark = max(lastDecidedMark, settled)
      guard settled == mark else { return }
      agreed = digest
      compareStates(&core, &effects)
    }
  }

  /// Whether all servers run the same protocol version. Another version may encode the same state differently, which
  /// would look like divergence during a rolling upgrade.
  private func areStatesComparable(_ core: ServerCore) -> Bool {
    core.region.directory.localAlive.allSatisfy { $0.nomaddVersion == RegionMachine.protocolVersion }
  }

  private mutating func stateDigested(
    _ digest: UInt64?, at index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard index == mark, let digest else { return }
    let id = core.configuration.region.raftID
    ownDigest = digest
    if core.region.raft.role == .leader {
      reports[id] = digest
      checkDigestQuorum(&core, &effects)
    } else {
      reportToLeader(StateReport(id: id, mark: index.value, digest: digest), &core, &effects)
    }
    compareStates(&core, &effects)
  }

  private mutating func compareStates(_ core: inout ServerCore, _ effects: inout Effects) {
    guard let ownDigest, let agreed, ownDigest != agreed else { return }
    markStateDiverged(&core, &effects)
  }

  private mutating func markStateDiverged(_ core: inout ServerCore, _ effects: inout Effects) {
    guard !core.replica.hasDiverged else { return }
    effects.log.log(
      .error, "nomad.fsm",
      "this server's state differs from the majority's: it serves no reads until it has restored the leader's state",
      ["index": "\(mark)"])
    core.replica.hasDiverged = true
    snapshotRequestAt = core.now.instant
    core.region.raft.hasDivergedState = true
    core.region.updateLeaderPriority()
    // Wake the blocking queries, so that they are forwarded to the leader.
    core.replica.watches.wakeAll()
  }

  // MARK: The leader

  /// Writes a mark if the state has changed since the last one. Nothing is written in a region that is idle, has one
  /// server, or has servers of another program or version.
  private mutating func markState(_ core: inout ServerCore, _ effects: inout Effects) {
    nextMarkAt = core.now.instant + core.configuration.stateCheckInterval
    guard changedAt > lastDecidedMark, core.region.raft.configuration.voterCount > 1,
      !core.replica.state.hasUnsupportedData, !core.replica.hasDiverged, areStatesComparable(core)
    else { return }
    core.proposeInternal(StateCheck(.mark).encoded, &effects)
  }

  private mutating func checkDigestQuorum(_ core: inout ServerCore, _ effects: inout Effects) {
    guard core.region.isEstablished, lastDecidedMark < mark, let ownDigest
    else { return }
    let configuration = core.region.raft.configuration
    let voters = configuration.servers.filter(\.isVoter).map(\.id)
    switch result(of: voters, quorum: configuration.quorum) {
    case .undecided: break
    case .agreed(ownDigest):
      lastDecidedMark = mark
      core.proposeInternal(StateCheck(.agreed(at: mark, digest: ownDigest)).encoded, &effects)
    case .agreed: markStateDiverged(&core, &effects)
    case .disagreement:
      lastDecidedMark = mark
      effects.log.log(
        .error, "nomad.fsm", "the servers' states differ, and no majority agrees: compare them",
        ["index": "\(mark)"])
    }
  }

  /// Handles `Nomadd.CheckState`. The reply is empty, because followers learn the result from the Raft log.
  mutating func serve(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws
  {
    guard case .remote(_, let session) = request.caller, let peer = core.rpc.peer(of: session),
      core.region.raft.admits(peer.host)
    else { throw RequestError.refused("only servers of the region may ask this") }
    let report: StateReport = try request.decoded()
    core.respond(request.caller, &effects, with: EncodedFields())
    guard core.region.raft.role == .leader, core.region.raft.configuration.server(id: report.id) != nil else { return }
    if report.wantsState {
      if !core.replica.hasDiverged {
        core.region.raft.sendState(to: report.id, at: core.now.instant, effects: &effects)
      }
    } else if report.mark == mark.value {
      reports[report.id] = report.digest
      checkDigestQuorum(&core, &effects)
    }
  }

  // MARK: A server whose state has diverged

  private mutating func reportToLeader(_ report: StateReport, _ core: inout ServerCore, _ effects: inout Effects) {
    guard core.region.raft.role != .leader, let leader = core.region.raft.leader,
      let address = SocketAddress(leader.address)
    else { return }
    // The response is ignored, because a lost report is sent again at the next mark.
    core.call(.nomaddCheckState, to: address, within: .seconds(10), report.packed, &effects) { _, _, _ in }
  }

  /// The leader's state has replaced ours.
  mutating func stateReplaced(_ core: inout ServerCore, _ effects: inout Effects) {
    begin(at: 0)
    guard core.replica.hasDiverged else { return }
    effects.log.log(
      .info, "nomad.fsm", "restored this server's state from the leader", ["index": "\(core.replica.appliedIndex)"])
    core.replica.hasDiverged = false
    snapshotRequestAt = nil
    core.region.raft.hasDivergedState = false
    core.region.updateLeaderPriority()
  }
}

/// A server's digest at a mark, or its request for the leader's state.
struct StateReport: Record, Hashable {
  /// Raft ID.
  var id = ""
  var mark: UInt64 = 0
  var digest: UInt64 = 0
  /// Whether the sender has diverged and requests a snapshot.
  var wantsState = false

  mutating func declare(_ field: inout Fields) {
    field("Digest", &digest)
    field("ID", &id)
    field("Mark", &mark)
    field("WantsState", &wantsState)
  }
}
