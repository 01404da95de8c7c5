import Base
import RPC
import Wire
import Workload

/// Keeps the node registered, and finds the server that the client's other calls go to.
///
/// One *round* tries the listed servers in turn until one answers. The next server is tried immediately when one fails,
/// and in parallel when one is silent for a second. After the listed ones come the configured ones and the resolved
/// names. When all have failed, the next round is delayed (100 ms, doubling to 15 s).
struct Heartbeats: Sendable {
  /// What other parts of the client act on.
  enum HeartbeatEvent {
    case registered
    /// The servers may have marked the node as down since the last heartbeat.
    case mayHaveBeenDown
    /// A server has responded. `hasMoved` is true if it is a different server than before.
    case answered(SocketAddress, hasMoved: Bool)
    /// No server has answered in a round.
    case failed
    /// The servers reject this agent, because another agent has registered as this node.
    case refused
  }

  /// Events that `ClientMachine` has yet to take.
  var pendingEvents: [HeartbeatEvent] = []
  var round: HeartbeatRound?
  /// When the next round starts; `nil` while one is running.
  var nextRound: Instant?
  var backoff = Backoff(minimum: ClientTiming.retryMin, maximum: ClientTiming.retryMax)
  /// How often servers have forgotten the registration since the last successful heartbeat.
  var lostRegistrations = 0
  /// The start of the first round that has failed since a server last accepted the node.
  var failingSince: Instant?
  /// How often servers have refused the node's secret since it was last accepted.
  var secretRefusals = 0
  /// When `retry_max` is exhausted; nil once a server has answered.
  var joinDeadline: Instant?

  /// The driver fingerprints, which are registered along with `fingerprints` and the configuration.
  var drivers: [NodeDriver]
  var fingerprints: [AttributeSource: [NodeAttribute]] = [:]
  /// Counts the changes of the node's description.
  private(set) var nodeRevision = 0
  /// The last `nodeRevision` that the servers have accepted.
  var registeredRevision = 0
  /// Whether that registration went over TLS, so that the servers could record the node's key.
  var isRegisteredWithKey = false
  /// The revision of a registration that a slow server may still apply, overwriting a later one.
  var inFlightRevision: Int?
  private(set) var nodeStatus = Node.ready
  /// The last node status that the servers have accepted.
  var announcedStatus = Node.ready
  /// The node's scheduling eligibility, as last reported by the servers.
  var eligibility = "eligible"
  /// An operator has asked for a new identity, and none has arrived since.
  var wantsIdentity = false
  /// The last registration was refused with the introduction token, which a known node does not need.
  var skipsIntroduction = false

  /// The I/O layer's answers to `.resolve`, one row per name.
  var resolved: [(name: String, addresses: [SocketAddress])] = []
  /// The servers that Consul lists. They are asked last, and a server of another cluster gains nothing by being here.
  var hints: [SocketAddress] = []
  var nextResolve: Instant
  var nextRebalance: Instant
  /// How the operator has named other servers since the client last reached its cluster.
  var redirection: Redirection?
  /// The servers that an operator has named, until a round has tried them.
  var serversOnTrial: [SocketAddress] = []
  /// The last server list that a server pushed, to recognise an older one that arrives later on the same session.
  var lastPush: (session: SessionID, index: UInt64)?
  var lastPushAt: Instant?

  /// Finds out what listens at server addresses that do not speak RPC, for the error message.
  var probes = PortProbes()
  var distances = DistanceProbes()
  /// Addresses that the operator has been warned about.
  var warned: Set<SocketAddress> = []
  var hasLoggedIDConflict = false
  /// A server may still associate one of this agent's sessions with the node, and mistake it for a duplicate node's.
  var hasAcceptedSessions = false

  init(_ core: inout ClientCore, _ effects: inout Effects) {
    drivers = core.configuration.node.drivers
    nextResolve = core.now
    nextRound = core.now
    nextRebalance = core.now + ClientTiming.rebalanceMin + effects.random.interval(.zero, ClientTiming.rebalanceMin)
    // A client that has had servers may have tasks to look after, and waits for their return.
    joinDeadline = core.persisted.servers.isEmpty ? core.configuration.joinTimeMax.map { core.now + $0 } : nil
    redirection = core.isReconfigured ? .configuration : nil
    requestResolution(&core)
  }

  var deadline: Instant? {
    earliest(earliest(nextRound, round?.hedgeAt), earliest(nextRebalance, earliest(probes.deadline, joinDeadline)))
  }

  mutating func handleTimeout(_ core: inout ClientCore, _ effects: inout Effects) {
    let now = core.now
    if let due = joinDeadline, now >= due { giveUp(&core) }
    if let due = probes.deadline, now >= due {
      probes.handleTimeout(at: now, effects: &effects)
      logFindings(&core, &effects)
    }
    if now >= nextRebalance { rebalance(&core, &effects) }
    if let due = nextRound, now >= due { startRound(&core, &effects) }
    if let due = round?.hedgeAt, now >= due { hedge(&core, &effects) }
  }

  /// Schedules a new registration, because the node's description has changed.
  mutating func markNodeChanged(_ core: ClientCore) {
    nodeRevision += 1
    if core.status.isRegistered, round == nil { nextRound = core.now }
  }

  /// Registers the node again, over new connections. Servers record a node's TLS key only at its registration, and a
  /// ban finds the node by that record.
  mutating func registerNewKey(_ core: inout ClientCore, _ effects: inout Effects) {
    markNodeChanged(core)
    restartRound(&core, &effects)
    core.rpc.closeAll(effects: &effects)
  }

  /// Asks for a new identity with a heartbeat that is sent at once.
  mutating func renewIdentity(_ core: ClientCore) {
    wantsIdentity = true
    if core.status.isRegistered, round == nil { nextRound = core.now }
  }

  /// Brings the next heartbeat forward if it has a new status to report.
  mutating func announce(status: String, _ core: ClientCore) {
    let status = core.configuration.node.awaitsSubnet ? Node.initializing : status
    guard status != nodeStatus else { return }
    nodeStatus = status
    if status != announcedStatus, nextRound != nil, core.servers.first != nil { nextRound = core.now }
  }

  /// Cancels the round that is running, and begins another without delay.
  mutating func restartRound(_ core: inout ClientCore, _ effects: inout Effects) {
    endRound(&core, &effects)
    backoff.reset()
    nextRound = core.now
  }

  mutating func stop(_ core: inout ClientCore, _ effects: inout Effects) {
    nextRound = nil
    endTrial(failure: "the client is stopping", &core)
    probes.stop(effects: &effects)
    distances.stop(effects: &effects)
    endRound(&core, &effects)
  }
}
