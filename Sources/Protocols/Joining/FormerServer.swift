/// What the data directory of a machine that joins as a server holds from before, and whether it may keep that.
///
/// The CA does not decide it: a cluster keeps its log when its CA is replaced, and a cluster that was rebuilt from a
/// backup has the old CA and another log.
public struct FormerServer: Hashable, Sendable {
  /// What Raft has stored.
  public enum Log: Hashable, Sendable {
    case empty
    /// With the reason.
    case unreadable(String)
    /// With the ID of its cluster; empty if the log names none.
    case present(cluster: String)
  }

  /// What becomes of the data.
  public enum Disposition: Hashable, Sendable {
    case keep
    /// The machine joins as a new server. The reason completes "because".
    case setAside(String)
    /// The machine cannot join, for this reason.
    case refuse(String)
  }

  /// The server's ID in Raft; nil if it has never started.
  public var id: String?
  /// What Raft has stored.
  public var log: Log
  /// Whether the directory holds the key of another CA than the grant's.
  public var hasOtherAuthority = false
  /// Whether a server with the same ID has answered from another machine.
  public var isCopy = false

  public init(id: String?, log: Log) {
    self.id = id
    self.log = log
  }

  /// Decides by what a server of the cluster has said; `region` is nil if it has said nothing.
  public func disposition(in region: RegionDetails?) -> Disposition {
    let foreign = Disposition.setAside("it belongs to another cluster")
    if isCopy { return .setAside("it is a copy of a server that is running") }
    guard let region else { return hasOtherAuthority && (id != nil || log != .empty) ? foreign : .keep }
    let isMember = region.members.contains { $0.id == id }
    switch log {
    case .empty:
      // A server that has forgotten its vote must not come back under the ID that cast it.
      if isMember, region.hasLeader { return .setAside("it has the ID of a member but not its log") }
      return hasOtherAuthority && id != nil && !isMember ? foreign : .keep
    case .unreadable(let reason):
      guard isMember, !region.hasLeader else { return .setAside("it cannot be read (\(reason))") }
      return .refuse(
        "\(reason). This server cannot be replaced while the cluster has no leader; start the other servers, or see "
          + "`nomad operator quorum` on one of them")
    case .present(let cluster):
      if !cluster.isEmpty, !region.raftCluster.isEmpty, cluster != region.raftCluster { return foreign }
      if isMember { return .keep }
      guard !cluster.isEmpty, cluster == region.raftCluster else { return foreign }
      // After a recovery, the log of a server that was left out may contradict the cluster's. Without a leader the
      // answering server may just not know this one yet, and its vote may be what is missing.
      return region.hasLeader ? .setAside("this server was removed from the cluster") : .keep
    }
  }
}
