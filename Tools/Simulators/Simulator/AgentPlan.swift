import API
import Agent
import Base
import Client
import RPC
import Raft
import Region
import Server
import Wire
import Workload

/// The configuration of one agent.
public struct AgentPlan: Sendable {
  public var name: String
  public var region: String
  public var datacenter: String
  public var host: IPAddress
  public var server: ServerPlan?
  public var client: ClientPlan?
  /// Distinguishes the machine from its clones; may be empty.
  public var machineID = ""
  /// Turns on `tls.rpc` with `verify_server_hostname`.
  public var certificate: VirtualCertificate?
  /// `rpc_upgrade_mode`
  public var isUpgradingToTLS = false

  public struct ServerPlan: Sendable {
    public var bootstrapExpect: Int
    /// `retry_join`
    public var join: [SocketAddress]
    /// The addresses in `join` that share a name.
    public var names: [[SocketAddress]] = []
    /// Further entries, which `Simulation.names` resolves.
    var joinNames: [String] = []
    /// `encrypt`; empty for none.
    var gossipKey: [UInt8] = []
    public var isWitness = false
    /// Stands in for a Nomad server with this build, which models all of a region's data.
    public var nomadBuild: String?
    /// `federates_with`
    public var federation: [String]?
    /// `redundancy_zone`; setting one enables zones in autopilot.
    public var zone = ""
    /// `raft_snapshot_threshold`, `raft_trailing_logs`, and internal limits.
    public var limits = RaftLimits()
    /// `raft_snapshot_interval`
    public var snapshotInterval = Interval.zero
    /// `failover_heartbeat_ttl`
    public var heartbeatFailoverTTL: Interval?
    /// Settings that are not configurable: small limits, planted flaws.
    package var adjust: (@Sendable (inout ServerConfiguration) -> Void)?

    public init(bootstrapExpect: Int, join: [SocketAddress]) {
      self.bootstrapExpect = bootstrapExpect
      self.join = join
    }
  }

  public struct ClientPlan: Sendable {
    public var servers: [SocketAddress]
    /// Servers given by name, and what each name resolves to.
    public var names: [String: [SocketAddress]] = [:]
    /// Where connections from this machine really lead, as behind NAT or a tunnel.
    public var routes: [SocketAddress: SocketAddress] = [:]
    /// `drain_on_shutdown`, with `leave_on_terminate`.
    public var shutdownDrain: ShutdownDrain?
    /// Besides those that every client has.
    var attributes: [NodeAttribute] = []
    var driver = "raw_exec"
    var offersPorts = false
    var flaws: Set<PlantedClientBug> = []

    public init(servers: [SocketAddress]) { self.servers = servers }
  }

  public init(
    name: String, region: String = "global", datacenter: String = "dc1", host: IPAddress, server: ServerPlan? = nil,
    client: ClientPlan? = nil
  ) {
    self.name = name
    self.region = region
    self.datacenter = datacenter
    self.host = host
    self.server = server
    self.client = client
  }

  public static let gossipPort: UInt16 = 4648
  public static let rpcPort: UInt16 = 4647

  /// Address number `number` of the virtual network.
  public static func host(_ number: Int) -> IPAddress { .v4(0x0A00_0001 + UInt32(number)) }

  public var gossipAddress: SocketAddress { SocketAddress(host, port: Self.gossipPort) }
  public var rpcAddress: SocketAddress { SocketAddress(host, port: Self.rpcPort) }

  /// What the agent makes of its certificate.
  public var security: RPCSecurity? {
    certificate == nil ? nil : RPCSecurity(region: region, isUpgrading: isUpgradingToTLS)
  }

  var settings: AgentSettings {
    AgentSettings(
      name: name, region: region, datacenter: datacenter,
      api: APISettings(
        region: region, isServer: server != nil, isClient: client != nil, enableDebug: false, prometheus: false,
        responseHeaders: []))
  }

  func serverConfiguration(_ plan: ServerPlan, id: String) -> ServerConfiguration {
    var server = RegionConfiguration(
      name: region, serverName: name, datacenter: datacenter, id: id, build: "1.1.2", gossipAdvertise: gossipAddress,
      rpcAdvertise: rpcAddress)
    server.bootstrapExpect = plan.bootstrapExpect
    server.redundancyZone = plan.zone
    server.isWitness = plan.isWitness
    if !plan.gossipKey.isEmpty { server.keyring = GossipKeyring(keys: [plan.gossipKey]) }
    if let build = plan.nomadBuild {
      server.build = build
      server.testOverrides.isNomad = true
    }
    server.federation = plan.federation
    server.raftLimits = plan.limits
    server.autopilot.enableRedundancyZones = !plan.zone.isEmpty
    server.join.entryCount = plan.joinNames.count + (plan.join.isEmpty ? 0 : 1)
    var result = ServerConfiguration(region: server)
    result.heartbeatFailoverTTL = plan.heartbeatFailoverTTL
    result.snapshotInterval = plan.snapshotInterval
    result.rpc.tls = security
    plan.adjust?(&result)
    return result
  }

  func clientConfiguration(_ plan: ClientPlan, _ state: ClientPersistedState) -> ClientConfiguration {
    var node = NodeDescription(
      id: state.nodeID, secretID: state.secretID, name: name, datacenter: datacenter,
      httpAddress: "\(SocketAddress(host, port: 4646))")
    node.attributes = [
      NodeAttribute("kernel.name", "linux"), NodeAttribute("nomad.version", "1.6.0"), NodeAttribute.nomaddMarker,
    ]
    node.attributes.append(NodeAttribute("nomad.service_discovery", "true"))
    node.attributes += plan.attributes
    if plan.offersPorts {
      node.network = NodeNetwork(device: "eth0")
      node.network?.addresses = [host]
    }
    node.cpuShares = 4000
    node.cores = 4
    node.memoryMB = 4096
    node.diskMB = 100_000
    var result = ClientConfiguration(node: node)
    result.rules.secretsKey = .init(key: [UInt8](repeating: 1, count: 32))
    result.region = region
    result.rpc.tls = security
    result.machineID = machineID
    result.servesStatistics = true
    result.serverNames = plan.names.keys.sorted()
    result.shutdownDrain = plan.shutdownDrain
    result.plantedBugs = plan.flaws
    result.servers = (server == nil ? [] : [rpcAddress]) + plan.servers
    return result
  }
}
