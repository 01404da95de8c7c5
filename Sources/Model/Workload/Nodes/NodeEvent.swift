import Base
import Wire

/// Something that happened to a node, as `nomad node status` lists it. Nomad's `NodeEvent`: in a node, and in the log
/// entries that change one.
public struct NodeEvent: Record, Hashable, Sendable {
  public var message = ""
  /// Where it comes from, such as `NodeEvent.cluster` or `NodeEvent.drain`.
  public var subsystem = ""
  public var details: NameMap<String>?
  public var time = GoTime.zero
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

  public static let registered = "Node registered"
  public static let reregistered = "Node re-registered"
  public static let heartbeatMissed = "Node heartbeat missed"
  public static let reregisteredByHeartbeat = "Node reregistered by heartbeat"
  public static let markedEligible = "Node marked as eligible for scheduling"
  public static let markedIneligible = "Node marked as ineligible for scheduling"
  public static let drainSet = "Node drain strategy set"
  /// Spelled as Nomad spells it.
  public static let drainUpdated = "Node drain stategy updated"
  public static let drainDisabled = "Node drain disabled"
  public static let drainComplete = "Node drain complete"
}
