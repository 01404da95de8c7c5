import API
import Audit
import Base
import Dashboard
import HTTP
import JSON
import RPC

/// What an agent is told about itself: names, limits, and the texts of `/v1/agent/self` and the metrics.
public struct AgentSettings: Sendable {
  /// The agent's name, without the region.
  public var name: String
  /// The region that the agent belongs to; `global` unless configured.
  public var region: String
  /// The agent's datacenter within its region.
  public var datacenter: String
  /// What the HTTP endpoints know about the agent, its roles included.
  public var api: APISettings
  /// Bounds on what HTTP callers may use.
  public var http = HTTPLimits()
  /// How the HTTP port is secured; nil for plain HTTP.
  public var https: TLSHandshake?
  /// Bounds on the answers that are streamed.
  public var streams = StreamLimits()
  /// Answers `/v1/agent/host`; nil refuses it.
  public var hostReport: HostReport?
  /// Lines from this level on are printed; followers of the log may want more.
  public var logLevel = LogLevel.info
  /// `config` of `/v1/agent/self`, without `Version`.
  public var description = JSONObject()
  /// The release of Nomad that this agent claims to be.
  public var version = ""
  /// `stats.runtime` of `/v1/agent/self`.
  public var runtime: [String: String] = [:]
  /// The block `audit`.
  public var audit = AuditSettings()
  /// How metrics are collected and published.
  public var metrics = MetricsSettings()
  /// Reads the web page's libraries from the machine, off the loop.
  public var readFile: LibraryFile.Reader = { _ in nil }
  /// The service manager started this agent.
  public var isManaged = false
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
