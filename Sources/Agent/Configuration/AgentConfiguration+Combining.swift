import API
import AgentSettings
import Base
import Client
import HTTP
import JobRules
import RPC
import Region
import Server
import State
import Templates
import Wire
import Workload

/// Validation that spans several settings, and values derived from other settings.
extension AgentConfiguration {
  /// Builds the configuration from merged settings, and validates it. Warnings for the operator go to
  /// `settings.warnings`.
  init(
    _ settings: inout Settings, host: HostFacts, developmentMode: Bool, loadedFiles: [String]
  ) throws(ConfigurationError) {
    self.init()
    self.developmentMode = developmentMode
    self.loadedFiles = loadedFiles
    agent.name = host.hostName
    try readRoles(&settings)
    if isClient { try settings.resolvePlugins(developmentMode: developmentMode) }
    try settings.completeVaultAddress()
    try SettingBlock.agent.store(settings, in: &self)
    guard !name.isEmpty else {
      throw ConfigurationError("name is empty, and the system has no host name to use instead; set name")
    }
    try findDirectories(host)
    var addresses = AddressResolution(host: host, developmentMode: developmentMode, isServer: isServer)
    (bind, advertise) = try addresses.resolve(&settings)
    awaitsAddress = addresses.awaitsAddress
    choosesAddress = addresses.choosesAddress
    joinNetwork = host.joinNetwork
    completeAgent(host)
    try completeAudit(settings)
    server.admission.isVaultEnabled = client.rules.vault.isEnabled
    try completeConsul(settings, host: host)
    if isServer { try completeServer(&settings, host: host) }
    if isClient { try completeClient(&settings, host: host) }
    unusedKeyFiles = settings.unusedKeyFiles
    try checkTLS(&settings)
    adopt(tls)
  }

  /// Applies a `tls` block, at startup or on reload, to the RPC and HTTP settings.
  public mutating func adopt(_ tls: TLSSettings) {
    self.tls = tls
    var security = RPCSecurity(
      region: region, verifiesNames: tls.verifiesServerHostname, isUpgrading: tls.isUpgradeMode)
    security.acceptsJoiners = server.rpc.tls?.acceptsJoiners ?? false
    server.rpc.tls = tls.rpc ? security : nil
    client.rpc.tls = server.rpc.tls
    agent.https = tls.http ? .acceptHTTPS(verifiesClient: tls.verifiesHTTPSClient) : nil
    client.node.isTLSEnabled = tls.http
  }

  private mutating func checkTLS(_ settings: inout Settings) throws(ConfigurationError) {
    for (path, needed, isDropped) in [
      ("tls.verify_https_client", "tls.http", tls.verifiesHTTPSClient && !tls.http),
      ("tls.verify_server_hostname", "tls.rpc", tls.verifiesServerHostname && !tls.rpc),
    ] where isDropped {
      settings.warn(
        "ignored: \(path) = true needs \(needed) = true; no certificate is checked without it", code: .setting)
    }
    if !tls.http { tls.verifiesHTTPSClient = false }
    if !tls.rpc { tls.verifiesServerHostname = false }
    guard tls.rpc || tls.http else { return }
    var files = [("cert_file", tls.certFile), ("key_file", tls.keyFile)]
    if tls.rpc || tls.verifiesHTTPSClient { files.insert(("ca_file", tls.caFile), at: 0) }
    guard let (missing, _) = files.first(where: { $0.1.isEmpty }) else { return }
    let path = tls.rpc ? "tls.rpc" : "tls.http"
    throw settings.invalidSetting(
      "\(path) = true needs tls.\(missing); `nomadd init` or `nomad tls cert create` makes the files", path)
  }

  private mutating func readRoles(_ settings: inout Settings) throws(ConfigurationError) {
    agent.api.isServer = settings.boolean("server.enabled") ?? false
    agent.api.isClient = settings.boolean("client.enabled") ?? false
    guard isServer || isClient else {
      throw ConfigurationError(
        "Must specify either server, client or dev mode for the agent: set enabled = true in the server or client "
          + "block, or use --server, --client or --dev")
    }
    if !isServer, let expect = settings.integer("server.bootstrap_expect"), expect > 0,
      let place = settings.place("server.bootstrap_expect")
    {
      if case .option = place {
        throw ConfigurationError(
          "Bootstrap requires server mode to be enabled: add --server, or remove --bootstrap-expect", at: place)
      }
      settings.warn(at: place, "bootstrap_expect has no effect because server mode is not enabled")
    }
    if settings.boolean("acl.enabled") == true, let place = settings.place("operator_token") {
      settings.warn(at: place, "operator_token has no effect because ACLs are on; use a management token")
    }
  }

  private mutating func findDirectories(_ host: HostFacts) throws(ConfigurationError) {
    let needsDataDirectory = isServer && serverDirectory == nil || isClient && clientDirectory == nil
    if dataDirectory == nil, !developmentMode, needsDataDirectory {
      guard let directory = host.dataDirectory else {
        throw ConfigurationError(
          "this user has no home directory for the agent's state; set data_dir or --data-dir to an absolute path")
      }
      dataDirectory = directory
    }
    let parent = dataDirectory.map { $0 == "/" ? "" : $0 }
    if isServer, server.backup.directory == nil {
      server.backup.directory = (parent ?? serverDirectory).map { $0 + "/backups" }
    }
    guard let parent else { return }
    if isServer { serverDirectory = serverDirectory ?? parent + "/server" }
    if isClient { clientDirectory = clientDirectory ?? parent + "/client" }
  }

  private mutating func completeAgent(_ host: HostFacts) {
    agent.api.name = name
    agent.api.region = region
    agent.hostAddresses = host.interfaces.map(\.address)
    switch advertise.http {
    case .address(let address): agent.api.addresses = [address.host]
    case .name(let name, _): agent.api.ownNames.append(name)
    }
    agent.logLevel = log.level ?? .error
    if labelsMetricsWithHost { agent.metrics.labels = [("host", labelsMetricsWithName ? name : host.hostName)] }
    // Long-lived streams may take at most a quarter of the HTTP connections.
    agent.http.connections = max(agent.http.connections, 4 * agent.streams.total)
    agent.http.bodies.snapshotBytes = agent.streams.snapshotBytes
    // Allow two maximum-size bodies, because a client buffers every body as if it were unauthenticated.
    if acl.isEnabled {
      agent.http.unauthenticatedBytes = 2 * max(16 << 20, min(agent.http.bodies.ordinaryBytes, 1 << 40))
    }
    if acl.authoritativeRegion.isEmpty { acl.authoritativeRegion = region }
    server.acl = acl
    server.introduction = introduction
    client.acl = acl
    agent.api.hasACLs = acl.isEnabled
    client.isAlsoServer = isServer
  }

  private mutating func completeServer(_ settings: inout Settings, host: HostFacts) throws(ConfigurationError) {
    let expect = server.region.bootstrapExpect
    if expect == 1, !developmentMode {
      settings.warn("Bootstrap mode enabled! Potentially unsafe operation.")
    } else if expect > 0, expect % 2 == 0 {
      settings.warn("Number of bootstrap servers should ideally be set to an odd number.")
    }
    if server.region.isWitness, !server.region.isVoter {
      throw settings.invalidSetting(
        "witness conflicts with non_voting_server = true, because a witness must vote; remove one of them",
        "server.witness")
    }
    if server.region.isWitness, expect == 1 {
      throw settings.invalidSetting(
        "a witness cannot be the only server; set bootstrap_expect to the number of servers, including this one",
        "server.witness")
    }
    guard (1...server.admission.priorityMax).contains(server.admission.defaultPriority) else {
      throw settings.invalidSetting(
        "job_default_priority must be between 1 and \(server.admission.priorityMax); lower it, or raise "
          + "job_max_priority", "server.job_default_priority")
    }
    try server.alerts.check(settings)
    serverJoin = try JoinSettings(server: &settings, serfPort: bind.serf.port, bootstrapsAlone: expect == 1)
    for case .endpoint(let endpoint) in serverJoin.retry where isOwnHTTPOrRPC(endpoint, host: host) {
      // A new server waits for a host that answers in another protocol, because a cluster may run there.
      serverJoin.retry.removeAll { $0 == .endpoint(endpoint) }
      settings.ignore("\(endpoint) in retry_join", "it is this server's own HTTP or RPC port; remove it")
    }
    for warning in serverJoin.warnings { settings.warn(warning, code: .setting) }
    settings.warnAboutPorts(of: serverJoin.endpoints.filter { $0.port != bind.serf.port }, wanted: .gossip)
    server.region.join.entryCount = serverJoin.entries.count
    server.region.join.firstRoundIsFatal = !serverJoin.start.isEmpty
    server.region.join.retryInterval = serverJoin.retryInterval
    server.region.join.retryMax = serverJoin.retryMax

    server.region.name = region
    server.region.serverName = name
    server.region.datacenter = datacenter
    server.region.bootstrapExpectSource = loadedFiles.isEmpty ? "--bootstrap-expect" : "server.bootstrap_expect"
    server.trustedNetworks = agent.api.trustedNetworks
    server.rpc.streams = agent.streams
    // Streams leave 20 connections free, so that they cannot starve ordinary RPCs.
    server.rpc.streamingConnectionsPerAddress = server.rpc.connectionsPerAddress - 20
    if !servesEvents { server.eventBufferSize = 0 }
    server.scheduler = SchedulerConfiguration(
      algorithm: scheduler.algorithm, allowsMemoryOversubscription: scheduler.allowsMemoryOversubscription,
      preempting: scheduler.preemptingTypes.sorted())
  }

  private func isOwnHTTPOrRPC(_ endpoint: HostAndPort, host: HostFacts) -> Bool {
    let hosts: [HostText] =
      [.name("localhost"), .name(host.hostName), .address(.loopback), advertise.http.host, advertise.rpc.host]
      + host.interfaces.map { .address($0.address) }
    return hosts.contains(endpoint.host) && endpoint.port != bind.serf.port
      && [advertise.http.port, bind.rpc.port].contains(endpoint.port)
  }

  private mutating func completeClient(_ settings: inout Settings, host: HostFacts) throws(ConfigurationError) {
    client.region = region
    client.node.name = name
    client.node.datacenter = datacenter
    client.rpc.streams = agent.streams
    clientJoin = try JoinSettings(client: &settings)
    for warning in clientJoin.warnings { settings.warn(warning, code: .setting) }
    settings.warnAboutPorts(of: servers + clientJoin.endpoints, wanted: .rpc)
    let asksConsul = client.rules.consul.isEnabled && agent.consul.client.autoJoins
    if !isServer, servers.isEmpty, clientJoin.retry.isEmpty, !asksConsul {
      settings.warn(
        "no servers are configured, so the client will wait; set servers = [\"address:4647\"] or pass --servers")
    }
    if !clientJoin.retry.isEmpty, clientJoin.retryMax > 0 {
      client.joinTimeMax = min(clientJoin.retryInterval * clientJoin.retryMax, .hours(365 * 24))
    }
    if let place = settings.blocks["client.drain_on_shutdown"] {
      client.shutdownDrain = drain
      if !agent.leavesOnTerminate, !agent.leavesOnInterrupt {
        settings.warn(at: place, "drain_on_shutdown has no effect without leave_on_terminate or leave_on_interrupt")
      }
    }
    completeDiscovery(&settings)
    client.rules.vault.proxies = EndpointProxies(environment: host.environment, isForVault: true)
    guard node.dynamicPortMin <= node.dynamicPortMax else {
      throw settings.invalidSetting(
        "min_dynamic_port (\(node.dynamicPortMin)) is above max_dynamic_port (\(node.dynamicPortMax)); change one of "
          + "them", "client.min_dynamic_port")
    }
    client.node.dynamicPorts = node.dynamicPortMin...node.dynamicPortMax
    try node.readLabelled(&settings)
    if case .map(let paths)? = settings["client.chroot_env"]?.content {
      for path in paths where !path.key.hasPrefix("/") {
        settings.warnAboutRelativePath(path.key, of: "an entry of chroot_env", at: path.place)
      }
    }
    // With `host_network` blocks, a port on one network must not be reachable on the others.
    if !node.networks.isEmpty { client.rules.publishesPortsEverywhere = false }
    try settings.checkDriverOptions(driverOptions)
    // An empty string was stored as nil, which would pass all environment variables to downloads. It must pass none.
    if artifactVariables == nil, settings["client.artifact.set_environment_variables"] != nil { artifactVariables = "" }
    try completeTemplates(settings)
    // Consul leaves out the services that a template may not see, so no error would tell of the missing token.
    if settings["client.template.use_client_consul_token"] == nil, settings["consul.task_identity.aud"] == nil,
      let place = ["consul.token", "consul.token_file"].first(where: { settings.text($0) != nil })
        .flatMap(settings.place)
    {
      settings.warn(
        at: place,
        "templates do not get the agent's Consul token; if every job may read what it can, set "
          + "client { template { use_client_consul_token = true } }, or else set that to false")
    }
    for name in client.rules.templates.deniedFunctions where !TemplateInputs.hasFunction(matching: name) {
      settings.ignore("\(name.quoted) in function_denylist", "templates have no such function; check its spelling")
    }
  }

  private mutating func completeConsul(_ settings: Settings, host: HostFacts) throws(ConfigurationError) {
    var consul = client.rules.consul
    if consul.addressText.contains("{{") {
      do throws(EndpointError) {
        consul.addressText = try AddressTemplate(consul.addressText).evaluate(host.interfaces)
      } catch {
        throw settings.invalidSetting("consul.address: \(error)", "consul.address")
      }
    }
    if consul.address == nil, consul.addressText.contains("@") {
      throw settings.invalidSetting(
        "consul.address has a user or a password; remove them, and set consul.auth instead", "consul.address")
    }
    guard let address = consul.address else {
      throw settings.invalidSetting(
        "consul.address is \(consul.addressText.quoted); write host:port, https://host:port or unix:///path",
        "consul.address")
    }
    let secrets = [consul.token, consul.tokenFile, consul.credentials]
    consul.isConfigured = settings.text("consul.address") != nil || address.usesTLS || secrets.contains { !$0.isEmpty }
    let isAskedFor =
      settings.blocks["consul"] != nil && agent.consul.advertises
      || ["auto_advertise", "server_auto_join", "client_auto_join"].contains {
        settings.boolean("consul." + $0) == true
      }
    consul.isEnabled = consul.isConfigured || isAskedFor || !isSetUp
    consul.proxies = EndpointProxies(environment: host.environment, isForVault: false)
    client.rules.consul = consul
  }

  private mutating func completeTemplates(_ settings: Settings) throws(ConfigurationError) {
    for (block, low, high) in [
      ("wait", "min", "max"), ("wait_bounds", "min", "max"), ("nomad_retry", "backoff", "max_backoff"),
    ] {
      let path = "client.template.\(block)."
      if let least = settings.duration(path + low), let most = settings.duration(path + high), most > .zero,
        least > most
      {
        throw settings.invalidSetting("\(path + low) is greater than \(high); lower it, or raise \(high)", path + low)
      }
    }
    client.rules.templates.backoffMax = max(client.rules.templates.backoffMin, client.rules.templates.backoffMax)
    client.rules.templates.deniedFunctions += settings.list("client.template.function_blacklist").map(\.text)
  }
}
