import API
import Audit
import Base
import Dashboard
import HTTP
import JSON
import RPC

/// The settings of an `AgentMachine`: names, limits, and the texts of `/v1/agent/self` and the metrics.
public struct AgentSettings: Sendable {
  /// The agent's name, without the region.
  public var name: String
  /// The region that the agent belongs to; `global` unless configured.
  public var region: String
  public var datacenter: String
  public var api: APISettings
  public var http = HTTPLimits()
  /// How the HTTP port is secured; nil for plain HTTP.
  public var https: TLSHandshake?
  public var streams = StreamLimits()
  /// The addresses of the host's interfaces when the agent started.
  public var hostAddresses: [IPAddress] = []
  /// The source of `/v1/agent/host`; if nil, that endpoint returns an error.
  public var hostReport: HostReport?
  /// The minimum level that is printed. Log monitors may request a more verbose level.
  public var logLevel = LogLevel.info
  /// `config` of `/v1/agent/self`, without `Version`.
  public var description = JSONObject()
  /// The Nomad version that this agent advertises.
  public var version = ""
  /// `stats.runtime` of `/v1/agent/self`.
  public var runtime: [String: String] = [:]
  /// The block `audit`.
  public var audit = AuditSettings()
  /// The agent's own services in Consul, and its search for servers there.
  public var consul = AgentConsulSettings()
  /// How metrics are collected and published.
  public var metrics = MetricsSettings()
  /// Reads the web UI's JavaScript libraries from the host's disk, off the event loop.
  public var readFile: LibraryFile.Reader = { _ in nil }
  /// The service manager started this agent.
  public var hasServiceManager = false
  /// `leave_on_interrupt`: leave the cluster on SIGINT.
  public var leavesOnInterrupt = false
  /// `leave_on_terminate`: leave the cluster on SIGTERM.
  public var leavesOnTerminate = false

  public init(name: String, region: String, datacenter: String, api: APISettings) {
    self.name = name
    self.region = region
    self.datacenter = datacenter
    self.api = api
  }
}
