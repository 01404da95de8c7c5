import ACL
import Base
import Crypto
import History
import JobRules
import RPC
import Region
import State
import Workload

/// Server settings, fixed at startup.
public struct ServerConfiguration: Sendable {
  /// The server's identity, addresses and the settings of gossip and Raft.
  public var region: RegionConfiguration
  /// Limits and timeouts of the RPC connections.
  public var rpc = RPCConfiguration()
  /// Answers `Agent.Host`; nil refuses it.
  public var hostReport: HostReport?
  /// The limit on the diffs in one reply about a job's versions. Only tests lower it.
  var diffBytesMax = 64 << 20
  /// Makes the signing key of a new root key, on a worker thread. Only tests replace it.
  var makeSigningKey: @Sendable () -> RSAKey? = RSAKey.generate
  /// Callers in these networks pass the same address checks as servers.
  public var trustedNetworks: [IPNetwork] = []
  /// With `isEnabled`, tokens decide who may do what, and addresses no longer do.
  public var acl = ACLSettings()
  /// Whether the writes that arrive at the RPC port are recorded, for `takeAuditEntries`.
  public var isAudited = false
  /// The range from which nodes get their subnets; nil if the region has no private network.
  public var privateNetwork: PrivateNetwork?
  /// How much of the catalog's recent edits a server keeps for clients that are behind.
  package var catalogHistoryBytes = 1 << 20
  /// Which new nodes may register.
  public var introduction = IntroductionSettings()
  /// Minimum time between two snapshots of this server, unless the log grows to four times the threshold.
  public var snapshotInterval = Interval.zero
  /// When this server takes backups, and how many it keeps.
  public var backup = BackupSettings()
  /// Where backups are stored. Nil if this server takes none.
  public var backupStore: (any BackupStore)?
  /// Runs restic. Nil if this server cannot.
  public var repositoryTool: (any RepositoryTool)?
  /// Returns one of the addresses at which a machine answers. It blocks. Nil if this server cannot try that.
  public var probe: (@Sendable ([SocketAddress]) -> SocketAddress?)?
  /// Who is notified of problems, and when.
  public var alerts = AlertSettings()
  /// Delivers the notifications. Nil: this server sends none.
  public var alertReceiver: (any AlertReceiver)?
  /// Keeps the timeline. Nil: this server records none.
  public var timelineStore: (any TimelineStore)?
  /// How often servers compare their states, if anything has changed.
  public var stateCheckInterval = Interval.minutes(5)

  /// `heartbeat_grace`: how late a heartbeat may be.
  public var heartbeatGrace = Interval.seconds(10)
  /// `min_heartbeat_ttl`: the least time between two heartbeats of a node.
  public var heartbeatMinimumTTL = Interval.seconds(10)
  /// `max_heartbeats_per_second`, for all nodes together. The period grows with their number to stay below it.
  public var heartbeatsPerSecond: Double = 50
  /// `failover_heartbeat_ttl`: how long clients have to reach a new leader. Nil: the longest time allowed between two
  /// heartbeats.
  public var heartbeatFailoverTTL: Interval?
  /// Nodes that have been down for this long are deregistered.
  public var nodeGCThreshold = Interval.hours(24)
  /// The operator's defaults and limits for submitted jobs.
  public var admission = AdmissionSettings()
  /// The initial scheduler configuration, which the first leader of a region writes to the state.
  public var scheduler = SchedulerConfiguration.standard
  /// How long finished work is kept before it is collected.
  public var retention = Retention()
  /// The limits of `Search.FuzzySearch`.
  public var search = FuzzySearchSettings()
  /// The most allocations in one log entry. Larger plans are split, which bounds the time to apply an entry.
  public var allocationsPerWrite = 256
  /// The most nodes that a region may have; further registrations are refused.
  public var nodesMax = 250_000

  /// Rules of time zones for periodic jobs; without them there is only UTC.
  public var timeZones = TimeZones { _ in nil }
  /// The `iss` claim of signed identities; empty for none.
  public var identityIssuer = ""
  /// How long a root key stays the active one; nil: until the operator rotates it.
  public var rootKeyLifetime: Interval?
  /// Lines of events that are kept for later subscribers; 0 turns the event stream off.
  public var eventBufferSize = 100
  /// The cluster is a copy of one that still runs, so it never takes that one's repository over by itself.
  public var isRehearsal: Bool = false

  /// The secret of the management token that the first leader makes by itself. Nil: `ACL.Bootstrap` makes one.
  public var initialManagementSecret: String?
  /// The secret of the one-time token that is created together with the initial management token; nil for none.
  public var initialSignInSecret: String?
  /// Set when the servers were rebuilt from a backup. Until this time, a new leader does not mark a client as down
  /// merely because it has not heard from it, since an operator has to tell each client where the servers are.
  public var clientsAwaitedUntil: WallTime?
  /// How long a cluster rebuilt from a backup waits for its clients. A `clientsAwaitedUntil` further ahead than this
  /// was stored under a wrong clock, and is ignored.
  public static let clientsAwaitedFor = Interval.minutes(15)

  public init(region: RegionConfiguration) { self.region = region }
}
