/// The existing data of a host that joins as a server, and whether the host may keep it.
///
/// The CA alone cannot decide this: a cluster keeps its log when its CA is replaced, and a cluster that was rebuilt
/// from a backup has the old CA and another log.
public struct FormerServer: Sendable {
  /// The state of the Raft log on disk.
  public enum Log: Hashable, Sendable {
    case empty
    /// The log cannot be read, for this reason.
    case unreadable(String)
    /// The log exists. `cluster` is its cluster ID, or empty if the log names none.
    case present(cluster: String)
  }

  /// What becomes of the data.
  enum Disposition: Hashable, Sendable {
    case keep
    /// The data is moved aside, and the host joins as a new server. The reason is printed after the word "because".
    case setAside(String)
    /// The host cannot join, for this reason.
    case refuse(String)
  }

  /// The server's ID in Raft; nil if it has never started.
  public var id: String?
  public var log: Log
  /// Whether a server with the same ID has answered from another host.
  public var isCopy = false
  /// Whether an interrupted run has begun to set the data aside.
  public var isPartlySetAside = false
  /// The path and text of a `peers.json`, which would make this server a separate cluster at its next start.
  public var pendingRecovery: (path: String, text: String)?

  public init(id: String?, log: Log) {
    self.id = id
    self.log = log
  }

  /// Decides whether the data is kept. `hasOtherAuthority` says that it holds the key of another CA than the region's.
  func disposition(in region: RegionDetails, hasOtherAuthority: Bool) -> Disposition {
    let foreign = Disposition.setAside("it belongs to another cluster")
    if isPartlySetAside { return .setAside("an earlier run of this command had begun to do so") }
    if isCopy { return .setAside("it is a copy of a server that is running") }
    if let pendingRecovery {
      if region.hasLeader { return .setAside("a recovery was prepared in it, although the cluster has a leader") }
      // The answering server may be part of the same recovery, and wait for this one.
      guard pendingRecovery.text.firstRange(of: region.serverID) != nil else {
        return .refuse(
          "\(pendingRecovery.path) would recover this server without the others. Remove that file and repeat this "
            + "command, or start this server and let the others join it")
      }
    }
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
      // answering server may not know the joining server yet, whose vote the quorum may need.
      return region.hasLeader ? .setAside("this server was removed from the cluster") : .keep
    }
  }
}
