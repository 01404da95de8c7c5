import Audit
import Base
import Membership
import RPC
import Raft
import Region
import State
import Wire

/// A Nomad server without I/O: the region, the replicated state, the connections, and the subsystems that answer
/// requests.
///
/// Calling order: the I/O layer passes what happened to the `handle...` methods, and calls `handleTimeout` when
/// `deadline` has passed. After every call it carries out `effects.outbox`, takes `takeStorage()` when the disk is
/// idle, and drains `takeEvents()`. Commands (`call`, `join`, `leave`, ...) are answered by events too.
public struct ServerMachine {
  /// The port on which a connection was accepted.
  public enum Listener: Hashable, Sendable {
    case gossip, rpc
  }

  var checks = StateCheckService()
  var status = StatusService()
  var nodes = NodeService()
  var operators = OperatorService()
  var reachability: ReachabilityCheck = .init()
  var evaluations = EvaluationService()
  var jobs = JobService()
  var planning = PlanningService()
  var streams = StreamService()
  var keyring = KeyringDuties()
  var locks = VariableLocks()
  var acl = ACLService()
  var volumes = VolumeService()
  var volumeData = VolumeDataService()
  var mirrors: MirrorService = MirrorService()
  var csi = CSIService()
  var traffic = TrafficArchiver()
  var images = ImageService()
  var backups = BackupService()
  var pings = NodePingService()
  var alerts = AlertService()
  var timeline = TimelineService()
  var catalogFeed = CatalogFeed()
  var separation = SeparationService()
  var reboots = RebootService()
  var siteAddress: SiteAddressService = .init()
  /// Requests that did not fit into the budget of their turn, that is, one iteration of the event loop.
  var backlog = Backlog()
  /// Reused for the RPC events of each turn, to avoid allocating buffers.
  private var batch = RPCEventBatch()
  var core: ServerCore

  /// `restored` is what the disk held; the replicated state in it must come from the snapshot that it names.
  public init(
    configuration: ServerConfiguration, restoring restored: ServerRestoredState, reader: any LogReader,
    at now: Moment, effects: inout Effects
  ) throws(RaftError) {
    var configuration = configuration
    configuration.region.trustedNetworks = configuration.trustedNetworks
    configuration.region.sendsAlerts = configuration.alertReceiver != nil
    // The region runs Raft and gossip. From the state it needs a few facts, such as the cluster ID and autopilot
    // settings.
    let region = try RegionMachine(
      configuration: configuration.region, restoring: restored.region, facts: restored.state.regionSettings,
      reader: reader, at: now, effects: &effects)
    core = ServerCore(configuration, region: region, state: restored.state, at: now)
    // Only a server that bootstraps a new cluster accepts the initial token. Any other server's state may lag behind
    // the token's deletion.
    if restored.region.raft == RaftRestoredState(), configuration.region.bootstrapExpect > 0,
      !configuration.region.hasFormed, ACLAuthority.isLocalRegion(core)
    {
      core.authenticator.initialSecret = configuration.initialManagementSecret
    }
    core.replica.awaitsLeaderUntil = now.instant + ServerCore.rpcHoldTimeout
    repeat { processEvents(&effects) } while core.region.raft.deliverCommitted(effects: &effects)
  }

  // MARK: Inputs

  /// A UDP packet has arrived on the gossip port.
  public mutating func handleDatagram(
    _ bytes: RawSpan, from: SocketAddress, at now: Moment, effects: inout Effects
  ) {
    let cached = core.cachedDeadline
    core.advance(to: now)
    // Most gossip packets change nothing, and then no other component needs to run.
    if core.region.handleDatagram(bytes, from: from, effects: &effects) { return processEvents(&effects) }
    core.cachedDeadline = cached ?? deadline
  }

  /// A peer has connected to the gossip or the RPC port.
  public mutating func handleAccepted(
    _ id: ConnectionID, from: SocketAddress, on listener: Listener, at now: Moment, effects: inout Effects
  ) {
    core.advance(to: now)
    switch listener {
    case .gossip: core.region.handleAccepted(id, from: from, effects: &effects)
    case .rpc:
      core.activity.count("nomad.nomad.rpc.accept_conn", at: now.instant)
      core.rpc.handleAccepted(id, from: from, at: now.instant, effects: &effects)
    }
    processEvents(&effects)
  }

  /// An outgoing connection, for RPC or for the region, is established.
  public mutating func handleConnected(_ id: ConnectionID, at now: Moment, effects: inout Effects) {
    core.advance(to: now)
    if core.rpc.owns(id) {
      core.rpc.handleConnected(id, at: now.instant, effects: &effects)
    } else {
      core.region.handleConnected(id, effects: &effects)
    }
    processEvents(&effects)
  }

  /// A handshake has succeeded. Raft need not know: it gets no connection whose peer is not a server of the region.
  public mutating func handleSecured(_ id: ConnectionID, _ peer: TLSPeer, at now: Moment, effects: inout Effects) {
    core.advance(to: now)
    core.rpc.handleSecured(id, peer, at: now.instant)
    processEvents(&effects)
  }

  /// Applies a changed `tls` block to new connections.
  public mutating func setSecurity(_ security: RPCSecurity?) {
    core.rpc.setSecurity(security)
    // `dial()` only returns the TLS settings for outgoing connections.
    core.region.raft.handshake = security?.dial()
  }

  /// Bytes have arrived on a connection, in any chunks.
  public mutating func handleReceived(
    _ id: ConnectionID, _ bytes: RawSpan, at now: Moment, effects: inout Effects
  ) {
    core.advance(to: now)
    if core.rpc.owns(id) {
      core.rpc.handleReceived(id, bytes, at: now.instant, effects: &effects)
    } else {
      core.region.handleReceived(id, bytes, effects: &effects)
    }
    processEvents(&effects)
  }

  /// A connection has ended or could not be made.
  public mutating func handleDisconnected(
    _ id: ConnectionID, _ end: StreamEnd, at now: Moment, effects: inout Effects
  ) {
    core.advance(to: now)
    if core.rpc.owns(id) {
      core.rpc.handleDisconnected(id, end, at: now.instant, effects: &effects)
    } else {
      core.region.handleDisconnected(id, end, effects: &effects)
    }
    processEvents(&effects)
  }

  /// When `handleTimeout` must be called next.
  public var deadline: Instant? {
    if let cached = core.cachedDeadline { return earliest(cached, core.region.membership.deadline) }
    let own = earliest(earliest(core.region.deadline, core.rpc.deadline), core.requests.deadline)
    // Three queues hold requests that can be served at once: those over the last turn's budget (`backlog`), those whose
    // conflicting write has been applied (`pending`), and those that a subsystem has handed back (`resumed`).
    let isIdle = backlog.isEmpty && !core.pending.hasUnblocked && core.resumed.isEmpty
    return earliest(earliest(own, deadlineOfServices), isIdle ? core.audits.deadline : core.now.instant)
  }

  /// Runs the timers that are due at `now`. Harmless when none is.
  public mutating func handleTimeout(at now: Moment, effects: inout Effects) {
    core.advance(to: now)
    if core.isDue(core.region.deadline) { core.region.handleTimeout(&effects) }
    if core.isDue(core.rpc.deadline) { core.rpc.handleTimeout(at: now.instant, effects: &effects) }
    if core.isDue(core.requests.deadline) { expireRequests(&effects) }
    core.audits.expire(at: now.instant)
    notifyServices(.timeout, &effects)
    processEvents(&effects)
  }

  // MARK: The disk

  /// Reports that a disk operation from `takeStorage()` has finished. Operations must be reported in order.
  public mutating func storageCompleted(
    _ ticket: StorageTicket, _ result: StorageResult, at now: Moment, effects: inout Effects
  ) {
    core.advance(to: now)
    core.activity.writeEnded(at: now.instant)
    core.region.raft.storageCompleted(ticket, result, at: now.instant, effects: &effects)
    processEvents(&effects)
  }

  /// Raft's disk directives, in order; to be taken when the disk is idle, so that later writes are batched with earlier
  /// ones.
  public mutating func takeStorage() -> [StorageDirective] {
    let directives = core.region.raft.takeStorage()
    if directives.isEmpty { return [] }
    core.activity.writeBegan(directives, isLeader: core.region.raft.role == .leader, at: core.now.instant)
    return directives
  }

  /// Removes and returns the events since the last call, oldest first.
  public mutating func takeEvents() -> [ServerEvent] {
    if core.events.isEmpty { return [] }
    defer { core.events = [] }
    return core.events
  }

  /// Whether any region has a live server that runs Nomad.
  public var knowsLiveNomadServer: Bool { core.region.directory.all.contains { $0.isNomad && $0.status == .alive } }

  // MARK: The turn

  /// The turn's budget for requests from peers and for requests that have waited. The agent paces its local calls
  /// itself.
  public var budget: TurnBudget {
    get { backlog.budget }
    set { backlog.budget = newValue }
  }

  /// Routes events between components until none are left.
  mutating func processEvents(_ effects: inout Effects) {
    while true {
      // Each step returns whether it did anything, and the loop then starts over, so earlier steps have priority.
      let worked =
        core.region.processEvents(&effects) || drainRegion(&effects) || drainRaft(&effects) || installRestore(&effects)
        || serveDeferred(&effects) || drainRPC(&effects) || jobs.admissions.resumeNext(&core)
        || keyring.startQueuedWork(&core, &effects) || drainWatches(&effects) || serveFromBacklog(&effects)
      if worked || volumes.advance(&planning, &core, &effects) { continue }
      if volumeData.advance(volumes, &images, &planning, &core, &effects) { continue }
      if mirrors.advance(volumes, &nodes, &images, &core, &effects) { continue }
      if reboots.advance(&nodes, &planning, &core, &effects) { continue }
      // All entries of this turn have been proposed, so they are replicated as one batch.
      if core.region.raft.hasUnsentProposals {
        core.region.raft.sendProposals(at: core.now.instant, effects: &effects)
      } else if core.canServeHeldReads {
        // A majority has confirmed our leadership, which the held reads were waiting for.
        retryHeld(&effects)
      } else if streams.takeBackupLeadershipConfirmation(core) {
        streams.retryHeld(&core, &effects)
      } else {
        break
      }
    }
    // Ask the I/O layer to save Raft's commit index, so that a restart can apply the log without a leader.
    if let mark = core.region.raft.takeCommitMark() { core.events.append(.storeCommitMark(mark)) }
    streams.publishEvents(&core, &effects)
    startBackgroundReads()
    core.region.reportStatus()
    _ = drainRegion(&effects)
  }

  private mutating func drainRegion(_ effects: inout Effects) -> Bool {
    core.rpc.setOtherRegions(core.region.directory.otherRegions)
    let queries = core.region.takeQueries()
    for query in queries {
      core.call(query.method, to: query.address, within: query.timeout, query.body, &effects) {
        server, answer, effects in
        server.core.region.handleAnswer(answer, to: query.purpose, effects: &effects)
      }
    }
    let regionEvents = core.region.takeEvents()
    for event in regionEvents {
      switch event {
      case .serversChanged: core.pushServerList(&effects)
      case .bootstrapReply(let token, let reply): status.bootstrapAnswered(token, reply, &core, &effects)
      case .persistBootstrap, .gossipSnapshotLine, .resolveJoinEntry, .joinCommandFinished, .keyringCommandFinished,
        .keyringChanged, .configurationCommitted, .status, .left, .fatal:
        core.events.append(.region(event))
      }
    }
    return !queries.isEmpty || !regionEvents.isEmpty
  }

  private mutating func drainRPC(_ effects: inout Effects) -> Bool {
    guard core.rpc.hasEvents else { return false }
    var batch = RPCEventBatch()
    // Move the buffer out of `self`, so that handlers can mutate `self` while they borrow it.
    swap(&batch, &self.batch)
    core.rpc.takeEvents(into: &batch)
    for event in batch.events { handle(event, in: batch, &effects) }
    batch.removeAll()
    swap(&batch, &self.batch)
    return true
  }

  private mutating func handle(_ event: RPCEvent, in batch: borrowing RPCEventBatch, _ effects: inout Effects) {
    switch event {
    case .request(let id, let session, let method, let body):
      let name = method == .unrecognized ? core.rpc.methodName(of: id) ?? "" : ""
      let request = Request(.remote(id, session), method, name, batch.bytes(body))
      if backlog.admits() { return serve(request, &effects) }
      // Copy the request for a later turn. The deadline is a placeholder, which is ignored for `.new` requests.
      queue(core.retainRequest(request, until: core.now.instant), .new, &effects)
    case .requestAbandoned(let id):
      if let waiter = core.requests.forget(id) { core.replica.watches.unwatch(waiter) }
      evaluations.forget(id)
      // The caller is gone, but its write may still commit. The audit entry waits for that outcome under the same key.
      core.audits.abandon(.request(id), awaiting: .request(id), at: core.now.instant)
      core.cancelForwardedRead(of: .remote(id), &effects)
      core.activity.calls.forget(.remote(id))
    case .response(let call, let outcome): handleAnswer(to: call, outcome, in: batch, &effects)
    case .responsePart, .sessionStarted: break
    case .sessionEnded(let session):
      core.clients.sessionEnded(session)
      core.bans[session] = nil
    case .raftConnection(let id, let from, let leftover):
      core.region.acceptRaft(id, from: from, batch.bytes(leftover), &effects)
    // This connection comes from `nomadd join`, which enrolls a new host. It is not a Serf join.
    case .joinConnection(let id, let from, let peer): core.events.append(.joiner(id, from: from, peer))
    case .streamingRequest, .streamingAnswer, .streamBytes, .streamFinished, .streamDrained, .streamEnded:
      streams.handle(event, in: batch, &core, &effects)
    }
  }
}
