import Base
import Crypto

/// What `nomadd init` or `nomadd join` finds on a host. A file that is damaged counts as missing.
public struct HostState: Sendable {
  /// A server's settings and small files. Its log can be read only while its agent is stopped.
  public struct Server: Sendable {
    public var directory = ""
    /// Where the server on this host listens for RPC.
    public var address = SocketAddress(.loopback, port: 0)
    /// Nil if the server has never started.
    public var identity: AgentIdentity?
    /// The CA whose key the server holds, acting for the configured region.
    public var authority: ClusterAuthority?
    public var origin: ServerOrigin?
    /// Whether the server has been part of a quorum.
    public var hasCommitted = false
    /// Whether it counts the uses of the join tokens from before the first quorum, as only the first server does.
    public var countsTokenUses = false
    /// The primary key of the keyring file, which overrides `configuredGossipKey`. Empty if that file is damaged.
    public var storedGossipKey: [UInt8]?
    public var configuredGossipKey: [UInt8]?
    /// Whether the operator names the other servers, so that `retry_join` is not ours to change.
    public var hasOwnJoinList = false
    /// Whether `options.hcl` sets `bootstrap_expect`.
    public var hasExpectedSize = false
    /// The configured `authoritative_region` and `replication_token`.
    public var authoritativeRegion = "", replicationToken = ""
    /// For a start with a secret: the present values for `ServerOrigin.host` and `ServerOrigin.guessesNetwork`.
    public var host: String = "", guessesNetwork: Bool = false
    /// For a start with a secret: whether it has started on another host, and has neither a log nor a promise to keep.
    public var isBlankCopy: Bool = false
    /// For a start with a secret: whether it is the copy of a server that runs, in a cluster of several.
    public var isMemberCopy: Bool = false

    public init() {}
  }

  /// A client's settings and stored state.
  public struct Client: Sendable {
    /// Why the servers refuse the stored node.
    public enum Rejection: Sendable {
      case duplicate, outdatedSecret
    }

    public var directory = ""
    /// Nil if the client has never started.
    public var identity: AgentIdentity?
    public var rejection: Rejection?
    /// The ID of the cluster that the node belongs to; empty if no server has named it.
    public var cluster = ""
    public var hasAllocations = false
    /// Whether another machine or node may have this host's key, so that a ban of either would ban both.
    public var mayShareKey = false
    /// For a start with a secret: whether the host's key, or its refused node, has come from another host.
    public var isCopy: Bool = false
    /// The addresses of servers that an earlier run has saved; empty if the operator names the servers in this run.
    public var savedServers: [SocketAddress] = []

    public init() {}
  }

  /// The configuration directory.
  public var directory = ""
  /// The agent's name and region, as configured.
  public var name = "", region = ""
  /// Whether `init` or `join` has finished here before.
  public var isComplete = false
  /// Whether an agent runs on the data directory.
  public var isRunning = false
  /// The agent's key and certificate; nil unless they belong together.
  public var credentials: (key: PrivateKey, certificate: Certificate)?
  /// The CAs that the agent trusts.
  public var trusted: [Certificate] = []
  /// Whether an interrupted run has left the key for which it may have spent a token.
  public var hasJoiningKey = false
  /// The secret in `management.token`.
  public var managementSecret: String?
  /// Whether the host keeps its datacenter, and does not take that of the server which admits it.
  public var hasDatacenter = false
  /// Whether the command has `--region` and `--abandon-tasks`.
  public var isRegionGiven = false, abandonsTasks = false
  /// Each is nil unless the host has that role.
  public var server: Server?, client: Client?

  public init() {}

  /// The region that the host's certificate names.
  var certifiedRegion: String? {
    credentials.flatMap { $0.certificate.identity.region(as: .server) ?? $0.certificate.identity.region(as: .client) }
  }

  /// The host's key, if it has a server's certificate.
  var serverKey: PrivateKey? { credentials?.certificate.identity.region(as: .server) == nil ? nil : credentials?.key }
}
