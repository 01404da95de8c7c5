import Base
import RPC
import Raft
import Region
import State
import Wire

/// Servers check each other while they run: equal logs must have made equal states.
///
/// From time to time, if something has changed, the leader writes a mark. Every server computes the digest of its state
/// at exactly that entry and reports it to the leader, which writes down what a majority found. A server that found
/// something else takes over the leader's state. If the leader is the odd one, it hands over leadership first.
extension ServerCore {
  /// Looks at a committed entry that was just applied.
  mutating func noteForCheck(_ entry: LogEntry, _ effects: inout Effects) {
    guard let check = StateCheck(entry) else {
      if entry.kind == .command { replica.checks.changedAt = entry.index }
      return
    }
    switch check.content {
    case .mark:
      // Marks of earlier terms are read again after a restart; nobody waits for those.
      guard entry.term == region.raft.term, !replica.checks.isDoubted, areStatesComparable else { return }
      replica.checks.begin(at: entry.index)
      events.append(.digestState(replica.state, at: replica.appliedIndex))
    case .agreed(let mark, let digest):
      replica.checks.settledAt = max(replica.checks.settledAt, mark)
      guard mark == replica.checks.mark else { return }
      replica.checks.agreed = digest
      compareStates(&effects)
    }
  }

  /// Another version may write an equal state as other bytes, so a rolling upgrade would look like damage.
  private var areStatesComparable: Bool {
    region.directory.localAlive.allSatisfy { $0.nomaddVersion == RegionMachine.protocolVersion }
  }

  mutating func stateDigested(_ digest: UInt64?, at index: LogIndex, _ effects: inout Effects) {
    guard index == replica.checks.mark, let digest else { return }
    let id = configuration.region.raftID
    replica.checks.own = digest
    if region.raft.role == .leader {
      replica.checks.reports[id] = digest
      judgeStates(&effects)
    } else {
      tellLeader(StateReport(id: id, mark: index.value, digest: digest), &effects)
    }
    compareStates(&effects)
  }

  private mutating func compareStates(_ effects: inout Effects) {
    guard let own = replica.checks.own, let agreed = replica.checks.agreed, own != agreed else { return }
    doubtState(&effects)
  }

  private mutating func doubtState(_ effects: inout Effects) {
    guard !replica.checks.isDoubted else { return }
    effects.log.log(
      .error, "nomad.fsm",
      "this server's state differs from the majority's: it serves no reads until it has restored the leader's state",
      ["index": "\(replica.checks.mark)"])
    replica.checks.isDoubted = true
    replica.checks.askAt = now.instant
    region.raft.isUnfit = true
    region.updateStanding()
    // Queries that wait here are asked again, of the leader.
    replica.watches.wakeAll()
  }

  // MARK: The leader

  mutating func markStateWhenDue(_ effects: inout Effects) {
    replica.checks.markAt = now.instant + configuration.stateCheckInterval
    markState(&effects)
  }

  /// Writes a mark if the state has changed since the last one. Nothing is written in a region that is idle, has one
  /// server, or has servers of another program or version.
  private mutating func markState(_ effects: inout Effects) {
    guard replica.checks.changedAt > replica.checks.settledAt, region.raft.configuration.voterCount > 1,
      !replica.state.hasForeignData, !replica.checks.isDoubted, areStatesComparable
    else { return }
    proposeOwn(StateCheck(.mark).encoded, &effects)
  }

  private mutating func judgeStates(_ effects: inout Effects) {
    guard region.isEstablished, replica.checks.settledAt < replica.checks.mark, let own = replica.checks.own
    else { return }
    let configuration = region.raft.configuration
    let voters = configuration.servers.filter(\.isVoter).map(\.id)
    switch replica.checks.verdict(of: voters, quorum: configuration.quorum) {
    case .open: break
    case .agreed(own):
      replica.checks.settledAt = replica.checks.mark
      proposeOwn(StateCheck(.agreed(at: replica.checks.mark, digest: own)).encoded, &effects)
    case .agreed: doubtState(&effects)
    case .disagreement:
      replica.checks.settledAt = replica.checks.mark
      effects.log.log(
        .error, "nomad.fsm", "the servers' states differ, and no majority agrees: compare them",
        ["index": "\(replica.checks.mark)"])
    }
  }

  /// `Nomadd.CheckState`. The answer is empty; the result is in the log.
  mutating func serveCheckState(_ request: borrowing Request, _ effects: inout Effects) {
    guard case .remote(_, let session) = request.caller, let peer = rpc.peer(of: session), region.raft.admits(peer.host)
    else { return fail(request.caller, "only servers of the region may ask this", &effects) }
    let report: StateReport
    do throws(WireError) { report = try StateReport(decoding: request.body) } catch {
      return fail(request.caller, "msgpack decode error: \(error)", &effects)
    }
    respond(request.caller, &effects) { $0.packMapHeader(0) }
    guard region.raft.role == .leader, region.raft.configuration.server(id: report.id) != nil else { return }
    if report.wantsState {
      if !replica.checks.isDoubted { region.raft.sendState(to: report.id, at: now.instant, effects: &effects) }
    } else if report.mark == replica.checks.mark.value {
      replica.checks.reports[report.id] = report.digest
      judgeStates(&effects)
    }
  }

  // MARK: A server whose state is in doubt

  /// Requests the leader's state, retrying until it arrives.
  mutating func askForState(_ effects: inout Effects) {
    guard let due = replica.checks.askAt, due <= now.instant else { return }
    replica.checks.askAt = now.instant + StateChecks.askInterval
    tellLeader(StateReport(id: configuration.region.raftID, wantsState: true), &effects)
  }

  private mutating func tellLeader(_ report: StateReport, _ effects: inout Effects) {
    guard region.raft.role != .leader, let leader = region.raft.leader, let address = SocketAddress(leader.address)
    else { return }
    // Nobody waits for the answer: a report that is lost is made again at the next mark.
    _ = rpc.call(
      .nomaddCheckState, to: address, deadline: now.instant + .seconds(10), at: now.instant, effects: &effects
    ) { report.encode(into: &$0) }
  }

  /// The leader's state has replaced ours.
  mutating func stateReplaced(_ effects: inout Effects) {
    // What is being encoded belongs to the old one.
    replica.snapshots.isNoOp = replica.snapshots.isEncoding
    replica.checks.begin(at: 0)
    guard replica.checks.isDoubted else { return }
    effects.log.log(
      .info, "nomad.fsm", "the leader's state has replaced the wrong one", ["index": "\(replica.appliedIndex)"])
    replica.checks.isDoubted = false
    replica.checks.askAt = nil
    region.raft.isUnfit = false
    region.updateStanding()
  }
}
