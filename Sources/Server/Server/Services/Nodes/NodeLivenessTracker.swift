import Base
import State
import Wire

/// The leader's timers for its nodes, and nodes whose heartbeat is overdue.
struct NodeLivenessTracker: Sendable {
  static let collectInterval = Interval.minutes(5)
  /// The most heartbeats that expire in one turn. Many clients may fall silent at once (a failed network switch, a
  /// change of leaders), and gossip and consensus must continue meanwhile. A turn is one iteration of the event loop.
  static let expiriesPerTurn = 256
  /// No more heartbeats expire while this many log entries are uncommitted.
  static let uncommittedLogMax = 2048
  static let expiryPause = Interval.milliseconds(2)
  /// Timers that a new leader starts in one turn.
  static let armedPerTurn = 4096
  /// The most concurrent connection lookups for overdue nodes. Any more suggests that the leader itself was
  /// unreachable.
  static let overdueNodesMax = 512

  /// The timers that a new leader has still to start.
  struct PendingTimers: Hashable, Sendable {
    var next: NodeID
    /// The deadline that the timers are set to.
    var until: Instant
    /// When the last heartbeat that the former leader has asked for is due.
    var dueAt: Instant
    /// When to resume.
    var at: Instant
  }

  /// An overdue node that may still be connected to a server.
  struct OverdueNode: Hashable, Sendable {
    /// When its heartbeat became overdue.
    var since: Instant
    /// Whether a lookup of the node's connection on the other servers is in progress.
    var isLookupPending = false
  }

  var timers: HeartbeatTimers
  var census: HeartbeatCensus = .init()
  /// For each down node whose stored status time lies in the future, when this leader first noticed that.
  var misdatedSince: [NodeID: Instant] = [:]
  var pendingTimers: PendingTimers?
  var overdueNodes: [NodeID: OverdueNode] = [:]
  /// No more heartbeats are declared missed until then.
  var expiresAgainAt: Instant?
  /// Nodes that the last garbage collection found down for long enough. The next one deregisters them.
  var collectable: Set<NodeID> = []
  var collectAt: Instant?
  /// Statuses that are in the log and perhaps not in the state yet, with the indexes of their entries.
  private var statuses: [NodeID: (status: String, index: UInt64)] = [:]
  /// When `statuses` reaches this size, the applied ones are dropped.
  private var pruneThreshold = 64

  init() { timers = HeartbeatTimers() }

  /// `growing` enables a deliberate leak of timers, which the simulation tests must detect.
  init(growing: Bool, collectAt now: Instant) {
    timers = HeartbeatTimers(growing: growing)
    collectAt = now + Self.collectInterval
  }

  var deadline: Instant? {
    let expiry = timers.deadline.map { max($0, expiresAgainAt ?? $0) }
    return earliest(earliest(expiry, pendingTimers?.at), earliest(collectAt, census.deadline))
  }

  mutating func proposed(_ status: String, of id: NodeID, at index: UInt64, applied: UInt64) {
    if statuses.count >= pruneThreshold {
      statuses = statuses.filter { $0.value.index > applied }
      pruneThreshold = max(64, statuses.count * 2)
    }
    statuses[id] = (status, index)
  }

  /// The status that the node is about to get; nil if none is under way.
  func proposedStatus(of id: NodeID, applied: UInt64) -> String? {
    statuses[id].flatMap { $0.index > applied ? $0.status : nil }
  }

  /// Clears the node's overdue state.
  mutating func clearOverdue(_ id: NodeID) {
    if !overdueNodes.isEmpty { overdueNodes[id] = nil }
  }

  /// Brings the timer of a node forward, if the node is still overdue.
  mutating func hasten(_ id: NodeID, to now: Instant) {
    if overdueNodes[id]?.isLookupPending == false { timers.arm(id, at: now) }
  }

  /// Stops tracking a node that is down or is being deregistered.
  mutating func forget(_ id: NodeID) {
    census.forget(id)
    timers.disarm(id)
    clearOverdue(id)
  }
}
