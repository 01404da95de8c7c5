import Records

/// The content of the file `server/origin`, which records outside the Raft log how a server entered its cluster.
public struct ServerOrigin: Record, Hashable, Sendable {
  /// Whether the cluster has had a quorum. An empty log then means that this server is new or has lost its data, so it
  /// neither bootstraps a cluster nor accepts the first management token, which may have been deleted.
  public var hasFormed = false
  /// Lets `init` and `join` find the region when the configuration is lost.
  public var region = ""
  /// The digest of the snapshot from which `init --from-backup` made the log; empty otherwise.
  public var backup = ""
  /// Whether `init --from-backup` has begun to write, and has not yet installed all of the backup's state and keys.
  public var isRestoring = false
  /// After a restore from a backup, the Unix time in seconds until which clients may rejoin before their allocations
  /// count as lost; 0 for none.
  public var clientsAwaitedUntil: Int64 = 0
  /// The gossip addresses that the cluster sent when this server last joined. They are kept here only if the operator
  /// manages `retry_join`.
  public var servers: [String] = []
  /// The machine ID, name and address of the host on which a secret has set the server up.
  public var host: String = ""
  /// Whether a secret has set `private_network` without a cluster to ask. The leader's value then replaces it.
  public var guessesNetwork: Bool = false

  public init() {}

  public init(hasFormed: Bool, region: String = "") {
    self.hasFormed = hasFormed
    self.region = region
  }

  public mutating func declare(_ field: inout Fields) {
    field("Backup", &backup)
    field("ClientsAwaitedUntil", &clientsAwaitedUntil)
    field("Formed", &hasFormed)
    field("GuessesNetwork", &guessesNetwork, .sparse)
    field("Host", &host, .sparse)
    field("Region", &region)
    field("Restoring", &isRestoring, .sparse)
    field("Servers", &servers)
  }
}
