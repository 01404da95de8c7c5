import API
import Agent
import Base
import Client
import Configuration
import Crypto
import Descriptors
import Durable
import Flags
import Glibc
import History
import JobRules
import Logging
import Raft
import Reactor
import Region
import Runner
import Server
import State
import Wire
import Workload

/// Runs an agent from its command line until it ends; returns the exit status.
///
/// The steps are: read the configuration, lock the data directory, bind the ports, load the stored state and create the
/// state machines. A failure is reported on standard error with status 1, and nothing is left half-started.
/// `announcement` is printed once the agent listens. `prepare` may set the host up, and return other arguments.
public func runAgent(
  arguments: [String], announcing announcement: String? = nil,
  prepare: (AgentConfiguration) throws -> [String]? = { _ in nil }
) -> Int32 {
  let resolve = { resolveCommandLine(arguments, host: .forAgent(arguments), version: ProgramVersion.text) }
  let reread = {
    resolveCommandLine(arguments, host: .forAgent(arguments), version: ProgramVersion.text, redactsErrors: true)
  }
  var outcome = resolve()
  // `nomadd init` or `nomadd join` may be rewriting the configuration. Wait for it, and then read the files again.
  if case .run(let configuration, _) = outcome, SetUpLock.wait(for: configuration) { outcome = resolve() }
  switch outcome {
  case .printAndExit(let text, let status):
    guard status == 0 else {
      printText(text, to: STDERR_FILENO)
      return status
    }
    do { try printResult(text) } catch { return exitStatus(of: "nomadd", after: error) }
    return 0
  case .run(let configuration, let warnings):
    do {
      if let prepared = try prepare(configuration) { return runAgent(arguments: prepared) }
      if configuration.isServer, configuration.serverDirectory != nil {
        try ServerSecrets(configuration).requireNoUnfinishedRestore()
        if let reason = try ServerSecrets(configuration).reasonToStayOut {
          printText("nomadd: \(reason)", to: STDERR_FILENO)
          return ServiceUnit.finalExitStatus
        }
      }
      try ServiceUnit.checkConfinement(of: configuration)
      try ServerSecrets.requireNotCloned(configuration)
      var start = AgentStart(
        configuration: configuration, warnings: warnings, arguments: arguments, announcement: announcement,
        reread: reread)
      return try start.run()
    } catch {
      return exitStatus(of: "nomadd", after: error)
    }
  }
}

/// An error that keeps an agent from starting or a command from finishing, with a message for the operator.
package struct StartFailure: Error, CustomStringConvertible {
  package var sentence: String
  package var description: String { sentence }

  package init(sentence: String) { self.sentence = sentence }
}

/// Prints `text` with control characters replaced, because it may quote names and errors that remote hosts chose.
/// Returns false and sets `errno` on failure, which must not stop an agent or a setup that only reports its progress.
@discardableResult
package func printText(_ text: String, to descriptor: Int32) -> Bool {
  let scalars = text.unicodeScalars.map { scalar -> Unicode.Scalar in
    scalar.properties.generalCategory != .control || scalar == "\n" || scalar == "\t" ? scalar : "?"
  }
  let text = String(String.UnicodeScalarView(scalars))
  let bytes = Array((text.hasSuffix("\n") ? text : text + "\n").utf8)
  return Descriptor.writeAll(bytes, to: descriptor)
}

/// Prints what a command was run for, such as a token. Throws if it cannot be written, so that no script goes on with
/// an empty file.
package func printResult(_ text: String) throws {
  guard !printText(text, to: STDOUT_FILENO) else { return }
  let code = errno
  // A reader such as `head` closes its pipe on purpose, and needs no message.
  if code == EPIPE { throw ExitStatus(1) }
  let reason = unsafe String(cString: strerror(code))
  throw StartFailure(sentence: "cannot write the output: \(reason)")
}

/// The steps from a configuration to a running agent.
struct AgentStart {
  @Shared var configuration: AgentConfiguration
  let warnings: [String]
  let arguments: [String]
  let announcement: String?
  let reread: () -> CommandLineOutcome
  /// How long an exiting agent waits for responses that are still being sent.
  static let responseFlushTimeout = Interval.milliseconds(500)
  /// After this time a client is reported as ready even if it has not registered.
  static let clientReadyTimeout = Interval.seconds(5)
  /// A pseudo exit status that makes the agent re-execute itself.
  static let reexecStatus: Int32 = -1

  mutating func run() throws(StartFailure) -> Int32 {
    let loop = try Self.orFailStart { () throws(LoopError) in try Loop() }
    defer { loop.shutDown() }
    let network = try Self.orFailStart { () throws(LoopError) in
      try loop.watchSignals()
      return try NetworkShell(loop: loop)
    }
    // Keep `network` alive until the loop has closed all endpoints, which refer to it.
    defer {
      loop.shutDown()
      withExtendedLifetime(network) {}
    }
    return try run(loop, network, seed: try Self.orFailStart { () throws(LoopError) in try Loop.randomSeed() })
  }

  private static func orFailStart<Value>(_ body: () throws(LoopError) -> Value) throws(StartFailure) -> Value {
    do throws(LoopError) { return try body() } catch { throw StartFailure(sentence: "\(error)") }
  }

  private mutating func run(_ loop: Loop, _ network: NetworkShell, seed: UInt64) throws(StartFailure) -> Int32 {
    // Make the allocator return large freed blocks to the operating system.
    HostSystem.returnLargeBlocks()
    loop.startPool()
    network.streamsMax = HostSystem.raiseDescriptorLimit()
    let resolved = try ResolvedAddresses(configuration)
    // Lock the directory before binding ports. If the same agent is started twice, a port conflict would mislead.
    let directory = try DataDirectory(configuration)
    defer { withExtendedLifetime(directory) {} }
    // Check after the directory is made, because another user could make it in between.
    try PlantedPaths.refuse(in: configuration)
    let quarantineWarnings = try StartFailure.reporting { () throws(DurableError) in
      try DamagedFiles.quarantineWrongFileTypes(of: configuration)
    }
    try SetUpDirectory.requireSecureSettings(of: configuration)
    try ServerSecrets.checkAuthority(of: configuration)
    if configuration.isClient, configuration.server.isRehearsal { try RehearsalFence.raise() }
    configuration.agent.description = configuration.answer
    let platform = configuration.platformAttributes()
    let membership = try StoredMembership(configuration, resolved, at: loop.moment)
    configuration.server.initialManagementSecret = membership.managementSecret
    configuration.server.initialSignInSecret = membership.signInSecret
    membership.origin?.apply(to: &configuration.server)
    configuration.server.rpc.tls?.acceptsJoiners = membership.acceptsJoiners
    let backups = BackupDirectory(configuration, hasAuthority: membership.acceptsJoiners)
    configuration.server.backupStore = backups
    let restic = ServerRestic(region: configuration.region, directory: configuration.serverDirectory ?? "/var/tmp")
    configuration.server.repositoryTool = restic
    configuration.server.probe = { HostProbe.firstAnswering(among: $0) }
    let alerts = AlertSender(configuration.server.alerts)
    configuration.server.alertReceiver = alerts
    let certificates = try AgentCertificates(configuration, at: loop.wall)
    network.tls = certificates?.context
    try listen(network, resolved)
    var effects = Effects(seed: seed, logLevelMin: configuration.log.level ?? .error)
    if !LocalUsers.separate(on: network, configuration, probing: resolved.bindHTTP[0]) {
      effects.log.log(.warn, "agent", "the kernel does not tell who owns a socket, so all local users are trusted")
    }
    for warning in quarantineWarnings { effects.log.log(.warn, "agent", warning) }
    if let warning = platform.warning { effects.log.log(.warn, "client", warning) }
    var opened = configuration.isServer ? try ServerRepair.open(configuration, resolved) : nil
    let storage = opened?.storage
    let clientStorage = try StartFailure.reporting { () throws(DurableError) in
      configuration.isClient ? try ClientStorage(directory: configuration.clientDirectory) : nil
    }
    if let snapshots = storage?.snapshots { effects.makeSpool = { snapshots.makeSpool() } }
    var server: ServerMachine?
    // Use `take()`, because this function runs as long as the agent and must not keep the restored state alive.
    if let opened = opened.take() { server = try makeServer(opened, resolved, at: loop.moment, &effects) }
    let client = try clientStorage.map { storage throws(StartFailure) in
      try makeClient(storage, resolved, certificates?.certificate, platform.attributes, at: loop.moment, &effects)
    }
    let disk = try storage.map { _ throws(StartFailure) in
      try Self.orFailStart { () throws(LoopError) in try WorkThread(on: loop) }
    }
    let notifier = ServiceNotifier(environment: ProcessEnvironment.systemdVariables, at: loop.now)
    let shell = AgentShell(
      configuration: configuration, loop: loop, network: network,
      agent: AgentMachine(
        settings: agentSettings(hasServiceManager: notifier != nil), server: server, client: client,
        effects: effects, budget: TurnBudget(.milliseconds(5), clock: Loop.monotonicNow), at: loop.moment),
      serverStorage: storage, disk: disk, clientStorage: clientStorage, printer: try makePrinter(),
      notifier: notifier, rereading: reread)
    if configuration.agent.audit.isEnabled {
      let thread = try Self.orFailStart { () throws(LoopError) in try WorkThread(on: loop) }
      shell.auditLog = (AuditFile(configuration.agent.audit), thread)
    }
    try shell.connectConsul(resolved)
    if let clientStorage { try shell.runTasks(clientStorage) }
    try shell.startDiscovery(at: resolved.bindHTTP.first?.host ?? .loopback)
    shell.agent.enrollment = membership.machines
    logStartupBanner(resolved, &shell.agent.effects.log)
    if configuration.isServer, certificates?.certificate.isFromSecret == true {
      shell.keptToken.directory = SetUpDirectory(loadedBy: configuration)
    }
    if let certificates {
      shell.keyName = certificates.certificate.publicKey.name
      shell.logAndWatchExpiry(certificates)
    } else {
      shell.agent.watchExpiry(of: nil, authority: nil, at: loop.moment)
    }
    let operators = configuration.agent.api.operatorsDescription(
      demandingCertificates: configuration.agent.https == .acceptHTTPS(verifiesClient: true))
    shell.agent.effects.log.log(.info, "http", "accepting changes from: " + operators)
    for warning in warnings + directory.warnings { shell.agent.effects.log.log(.warn, "agent", warning) }
    if !configuration.tls.rpc, !configuration.acl.isEnabled {
      shell.agent.effects.log.log(
        .warn, "agent",
        "this agent has no TLS and no ACLs, so it trusts the private network and turns public addresses away; "
          + "a secret of `nomadd secret`, or `nomadd init`, sets up both")
    }
    let watch = watchAddresses(shell)
    shell.joinNetworkWatch = JoinNetworkWatch(shell)
    let waiting = DelayedCall(on: loop, after: Self.clientReadyTimeout) { [unowned shell] in shell.reportWaiting() }
    // Work on other threads may still report to the I/O layer while the loop shuts down.
    defer { withExtendedLifetime(shell) { _ = loop.shutDown() } }
    loop.run(shell)
    backups?.close()
    restic.close()
    alerts?.close()
    shell.clouds.close()
    watch?.cancel()
    shell.joinNetworkWatch?.cancel()
    waiting.cancel()
    _ = loop.run(shell, within: Self.responseFlushTimeout) { network.closingCount == 0 && !shell.hasUnsentBytes }
    shell.closeAuditLog()
    shell.closeDiscovery()
    shell.closeJobParser()
    shell.consul?.close()
    shell.files?.close()
    shell.volumes?.close()
    shell.addressHolder?.close()
    shell.volumeWorkers?.close()
    for failure in shell.isHostShuttingDown ? shell.volumeWorkers?.shutDownMirrors() ?? [] : [] {
      shell.agent.effects.log.log(.error, "client", "cannot unmount a mirrored volume", ["error": failure])
    }
    shell.runner?.close(killingTasks: clientStorage?.keepsTasks == false)
    shell.printer.print(&shell.agent.effects.log, at: loop.wall, from: shell.agent.settings.logLevel)
    if let words = shell.exitMessage { printText("nomadd: \(words)", to: STDERR_FILENO) }
    if shell.exitStatus == Self.reexecStatus { throw replaceProcess(arguments: [CommandLine.arguments[0]] + arguments) }
    return shell.exitStatus ?? 1
  }

  // MARK: Helpers

  private func watchAddresses(_ shell: AgentShell) -> AddressWatch? {
    AddressWatch(configuration, rereading: reread, on: shell.loop) { [unowned shell] address in
      shell.agent.effects.log.log(.info, "agent", "starting again with a new address", ["address": "\(address)"])
      shell.exitStatus = shell.exitStatus ?? Self.reexecStatus
    }
  }

  private func listen(_ network: NetworkShell, _ resolved: ResolvedAddresses) throws(StartFailure) {
    do throws(BindError) {
      if configuration.isServer {
        try network.listen(.gossip, at: [resolved.bindSerf])
        try network.listen(.rpc, at: [resolved.bindRPC])
      }
      try network.listen(.http, at: resolved.bindHTTP)
    } catch {
      throw StartFailure(sentence: "\(error)")
    }
    if !resolved.bindRPC.host.isUnspecified { network.dialFrom = [resolved.bindRPC.host] }
    // Servers need large packets for their gossip anyway, and name a path that drops them.
    network.dialsWithSmallPackets = !configuration.isServer
    // A server calls its own advertised address, which many routers forward only for callers outside.
    let own = resolved.advertiseRPC
    if configuration.isServer, own.host.isPublic,
      !HostFacts.current.interfaces.contains(where: { $0.address == own.host })
    {
      let bound = resolved.bindRPC
      network.redirections[own] = bound.host.isUnspecified ? SocketAddress(.loopback, port: bound.port) : bound
    }
  }

  private func agentSettings(hasServiceManager: Bool) -> AgentSettings {
    var result = configuration.agent
    result.api.ownNames += [configuration.name, HostSystem.name]
    result.hasServiceManager = hasServiceManager
    result.hostReport = configuration.hostReport
    result.version = NomadVersion.compatible
    result.readFile = { DiskFiles().kind(of: $0) == .file ? DiskFiles().contents(of: $0) : nil }
    result.runtime = [
      "arch": NomadVersion.architecture, "kernel.name": "linux", "version": "swift", "max_procs": "1",
      "goroutines": "1", "cpu_count": "\(HostSystem.processorCount)",
    ]
    return result
  }

  private func makePrinter() throws(StartFailure) -> LogPrinter {
    let log = configuration.log
    let destination: LogDestination
    if let file = log.file {
      destination = .file(file.hasSuffix("/") ? file + "nomad.log" : file)
    } else {
      destination = .standardOutput
    }
    do throws(LogFileError) {
      return try LogPrinter(
        log.json ? .json : .text, to: destination,
        rotating: LogRotation(
          bytesMax: log.rotateBytes, interval: log.rotateInterval, filesKept: log.rotateFiles))
    } catch {
      throw StartFailure(sentence: "\(error)")
    }
  }

  private func makeServer(
    _ opened: ServerRepair.OpenedStorage, _ resolved: ResolvedAddresses, at now: Moment, _ effects: inout Effects
  ) throws(StartFailure) -> ServerMachine {
    let storage = opened.storage
    let id = opened.id
    let keys = try StartFailure.reporting { () throws(DurableError) in
      try storage.keyring(configured: configuration.gossipKey)
    }
    for warning in opened.warnings { effects.log.log(.warn, "nomad.raft", warning) }
    if let warning = keys.warning { effects.log.log(.warn, "nomad.serf", warning) }
    var restored = opened.restored
    let identity = ServerStorage.RecoveryIdentity(configuration.server.region.raftProtocol, id: id, resolved)
    if let recovery = try storage.recover(&restored, as: identity) {
      effects.log.log(
        .warn, "nomad", "recovered the Raft configuration from peers.json",
        [
          "index": "\(recovery.index)", "term": "\(recovery.term)", "before": recovery.before.summary,
          "after": recovery.after.summary,
        ])
    }
    var settings = serverConfiguration(id: id, resolved, restored)
    settings.region.keyring = keys.keyring
    settings.timelineStore = TimelineFile(directory: storage.directory)
    if opened.isRejoining { settings.region.hasFormed = true }
    guard settings.region.tagsFit else {
      throw StartFailure(
        sentence: "name, region, datacenter and zone of this server do not fit into 512 bytes of gossip tags; "
          + "shorten them")
    }
    do throws(RaftError) {
      return try ServerMachine(
        configuration: settings, restoring: restored, reader: StoredLogReader(storage.log), at: now, effects: &effects)
    } catch {
      throw StartFailure(
        sentence: "\(storage.directory)/raft: \(error.text); start the nomadd that wrote it, or move raft, node-id and "
          + "bootstrap out of \(storage.directory) if the other servers have a leader")
    }
  }

  private func serverConfiguration(
    id: String, _ resolved: ResolvedAddresses, _ restored: ServerRestoredState
  ) -> ServerConfiguration {
    var result = configuration.server
    result.region.id = id
    result.region.build = NomadVersion.compatible
    result.region.release = ProgramVersion.own
    result.region.gossipAdvertise = resolved.advertiseSerf
    result.region.rpcAdvertise = resolved.advertiseRPC
    if resolved.bindSerf.host.isUnspecified {
      result.region.otherGossipAddresses = HostFacts.current.interfaces
        .map { SocketAddress($0.address, port: resolved.bindSerf.port) }.filter { $0 != resolved.advertiseSerf }
    } else {
      result.region.ownGossipAddresses = [resolved.bindSerf]
    }
    result.region.gossipBindPort = resolved.bindSerf.port
    result.region.stopwatch = .real
    result.region.reducedSize = (try? ServerSecrets(configuration))?.reducedSize
    result.hostReport = configuration.hostReport
    result.timeZones = .ofHost
    return result
  }

  /// The client introduction token: from the environment, else the configuration, else the client's directory.
  private func introductionToken() throws(StartFailure) -> String {
    let given = [ProcessEnvironment.all["NOMAD_CLIENT_INTRO_TOKEN"] ?? "", configuration.introduction.token]
    if let token = given.first(where: { !$0.isEmpty }) { return token }
    guard let directory = configuration.clientDirectory else { return "" }
    let bytes = try StartFailure.reporting { () throws(DurableError) in
      try SmallFile(directory + "/intro_token.jwt").read()
    }
    return String(decoding: bytes ?? [], as: UTF8.self).filter { !$0.isWhitespace }
  }

  private mutating func makeClient(
    _ storage: ClientStorage, _ resolved: ResolvedAddresses, _ certificate: Certificate?, _ platform: [NodeAttribute],
    at now: Moment, _ effects: inout Effects
  ) throws(StartFailure) -> ClientMachine {
    let machine = HostSystem.machineID ?? ""
    if let warning = storage.lostIdentityWarning { effects.log.log(.warn, "client", warning) }
    let persisted = try StartFailure.reporting { () throws(DurableError) in
      try storage.load(machineID: machine)
    }
    if let certificate, certificate.isRenewable {
      // A full disk must not keep the client from supervising its tasks.
      do throws(DurableError) { try KeyOwnerFile(configuration)?.claim(certificate, for: persisted) } catch {
        effects.log.log(.warn, "client", "cannot record which node has this key", ["error": "\(error)"])
      }
    }
    var node = configuration.client.node
    node.id = persisted.nodeID
    node.secretID = persisted.secretID
    node.httpAddress = "\(resolved.advertiseHTTP)"
    node.attributes = nodeAttributes + platform
    if let place = configuration.enterPrivateNetwork(records: storage.taskRecords, nodeID: node.id, &effects) {
      node.attributes.append(place)
    }
    let host = HostFacts.forClient(in: configuration.clientDirectory, &effects)
    HostDescription.complete(
      &node, on: host, directory: configuration.allocationsDirectory(storage),
      advertising: resolved.advertiseHTTP)
    try configuration.describe(&node, on: host, &effects)
    // A client with a configured Consul accepts no Consul services until Consul has responded. Any other client
    // advertises a stand-in Consul version, and lists such services in Nomad's own catalog.
    let consul = configuration.client.rules.consul.isConfigured ? ConsulMachine.unavailable : ConsulMachine.substitute
    node.attributes += configuration.groupNetworks.attributes + [consul, VolumePlugins.builtIn]
    node.attributes += configuration.discovery.attributes
    if configuration.server.privateNetwork != nil, consul == ConsulMachine.substitute {
      node.attributes.append(SidecarPorts.attribute)
    }
    node.attributes += ["nomad", "vault"].map { NodeAttribute("plugins.secrets.\($0).version", "1.0.0") }
    node.network?.groupModes = configuration.groupNetworks.modes
    var result = configuration.client
    result.node = node
    result.machineID = machine
    let keyDirectory = configuration.keepsSecretsOnDisk ? storage.taskDirectory : storage.memoryDirectory(persisted)
    result.rules.secretsKey = keyDirectory.flatMap(MemoryDirectory.key)
    if result.rules.secretsKey == nil, storage.keepsTasks {
      effects.log.log(
        .warn, "client", "the secrets of tasks will not outlive this agent; mount a tmpfs at /run or /dev/shm")
    }
    result.introductionToken = try introductionToken()
    result.stopwatch = .real
    result.servesStatistics = true
    result.hostReport = configuration.hostReport
    if configuration.isServer { result.servers = [resolved.advertiseRPC] }
    for endpoint in configuration.servers {
      switch endpoint {
      case .address(let address): result.servers.append(address)
      case .name: result.serverNames.append(endpoint.description)
      }
    }
    for entry in configuration.clientJoin.retry {
      switch entry {
      case .endpoint(.address(let address)): result.servers.append(address)
      case .endpoint(let name): result.serverNames.append(name.description)
      case .service, .cloud, .program, .file:
        // These entries are resolved like DNS names, whenever the client has no server left.
        if !result.serverNames.contains(entry.text) { result.serverNames.append(entry.text) }
      }
    }
    result.csiDirectory = AgentConfiguration.csiDirectory(storage)
    result.allocationsDirectory = configuration.allocationsDirectory(storage)
    result.environment = configuration.environmentForTasks
    result.rules.withheldVariables = try configuration.withheldVariables()
    var client = ClientMachine(configuration: result, restoring: persisted, at: now.instant, effects: &effects)
    storage.restore(&client, configuration, at: now, &effects)
    return client
  }

  /// The node's basic attributes, including the one that marks it as a nomadd client.
  private var nodeAttributes: [NodeAttribute] {
    var list = [
      NodeAttribute("cpu.arch", NomadVersion.architecture), NodeAttribute("kernel.name", "linux"),
      NodeAttribute("nomad.version", NomadVersion.client), GroupOrder.attribute,
      NodeAttribute.nomaddMarker, NodeAttribute("unique.hostname", HostSystem.name),
      NodeAttribute(PushedImage.attribute, NomadVersion.architecture),
      VolumeOrder.probeAttribute, NodeAttribute.fetchesImages, NodeAttribute.keepsHistory, KeptPath.attribute,
      MountedFiles.attribute, NodeAttribute(Node.nomaddVersionAttribute, ProgramVersion.own),
      NodeAttribute(RebootAbility.attribute, HostReboot.ability.rawValue),
      NodeAttribute(VolumeMirror.attribute, DRBD.ability),
    ]
    if let boot = HostSystem.bootID { list.append(NodeAttribute(NodeIDTaken.bootAttribute, boot)) }
    return list
  }

  private func logStartupBanner(_ resolved: ResolvedAddresses, _ log: inout LogSink) {
    let own = [configuration.serverDirectory, configuration.clientDirectory].compactMap { $0 }
    let parent = configuration.dataDirectory
    let places = (parent.map { [$0] } ?? []) + own.filter { path in parent.map { !path.hasPrefix($0 + "/") } ?? true }
    let data = places.isEmpty ? "none, everything is lost when the agent ends" : places.joined(separator: ", ")
    guard configuration.log.file == nil else {
      if let announcement { printText(announcement, to: STDOUT_FILENO) }
      return log.log(.info, "agent", "started", ["version": ProgramVersion.own, "data": data])
    }
    let roles = [configuration.isServer ? "server" : nil, configuration.isClient ? "client" : nil]
    func ports(_ http: [SocketAddress], _ rpc: SocketAddress, _ serf: SocketAddress) -> String {
      "HTTP: \(http.map(\.description).joined(separator: " "))"
        + (configuration.isServer ? "   RPC: \(rpc)   Serf: \(serf)" : "")
    }
    let admitted: String =
      configuration.tls.http && configuration.tls.rpc
      ? "any address, with TLS" : "private addresses, members and named hosts, wherever there is no TLS"
    printText(
      """
      ==> \(ProgramVersion.text)
           Role: \(roles.compactMap { $0 }.joined(separator: ", "))
           Name: \(configuration.name)   Region: \(configuration.region) (DC: \(configuration.datacenter))
           Data: \(data)
        Listens: \(ports(resolved.bindHTTP, resolved.bindRPC, resolved.bindSerf))
      Announces: \(ports([resolved.advertiseHTTP], resolved.advertiseRPC, resolved.advertiseSerf))
         Admits: \(admitted)
      \(announcement ?? "")==> Nomad agent started! Log data will stream in below:

      """, to: STDOUT_FILENO)
  }
}

extension ServerStorage.RecoveryIdentity {
  /// Derives the Raft ID and address in the same way as `RegionConfiguration`.
  init(_ raftProtocol: Int, id: String, _ resolved: ResolvedAddresses) {
    let address = "\(SocketAddress(resolved.advertiseSerf.host, port: resolved.advertiseRPC.port))"
    self.init(id: id, raftID: raftProtocol >= 3 ? id : address, address: address)
  }
}

extension TimeZones {
  /// An unreadable zone file counts as an unknown time zone, which is reported in the response to the job.
  package static var ofHost: TimeZones {
    TimeZones { try? SmallFile($0 == "Local" ? "/etc/localtime" : "/usr/share/zoneinfo/\($0)").read() }
  }
}
