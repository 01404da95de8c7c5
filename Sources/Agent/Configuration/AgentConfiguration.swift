import Base

/// The agent's complete configuration from files, options and defaults: checked, with addresses parsed but not
/// resolved.
public struct AgentConfiguration: Hashable, Sendable {
  public var region: String
  public var datacenter: String
  /// Gossip name of this agent without the region; the host name by default.
  public var name: String
  /// Absolute. `nil` in development mode, which keeps everything in memory, and when each role has its own.
  public var dataDirectory: String?
  /// `-dev`: server and client in one process, nothing on disk, unless files and options override it.
  public var developmentMode: Bool

  public var bind: BindAddresses
  public var advertise: AdvertisedAddresses
  /// Loopback is advertised only because the machine has no other address yet.
  public var awaitsAddress: Bool

  public var log: LogSettings
  public var leaveOnInterrupt: Bool
  public var leaveOnTerminate: Bool
  public var enableDebug: Bool
  /// Headers added to every HTTP response, in the order of the configuration.
  public var httpResponseHeaders: [KeyValue]
  /// Additional host names that browsers may use to reach this agent.
  public var httpHosts: [String]
  /// Required for privileged operations. When empty, this machine, servers and `trustedNetworks` are trusted.
  public var operatorToken: String
  /// Callers in these networks may make changes, like callers on this machine.
  public var trustedNetworks: [IPNetwork]

  /// `nil` when server mode is off.
  public var server: ServerSettings?
  /// `nil` when client mode is off.
  public var client: ClientSettings?
  public var autopilot: AutopilotSettings
  public var limits: LimitSettings
  public var telemetry: TelemetrySettings

  /// The files that were read, in merge order, for the start-up message.
  public var loadedFiles: [String]

  public static let defaultHTTPPort: UInt16 = 4646
  public static let defaultRPCPort: UInt16 = 4647
  public static let defaultSerfPort: UInt16 = 4648
}

/// Where the three services listen. Gossip uses its endpoint for TCP and UDP.
public struct BindAddresses: Hashable, Sendable {
  /// At least one.
  public var http: [HostAndPort]
  public var rpc: HostAndPort
  public var serf: HostAndPort
}

/// The addresses that other agents use. Servers reach each other at the host of `serf` with the port of `rpc`; clients
/// reach servers at `rpc`.
public struct AdvertisedAddresses: Hashable, Sendable {
  public var http: HostAndPort
  public var rpc: HostAndPort
  public var serf: HostAndPort
}

public struct KeyValue: Hashable, Sendable {
  public var key: String
  public var value: String
}

public struct LogSettings: Hashable, Sendable {
  /// `nil` for `OFF`.
  public var level: LogLevel?
  /// As written by the operator, for the start-up message.
  public var levelText: String
  public var json: Bool
  /// Path of the log file; with a trailing `/` the file `nomad.log` in that directory.
  public var file: String?
  /// 0: no limit.
  public var rotateBytes: Int
  public var rotateInterval: Interval
  /// Rotated files to keep in addition to the current one; 0 keeps all.
  public var rotateFiles: Int
}

public struct ServerSettings: Hashable, Sendable {
  /// 0: never bootstraps; joins an existing cluster.
  public var bootstrapExpect: Int
  /// Absolute; `nil` keeps the state in memory (development mode).
  public var dataDirectory: String?
  public var join: JoinSettings
  public var rejoinAfterLeave: Bool
  public var raftProtocol: Int
  /// 1 to 10.
  public var raftMultiplier: Int
  public var raftSnapshotThreshold: Int
  public var raftSnapshotInterval: Interval
  public var raftTrailingLogs: Int
  /// 16, 24 or 32 bytes. Only used when no keyring file exists.
  public var encryptionKey: [UInt8]?
  public var heartbeatGrace: Interval
  public var heartbeatTTLMin: Interval
  public var heartbeatsPerSecondMax: Double
  /// `nil` when not configured.
  public var heartbeatTTLFailover: Interval?
  public var nodeGCThreshold: Interval
  public var identityIssuer = ""
  /// 0: the event stream is off.
  public var eventBufferSize = 100
  public var jobGCInterval: Interval?
  public var jobGCThreshold: Interval?
  public var evaluationGCThreshold: Interval?
  public var batchEvaluationGCThreshold: Interval?
  public var deploymentGCThreshold: Interval?
  /// Maximum number of client nodes in the region; registrations beyond it are refused.
  public var nodesMax: Int
  public var jobs: JobSettings
  /// `default_scheduler_config`: what the first leader of a region writes.
  public var schedulerAlgorithm: String
  public var allowsMemoryOversubscription: Bool
  public var preemptingJobTypes: [String]
  public var authoritativeRegion: String
  /// Other regions that may share a gossip pool with this one; `nil` for all.
  public var federation: [String]?
  public var isNonVoter: Bool
  public var isWitness: Bool
  public var redundancyZone: String?
  public var upgradeVersion: String?
}

/// How an agent finds the others.
public struct JoinSettings: Hashable, Sendable {
  /// Joined once before the agent counts as started. It is fatal if none answers.
  public var start: [JoinEntry]
  /// Joined in the background until one answers.
  public var retry: [JoinEntry]
  public var retryInterval: Interval
  /// Attempts after the first; 0 retries forever.
  public var retryMax: Int
}

public struct ClientSettings: Hashable, Sendable {
  /// RPC endpoints of servers, kept even when they do not answer.
  public var servers: [HostAndPort]
  public var join: JoinSettings
  /// Absolute; `nil` keeps the identity in memory (development mode).
  public var stateDirectory: String?
  public var node: NodeSettings
  public var allocations: AllocationSettings
  public var taskNetwork: TaskNetworkSettings
  public var shutdownDrain: DrainSettings?
  public var nodeClass: String
  public var nodePool: String
  public var meta: [KeyValue]
  public var options: [KeyValue]
  /// Interface whose address the node reports; `nil` uses the default route's.
  public var networkInterface: String?
}

/// Initial values. Once a leader has been elected, the replicated configuration applies.
public struct AutopilotSettings: Hashable, Sendable {
  public var cleanupDeadServers = true
  public var lastContactThreshold = Interval.milliseconds(200)
  public var maxTrailingLogs = 250
  public var minQuorum = 0
  public var serverStabilizationTime = Interval.seconds(10)
  public var enableRedundancyZones = false
  public var disableUpgradeMigration = false
  public var enableCustomUpgrades = false
  public init() {}
}

public struct LimitSettings: Hashable, Sendable {
  public var httpsHandshakeTimeout = Interval.seconds(5)
  /// 0: no limit.
  public var httpConnectionsPerClientMax = 2048
  public var rpcHandshakeTimeout = Interval.seconds(5)
  /// 0: no limit.
  public var rpcConnectionsPerClientMax = 100
  public var streamsMax = 2048
  /// 0: no limit.
  public var streamsPerClientMax = 1024
  public var httpBodyBytesMax = 16 << 20
  public var snapshotBytesMax = 512 << 20
  public init() {}
}

public struct TelemetrySettings: Hashable, Sendable {
  public var collectionInterval = Interval.seconds(1)
  public var prometheusMetrics = false
  public var disableHostname = false
  public var useNodeName = false
  public var publishNodeMetrics = false
  public var publishAllocationMetrics = false
  public var disableDispatchedJobSummaryMetrics = false
  public var filterDefault = true
  /// Each begins with `+` or `-`.
  public var prefixFilter: [String] = []
  public var statsdAddress: HostAndPort?
  public var retentionInterval = Interval.seconds(10)
  public var retentionPeriod = Interval.minutes(1)
  public init() {}
}
