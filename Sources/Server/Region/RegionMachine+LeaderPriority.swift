import Base
import Raft
import Wire

enum LeaderPriority: Int, Comparable {
  /// The server's replicated state has diverged from that of the other servers.
  case diverged
  /// In ascending priority; `original` is a HashiCorp Nomad server.
  case witness, nomadd, original
  static func < (a: LeaderPriority, b: LeaderPriority) -> Bool { a.rawValue < b.rawValue }
}

/// Decides which voter should lead. Every voter has the whole log and state, so any of them can. But lower-priority
/// servers campaign last, and transfer leadership as soon as a higher-priority server can take it.
///
/// A witness votes so that two sites need only one full server each and a small host elsewhere; clients are not told
/// about it. And a nomadd server is a lower-priority leader than one of Nomad's own as long as the region holds data
/// that nomadd does not model.
extension RegionMachine {
  private var ownLeaderPriority: LeaderPriority {
    if raft.hasDivergedState { return .diverged }
    if configuration.isWitness { return .witness }
    return configuration.testOverrides.isNomad ? .original : .nomadd
  }

  private func leaderPriority(_ raftID: String) -> LeaderPriority {
    guard let entry = raft.configuration.server(id: raftID).flatMap(verifiedEntry), entry.raftID == raftID else {
      return .nomadd
    }
    if entry.isWitness { return .witness }
    return entry.isNomad ? .original : .nomadd
  }

  private func isAlive(_ server: RaftServer) -> Bool {
    verifiedEntry(of: server).map { $0.raftID == server.id && $0.status == .alive } ?? false
  }

  /// Raft ID of the voter that should lead after this server: among the responsive voters with the highest
  /// `LeaderPriority`, the one with the longest log. A lower-priority leader transfers leadership at once after an
  /// election, and avoids the server that it has replaced, which may have stepped down because it cannot replicate.
  var successor: String? { successorProgress?.id }

  private var successorProgress: RaftPeerProgress? {
    let peers = raft.peers(at: now.instant).filter { peer in
      peer.isVoter && peer.lastContact < raft.heartbeatTimeout
    }
    let best = peers.map { leaderPriority($0.id) }.max()
    let candidates = peers.filter { leaderPriority($0.id) == best }
    let preferred = candidates.filter { !$0.isStalled && !(raft.campaignsLast && $0.address == previousLeader) }
    return (preferred.isEmpty ? candidates : preferred).max { $0.matchIndex < $1.matchIndex }
  }

  /// Decides again whether others should lead rather than this server. The last leader does not count: an election
  /// means that it is missing.
  public mutating func updateLeaderPriority() {
    raft.campaignsLast =
      configuration.isWitness
      || raft.configuration.servers.contains { server in
        server.isVoter && server.id != configuration.raftID && server.address != lastLeader
          && leaderPriority(server.id) > ownLeaderPriority && isAlive(server)
      }
    guard raft.role == .leader, let leaderState else { return }
    let isLowPriority = raft.campaignsLast || replicatedSettings.hasUnsupportedData && ownLeaderPriority != .original
    if isLowPriority, leaderState.yieldAt == nil { self.leaderState?.yieldAt = now.instant }
  }

  /// Transfers leadership to a higher-priority voter that has caught up. A lower-priority server is elected when no
  /// other can be, or when no other has all committed entries.
  mutating func yieldLeadership(_ effects: inout Effects) {
    guard !hasPendingOperatorTransfer else { return }
    guard let target = successorProgress, leaderPriority(target.id) > ownLeaderPriority else {
      return warnAboutLeading(&effects)
    }
    // Nothing can be written during the transfer, so it has to be quick.
    let settings = replicatedSettings.autopilot ?? configuration.autopilot
    let behind = raft.lastLogIndex.value - min(target.matchIndex.value, raft.lastLogIndex.value)
    // A server that has confirmed nothing yet may be the leader that has just died.
    guard target.matchIndex > 0, behind <= settings.maxTrailingLogs else { return }
    leaderState?.isFallbackLeader = false
    let reason =
      switch ownLeaderPriority {
      case .diverged: "this server's state may be inconsistent"
      case .witness: "this server is a witness"
      case .nomadd, .original: "a Nomad server is available"
      }
    do throws(RaftError) {
      try raft.transferLeadership(to: target.id, at: now.instant, effects: &effects)
      effects.log.log(.info, "nomad", "\(reason), transferring leadership", ["id": target.id])
    } catch {
      // The transfer is retried at `yieldAt`.
      effects.log.log(.debug, "nomad", "cannot transfer leadership yet", ["error": error.text])
    }
  }

  /// Transfers leadership because the other servers cannot reach this one. The successor answers Raft's requests, so
  /// connections to it work.
  public mutating func giveWay(effects: inout Effects) {
    guard let successor, !hasPendingOperatorTransfer else { return }
    do throws(RaftError) {
      try raft.transferLeadership(to: successor, at: now.instant, effects: &effects)
      effects.log.log(
        .error, "nomad", "no other server can reach this leader, transferring leadership",
        ["id": successor, "remedy": "allow incoming connections to \(configuration.raftAddress)"])
    } catch {
      effects.log.log(.debug, "nomad", "cannot transfer leadership yet", ["error": error.text])
    }
  }

  /// Warns that a lower-priority server leads. The warning is not repeated until a better server has been available.
  private mutating func warnAboutLeading(_ effects: inout Effects) {
    guard leaderState?.isFallbackLeader == false else { return }
    if configuration.isWitness {
      leaderState?.isFallbackLeader = true
      effects.log.log(.warn, "nomad", "this witness is leading because no other voter answers; start one")
    } else if replicatedSettings.hasUnsupportedData {
      leaderState?.isFallbackLeader = true
      effects.log.log(
        .warn, "nomad",
        "this server leads a region with data that nomadd does not model: start a Nomad server. "
          + "Running tasks continue; nothing is scheduled while a Nomad server is still a member")
    }
  }
}
