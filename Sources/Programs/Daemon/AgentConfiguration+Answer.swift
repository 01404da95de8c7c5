import API
import Agent
import Base
import Client
import Configuration
import HTTP
import Logging
import Reactor

/// What the agent needs to know of its configuration, and `GET /v1/agent/self` shows.
extension AgentConfiguration {
  func agentSettings(isManaged: Bool) -> AgentSettings {
    var result = AgentSettings(
      name: name, region: region, datacenter: datacenter,
      api: APISettings(
        region: region, isServer: server != nil, isClient: client != nil, enableDebug: enableDebug,
        prometheus: telemetry.prometheusMetrics,
        responseHeaders: httpResponseHeaders.map { HTTPHeader($0.key, $0.value) }))
    result.api.name = name
    result.api.hosts = httpHosts + [name, HostSystem.name]
    result.api.operatorToken = operatorToken
    result.api.trustedNetworks = trustedNetworks
    switch advertise.http {
    case .address(let address): result.api.addresses = [address.host]
    case .name(let name, _): result.api.hosts.append(name)
    }
    (result.http, result.streams, result.hostReport) = (limits.http, limits.streams, hostReport)
    result.logLevel = log.level ?? .error
    result.description = answer
    result.runtime = [
      "arch": NomadVersion.architecture, "kernel.name": "linux", "version": "swift", "max_procs": "1",
      "goroutines": "1", "cpu_count": "\(HostSystem.processorCount)",
    ]
    if !telemetry.disableHostname {
      result.metrics.labels = [("host", telemetry.useNodeName ? name : HostSystem.name)]
    }
    result.metrics.publishesHost = telemetry.publishNodeMetrics
    result.metrics.publishesTasks = telemetry.publishAllocationMetrics
    result.metrics.publishesDispatchedJobs = !telemetry.disableDispatchedJobSummaryMetrics
    result.metrics.prefixFilter = telemetry.prefixFilter
    result.metrics.filterDefault = telemetry.filterDefault
    result.isManaged = isManaged
    result.leavesOnInterrupt = leaveOnInterrupt
    result.leavesOnTerminate = leaveOnTerminate
    return result
  }

  private var answer: AgentConfigurationAnswer {
    typealias Endpoints = AgentConfigurationAnswer.Endpoints
    var answer = AgentConfigurationAnswer()
    answer.region = region
    answer.datacenter = datacenter
    answer.nodeName = name
    answer.dataDirectory = dataDirectory ?? ""
    answer.logLevel = log.levelText
    answer.logsJSON = log.json
    answer.logFile = log.file ?? ""
    answer.logRotateBytes = log.rotateBytes
    let rotation = log.rotateInterval
    answer.logRotateDuration = rotation == .hours(24) ? "" : "\(rotation.nanoseconds / 1_000_000_000)s"
    answer.logRotateFilesMax = log.rotateFiles
    answer.isDevMode = developmentMode
    answer.bindAddress = bind.serf.host.description
    answer.enablesDebug = enableDebug
    answer.leavesOnInterrupt = leaveOnInterrupt
    answer.leavesOnTerminate = leaveOnTerminate
    answer.files = loadedFiles
    answer.httpMaxConnectionsPerClient = limits.httpConnectionsPerClientMax
    answer.rpcMaxConnectionsPerClient = limits.rpcConnectionsPerClientMax
    let bind = bind
    let http = bind.http.first ?? bind.rpc
    answer.ports = Endpoints(http: Int(http.port), rpc: Int(bind.rpc.port), serf: Int(bind.serf.port))
    answer.addresses = Endpoints(
      http: http.host.description, rpc: bind.rpc.host.description, serf: bind.serf.host.description)
    let advertise = advertise
    answer.advertiseAddresses = Endpoints(
      http: advertise.http.description, rpc: advertise.rpc.description, serf: advertise.serf.description)
    answer.version = NomadVersion.compatible
    if let settings = server { Self.describe(settings, in: &answer) }
    var rules = AllocationRules()
    client?.apply(to: &rules)
    answer.allowsExec = rules.allowsExec
    answer.killTimeoutMax = rules.killTimeoutMax
    answer.sandboxesTemplates = rules.templates.isSandboxed
    answer.deniedFunctions = rules.templates.deniedFunctions
    answer.gcInterval = rules.gcInterval
    answer.gcCount = rules.gcCount
    answer.gcDiskPercent = rules.gcDiskPercent
    answer.gcInodePercent = rules.gcInodePercent
    if let settings = self.client {
      answer.isClient = true
      answer.clientServers = settings.servers.map(\.description)
      answer.stateDirectory = settings.stateDirectory ?? ""
      answer.allocationDirectory = settings.allocations.directory ?? ""
      answer.nodeClass = settings.nodeClass
      for pair in settings.meta { answer.meta[pair.key] = pair.value }
    }
    return answer
  }

  private static func describe(_ settings: ServerSettings, in answer: inout AgentConfigurationAnswer) {
    answer.isServer = true
    answer.bootstrapExpect = settings.bootstrapExpect
    answer.raftProtocol = settings.raftProtocol
    answer.raftMultiplier = settings.raftMultiplier
    answer.authoritativeRegion = settings.authoritativeRegion
    answer.isNonVoter = settings.isNonVoter
    answer.rejoinsAfterLeave = settings.rejoinAfterLeave
    answer.serverDataDirectory = settings.dataDirectory ?? ""
    answer.heartbeatGrace = settings.heartbeatGrace
    answer.minHeartbeatTTL = settings.heartbeatTTLMin
    answer.maxHeartbeatsPerSecond = settings.heartbeatsPerSecondMax
  }
}
