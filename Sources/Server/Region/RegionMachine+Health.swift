import Raft

/// What `/v1/agent/health` says about a server's place in the quorum. Whoever replaces servers waits for a new one to
/// pass, and also replaces any that fails. So a newcomer passes only when the next server may go, and no server fails
/// because another one is missing.
extension RegionMachine {
  /// Whether this server is meant to vote, and does not yet. The autopilot grants the vote only after it has taken that
  /// of a lost predecessor.
  public var awaitsVote: Bool {
    guard configuration.isVoter, configuration.testOverrides.plantedBug != .healthyWithoutVote else { return false }
    let committed = raft.committedConfiguration
    guard let own = member(of: committed) else { return true }
    guard !own.isVoter, autopilotSettings.enableRedundancyZones, !configuration.redundancyZone.isEmpty else {
      return !own.isVoter
    }
    return !committed.servers.contains { other in
      other.isVoter && gossipedEntry(of: other)?.zone == configuration.redundancyZone && isReachable(other)
    }
  }

  /// Whether this server is a voter of a cluster that cannot write. No successor could get its data then, and it may
  /// have the last copy.
  public var isIrreplaceable: Bool {
    guard member(of: raft.configuration)?.isVoter == true else { return false }
    return raft.leader == nil || !isMajorityStoring
  }

  private func member(of servers: RaftConfiguration) -> RaftServer? {
    servers.server(id: configuration.raftID) ?? servers.server(id: "\(configuration.raftAddress)")
  }

  /// Why this server is not healthy although it may know a leader; nil if its writes reach a majority, as far as it
  /// knows.
  public var writeStallReason: String? {
    if let stall = raft.diskStall(at: now.instant) {
      return "this server's disk has not completed a write for \(Int(stall.seconds)) seconds"
    }
    let stalled = raft.stalledServers(at: now.instant)
    if stalled.contains(configuration.raftID) { return "this server does not store the leader's writes" }
    return isMajorityStoring ? nil : "no majority of the servers stores the leader's writes"
  }

  private var isMajorityStoring: Bool {
    raft.stalledServers(at: now.instant).isEmpty
      || quorumReport.servers.count { $0.isVoter && $0.isReachable && !$0.isStalled } >= raft.configuration.quorum
  }
}
