import Audit
import Base
import RPC
import Wire
import Workload

/// Why the client has made a call, which determines the component that gets the response.
enum ClientCallPurpose: Hashable, Sendable {
  /// `poll` watches the list of this node's allocations, `pull` fetches them, and `reports` sends their statuses.
  case heartbeat, poll, pull, reports, drain, rootKeys
  case peerQuery(AllocationID)
  /// The catalog entry with this ID.
  case service(String)
  /// The mount with this key.
  case csi(String)
  case watch(TemplateWatch.Key)
  case forward(ForwardID)
  /// A step in resolving this ACL token.
  case token(String)
}

/// The state that the client's components share: identity, allocations, servers and pending calls. It depends on none
/// of the components.
struct ClientCore: Sendable {
  var configuration: ClientConfiguration
  var persisted: ClientPersistedState
  var status: ClientStatistics
  var allocations = AllocationTable()
  /// The host volumes that the node offers besides the configured ones.
  var dynamicVolumes: [NodeVolume] = []
  /// The versions of the operator's host volume plugins.
  var volumePlugins: [NodeAttribute] = []
  var csiPlugins = NodePlugins()
  var isStopped = false
  /// A server has said that this client's key is banned, and none has accepted the node since.
  var isBanned = false
  /// Audit entries for the writes that servers have forwarded and that are not answered yet.
  var audits = PendingAuditEntries<ServedRequestKey>()
  var events: [ClientEvent] = []
  /// The monotonic and wall-clock time of the input that is being handled.
  var clock: Moment

  var rpc: RPCMachine
  var servers: ServerList
  var sessions: [(id: SessionID, peer: SocketAddress)] = []
  /// Why the last round of heartbeats failed.
  var lastFailure = ""
  private(set) var calls: [CallID: (purpose: ClientCallPurpose, server: SocketAddress)] = [:]
  private var forwardCount: UInt64 = 0

  static let logModule = "client"
  static let serverLogModule = "client.server_mgr"

  init(_ configuration: ClientConfiguration, _ persisted: ClientPersistedState, at now: Instant) {
    self.configuration = configuration
    self.persisted = persisted
    if persisted.machineID.isEmpty { self.persisted.machineID = configuration.machineID }
    // The wall time is a placeholder until `ClientMachine` is given the real one.
    clock = Moment(instant: now, wall: WallTime(unixNanoseconds: now.nanoseconds))
    rpc = RPCMachine(configuration: configuration.rpc)
    let own = configuration.isAlsoServer ? configuration.servers.first : nil
    servers = ServerList(configuration.servers + persisted.servers, own: own)
    status = ClientStatistics(
      isRegistered: false, lastHeartbeat: nil, heartbeatPeriod: ClientTiming.heartbeatDefault,
      servers: servers.listed, nodeCount: 0, leaderAddress: "")
    allocations.host = taskHost
    allocations.lastContact = now
    allocations.finished = persisted.finished
    allocations.isIdentityUnconfirmed = hasChangedHost
    if persisted.isRefused || persisted.isLockedOut && !hasChangedHost { suspend() }
  }

  var now: Instant { clock.instant }

  mutating func advance(to now: Instant) { clock = Moment(instant: now, wall: clock.wall + (now - clock.instant)) }

  mutating func emit(_ event: ClientEvent) { events.append(event) }

  mutating func emit(_ outputs: [AllocationTable.Output]) {
    // Persist that an allocation has finished before its record is removed.
    if persisted.finished != allocations.finished {
      persisted.finished = allocations.finished
      emit(.persistedStateChanged)
    }
    for output in outputs {
      switch output {
      case .store(let id, let bytes): emit(.storeAllocation(id, bytes))
      case .task(let directive): emit(.task(directive))
      }
    }
  }

  // MARK: Calls

  /// Calls a server. The answer goes to the component that `purpose` names, unless the call is cancelled.
  mutating func call(
    _ method: String, to server: SocketAddress, for purpose: ClientCallPurpose, within limit: Interval,
    _ effects: inout Effects, body: (inout [UInt8]) -> Void
  ) -> CallID {
    let call = rpc.call(named: method, to: server, deadline: now + limit, at: now, effects: &effects, body: body)
    calls[call] = (purpose, server)
    return call
  }

  mutating func cancel(_ call: CallID?, _ effects: inout Effects) {
    guard let call, calls.removeValue(forKey: call) != nil else { return }
    rpc.cancel(call, at: now, effects: &effects)
  }

  /// Forgets a call that has been answered. Nil if it was cancelled.
  mutating func finish(_ call: CallID) -> (purpose: ClientCallPurpose, server: SocketAddress)? {
    calls.removeValue(forKey: call)
  }

  /// Answers a server's request. Ignored when the request is gone.
  mutating func answer(_ request: RequestID, _ answer: ForwardAnswer, _ effects: inout Effects) {
    switch answer {
    case .reply(let bytes):
      changeAudits { $0.end(.call(request)) { $0.setOutcome(.done) } }
      rpc.respond(to: request, at: now, effects: &effects) { $0 += bytes }
    case .error(let text):
      changeAudits { $0.end(.call(request)) { $0.setOutcome(error: text) } }
      rpc.fail(request, error: text, at: now, effects: &effects)
    }
  }

  /// Handles `Client.CheckCertificate`, a server's request to renew the TLS certificate. The client acknowledges it and
  /// emits an event, because another part of the agent manages certificates.
  mutating func handleCertificateCheck(_ request: RequestID, from session: SessionID, _ effects: inout Effects) {
    answer(request, .fields { _ in }, &effects)
    if let server = rpc.peer(of: session) { emit(.certificateCheckRequested(server)) }
  }

  mutating func makeForwardID() -> ForwardID {
    forwardCount += 1
    return ForwardID(number: forwardCount)
  }

  /// The token that servers from Nomad 1.6 on require: the signed identity, or else our secret. Older ones ignore it.
  var token: String { persisted.signedIdentity.isEmpty ? persisted.secretID : persisted.signedIdentity }

  /// The options of a write that is authenticated as this node.
  var writeRequest: WriteRequest {
    var write = WriteRequest(region: configuration.region)
    write.authToken = token
    return write
  }

  /// The options of a read that is authenticated as this node.
  func queryOptions(allowStale: Bool = false) -> QueryOptions {
    var options = QueryOptions(region: configuration.region, allowStale: allowStale)
    options.authToken = token
    return options
  }

  // MARK: Servers

  func isConnected(to address: SocketAddress) -> Bool { sessions.contains { $0.peer == address } }

  /// Whether the newest connection to the server uses TLS.
  func isSecured(to address: SocketAddress) -> Bool {
    sessions.last { $0.peer == address }.flatMap { rpc.certificate(of: $0.id) } != nil
  }

  /// Closes the connections to one address, or all. Their calls fail.
  mutating func endSessions(with address: SocketAddress? = nil, _ effects: inout Effects) {
    for session in sessions where address == nil || session.peer == address {
      rpc.endSession(session.id, at: now, effects: &effects)
    }
  }

  mutating func remember(servers list: [SocketAddress]) {
    persisted.servers = list
    status.servers = list
    emit(.serversChanged(list))
  }

  /// Whether a server of the client's cluster has been at this address.
  func isKnown(_ address: SocketAddress) -> Bool {
    servers.unlistedServer == address || persisted.servers.contains(address)
  }

  /// The configured servers as `region/entry`, used to detect that the operator has changed them.
  var configuredEntries: [String] {
    (configuration.servers.map(\.description) + configuration.serverNames).map { "\(configuration.region)/\($0)" }
  }

  /// Whether the configuration shares no server with the one under which the client joined, or the disk is a copy.
  var isReconfigured: Bool {
    let now = configuredEntries
    let before = persisted.joinedThrough
    return mayBeClone || (!now.isEmpty && !before.isEmpty && Set(now).isDisjoint(with: before))
  }

  // MARK: The node

  /// Whether the identity was created on another host. That alone does not prove a clone, since disks can be moved.
  var mayBeClone: Bool { !configuration.machineID.isEmpty && persisted.machineID != configuration.machineID }

  /// The value of `ClientPersistedState.acceptedAs` for this host.
  var hostSignature: String {
    "\(configuration.node.name) \(configuration.node.httpAddress) \(configuration.machineID)"
  }

  /// Whether the servers last accepted this disk on another host, from which it was either moved or copied.
  var hasChangedHost: Bool { persisted.acceptedAs.isEmpty ? mayBeClone : persisted.acceptedAs != hostSignature }

  /// Suspends the allocations because another agent has registered as this node. Only an agent that was replaced stops
  /// its tasks. A clone has started none, and a task that it recovered may be the original's process or container, if
  /// the two share a kernel or a container engine.
  mutating func suspend() {
    let startedAsCopy = hasChangedHost && allocations.isIdentityUnconfirmed
    allocations.suspend(stoppingTasks: !startedAsCopy)
    status.isRegistered = false
    let reason =
      if hasChangedHost {
        "this host is a copy of node \(persisted.nodeID)"
      } else if persisted.isLockedOut {
        "the servers know node \(persisted.nodeID) with another secret than this disk has"
      } else {
        "another host has registered as this node, \(persisted.nodeID)"
      }
    status.refusal = reason + ", so it runs none of that node's allocations"
  }

  var hasTasks: Bool { allocations.machines.values.contains { !$0.hasEnded } }

  /// Advances the allocations whose checks or registrations need a step, and returns them.
  mutating func advanceChecks(_ effects: inout Effects) -> [AllocationID] {
    var outputs: [AllocationTable.Output] = []
    let ids = allocations.advanceChecks(at: clock, &effects, into: &outputs)
    emit(outputs)
    return ids
  }

  var configuredMeta: NameMap<String> {
    let hasConsul = allocations.host.attributes[ConsulMachine.connectAttribute] != nil
    var meta = hasConsul ? ConnectSetup.defaultMeta : [:]
    for each in configuration.node.meta { meta[each.name] = each.value }
    return meta
  }

  var meta: NameMap<String> {
    var meta = configuredMeta
    for (name, value) in persisted.appliedMeta { meta[name] = value }
    return meta
  }

  /// The facts about this host that tasks can see.
  var taskHost: TaskHost {
    let node = configuration.node
    var host = TaskHost()
    host.nodeID = persisted.nodeID
    host.installation = "\(hostSignature) \(configuration.allocationsDirectory)"
    host.nodeName = node.name
    host.nodeClass = node.nodeClass
    host.nodePool = node.nodePool.isEmpty ? "default" : node.nodePool
    host.datacenter = node.datacenter
    host.region = configuration.region
    host.attributes = NameMap(node.attributes.map { (name: $0.name, value: $0.value) })
    host.meta = meta
    host.volumes = node.volumes
    host.rules = configuration.rules
    host.allocationsDirectory = configuration.allocationsDirectory
    host.csiDirectory = configuration.csiDirectory
    host.environment = configuration.environment
    return host
  }
}

/// The public, read-only view of the client.
extension ClientMachine {
  /// As given to `init`, with the node as `setHost` last described it.
  public var configuration: ClientConfiguration { core.configuration }
  /// Identity and last server list, to be kept on disk.
  public var persisted: ClientPersistedState { core.persisted }
  /// The state of the registration.
  public var status: ClientStatistics { core.status }
  /// The token that this node presents to its servers.
  public var ownToken: String { core.token }
  /// Whether `takeEvents` would return any.
  public var hasEvents: Bool { !core.events.isEmpty }
  /// The allocations that have left files or tasks here but no record, and that the servers have not decided about yet.
  public var unclaimedAllocations: Set<AllocationID> { core.allocations.restored.unclaimed }

  /// Whether servers are configured, or remembered from an earlier run.
  public var knowsServers: Bool { !core.configuredEntries.isEmpty || !core.persisted.servers.isEmpty }

  /// Whether the configured servers have yet to decide which cluster this client belongs to.
  public var awaitsConfiguredServers: Bool {
    !core.configuredEntries.isEmpty && (core.persisted.servers.isEmpty || core.isReconfigured)
  }

  /// Whether no server accepts the heartbeats, so that `handleServerHints` may help.
  public var needsServers: Bool { core.servers.first == nil || heartbeats.failingSince != nil }

  /// The longest time that `beginDrain`, or `stopTasks` once it is called, can take; nil if neither applies.
  public var drainTimeMax: Interval? {
    let draining = configuration.shutdownDrain.map { DrainProgress.requestTime + $0.timeMax(configuration.rules) }
    return drain?.shutdownTimeMax ?? draining
  }

  /// A snapshot of the client's metrics.
  public var metrics: ClientMetrics {
    ClientMetrics(core: core, eligibility: heartbeats.eligibility, restartTimes: restarts.times)
  }

  /// Whether the connection belongs to this state machine.
  public func owns(_ id: ConnectionID) -> Bool {
    core.rpc.owns(id) || heartbeats.probes.owns(id) || heartbeats.distances.owns(id)
  }

  /// True from `beginDrain` or `stopTasks` until `.drained`.
  public var isDraining: Bool { drain != nil }

  /// Whether a streaming RPC is about this node or one of its allocations, so that `openStream` needs no server.
  public func serves(_ method: RPCMethod, request: [UInt8]) -> Bool { core.servesStream(method, request: request) }
}

/// The result of a call, with its bytes.
enum Answer: Hashable, Sendable {
  case reply([UInt8])
  case remoteError(String)
  case failure(RPCFailure, SocketAddress?)

  init(_ outcome: RPCOutcome, _ batch: borrowing RPCEventBatch, from address: SocketAddress) {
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
    case .remoteError: errorCode?.isLeaderless == true
    case .failure(.dial, _), .failure(.noStream, _), .failure(.tooManyCalls, _): true
    case .failure: false
    }
  }

  /// Whether a server has refused the caller's token.
  var isDenial: Bool { errorCode == .permissionDenied }

  var errorCode: RPCErrorCode? { RPCErrorCode(parsing: errorText) }

  /// The error as shown in the log; empty for a reply.
  var errorText: String {
    switch self {
    case .reply: ""
    case .remoteError(let text): text
    case .failure(let failure, let address): failure.text(address: address)
    }
  }
}
