import Base
import Records

/// Replicated settings of the autopilot.
public struct AutopilotConfiguration: Record, Hashable, Sendable {
  public var cleanupDeadServers = true
  public var serverStabilizationTime = Interval.seconds(10)
  public var lastContactThreshold = Interval.milliseconds(200)
  public var maxTrailingLogs: UInt64 = 250
  public var minQuorum: UInt64 = 0
  public var enableRedundancyZones = false
  public var disableUpgradeMigration = false
  public var enableCustomUpgrades = false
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
