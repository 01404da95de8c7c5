import Base
import Raft
import Scheduler
import State
import Wire

/// Snapshots between servers: when one is taken, and how a leader's replaces our state.
extension ServerCore {
  /// `raft_snapshot_interval` applies until the log exceeds this multiple of the threshold.
  private static let snapshotThresholdsMax = 4
  /// After a snapshot that could not be written: the disk may be full for hours.
  private static let snapshotRetryInterval = Interval.seconds(10)

  /// Raft asks for a snapshot: a peer lags behind the log, or the log has grown.
  mutating func snapshotWanted(_ effects: inout Effects) {
    guard replica.state.canSnapshot else {
      return warnAboutForeignEntries("no snapshot is taken and the whole log is kept", &effects)
    }
    guard !replica.snapshots.isEncoding, isSnapshotDue, !replica.isDoubted else { return }
    replica.snapshots.isEncoding = true
    replica.snapshots.begunAt = now.instant
    let index = hasFlaw(.snapshotClaimsMore) ? region.raft.deliveredIndex : replica.appliedIndex
    events.append(.encodeState(replica.state, at: index))
  }

  private var isSnapshotDue: Bool {
    guard let begun = replica.snapshots.begunAt else { return true }
    let hasFailed = region.raft.hasFailedSnapshot || replica.snapshots.wasUnreadable
    if hasFailed, now.instant - begun < Self.snapshotRetryInterval { return false }
    guard now.instant - begun < configuration.snapshotInterval else { return true }
    let bound = configuration.region.raftLimits.snapshotThreshold * Self.snapshotThresholdsMax
    return region.raft.isSnapshotAwaited || replica.appliedIndex - region.raft.snapshotIndex >= bound
  }

  mutating func stateEncoded(_ bytes: [UInt8], at index: LogIndex, _ effects: inout Effects) {
    let isNoOp = replica.snapshots.isNoOp
    replica.snapshots.wasUnreadable = false
    replica.snapshots.isEncoding = false
    replica.snapshots.isNoOp = false
    if !isNoOp { region.raft.provideSnapshot(bytes, at: index, now: now.instant, effects: &effects) }
  }

  mutating func stateNotEncoded(_ error: SnapshotError, _ effects: inout Effects) {
    replica.snapshots.isEncoding = false
    replica.snapshots.isNoOp = false
    replica.snapshots.wasUnreadable = true
    effects.log.log(
      .error, "nomad.fsm",
      "a snapshot of this state could not be restored, so the whole log is kept; please report this",
      ["error": "\(error)"])
  }

  mutating func warnAboutUnreadableRecords(_ effects: inout Effects) {
    guard replica.state.unreadableCount != replica.reportedUnreadable else { return }
    replica.reportedUnreadable = replica.state.unreadableCount
    guard replica.reportedUnreadable > 0 else { return }
    effects.log.log(
      .warn, "nomad.fsm", "the snapshot has records that this version cannot read: they are kept, but not used",
      ["records": "\(replica.reportedUnreadable)"])
  }

  /// A server of another version or implementation shares the region, and what it writes is not in our state. It stays
  /// in the log, so nothing is lost.
  func warnAboutForeignEntries(_ consequence: String, _ effects: inout Effects) {
    effects.log.log(
      .warn, "nomad.fsm", "the log has entries that this version does not model: \(consequence)",
      ["entries": "\(replica.state.foreignEntries)"])
  }

  /// Whoever is replacing Nomad servers must hear of this before the last one is gone.
  mutating func warnAboutForeignTables(except expected: ForeignTables, _ effects: inout Effects) {
    let tables = replica.state.foreignTables.subtracting(expected)
    guard !replica.reportedTables.isSuperset(of: tables) else { return }
    replica.reportedTables = tables
    let kinds: [(ForeignTables, String)] = [
      (.other, "ACLs or volumes"), (.variables, "external root keys"), (.allocations, "records of another version"),
    ]
    effects.log.log(
      .warn, "nomad.fsm", "this region holds data that nomadd does not model: keep its Nomad servers",
      ["data": kinds.filter { tables.contains($0.0) }.map(\.1).joined(separator: ", ")])
  }

  /// A leader's state is decoded before it replaces anything, here or on the disk.
  mutating func stateDecoded(_ result: Result<StateStore, SnapshotError>, _ effects: inout Effects) {
    var defect: String?
    switch result {
    case .success(let state): replica.snapshots.checked = Box(state)
    case .failure(let error): defect = "\(error)"
    }
    region.raft.snapshotChecked(defect: defect, at: now.instant, effects: &effects)
  }

  /// False: the state cannot be read, and the agent exits.
  mutating func restore(_ metadata: SnapshotMetadata, _ bytes: [UInt8], _ effects: inout Effects) -> Bool {
    let checked = replica.snapshots.checked?.value
    replica.snapshots.checked = nil
    do throws(SnapshotError) {
      if let checked, checked.lastIndex == metadata.index.value {
        replica.state = checked
      } else {
        replica.state = try StateStore(snapshot: bytes.bytes, index: metadata.index.value)
      }
    } catch {
      events.append(.region(.fatal("the leader's snapshot at index \(metadata.index) cannot be read: \(error)")))
      return false
    }
    // What is being encoded belongs to the old state.
    replica.snapshots.isNoOp = replica.snapshots.isEncoding
    pending.release(through: replica.appliedIndex)
    replica.watches.wakeAll()
    replica.watches.journal.restart()
    return true
  }
}
