import Base

/// A nomadd extension that keeps a client with its cluster. Registrations, heartbeats and their replies carry the
/// cluster's IDs in `field` and `raftField`, and a leader refuses a request that names another cluster with this error.
public struct ClusterMismatch: Hashable, Sendable {
  /// The ID of the cluster that rejects the request.
  public var cluster: String
  /// That cluster's Raft cluster ID; empty if it has none. After `raft recover` or `init --from-backup` this is a new
  /// one, while `cluster` stays.
  public var raftCluster: String
  /// The RPC addresses that the rejecting cluster's servers advertise.
  public var servers: [SocketAddress]
  /// The members of `servers` that do not follow the rejecting leader.
  public var absent: [SocketAddress]

  /// The key in the MessagePack map of a request or reply.
  public static let field: StaticString = "ClusterID"
  /// The key of `raftCluster` in the same map.
  public static let raftField: StaticString = "RaftClusterID"
  private static let prefix = "the node belongs to another cluster than this one:"
  private static let raftPrefix = "raft="
  private static let absentPrefix = "absent="

  public init(cluster: String, raftCluster: String = "", servers: [SocketAddress], absent: [SocketAddress]) {
    self.cluster = cluster
    self.raftCluster = raftCluster
    self.servers = servers
    self.absent = absent
  }

  /// Parses an error in the form of `text`, ignoring prefixes that forwarding servers have added. Nil for any other
  /// error.
  public init?(error: String) {
    guard let start = error.firstRange(of: Self.prefix)?.upperBound else { return nil }
    let words = error[start...].split(separator: " ").map(String.init)
    guard let cluster = words.first else { return nil }
    let raftCluster = words.first { $0.hasPrefix(Self.raftPrefix) }?.dropFirst(Self.raftPrefix.count) ?? ""
    let absent = words.first { $0.hasPrefix(Self.absentPrefix) }?.dropFirst(Self.absentPrefix.count) ?? ""
    self.init(
      cluster: cluster, raftCluster: String(raftCluster), servers: words.dropFirst().compactMap { SocketAddress($0) },
      absent: absent.split(separator: ",").compactMap { SocketAddress(String($0)) })
  }

  /// The error as it is sent.
  public var text: String {
    let raft = raftCluster.isEmpty ? [] : [Self.raftPrefix + raftCluster]
    var words: [String] = [Self.prefix, cluster] + servers.map(\.description) + raft
    words.append(Self.absentPrefix + absent.map(\.description).joined(separator: ","))
    return words.joined(separator: " ")
  }
}
