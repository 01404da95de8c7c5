import Agent
import Base
import Client
import Configuration
import Diagnostics
import Durable
import Logging
import Metrics
import Raft
import Reactor
import Region
import Runner
import Server
import Wire
import Workload

/// The I/O layer of an agent: passes the loop's events to the state machine, and executes the state machine's effects
/// on the network, the disk and the log. Everything runs on the loop's thread, except for blocking work.
final class AgentShell: LoopDelegate {
  var configuration: AgentConfiguration
  /// The name of the TLS key from the start, or from the last reload with `tls.rpc`.
  var keyName: String?
  var keptToken: KeptToken = KeptToken()
  /// Resolves the same command line again, with the current content of the configuration files.
  let reread: () -> CommandLineOutcome
  let loop: Loop
  /// Performs the socket I/O.
  let network: NetworkShell
  var agent: AgentMachine
  let serverStorage: ServerStorage?
  /// The thread that writes `serverStorage`.
  let disk: WorkThread?
  let clientStorage: ClientStorage?
  /// Runs the client's tasks.
  var runner: TaskRunner?
  /// Nil if the agent does not look for Consul.
  var consul: ConsulConnection?
  var taskSocketCount: UInt64 = 0
  var files: AllocationFiles?
  var volumes: VolumePlugins?
  var volumeWorkers: VolumeWorkers?
  var addressHolder: AddressHolder?
  /// Set when the signal to stop is part of a shutdown of the host.
  var isHostShuttingDown: Bool = false
  var handlers = NodeHandlers()
  var discovery: DiscoveryShell?
  var networkLink: PrivateNetworkLink?
  var joinNetworkWatch: JoinNetworkWatch?
  let imageLink = ImageLink()
  var discoveryProgress = DiscoveryProgress()
  /// The host facts from which the client's node description was last computed.
  var lastHostFacts: HostFacts?
  /// Nil unless the agent is a client.
  var inspection: HostInspection?
  var reportedFlaws: [HostFlaw] = []
  var lostAddresses = LostAddresses()
  var printer: LogPrinter
  /// The audit log, and the thread that writes it; nil while it is off.
  var auditLog: (file: AuditFile, thread: WorkThread)?
  var notifier: ServiceNotifier?
  /// Whether readiness has been reported to the service manager.
  var isReady = false

  let clouds = CloudLookups()
  var jobParser = JobParser()
  var transfers = SpoolTransfers()
  var isDiskBusy = false
  /// Encoded bootstrap records that wait to be written, oldest first. The first is being written.
  var bootstrapWrites: [[UInt8]] = []
  /// A committed Raft configuration that has yet to be written to `raft/peers.info`.
  var committedConfiguration: RaftConfiguration?
  var isWritingPeers = false
  var isWritingGossip = false
  var commitMarkSync = CommitMarkSync(allowedAt: .start)
  var host = HostStatistics()
  let taskMeter = TaskMeter()
  var trimmer = HeapTrimmer()
  /// How busy the event loop's thread is, for metrics.
  var saturation = Saturation()
  /// The durations of appends to the gossip snapshot, for metrics.
  var gossipWrites = Series()
  var exitStatus: Int32?
  /// Printed to standard error when the loop has ended.
  var exitMessage: String?
  /// When the data directories are next checked; nil while a check is in progress.
  var nextDirectoryCheck: Instant?
  /// When the pending reload runs; nil if none was requested.
  var reloadDue: Instant?
  var earliestReload: Instant
  /// Requests that the next reload answers.
  var reloadCallers: [LocalCallID] = []
  /// Set once the loss of the client's directory has been logged.
  var isClientDirectoryGone = false

  init(
    configuration: AgentConfiguration, loop: Loop, network: NetworkShell, agent: AgentMachine,
    serverStorage: ServerStorage?, disk: WorkThread?, clientStorage: ClientStorage?, printer: consuming LogPrinter,
    notifier: consuming ServiceNotifier?, rereading reread: @escaping () -> CommandLineOutcome
  ) {
    self.configuration = configuration
    self.reread = reread
    self.loop = loop
    self.network = network
    self.agent = agent
    self.serverStorage = serverStorage
    self.disk = disk
    self.clientStorage = clientStorage
    self.printer = printer
    self.notifier = notifier
    nextDirectoryCheck = loop.now + Self.directoryCheckInterval
    earliestReload = loop.now
  }

  // MARK: Events of the loop

  func received(datagram: RawSpan, from: SocketAddress, on: ListenerTag) {
    agent.handleDatagram(datagram, from: from, at: loop.moment)
  }

  func makeConnectionID() -> ConnectionID { agent.effects.outbox.makeConnectionID() }

  func accepted(_ id: ConnectionID, from: SocketAddress, on tag: ListenerTag) {
    switch tag {
    case .gossip: agent.handleAccepted(id, from: from, on: .gossip, at: loop.moment)
    case .rpc: agent.handleAccepted(id, from: from, on: .rpc, at: loop.moment)
    case .http: agent.handleAccepted(id, from: from, on: .http, at: loop.moment)
    case .taskAPI: agent.handleAccepted(id, from: from, on: .taskAPI, at: loop.moment)
    case .dns: discovery?.accepted(id, from: from, on: .dns)
    case .taskDNS: discovery?.accepted(id, from: from, on: .taskDNS)
    case .catalog: discovery?.accepted(id, from: from, on: .catalog)
    }
  }

  func connected(_ id: ConnectionID) { agent.handleConnected(id, at: loop.moment) }

  func secured(_ id: ConnectionID, _ peer: TLSPeer) { agent.handleSecured(id, peer, at: loop.moment) }

  func received(_ id: ConnectionID, _ bytes: RawSpan) {
    if let discovery, discovery.machine.owns(id) { return discovery.received(id, bytes) }
    agent.handleReceived(id, bytes, at: loop.moment)
  }

  func disconnected(_ id: ConnectionID, _ end: StreamEnd) {
    if let discovery, discovery.machine.owns(id) { return discovery.disconnected(id, end) }
    agent.handleDisconnected(id, end, at: loop.moment)
  }

  func drained(_ id: ConnectionID) { agent.handleDrained(id, at: loop.moment) }

  func deadlineReached() {
    let now = loop.moment
    agent.handleTimeout(at: now)
    notify { notifier throws(ServiceNotifier.Failure) in try notifier.handleTimeout(at: now.instant) }
    if nextDirectoryCheck.map({ $0 <= now.instant }) ?? false { checkDirectories() }
    if nextSample.map({ $0 <= now.instant }) ?? false {
      sampleHost(at: now)
    }
    if reloadDue.map({ $0 <= now.instant }) ?? false { reload() }
    synchronizeCommitMark()
    trimmer.handleTimeout(at: now.instant)
    stopIdleJobParser()
  }

  /// Samples the host's resource usage, and registers the node again if its resource pressure has changed.
  private func sampleHost(at now: Moment) {
    let before = host.pressure.text
    let sample = host.sample(directory: clientStorage.map(configuration.allocationsDirectory), at: now)
    runner?.usage.record(host: sample)
    updatePressureAttribute(after: before, at: now)
  }

  /// Records the disk usage of the allocations' file system, and starts measuring the host volumes and Docker's
  /// directory.
  func recordFreeSpace(_ disk: HostStatistics.Disk?) {
    guard exitStatus == nil, let volumes = agent.client?.writableVolumes else { return }
    let before = host.pressure.text
    host.recordUsage(disk)
    host.pressure.diskUsers = agent.client?.diskUsers ?? []
    if volumes.isEmpty { host.pressure.recordUsage(volumes: []) }
    updatePressureAttribute(after: before, at: loop.moment)
    runner?.checkResources()
    guard !host.isMeasuringVolumes else { return }
    host.isMeasuringVolumes = true
    let findDockerDirectory = runner?.findEngineDirectory
    let volumesDirectory = runner?.diskWatch.volumesDirectory ?? ""
    loop.submitWork(in: .outside) {
      () -> (volumes: [(name: String, disk: HostStatistics.Disk)], engine: HostStatistics.Disk?, copies: String) in
      func measure(_ path: String) -> HostStatistics.Disk? { HostStatistics.disk(device: "", mountPoint: path) }
      var disks: [(name: String, disk: HostStatistics.Disk)] = []
      for (name, path) in volumes {
        guard var disk = measure(path) else { continue }
        // The file system counts its padding as used.
        if let capacity = VolumeImage.capacity(ofVolumeAt: path) {
          disk.used = capacity - min(capacity, disk.available)
        }
        disks.append((name, disk))
      }
      return (disks, findDockerDirectory?().flatMap(measure), FormerCopies(in: volumesDirectory).survey())
    } completion: { [unowned self] measured in
      host.isMeasuringVolumes = false
      let before = host.pressure.text
      func percent(_ disk: HostStatistics.Disk) -> Double { max(disk.usedPercent, disk.inodesUsedPercent) }
      host.pressure.recordUsage(volumes: measured.volumes.map { ($0.name, percent($0.disk)) })
      host.pressure.recordUsage(.engine, percent: measured.engine.map(percent) ?? 0)
      // A volume that jobs only read may be read-only on purpose.
      let readOnly = measured.volumes.filter(\.disk.isReadOnly).map(\.name)
      host.pressure.readOnlyVolume = readOnly.first { agent.client?.hasWriter(ofVolume: $0) == true }
      guard exitStatus == nil else { return }
      updatePressureAttribute(after: before, at: loop.moment)
      runner?.prefetcher.setDiskShort(measured.engine.map(percent) ?? 0 >= 90)
      let all = [
        (FormerCopy.attribute, measured.copies), (KeptImage.attribute, runner?.prefetcher.keptImages ?? ""),
        (KeptContent.attribute, runner?.prefetcher.keptContents ?? ""),
      ]
      let kept: [NodeAttribute] = all.filter { !$0.1.isEmpty }.map { NodeAttribute($0.0, $0.1) }
      if exchange(&host.kept, with: kept) != kept { agent.setAttributes(kept, of: .copies, at: loop.moment) }
    }
  }

  /// Updates the node attribute that lists nearly exhausted resources, if its text differs from `before`.
  private func updatePressureAttribute(after before: String, at now: Moment) {
    let text = host.pressure.text
    guard text != before else { return }
    agent.setAttributes(text.isEmpty ? [] : [NodeAttribute(Pressure.attribute, text)], of: .pressure, at: now)
  }

  private var nextSample: Instant? { configuration.isClient ? host.nextSample : nil }

  func signal(_ signal: LoopSignal) {
    switch signal {
    case .interrupt: agent.stop(.interrupt, at: loop.moment)
    case .terminate:
      // systemd sends the same signal for a restart of the unit as for a shutdown, so query its state.
      isHostShuttingDown = configuration.isClient && agent.settings.hasServiceManager && HostReboot.isShuttingDown
      agent.stop(isHostShuttingDown ? .hostShutdown : .terminate, at: loop.moment)
    case .hangUp:
      agent.effects.log.log(.info, "agent", "caught signal", ["signal": "hangup"])
      reopenLog()
      reloadDue = max(loop.now, earliestReload)
    case .userOne: agent.logQuorum()
    }
  }

  /// Called after each iteration of the event loop. Executes the state machine's effects and sets the next timer.
  func turnEnded() {
    while true {
      endDiscoveryTurn()
      networkLink?.endTurn()
      agent.endTurn(at: loop.moment)
      let events = agent.takeEvents()
      if events.isEmpty { break }
      // An event that completes synchronously may produce further events.
      for event in events { carryOut(event) }
    }
    // Send before writing to disk, because a Raft entry takes longer to reach a peer's disk than the local one.
    network.perform(&agent.effects.outbox)
    performSnapshotTransfers()
    startDiskWork()
    startAuditWork()
    agent.outputSent(at: Loop.monotonicNow())
    feedLogMonitors()
    var deadline = earliest(earliest(agent.deadline, notifier?.deadline), nextSample)
    deadline = earliest(deadline, earliest(nextDirectoryCheck, reloadDue))
    deadline = earliest(deadline, earliest(discoveryDeadline, jobParser.deadline))
    deadline = earliest(deadline, earliest(networkLink?.deadline, networkLink?.catalogDeadline))
    loop.setDeadline(earliest(deadline, earliest(commitMarkSync.deadline, trimmer.deadline)))
    agent.beginTurn()
    printer.print(&agent.effects.log, at: loop.wall, from: agent.settings.logLevel)
    // The last responses and the gossip leave message were handed to the network above.
    if exitStatus != nil, !isDiskBusy, !isWritingGossip { loop.stop() }
  }

  /// Hands all pending Raft writes to the storage thread; later ones go in the next batch.
  func startDiskWork() {
    guard !isDiskBusy else { return }
    let directives = agent.takeStorage()
    guard !directives.isEmpty, let disk, let storage = serverStorage else { return }
    isDiskBusy = true
    let log = storage.log
    let snapshots = storage.snapshots
    disk.submit {
      ServerStorage.perform(directives, log: log, snapshots: snapshots)
    } completion: { [unowned self] results in
      isDiskBusy = false
      trimmer.recordWork(at: loop.now)
      agent.storageCompleted(directives, results, at: loop.moment)
    }
  }

  /// Whether an HTTP connection still has bytes queued for sending.
  var hasUnsentBytes: Bool { agent.httpConnections.contains { network.queuedBytes(of: $0) > 0 } }

  /// Tells the state machine how many bytes are queued on its streaming responses, and sends new log lines to `nomad
  /// monitor` callers.
  private func feedLogMonitors() {
    guard agent.needsBacklogReports else { return }
    for id in agent.takeWrittenConnections() { agent.recordBacklog(of: id, network.queuedBytes(of: id)) }
    if agent.feedLogMonitors(at: loop.moment) { network.perform(&agent.effects.outbox) }
  }

  // MARK: Events of the state machine

  private func carryOut(_ event: AgentEvent) {
    switch event {
    case .persistBootstrap(let record): persist(record)
    case .appendGossip(let lines):
      let start = Stopwatch.real.start()
      appendGossip(lines)
      gossipWrites.record(Stopwatch.real.stop(start))
    case .storeKeyring(let keys): store(keys)
    case .storeCertificate(let update): store(update)
    case .storeTokenUses(let uses, let id): store(uses, for: id)
    case .storeClient(let state): store(state)
    case .storeAllocation(let id, let record): runner?.records.store(id, record)
    case .storeCommitMark(let mark): store(mark)
    case .task(let directive): runner?.perform(directive)
    case .volume(let directive):
      volumes?.perform(directive) { [unowned self] in agent.handleVolume(directive.volume.id, $0, at: loop.moment) }
    case .csi(let directive):
      runner?.csi.perform(directive) { [unowned self] in agent.handleCSI(directive.number, $0, at: loop.moment) }
    case .order(let order):
      handlers.perform(order) { [unowned self, id = order.request] in agent.answerOrder(id, $0, at: loop.moment) }
    case .files(let directive): files?.perform(directive)
    case .configurationCommitted(let configuration):
      committedConfiguration = configuration
      network.preferredHosts = Set(configuration.servers.compactMap { SocketAddress($0.address)?.host })
      updatePeersFile()
      recordClusterFormed()
      storeReducedSize()
    case .storeDeparture: storeDeparture()
    case .work(.parse(let request)): parseJob(request)
    case .work(let work):
      loop.submitWork(in: work.lane) {
        work.carryOut()
      } completion: { [unowned self] in
        trimmer.recordWork(at: loop.now)
        agent.finished($0, at: loop.moment)
      }
    case .resolve(let query): resolve(query)
    case .lookUp(let lookup): lookUp(lookup)
    case .callConsul(let call): send(call)
    case .metricsWanted(let query): measure(query)
    case .statisticsWanted(let query):
      var reply: [UInt8] = []
      host.pack(directory: clientStorage.map(configuration.allocationsDirectory), at: loop.moment, into: &reply)
      agent.answerStatistics(query, reply, at: loop.moment)
    case .newIdentityNeeded: generateNodeIdentity()
    case .answered(let call, let result):
      finishDiscoveryCall(call, result)
      networkLink?.finish(call, result)
      imageLink.finish(call, result)
    case .uploaded(let call, let request):
      runner?.blobs.upload(request) { [unowned self] in agent.answerUpload(call, $0, at: loop.moment) }
    case .answeredInPart(let call, let reply):
      if call == discoveryProgress.call { discovery?.replied(reply, isPart: true) }
    case .reload(let call):
      reloadCallers.append(call)
      reloadDue = max(loop.now, earliestReload)
    case .status(let text):
      notify { [isReady] notifier throws(ServiceNotifier.Failure) in
        if isReady { try notifier.status(text) } else { try notifier.ready(status: text) }
      }
      isReady = true
    case .stopping(let text):
      notify { notifier throws(ServiceNotifier.Failure) in try notifier.stopping(status: text) }
      // A drain, and the shutdown after it, may take much longer than the unit's TimeoutStopSec.
      if let time = agent.client?.drainTimeMax {
        notify { notifier throws(ServiceNotifier.Failure) in try notifier.extendTimeout(time) }
      }
    case .end(let status, let words):
      exitStatus = status
      exitMessage = words
    }
  }

  /// Reports an unregistered client as ready. A cluster may lack a leader for a long time, for example while its
  /// servers are set up, and the service manager must neither restart the client nor keep `nomadd join` waiting.
  func reportWaiting() {
    if !isReady, !configuration.isServer { carryOut(.status("client waiting for a server that has a leader")) }
  }

  private func notify(_ body: (inout ServiceNotifier) throws(ServiceNotifier.Failure) -> Void) {
    guard var current = notifier else { return }
    do throws(ServiceNotifier.Failure) { try body(&current) } catch {
      agent.effects.log.log(.warn, "agent", "\(error)")
    }
    notifier = current
  }
}
