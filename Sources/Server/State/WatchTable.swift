import Wire
import Workload

/// Identifies a blocking query to its owner, which picks the number and never reuses it.
public struct WaiterID: Hashable, Comparable, Sendable {
  public let number: UInt64
  public init(number: UInt64) { self.number = number }
  public static func < (a: WaiterID, b: WaiterID) -> Bool { a.number < b.number }
}

/// What a blocking query depends on.
public enum WatchTopic: Hashable, Sendable {
  /// Any change of the node table.
  case nodes
  /// The record of one node, its appearance and removal included.
  case node(NodeID)
  /// Allocations of one node.
  case allocations(NodeID)
  case allocation(AllocationID)
  case allocationList
  /// A job and everything that belongs to it.
  case job(JobKey)
  case jobs
  case evaluation(EvaluationID)
  case evaluations
  case deployment(DeploymentID)
  case deployments
  case catalog(CatalogTable)
  /// The catalog as clients replicate it. Whoever derives it from the state wakes these waiters.
  case catalogFeed
  case access(ACLTableName)
  case scheduler
  case autopilot
  /// Every entry of the log.
  case everything
}

/// Blocking queries that wait for a change. Not part of the replicated state: waiters are local to a server.
///
/// Calling order: `watch` after a query whose index was not above the caller's; after each `apply` or restore take the
/// woken waiters, run their queries again, and watch again where the index is still too low. A waiter is woken once.
public struct WatchTable: Sendable {
  /// Maximum number of waiters; beyond it `watch` returns false.
  public static let waitersMax = 1 << 20

  private var waiters: [WatchTopic: Set<WaiterID>] = [:]
  private var topics: [WaiterID: WatchTopic] = [:]
  private var woken: [WaiterID] = []
  /// Changes since the last `takeChanges`. Nil when not tracked; only the leader tracks them.
  private var changes: [RecordChange]?
  /// Whether anybody has ever watched `.catalogFeed`. From then on, changes are kept for `takeCatalogChanges`.
  public private(set) var isCatalogFollowed = false
  private var catalogChanges: [CatalogChange] = []
  /// Nil until the first `takeTimelineChanges`.
  private var timelineChanges: [RecordChange]?
  /// The recent events, for subscribers of the event stream.
  public var eventBuffer = EventBuffer()

  public init() {}

  /// The number of queries that are waiting.
  public var count: Int { topics.count }

  /// False when the table is full. Precondition: the waiter is not in the table.
  public mutating func watch(_ topic: WatchTopic, _ waiter: WaiterID) -> Bool {
    precondition(topics[waiter] == nil)
    guard topics.count < Self.waitersMax else { return false }
    if case .catalogFeed = topic { isCatalogFollowed = true }
    topics[waiter] = topic
    waiters[topic, default: []].insert(waiter)
    return true
  }

  /// Forgets a waiter that timed out or whose caller is gone; a waiter that is unknown or already woken is ignored.
  public mutating func unwatch(_ waiter: WaiterID) {
    guard let topic = topics.removeValue(forKey: waiter) else { return woken.removeAll { $0 == waiter } }
    waiters[topic]?.remove(waiter)
    if waiters[topic]?.isEmpty == true { waiters[topic] = nil }
  }

  /// The waiters woken since the last call, in the order in which they began to wait per topic.
  public mutating func takeWoken() -> [WaiterID] {
    defer { woken.removeAll() }
    return woken
  }

  /// Whether there are woken waiters to take.
  public var hasWoken: Bool { !woken.isEmpty }

  /// Starts or stops tracking changes.
  public mutating func trackChanges(_ isWanted: Bool) { changes = isWanted ? [] : nil }

  mutating func recordChanges(_ records: [RecordChange], _ catalog: [CatalogChange]) {
    changes?.append(contentsOf: records)
    if isCatalogFollowed { catalogChanges += catalog }
    timelineChanges?.append(contentsOf: records)
  }

  /// Whether `takeTimelineChanges` would return anything.
  public var hasTimelineChanges: Bool { timelineChanges?.isEmpty == false }

  /// Removes and returns the changes since the last call. The first call begins to track them.
  public mutating func takeTimelineChanges() -> [RecordChange] { exchange(&timelineChanges, with: []) ?? [] }

  /// Removes and returns the changes since the last call. Always empty unless they are tracked, as on the leader.
  public mutating func takeChanges() -> [RecordChange] {
    guard let gathered = changes, !gathered.isEmpty else { return [] }
    changes = []
    return gathered
  }

  /// Removes and returns the changes since the last call, oldest first.
  public mutating func takeCatalogChanges() -> [CatalogChange] { exchange(&catalogChanges, with: []) }

  /// Moves the topic's waiters to those that `takeWoken` returns.
  public mutating func wake(_ topic: WatchTopic) {
    guard !waiters.isEmpty, let list = waiters.removeValue(forKey: topic) else { return }
    for waiter in list { topics[waiter] = nil }
    woken.append(contentsOf: list.sorted())
  }

  /// For a restore: every query is run against the new state.
  public mutating func wakeAll() {
    // Sorted, because a dictionary's order differs between runs and simulations must be repeatable.
    woken.append(contentsOf: topics.keys.sorted())
    topics.removeAll()
    waiters.removeAll()
  }
}
