import Base
import Wire

/// Something that happened to a node, as `nomad node status` lists it. Nomad's `NodeEvent`: in a node, and in the log
/// entries that change one.
public struct NodeEvent: Record, Hashable, Sendable {
  /// A human-readable message; the usual texts are the constants of this type.
  public var message = ""
  /// The source of the event, such as `NodeEvent.cluster` or `NodeEvent.drain`.
  public var subsystem = ""
  /// Further facts by name; nil if there are none.
  public var details: NameMap<String>?
  /// When the event happened, by the wall clock.
  public var time = GoTime.zero
  /// The Raft index of the entry that created the record.
  public var createIndex: UInt64 = 0
  private var rest = EncodedFields()

  public init(_ message: String, subsystem: String = NodeEvent.cluster, at time: WallTime) {
    self.message = message
    self.subsystem = subsystem
    self.time = GoTime(time)
  }

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("CreateIndex", &createIndex)
    field("Details", &details)
    field("Message", &message)
    field("Subsystem", &subsystem)
    field("Timestamp", &time, json: .time)
    field.rest(&rest)
  }

  /// The subsystem of events about registration, heartbeats and eligibility.
  public static let cluster = "Cluster"
  /// The subsystem of events about drains.
  public static let drain = "Drain"
  /// The subsystem of events about mirrored volumes, whose messages continue the node's name. nomadd only.
  public static let mirror: String = "Mirror"

  /// The message for a node's first registration.
  public static let registered = "Node registered"
  /// The message for a known node that registers again.
  public static let reregistered = "Node re-registered"
  /// The message for a node that registers with another boot ID than before. nomadd only.
  public static let rebooted = "Node rebooted"
  /// The message for a node whose heartbeat did not come in time.
  public static let heartbeatMissed = "Node heartbeat missed"
  /// The message for a ready node that answers none of the leader's pings. nomadd only.
  public static let stoppedAnswering = "Node stopped answering"
  /// The message that ends `stoppedAnswering`. nomadd only.
  public static let answersAgain = "Node answers again"
  /// The message for a node that was restored from a backup. It gets no allocations until its client reconnects.
  public static let awaitedAfterRestore = "Node awaited after the cluster was restored from a backup"
  /// The message for a node that comes back with a heartbeat.
  public static let reregisteredByHeartbeat = "Node reregistered by heartbeat"
  /// The message for a node that takes new allocations again.
  public static let markedEligible = "Node marked as eligible for scheduling"
  /// The message for a node that is closed to new allocations.
  public static let markedIneligible = "Node marked as ineligible for scheduling"
  /// The message for the start of a drain.
  public static let drainSet = "Node drain strategy set"
  /// The message for a changed drain. The misspelling is deliberate, and matches Nomad's event.
  public static let drainUpdated = "Node drain stategy updated"
  /// The message for a drain that was cancelled.
  public static let drainDisabled = "Node drain disabled"
  /// The message for a drain that has finished.
  public static let drainComplete = "Node drain complete"
}

extension Node {
  /// Since when this ready node has not answered the leader; nil if it does. Decodes the node's events.
  public var unresponsiveSince: WallTime? {
    guard status == Self.ready else { return nil }
    let decisive = [NodeEvent.stoppedAnswering, NodeEvent.answersAgain, NodeEvent.heartbeatMissed]
    // Events that cannot be decoded were not written by nomadd.
    let last = (try? events.decoded())?.last { decisive.contains($0.message) }
    return last?.message == NodeEvent.stoppedAnswering ? last?.time.wall : nil
  }
}
