import Base
import Raft
import Region
import Scheduler
import State
import Wire

/// How far a server had applied its log when it lost its leader. Raft learns only from a leader what is committed, so
/// without this a server that is restarted during an outage could show nothing newer than its last snapshot.
public struct CommitMark: Hashable, Sendable {
  let applied: LogIndex
  /// The end of the log. While that is the same, so is the whole log, and the mark is not out of date.
  let lastIndex: LogIndex
  let lastTerm: UInt64

  /// Three numbers in one line.
  public var text: String { "\(applied.value) \(lastIndex.value) \(lastTerm)\n" }
}

extension CommitMark {
  /// Nil for anything that `text` did not write.
  public init?(text: String) {
    let numbers = text.split(whereSeparator: \.isWhitespace).compactMap { UInt64($0) }
    guard numbers.count == 3, numbers[0] <= numbers[1] else { return nil }
    self.init(applied: LogIndex(numbers[0]), lastIndex: LogIndex(numbers[1]), lastTerm: numbers[2])
  }
}

extension ServerCore {
  /// The leader is gone, and no other is known.
  mutating func markCommit() {
    guard replica.hasCaughtUp, !replica.isDoubted else { return }
    let mark = CommitMark(
      applied: replica.appliedIndex, lastIndex: region.raft.lastLogIndex, lastTerm: region.raft.lastLogTerm.value)
    events.append(.storeCommitMark(mark))
  }

  /// Answers a stale read from the state that this server had before its restart; false if it cannot. That state is
  /// kept apart, because a recovery with `peers.json` may replace even entries that were committed.
  mutating func answerFromBeforeRestart(_ row: ReadRow, _ request: inout Request, _ effects: inout Effects) throws
    -> Bool
  {
    guard replica.commitMark != nil, !route.isOpen, !steersTasks(row, request), var state = recalledState(),
      state.foreignTables.isDisjoint(with: row.foreignTables)
    else { return false }
    swap(&state, &replica.state)
    defer { swap(&state, &replica.state) }
    let reading = try prepare(row, &request)
    // Nothing would ever wake a query that waits for this state to change.
    guard reading.topic(blocking: request.options) == nil else { return false }
    try answer(reading, request, &effects)
    return true
  }

  /// Applies the log up to the mark when it is first needed, which takes as long as after any start.
  private mutating func recalledState() -> StateStore? {
    if let state = replica.recalled { return state.value }
    guard let mark = replica.commitMark, mark.lastIndex == region.raft.lastLogIndex,
      mark.lastTerm == region.raft.lastLogTerm.value
    else { return nil }
    var (state, watches) = (replica.state, WatchTable())
    var index = replica.appliedIndex
    while index < mark.applied {
      index = index.next
      guard let entry = region.raft.entry(at: index) else {
        replica.commitMark = nil
        return nil
      }
      _ = state.apply(entry, waking: &watches)
    }
    replica.recalled = Box(state)
    return state
  }
}
