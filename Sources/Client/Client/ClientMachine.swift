import Base
import Metrics
import RPC
import Wire
import Workload

/// A client agent. It registers its node, sends heartbeats, keeps its server list current, also from lists that servers
/// push, and decides which tasks run on its machine. Does no IO.
///
/// Calling order: the shell passes each input to the matching `handle...` method and calls `handleTimeout` when
/// `deadline` has passed; after each call it takes `takeEvents()`. To start, call `handleTimeout` once after `init`.
///
/// One *round* tries the listed servers in turn until one answers. The next server is tried immediately when one fails,
/// and in parallel when one is silent for a second. After the listed ones come the configured ones and the resolved
/// names. When all have failed, the next round is delayed (100 ms, doubling to 15 s).
public struct ClientMachine: Sendable {
  public internal(set) var configuration: ClientConfiguration
  /// Identity and last server list, to be kept on disk.
  public internal(set) var persisted: ClientPersistedState
  public internal(set) var status: ClientStatistics

  var rpc: RPCMachine
  private var batch = RPCEventBatch()
  private var events: [ClientEvent] = []

  var servers: ServerList
  /// The shell's answers to `.resolve`, one row per name.
  var resolved: [(name: String, addresses: [SocketAddress])] = []
  var nextResolve: Instant
  var probes = PortProbes()
  /// Addresses that the operator has been warned about.
  var warned: Set<SocketAddress> = []
  /// Why the last round failed.
  var lastFailure = ""
  /// When `retry_max` is exhausted; nil once a server has answered.
  var givesUpAt: Instant?
  /// The operator has named other servers since the client last reached its cluster.
  var isRedirected = false
  /// The status that the servers have.
  var announcedStatus = "ready"
  var drain: DrainProgress?
  var isStopped = false
  /// As last reported by the servers.
  var eligibility = "eligible"

  /// The available drivers, and their revision.
  var drivers: [NodeDriver]
  var nodeRevision = 0
  /// The revision that the servers have.
  var registeredRevision = 0
  /// The revision of a registration that a slow server may still apply, overwriting a later one.
  var strayRevision: Int?
  var round: Round?
  /// When the next round starts; `nil` while one is running.
  var nextRound: Instant?
  var backoff = Backoff(minimum: ClientTiming.retryMin, maximum: ClientTiming.retryMax)
  /// How often servers have forgotten the registration since the last successful heartbeat.
  var losses = 0
  /// Whether the node ID conflict has been logged.
  var hasLoggedIDConflict = false
  var nextRebalance: Instant
  var poll = AllocationPoll()
  var pull = AllocationPull()
  var peerQueries: [AllocationID: PeerQuery] = [:]
  var allocationTable = AllocationTable()
  var reports = AllocationReports()
  var consulAttributes: [NodeAttribute] = []
  var consulServices: [ConsulService] = []
  var catalogue = NameMap<CatalogueEntry>()
  var watches: [TemplateWatch.Key: TemplateWatch] = [:]
  /// Set when allocations have steps to take in the next turn.
  var renderAt: Instant?
  var restarts: [PendingRestart] = []
  /// How many watches there have been.
  var watchCount: UInt64 = 0
  /// The last reading of both clocks.
  var clock = Moment(instant: .start, wall: WallTime(unixNanoseconds: 0))
  var sessions: [(id: SessionID, peer: SocketAddress)] = []
  /// The last push that was used, to recognise an older one that arrives later on the same session.
  var lastPush: (session: SessionID, index: UInt64)?
  var lastPushAt: Instant?
  var forwards: [Forward] = []
  var nextForward: UInt64 = 1
  var streams: [ClientStream] = []
  var followers: [ClientFollower] = []

  static let logModule = "client"
  static let serverLogModule = "client.server_mgr"
  /// How long requests to restart an allocation took.
  var restartTimes = Series()

  /// The first round is due immediately. Known servers are the configured addresses and the persisted list; the first
  /// events ask for the names to be resolved.
  public init(
    configuration: ClientConfiguration, restoring persisted: ClientPersistedState, at now: Instant,
    effects: inout Effects
  ) {
    self.configuration = configuration
    self.persisted = persisted
    drivers = configuration.node.drivers
    if persisted.machineID.isEmpty { self.persisted.machineID = configuration.machineID }
    rpc = RPCMachine(configuration: configuration.rpc)
    servers = ServerList(configuration.servers + persisted.servers)
    status = ClientStatistics(
      isRegistered: false, lastHeartbeat: nil, heartbeatPeriod: ClientTiming.heartbeatDefault,
      servers: servers.listed, nodeCount: 0, leaderAddress: "")
    nextResolve = now
    nextRound = now
    nextRebalance = now + ClientTiming.rebalanceMin + effects.random.interval(.zero, ClientTiming.rebalanceMin)
    allocationTable.host = taskHost
    allocationTable.lastContact = now
    givesUpAt = configuration.joinTimeMax.map { now + $0 }
    isRedirected = isReconfigured
    requestResolution(at: now)
  }

  public mutating func takeEvents() -> [ClientEvent] {
    defer { events.removeAll() }
    return events
  }

  public var hasEvents: Bool { !events.isEmpty }

  public var deadline: Instant? {
    var due = rpc.deadline
    guard !isStopped else { return due }
    due = earliest(due, earliest(nextRound, round?.hedgeAt))
    due = earliest(due, earliest(nextRebalance, poll.nextAt))
    due = earliest(due, earliest(pull.nextAt, reports.nextAt))
    due = earliest(due, earliest(probes.deadline, givesUpAt))
    due = earliest(due, earliest(drain?.deadline, settlingDeadline))
    return due
  }

  public func owns(_ id: ConnectionID) -> Bool { rpc.owns(id) || probes.owns(id) }

  // MARK: Input

  public mutating func handleConnected(_ id: ConnectionID, at now: Instant, effects: inout Effects) {
    if probes.owns(id) { return probes.handleConnected(id, effects: &effects) }
    rpc.handleConnected(id, at: now, effects: &effects)
    takeRPCEvents(at: now, effects: &effects)
  }

  public mutating func handleReceived(_ id: ConnectionID, _ bytes: RawSpan, at now: Instant, effects: inout Effects) {
    if probes.owns(id) {
      probes.handleReceived(id, bytes, at: now, effects: &effects)
      return logFindings(&effects)
    }
    rpc.handleReceived(id, bytes, at: now, effects: &effects)
    takeRPCEvents(at: now, effects: &effects)
  }

  public mutating func handleDisconnected(
    _ id: ConnectionID, _ end: StreamEnd, at now: Instant, effects: inout Effects
  ) {
    if probes.owns(id) {
      probes.handleDisconnected(id, at: now, effects: &effects)
      return logFindings(&effects)
    }
    rpc.handleDisconnected(id, end, at: now, effects: &effects)
    takeRPCEvents(at: now, effects: &effects)
  }

  /// The result of resolving a name; an empty list means that it failed.
  public mutating func handleResolved(
    _ name: String, _ addresses: [SocketAddress], at now: Instant, effects: inout Effects
  ) {
    noteResolved(name, addresses, at: now, effects: &effects)
    takeRPCEvents(at: now, effects: &effects)
  }

  public mutating func handleTimeout(at now: Instant, effects: inout Effects) {
    // The shell calls this once in a turn at most.
    allocationTable.workLeft = WorkMeter.turnLimit
    rpc.handleTimeout(at: now, effects: &effects)
    takeRPCEvents(at: now, effects: &effects)
    guard !isStopped else { return }
    if let due = givesUpAt, now >= due { giveUp() }
    if let due = probes.deadline, now >= due {
      probes.handleTimeout(at: now, effects: &effects)
      logFindings(&effects)
    }
    if let due = drain?.deadline, now >= due { advanceDrain(at: now, effects: &effects) }
    if now >= nextRebalance { rebalance(at: now, effects: &effects) }
    if let due = nextRound, now >= due { startRound(at: now, effects: &effects) }
    if let due = round?.hedgeAt, now >= due { hedge(at: now, effects: &effects) }
    if let due = poll.nextAt, now >= due { startPoll(at: now, effects: &effects) }
    if let due = pull.nextAt, now >= due { startPull(at: now, effects: &effects) }
    if let due = settlingDeadline, now >= due { settle(at: now, effects: &effects) }
    if let due = reports.nextAt, now >= due { sendReports(at: now, effects: &effects) }
    takeRPCEvents(at: now, effects: &effects)
  }

  // MARK: Commands

  /// Stops all activity; no event follows. The node record stays and goes down when heartbeats are missed, as with
  /// every Nomad client.
  public mutating func stop(at now: Instant, effects: inout Effects) {
    isStopped = true
    nextRound = nil
    probes.stop(effects: &effects)
    endDrain(failure: nil, at: now, effects: &effects)
    endRound(at: now, effects: &effects)
    endPoll(at: now, effects: &effects)
    cancelPull(at: now, effects: &effects)
    endPeerQueries(at: now, effects: &effects)
    endReports(at: now, effects: &effects)
    for call in catalogue.compactMap(\.value.call) { rpc.cancel(call, at: now, effects: &effects) }
    catalogue = [:]
    for call in watches.keys.sorted().compactMap({ watches[$0]?.call }) { rpc.cancel(call, at: now, effects: &effects) }
    watches = [:]
    for forward in forwards {
      if let call = forward.call { rpc.cancel(call, at: now, effects: &effects) }
    }
    forwards = []
    for stream in streams { if let handle = stream.handle { rpc.resetStream(handle, at: now, effects: &effects) } }
    streams = []
    for follower in followers { rpc.resetStream(follower.handle, at: now, effects: &effects) }
    followers = []
    events = []
  }

  /// Continues with a new identity, in answer to `.newIdentityNeeded`. Both arguments are UUIDs of 36 characters.
  public mutating func adopt(nodeID: String, secretID: String, at now: Instant, effects: inout Effects) {
    guard !isStopped else { return }
    effects.log.log(
      .warn, Self.logModule,
      "node ID is in use by another machine (this disk looks like a copy); generating a new ID",
      ["old_id": persisted.nodeID, "new_id": nodeID])
    let cluster = persisted.cluster
    persisted = ClientPersistedState(
      nodeID: nodeID, secretID: secretID, machineID: configuration.machineID, servers: persisted.servers)
    persisted.cluster = cluster
    emit(.identityChanged)
    allocationTable.host = taskHost
    endPoll(at: now, effects: &effects)
    endRound(at: now, effects: &effects)
    status.isRegistered = false
    status.lastHeartbeat = nil
    backoff.reset()
    nextRound = now
  }

  /// Answers a server's request; `body` appends exactly one encoded value. Ignored when the request is gone.
  public mutating func answer(
    _ request: RequestID, at now: Instant, effects: inout Effects, body: (inout [UInt8]) -> Void
  ) {
    rpc.respond(to: request, at: now, effects: &effects, body: body)
    takeRPCEvents(at: now, effects: &effects)
  }

  /// Answers a server's request with an error message.
  public mutating func refuse(_ request: RequestID, error: String, at now: Instant, effects: inout Effects) {
    rpc.fail(request, error: error, at: now, effects: &effects)
    takeRPCEvents(at: now, effects: &effects)
  }

  // MARK: Events of the RPC machine

  mutating func takeRPCEvents(at now: Instant, effects: inout Effects) {
    while rpc.hasEvents {
      var taken = RPCEventBatch()
      swap(&taken, &batch)
      rpc.takeEvents(into: &taken)
      for event in taken.events { handle(event, taken, at: now, effects: &effects) }
      taken.removeAll()
      swap(&taken, &batch)
    }
  }

  private mutating func handle(
    _ event: RPCEvent, _ batch: borrowing RPCEventBatch, at now: Instant, effects: inout Effects
  ) {
    switch event {
    case .response(let call, let outcome):
      if let attempt = round?.attempts.first(where: { $0.call == call }) {
        finish(attempt, Answer(outcome, batch, from: attempt.address), at: now, effects: &effects)
      } else if poll.call == call {
        finishPoll(Answer(outcome, batch, from: poll.address), at: now, effects: &effects)
      } else if drain?.call == call {
        finishDrainCall(Answer(outcome, batch, from: nil), at: now, effects: &effects)
      } else if pull.call == call {
        finishPull(Answer(outcome, batch, from: pull.address), at: now, effects: &effects)
      } else if let id = peerQueries.first(where: { $0.value.call == call })?.key {
        finishPeerQuery(for: id, Answer(outcome, batch, from: nil), at: now, effects: &effects)
      } else if reports.call == call {
        finishReports(Answer(outcome, batch, from: reports.address), at: now, effects: &effects)
      } else if let id = catalogue.first(where: { $0.value.call == call })?.name {
        finishServiceCall(id, Answer(outcome, batch, from: nil), at: now, effects: &effects)
      } else if let (key, watch) = watches.first(where: { $0.value.call == call }) {
        finishWatch(key, Answer(outcome, batch, from: watch.address), at: now, effects: &effects)
      } else {
        finishForward(call, outcome, batch, at: now, effects: &effects)
      }
    case .request(let request, let session, .clientServersChanged, let body):
      takePush(request, session, batch.bytes(body), at: now, effects: &effects)
    case .request(let request, _, .clientStatsStats, _) where configuration.servesStatistics && !isStopped:
      emit(.statisticsRequested(request))
    case .request(let request, _, let method, let body) where method.isAboutAllocation && !isStopped:
      answerAllocationRequest(request, method, batch.bytes(body), at: now, effects: &effects)
    case .request(let request, _, let method, let body) where method.isAboutNode && !isStopped:
      answerNodeRequest(request, method, batch.bytes(body), at: now, effects: &effects)
    case .request(let request, _, _, _):
      rpc.reject(request, at: now, effects: &effects)
    case .sessionStarted(let session, let peer, _):
      sessions.append((session, peer))
      emit(.connectedTo(peer))
    case .sessionEnded(let session):
      sessionEnded(session, at: now, effects: &effects)
    case .streamingRequest, .streamingAnswer, .streamBytes, .streamFinished, .streamDrained, .streamEnded:
      handleStream(event, batch, at: now, effects: &effects)
    case .requestAbandoned(let request): restarts.removeAll { $0.request == request }
    case .raftConnection: break
    }
  }

  mutating func emit(_ event: ClientEvent) { events.append(event) }

  mutating func remember(servers list: [SocketAddress]) {
    persisted.servers = list
    status.servers = list
    emit(.serversChanged(list))
  }
}

/// The result of a call, with its bytes.
enum Answer: Hashable, Sendable {
  case reply([UInt8])
  case remoteError(String)
  case failure(RPCFailure, SocketAddress?)

  init(_ outcome: RPCOutcome, _ batch: borrowing RPCEventBatch, from address: SocketAddress?) {
    switch outcome {
    case .reply(let range): self = .reply(batch.bytes(range).copy())
    case .remoteError(let range): self = .remoteError(batch.bytes(range).text())
    case .failure(let failure): self = .failure(failure, address)
    }
  }

  /// Whether the call failed for a reason that has nothing to do with its content.
  var isOutage: Bool {
    switch self {
    case .reply: false
    case .remoteError(let text): ServerFailure.isLeaderless(text)
    case .failure(.dial, _), .failure(.noStream, _), .failure(.tooManyCalls, _): true
    case .failure: false
    }
  }

  /// The error as shown in the log; empty for a reply.
  var errorText: String {
    switch self {
    case .reply: ""
    case .remoteError(let text): text
    case .failure(let failure, let address): failure.text(address: address)
    }
  }
}
