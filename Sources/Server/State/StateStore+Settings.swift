import Base
import Wire

/// Effects of the messages that change region-wide settings.
extension StateStore {
  /// False on a check-and-set index mismatch.
  mutating func applyAutopilot(_ body: RawSpan, _ change: inout Change) throws(ApplyError) -> Bool {
    var wanted: AutopilotConfiguration?
    let isChecked = try Self.setting(body) { values throws(WireError) in wanted = try AutopilotConfiguration(&values) }
    guard var wanted else { throw .undecodable(.typeMismatch) }
    if isChecked, autopilot?.modifyIndex ?? 0 != wanted.modifyIndex { return false }
    wanted.createIndex = autopilot?.createIndex ?? change.index
    wanted.modifyIndex = change.index
    autopilot = wanted
    change.touch(.autopilot)
    return true
  }

  /// False on a check-and-set index mismatch.
  mutating func applyScheduler(_ body: RawSpan, _ change: inout Change) throws(ApplyError) -> Bool {
    var wanted: SchedulerConfiguration?
    let isChecked = try Self.setting(body) { values throws(WireError) in wanted = try SchedulerConfiguration(&values) }
    guard var wanted else { throw .undecodable(.typeMismatch) }
    if isChecked, scheduler?.modifyIndex ?? 0 != wanted.modifyIndex { return false }
    do throws(WireError) {
      try wanted.stamp(createIndex: scheduler?.createIndex ?? change.index, modifyIndex: change.index)
    } catch {
      throw .undecodable(error)
    }
    scheduler = wanted
    change.touch(.scheduler)
    return true
  }

  mutating func applyClusterMetadata(_ body: RawSpan) throws(ApplyError) {
    cluster = try ApplyError.decoding { () throws(WireError) in
      var reader = MessagePackReader(body)
      return try ClusterMetadata(&reader)
    }
  }

  /// Reads `{Config, CAS, ...}`; true when the write is a check-and-set.
  private static func setting(
    _ body: RawSpan, _ read: (inout MessagePackReader) throws(WireError) -> Void
  ) throws(ApplyError) -> Bool {
    var isChecked = false
    do throws(WireError) {
      var reader = MessagePackReader(body)
      try reader.readPairs { key, values throws(WireError) in
        switch key {
        case "Config": try read(&values)
        case "CAS": isChecked = try values.readBool()
        default: try values.skip()
        }
      }
    } catch {
      throw .undecodable(error)
    }
    return isChecked
  }
}
