import ACL
import API
import AgentSettings
import Base
import Client
import Discovery
import Region
import Server
import Wire
import Workload

/// The agent's complete configuration from files, options and defaults: checked, with addresses parsed but not
/// resolved. The table of settings (`SettingBlock.agent`) says which key goes where. Values for a state machine are
/// stored directly in its settings; the rest is for the I/O layer.
public struct AgentConfiguration: Sendable {
  /// The settings of `AgentMachine`: names, roles and limits.
  public var agent = AgentSettings(
    name: "", region: "global", datacenter: "dc1", api: APISettings(region: "", isServer: false, isClient: false))
  /// Used only if `isServer`. The I/O layer adds the ID, the resolved addresses and the persisted state.
  public var server = ServerConfiguration(
    region: RegionConfiguration(
      name: "", serverName: "", datacenter: "", id: "", build: "", gossipAdvertise: SocketAddress(.any4, port: 0),
      rpcAdvertise: SocketAddress(.any4, port: 0)))
  /// Used only if `isClient`. The I/O layer adds the ID, the servers and the host's fingerprint.
  public var client = ClientConfiguration(
    node: NodeDescription(id: "", secretID: "", name: "", datacenter: "", httpAddress: ""))

  /// `--dev`: server and client in one process, nothing on disk, unless files and options override it.
  public var developmentMode = false
  /// The files that were read, in merge order.
  public var loadedFiles: [String] = []
  /// The values of `--config`.
  public var configurationPaths: [String] = []
  /// The value of `--secret-file`.
  public var secretFile: String?
  /// The other options of the command line, each as one word.
  public var optionWords: [String] = []
  /// The absolute `data_dir`. Unless configured, it is nil in development mode, and if each enabled role has a
  /// directory of its own.
  public var dataDirectory: String?
  /// The `data_dir` as the files have it, even if `--data-dir` overrides it; nil if they have none.
  public var dataDirectoryInFiles: String?
  /// The absolute path of the server's state; nil if there is no server, or if it keeps its state in memory.
  public var serverDirectory: String?
  /// The absolute path of the client's state; nil if there is no client, or if it keeps its state in memory.
  public var clientDirectory: String?
  /// The absolute `alloc_dir`; nil unless configured.
  public var allocationDirectory: String?
  /// `host_volumes_dir`
  public var volumesDirectory: String?
  /// `host_volume_plugin_dir`
  public var volumePluginDirectory: String?

  /// By default all IPv4 addresses, on the default ports.
  public var bind = BindAddresses(
    http: [HostAndPort(.address(.any4), port: defaultHTTPPort)],
    rpc: HostAndPort(.address(.any4), port: defaultRPCPort),
    serf: HostAndPort(.address(.any4), port: defaultSerfPort))
  /// The `advertise` block: where others reach this agent.
  public var advertise: AdvertisedAddresses
  /// Loopback is advertised only because the host has no other address yet.
  public var awaitsAddress = false
  /// Whether the agent picks its address by itself, because the operator has given none.
  public var choosesAddress = false
  /// The interface or network from which it then picks.
  public var preferredNetwork: String?
  /// What stands in for `prefer_network` if that is not set: the network from which the join addresses are reached.
  public var joinNetwork: String?

  public var log = LogSettings()
  /// The `tls` block.
  public var tls = TLSSettings()
  /// The `acl` block.
  public var acl = ACLSettings()
  /// The block `client_introduction`, and a client's `intro_token`.
  public var introduction = IntroductionSettings()

  /// How a server discovers the other servers.
  public var serverJoin = JoinSettings()
  /// 16, 24 or 32 bytes. Only used when no keyring file exists.
  public var gossipKey: [UInt8]?

  /// RPC endpoints of a client's servers, kept even when they do not answer.
  public var servers: [HostAndPort] = []
  /// How a client discovers servers in addition to `servers`.
  public var clientJoin = JoinSettings()
  /// The `client` block's description of the host.
  public var node = NodeSettings()
  /// `client.options`, with those of `plugin` blocks.
  public var driverOptions: [KeyValue] = []
  /// Host paths that `exec` tasks see, with their paths in the chroot; empty for the default set.
  public var execPaths: [KeyValue] = []
  /// The block `artifact` of a client.
  public var artifactDownloads = FetchSettings()
  /// `artifact.set_environment_variables`: names, separated by commas; nil unless it was given.
  public var artifactVariables: String?
  /// A client's `cni_*` and `bridge_network_*` settings.
  public var groupNetworks = NetworkSettings()
  /// The listen addresses for service discovery over DNS; `nil` unless configured.
  public var dnsAddresses: [SocketAddress]?
  /// `private_network` as it was written; `server.privateNetwork` has the range, also on a client.
  public var privateRange: String? {
    didSet { server.privateNetwork = privateRange.flatMap(PrivateNetwork.init) }
  }
  /// `task_dns` as it was written; `discovery` has the value in effect.
  var taskDNS: Bool?
  /// DNS for tasks, and the Consul-compatible catalog.
  public var discovery = DiscoverySettings()
  /// Whether the key that encrypts task secrets is stored on disk with the task records, instead of in memory.
  public var keepsSecretsOnDisk = false

  /// Files with secrets that the configuration names, although nomadd does not read them.
  var unusedKeyFiles: [String] = []

  // The following properties are intermediate values, which are combined once all settings have been stored.
  var scheduler = SchedulerDefaults()
  var drain = ShutdownDrain(deadline: .hours(1), isForced: false, ignoresSystemJobs: false)
  var servesEvents = true
  var wantsAuditLog: Bool?
  var labelsMetricsWithHost = true
  var labelsMetricsWithName = false

  /// The port of the HTTP API, unless `ports.http` is set.
  public static let defaultHTTPPort: UInt16 = 4646
  /// The port for RPC and Raft, unless `ports.rpc` is set.
  public static let defaultRPCPort: UInt16 = 4647
  /// The TCP and UDP port for gossip, unless `ports.serf` is set.
  public static let defaultSerfPort: UInt16 = 4648
  /// The port for DNS queries, unless another is configured.
  public static let defaultDNSPort: UInt16 = 4653

  /// The defaults.
  public init() {
    advertise = AdvertisedAddresses(http: bind.http[0], rpc: bind.rpc, serf: bind.serf)
    // These two defaults are set here because simulated agents run without them.
    server.snapshotInterval = .seconds(120)
    client.node.nodePool = "default"
  }

  /// The name of this agent without its region.
  public var name: String { agent.name }
  /// The region that the agent belongs to; `global` unless configured.
  public var region: String { agent.region }
  /// The agent's datacenter within its region.
  public var datacenter: String { agent.datacenter }
  /// Whether the agent runs a server; it may run a client too.
  public var isServer: Bool { agent.api.isServer }
  /// Whether the agent runs a client; it may run a server too.
  public var isClient: Bool { agent.api.isClient }
}

/// Where the three services listen. Gossip uses its endpoint for TCP and UDP.
public struct BindAddresses: Hashable, Sendable {
  /// At least one.
  public var http: [HostAndPort]
  /// The listener for RPC, which Raft shares.
  public var rpc: HostAndPort
  /// The gossip endpoint.
  public var serf: HostAndPort
}

/// The addresses that other agents use. Servers reach each other at the host of `serf` with the port of `rpc`; clients
/// reach servers at `rpc`.
public struct AdvertisedAddresses: Hashable, Sendable {
  /// Where others reach the HTTP API.
  public var http: HostAndPort
  /// Where clients reach this server.
  public var rpc: HostAndPort
  /// The gossip endpoint.
  public var serf: HostAndPort
}

/// One `key = "value"` entry of a block such as `client.options`.
public struct KeyValue: Hashable, Sendable {
  public var key: String
  /// The value without its quotes.
  public var value: String
}

/// The log's level, format, destination and rotation.
public struct LogSettings: Hashable, Sendable {
  static let levels: [String: LogLevel?] = [
    "TRACE": .trace, "DEBUG": .debug, "INFO": .info, "WARN": .warn, "ERROR": .error, "OFF": nil,
  ]

  /// As written by the operator.
  public var levelText = "INFO"
  /// Whether each line is a JSON object instead of text.
  public var json = false
  /// Path of the log file; with a trailing `/` the file `nomad.log` in that directory.
  public var file: String?
  /// 0: no limit.
  public var rotateBytes = 0
  /// `log_rotate_duration`: a new file is begun after this time.
  public var rotateInterval = Interval.hours(24)
  /// Rotated files to keep in addition to the current one; 0 keeps all.
  public var rotateFiles = 0

  /// `nil` for `OFF`.
  public var level: LogLevel? { Self.levels[levelText.uppercased()] ?? nil }
}

/// The block `default_scheduler_config`.
struct SchedulerDefaults: Sendable {
  var algorithm = "binpack"
  var allowsMemoryOversubscription = false
  var preemptingTypes: Set = ["system"]

  subscript(preempts type: String) -> Bool {
    get { preemptingTypes.contains(type) }
    set { if newValue { preemptingTypes.insert(type) } else { preemptingTypes.remove(type) } }
  }
}
