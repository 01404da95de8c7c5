import Base

/// A nomadd extension that keeps a client with its cluster. Registrations, heartbeats and their replies carry the
/// cluster's ID in `field`, and a leader refuses a request that names another cluster with this error.
public struct ClusterMismatch: Hashable, Sendable {
  /// The ID of the cluster that refuses.
  public var cluster: String
  /// The RPC addresses that its servers advertise.
  public var servers: [SocketAddress]

  /// The key in the MessagePack map of a request or reply.
  public static let field: StaticString = "ClusterID"
  private static let prefix = "the node belongs to another cluster than this one:"

  public init(cluster: String, servers: [SocketAddress]) { (self.cluster, self.servers) = (cluster, servers) }

  /// Reads `text`, with whatever relaying servers have put before it. Nil for any other error.
  public init?(error: String) {
    guard let start = error.firstRange(of: Self.prefix)?.upperBound else { return nil }
    let words = error[start...].split(separator: " ").map(String.init)
    guard let cluster = words.first else { return nil }
    self.init(cluster: cluster, servers: words.dropFirst().compactMap { SocketAddress($0) })
  }

  /// The error as it is sent.
  public var text: String { ([Self.prefix, cluster] + servers.map(\.description)).joined(separator: " ") }
}
