import Base
import Wire

/// Tells the death of a node from a fault on the servers' side, such as a firewall, which silences most nodes at once.
///
/// A missed heartbeat counts only if the leader has since heard at least as many nodes as it misses. While it misses
/// most of them, it doubts itself, and those nodes get `patience` to return.
struct HeartbeatCensus: Sendable {
  enum Verdict: Hashable, Sendable {
    case down
    /// Too few other nodes were due since. Ask again in a moment.
    case unclear
    /// The node fell silent together with most others, and counts as down only at that time.
    case doubted(until: Instant)
  }

  /// As long as a new leader of Nomad waits for its clients.
  static let patience: Interval = .minutes(5)
  /// A count reads every node, so its result is used for this long.
  static let countInterval: Interval = .seconds(1)

  private struct Contact: Sendable {
    var heardAt: Instant
    var dueAt: Instant
  }

  private var contacts: [NodeID: Contact] = [:]
  private var countedAt: Instant?
  /// Nodes that were due before this time have been silent while enough others were heard.
  private var trustedUntil: Instant = .start
  /// When most nodes were last found silent.
  private var doubtedAt: Instant?
  /// When the latest doubt ends. It is the same for all nodes, or the instances of the first to be declared down would
  /// be placed on the others.
  private var patienceEnd: Instant = .start
  /// The node that is not overdue and has not been heard for longest.
  private var witness: NodeID?

  /// Whether the last count found most nodes silent.
  var isDoubting: Bool { doubtedAt != nil && doubtedAt == countedAt }

  /// While the leader doubts, it counts regularly to notice the end.
  var deadline: Instant? { isDoubting ? countedAt.map { $0 + Self.countInterval } : nil }

  /// `heardAt` is `.start` for a node that this leader has not heard yet.
  mutating func expect(_ id: NodeID, by dueAt: Instant, heardAt: Instant) {
    contacts[id] = Contact(heardAt: heardAt, dueAt: dueAt)
  }

  mutating func forget(_ id: NodeID) { contacts[id] = nil }

  /// A node whose answer to a ping would settle an unclear verdict. Each count names one only once.
  mutating func takeWitness() -> NodeID? { witness.take() }

  mutating func recordAnswer(of id: NodeID, at now: Instant) {
    contacts[id]?.heardAt = now
    if !isDoubting { countedAt = nil }
  }

  /// Judges a node whose heartbeat has expired. `grace` is `heartbeat_grace`.
  mutating func verdict(on id: NodeID, grace: Interval, at now: Instant) -> Verdict {
    // The limit holds even if one doubt follows another.
    guard let dueAt = contacts[id]?.dueAt, now < dueAt + Self.patience * 2, contacts.count > 1 else { return .down }
    count(grace: grace, at: now)
    if let doubtedAt, dueAt <= doubtedAt { return now < patienceEnd ? .doubted(until: patienceEnd) : .down }
    return dueAt < trustedUntil ? .down : .unclear
  }

  /// O(n log n), at most once in `countInterval`.
  mutating func count(grace: Interval, at now: Instant) {
    if let countedAt, now < countedAt + Self.countInterval { return }
    let wasDoubting = isDoubting
    countedAt = now
    // A client sends its heartbeat when it is due, so each arrives a little late.
    let limit = now - min(grace / 2, .seconds(2))
    let punctual = contacts.filter { $0.value.dueAt > limit }.map { ($0.value.heardAt, $0.key) }.sorted(by: >)
    let missed = max(1, contacts.count - punctual.count)
    witness = punctual.last?.1
    trustedUntil = missed <= punctual.count ? punctual[missed - 1].0 : .start
    guard missed > max(1, punctual.count) else { return }
    doubtedAt = now
    if !wasDoubting { patienceEnd = now + Self.patience }
  }
}
