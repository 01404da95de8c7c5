import Base

/// A nomadd extension that keeps a client with its cluster. Registrations, heartbeats and their replies carry the
/// cluster's IDs in `field` and `raftField`, and a leader refuses a request that names another cluster with this error.
public struct ClusterMismatch: Hashable, Sendable {
  /// The ID of the cluster that refuses.
  public var cluster: String
  /// The ID that its Raft compares; empty if it has none. After `raft recover` or `init --from-backup` this is a new
  /// one, while `cluster` stays.
  public var raftCluster: String
  /// The RPC addresses that its servers advertise.
  public var servers: [SocketAddress]
  /// Those of `servers` that do not follow the leader that refuses. Nil from earlier versions, which do not say it.
  public var absent: [SocketAddress]?

  /// The key in the MessagePack map of a request or reply.
  public static let field: StaticString = "ClusterID"
  /// The key of `raftCluster` there.
  public static let raftField: StaticString = "RaftClusterID"
  private static let prefix = "the node belongs to another cluster than this one:"
  private static let raftPrefix = "raft="
  private static let absentPrefix = "absent="

  public init(cluster: String, raftCluster: String = "", servers: [SocketAddress], absent: [SocketAddress]? = nil) {
    self.cluster = cluster
    self.raftCluster = raftCluster
    self.servers = servers
    self.absent = absent
  }

  /// Reads `text`, with whatever relaying servers have put before it. Nil for any other error.
  public init?(error: String) {
    guard let start = error.firstRange(of: Self.prefix)?.upperBound else { return nil }
    let words = error[start...].split(separator: " ").map(String.init)
    guard let cluster = words.first else { return nil }
    let raftCluster = words.first { $0.hasPrefix(Self.raftPrefix) }?.dropFirst(Self.raftPrefix.count) ?? ""
    let absent = words.first { $0.hasPrefix(Self.absentPrefix) }?.dropFirst(Self.absentPrefix.count)
    self.init(
      cluster: cluster, raftCluster: String(raftCluster), servers: words.dropFirst().compactMap { SocketAddress($0) },
      absent: absent?.split(separator: ",").compactMap { SocketAddress(String($0)) })
  }

  /// The error as it is sent.
  public var text: String {
    let raft = raftCluster.isEmpty ? [] : [Self.raftPrefix + raftCluster]
    var words: [String] = [Self.prefix, cluster] + servers.map(\.description) + raft
    if let absent { words.append(Self.absentPrefix + absent.map(\.description).joined(separator: ",")) }
    return words.joined(separator: " ")
  }
}
