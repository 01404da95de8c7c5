import Base
import Raft
import Scheduler
import State
import Synchronization
import Wire

/// Raft snapshots: taking them, and replacing this server's state with a snapshot from the leader.
extension ServerCore {
  /// The wait after a snapshot could not be written, since the disk may stay full for hours.
  private static let snapshotRetryInterval = Interval.seconds(10)

  /// Raft asks for a snapshot: a peer lags behind the log, or the log has grown.
  mutating func snapshotWanted(_ effects: inout Effects) {
    guard replica.state.canSnapshot else {
      return warnAboutUnsupportedEntries("no snapshot is taken and the whole log is kept", &effects)
    }
    guard !replica.snapshots.isEncoding, isSnapshotDue, !replica.hasDiverged else { return }
    replica.snapshots.isEncoding = true
    replica.snapshots.begunAt = now.instant
    // Tests can inject a wrong index here, to prove that the simulator detects it.
    let index = hasPlantedBug(.snapshotClaimsMore) ? region.raft.deliveredIndex : replica.appliedIndex
    // A spool is a byte buffer that can spill to disk, so the snapshot need not fit into memory.
    offLoop("snapshot", in: .bulk) { [state = replica.state, empty = effects.makeSpool()] in
      Result {
        var snapshot = empty
        try state.writeSnapshot { piece in
          snapshot.append(piece)
          snapshot.spill()
        }
        return snapshot
      }
    } then: { server, result, effects in
      server.core.stateEncoded(result, at: index, &effects)
    }
  }

  private var isSnapshotDue: Bool {
    guard let begun = replica.snapshots.begunAt else { return true }
    let hasFailed = region.raft.hasFailedSnapshot || replica.snapshots.wasUnreadable
    if hasFailed, now.instant - begun < Self.snapshotRetryInterval { return false }
    guard now.instant - begun < configuration.snapshotInterval else { return true }
    return region.raft.isSnapshotAwaited || region.raft.isSnapshotOverdue
  }

  /// Hands the encoded snapshot to Raft. A disk error during encoding is reported when Raft saves the snapshot.
  private mutating func stateEncoded(_ result: Result<Spool, any Error>, at index: LogIndex, _ effects: inout Effects) {
    let isNoOp = replica.snapshots.isObsolete
    replica.snapshots.isEncoding = false
    replica.snapshots.isObsolete = false
    replica.snapshots.wasUnreadable = false
    switch result {
    case .success(let snapshot):
      if !isNoOp { region.raft.provideSnapshot(snapshot, at: index, now: now.instant, effects: &effects) }
    case .failure(let error):
      replica.snapshots.wasUnreadable = true
      effects.log.log(
        .error, "nomad.fsm",
        "a snapshot of this state could not be restored, so the whole log is kept; please report this",
        ["error": "\(error)"])
    }
  }

  mutating func warnAboutUnreadableRecords(_ effects: inout Effects) {
    guard replica.state.unreadableCount != replica.reportedUnreadable else { return }
    replica.reportedUnreadable = replica.state.unreadableCount
    guard replica.reportedUnreadable > 0 else { return }
    effects.log.log(
      .warn, "nomad.fsm", "the snapshot has records that this version cannot read: they are kept, but not used",
      ["records": "\(replica.reportedUnreadable)"])
  }

  /// Warns that a server of another version or implementation writes entries that our state does not model. The entries
  /// stay in the log, so nothing is lost.
  func warnAboutUnsupportedEntries(_ consequence: String, _ effects: inout Effects) {
    effects.log.log(
      .warn, "nomad.fsm", "the log has entries that this version does not model: \(consequence)",
      ["entries": "\(replica.state.unsupportedEntries)"])
  }

  /// An operator who migrates from Nomad must see this warning before removing the last Nomad server.
  mutating func warnAboutUnsupportedTables(except expected: UnsupportedTables, _ effects: inout Effects) {
    let tables = replica.state.unsupportedTables.subtracting(expected)
    guard !replica.reportedTables.isSuperset(of: tables) else { return }
    replica.reportedTables = tables
    let kinds: [(UnsupportedTables, String)] = [
      (.other, "ACLs or volumes"), (.variables, "external root keys"), (.allocations, "records of another version"),
    ]
    effects.log.log(
      .warn, "nomad.fsm", "this region holds data that nomadd does not model: keep its Nomad servers",
      ["data": kinds.filter { tables.contains($0.0) }.map(\.1).joined(separator: ", ")])
  }

  /// Decodes a snapshot from the leader and tells Raft whether it is valid, before it replaces anything in memory or on
  /// disk.
  mutating func check(_ snapshot: Spool, at index: LogIndex) {
    offLoop("decode", in: .bulk) {
      Result { try StateStore(snapshot: snapshot, index: index.value) }
    } then: { server, result, effects in
      var defect: String?
      switch result {
      case .success(let state): server.core.replica.snapshots.checked = Box(state)
      case .failure(let error): defect = "\(error)"
      }
      server.core.region.raft.snapshotChecked(defect: defect, at: server.core.now.instant, effects: &effects)
    }
  }

  /// Frees a state store on a worker thread, because freeing a million records takes about a second.
  mutating func discard(_ state: StateStore) {
    offLoop("discard", in: .bulk) { [last = LastReference(state)] in
      last.state.withLock { $0 = nil }
    } then: { _, _, _ in
    }
  }

  /// Replaces the state with the checked snapshot. Returns false if there is none, and the agent then exits.
  mutating func restore(at index: LogIndex) -> Bool {
    guard let checked = replica.snapshots.checked?.value, checked.lastIndex == index.value else {
      events.append(.region(.fatal("the snapshot at index \(index) was not decoded; please report this")))
      return false
    }
    discard(replica.state)
    replica.state = checked
    replica.snapshots.checked = nil
    // A snapshot that is still being encoded belongs to the old state.
    replica.snapshots.isObsolete = replica.snapshots.isEncoding
    pending.release(through: replica.appliedIndex)
    replica.epoch &+= 1
    replica.catalog = nil
    replica.watches.wakeAll()
    replica.watches.eventBuffer.restart()
    return true
  }
}

/// Lets a worker thread drop the last reference to a state. A closure cannot release its captures, and is itself
/// released on the event loop.
private final class LastReference: Sendable {
  let state: Mutex<StateStore?>

  init(_ state: StateStore) { self.state = Mutex(state) }
}
