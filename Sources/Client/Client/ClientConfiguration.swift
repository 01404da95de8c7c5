import ACL
import Base
import Metrics
import RPC
import Wire
import Workload

/// The settings of a client agent.
public struct ClientConfiguration: Sendable {
  /// The region that the agent belongs to; `global` unless configured.
  public var region = "global"
  /// This host as it is registered; the client itself sets `id`, `secretID` and `status`.
  public var node: NodeDescription
  /// Distinguishes this host from its clones; empty if the host has no such ID.
  public var machineID = ""
  /// Presented when the node registers without an identity; empty for none.
  public var introductionToken = ""
  /// The operator's limits on what allocations may do.
  public var rules = AllocationRules()
  /// Servers given as addresses, in the order to try them. With `isAlsoServer`, the first is the agent's own.
  public var servers: [SocketAddress] = []
  /// Servers given by name, as the operator wrote them; the I/O layer resolves them when needed.
  public var serverNames: [String] = []
  /// How long the client looks for its first server before it gives up; nil for ever.
  public var joinTimeMax: Interval?
  /// `drain_on_shutdown`; nil: the agent exits without draining its node.
  public var shutdownDrain: ShutdownDrain?
  /// Keep a blocking allocation query open. This also keeps the session alive over which servers push their list.
  public var watchesAllocations = true
  /// Report `ClientStats.Stats` requests from servers as events for the I/O layer to answer; otherwise reject them.
  public var servesStatistics = false
  /// Whether the client checks ACL tokens, and how long it caches them.
  public var acl = ACLSettings()
  /// Whether the agent is a server too. Tokens are then cached for a second at most, while servers respond.
  public var isAlsoServer = false
  /// Whether the client emits `.audited` for the writes that servers forward with a caller's own token.
  public var isAudited = false
  /// Contains a directory for each allocation; tasks find it in their environment.
  public var allocationsDirectory = ""
  /// Holds the sockets of CSI plugins and the mounts of their volumes. It has no symbolic links.
  public var csiDirectory = ""
  /// The agent's own environment, which tasks without an isolated file system inherit.
  public var environment: NameMap<String> = [:]
  /// Limits and timeouts of the connections to servers.
  public var rpc = ClientConfiguration.defaultRPC
  /// The source of responses to `Agent.Host`; if nil, that request is rejected.
  public var hostReport: HostReport?
  /// Times the client's work, for metrics.
  public var stopwatch = Stopwatch()
  /// Deliberate bugs, with which tests verify that the simulation finds them.
  package var plantedBugs: Set<PlantedClientBug> = []

  public init(node: NodeDescription) { self.node = node }

  /// RPC limits for the few connections of a client.
  public static var defaultRPC: RPCConfiguration {
    var rpc = RPCConfiguration()
    rpc.dialTimeout = .seconds(5)
    rpc.idleTimeout = .minutes(5)
    rpc.idleStreams = 2
    rpc.connectionsMax = 256
    // Watches, forwards, peer queries and services each have a limit, and their sum stays below this one, so the
    // client's own calls always fit.
    rpc.callsMax = RPCConfiguration.callsPerSession
    return rpc
  }
}

/// Client timing. Not configurable: servers set the pace of heartbeats, and the rest only affects recovery.
public enum ClientTiming {
  /// The first delay, before jitter, after a heartbeat round (one attempt at every server) has failed.
  public static let retryMin = Interval.milliseconds(100)
  /// The longest delay between rounds, before jitter.
  public static let retryMax = Interval.seconds(15)
  /// After this time without an answer the next server is asked in parallel.
  public static let hedgeDelay = Interval.seconds(1)
  /// Limit of parallel requests in one round.
  public static let parallelMax = 2
  /// A server without a leader holds a request for 5 s before failing it.
  public static let callTimeout = Interval.seconds(15)
  /// Bounds for the period that a server sends, so that no answer can make a client spin or fall silent.
  public static let heartbeatMin = Interval.seconds(1)
  /// The longest heartbeat period, whatever a server sends.
  public static let heartbeatMax = Interval.hours(1)
  /// Used when an answer has no period.
  public static let heartbeatDefault = Interval.seconds(10)
  /// The shortest time between two rebalancings of the servers. It is longer in large clusters.
  public static let rebalanceMin = Interval.minutes(5)
  /// The shortest time between two lookups of the servers' names.
  public static let resolveMin = Interval.seconds(1)
  /// The shortest time between two queries for the node's list of allocations.
  public static let pollSpacing = Interval.seconds(1)
  /// Replaces `pollSpacing` after an answer that brought a change.
  public static let pollSpacingAfterChange = Interval.milliseconds(20)
  /// The longest delay after failed allocation queries.
  public static let pollRetryMax = Interval.seconds(60)
  /// How long fetching allocations may fail between answered heartbeats before the node stops being ready.
  public static let fetchGracePeriod = Interval.seconds(10)
  /// How long a server may hold the query.
  public static let pollWait = Interval.seconds(300)
}
