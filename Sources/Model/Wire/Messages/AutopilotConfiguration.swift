import Base
import Records

/// Replicated settings of the autopilot. Nomad's `AutopilotConfig`: in the RPCs of `Operator` and log entries of type
/// 24.
public struct AutopilotConfiguration: Record, Hashable, Sendable {
  /// Whether failed servers are removed from Raft automatically.
  public var cleanupDeadServers = true
  /// How long a new server must be healthy before it may vote.
  public var serverStabilizationTime = Interval.seconds(10)
  /// A server that has not heard from the leader for longer is unhealthy.
  public var lastContactThreshold = Interval.milliseconds(200)
  /// A server whose log is more entries behind the leader's is unhealthy.
  public var maxTrailingLogs: UInt64 = 250
  /// Dead servers are not removed if fewer voters than this would remain.
  public var minQuorum: UInt64 = 0
  /// A setting of Nomad Enterprise.
  public var enableRedundancyZones = false
  /// A setting of Nomad Enterprise.
  public var disableUpgradeMigration = false
  /// A setting of Nomad Enterprise.
  public var enableCustomUpgrades = false
  /// The Raft index of the entry that created the record.
  public var createIndex: UInt64 = 0
  /// For a check-and-set the index that the stored configuration must have.
  public var modifyIndex: UInt64 = 0

  /// Nomad's defaults, written by the first leader.
  public init() {}

  /// Reads one map; absent fields are zero, as Go decodes them.
  public init(_ reader: inout MessagePackReader) throws(WireError) {
    cleanupDeadServers = false
    serverStabilizationTime = .zero
    lastContactThreshold = .zero
    maxTrailingLogs = 0
    try Fields.read(&reader) { declare(&$0) }
  }

  public mutating func declare(_ field: inout Fields) {
    field("CleanupDeadServers", &cleanupDeadServers)
    field("CreateIndex", &createIndex)
    field("DisableUpgradeMigration", &disableUpgradeMigration)
    field("EnableCustomUpgrades", &enableCustomUpgrades)
    field("EnableRedundancyZones", &enableRedundancyZones)
    field("LastContactThreshold", &lastContactThreshold, json: .duration)
    field("MaxTrailingLogs", &maxTrailingLogs)
    field("MinQuorum", &minQuorum)
    field("ModifyIndex", &modifyIndex)
    field("ServerStabilizationTime", &serverStabilizationTime, json: .duration)
  }
}
