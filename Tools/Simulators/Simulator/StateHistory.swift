import Raft
import State
import Wire

/// The state that the committed log produces, entry by entry: what every server must have at the same index, however it
/// got there. The last states are kept, as copies that share their records.
struct StateHistory {
  static let statesKept = 2048

  private var states: [StateStore] = []
  /// Index of the first in `states`.
  private var first: UInt64 = 0
  private var last = StateStore()
  private var watches = WatchTable()

  mutating func apply(_ entry: LogEntry) {
    last.apply(entry, waking: &watches)
    if states.isEmpty { first = entry.index.value }
    states.append(last)
    guard states.count > 2 * Self.statesKept else { return }
    states.removeFirst(Self.statesKept)
    first += UInt64(Self.statesKept)
  }

  /// Nil if it is unknown or no longer kept.
  func state(at index: LogIndex) -> StateStore? {
    guard index.value >= first, index.value - first < UInt64(states.count) else { return nil }
    return states[Int(index.value - first)]
  }
}
