import Base
import MessagePack

/// Tracks how many bytes of log entries follow an index, to within `step`. Only entries delivered since the start, or
/// since a snapshot replaced the state, are counted. Older entries are compacted once the counted ones reach the limit.
struct LogSize {
  /// The size of the newest snapshot; 0 until one is written or received.
  var snapshotBytes = 0
  private var total = 0
  /// Samples in ascending order: an index, and the total bytes up to and including its entry.
  private var totals: [(index: LogIndex, bytes: Int)] = []
  /// The total before the first of `totals`.
  private var compacted = 0

  static let step = 64 << 10

  init(snapshotBytes: Int = 0) { self.snapshotBytes = snapshotBytes }

  mutating func add(_ entry: LogEntry) {
    total += entry.wireBytes
    if total - (totals.last?.bytes ?? compacted) >= Self.step { totals.append((entry.index, total)) }
  }

  func bytes(after index: LogIndex) -> Int { total - total(through: index) }

  /// The last index that has at least `bytes` between itself and `end`; 0 if none is known.
  func index(_ bytes: Int, before end: LogIndex) -> LogIndex {
    let limit = total(through: end) - bytes
    return totals.last { $0.bytes <= limit }?.index ?? 0
  }

  mutating func compact(through index: LogIndex) {
    compacted = total(through: index)
    totals.removeAll { $0.index <= index }
  }

  private func total(through index: LogIndex) -> Int {
    let next = firstPosition(of: totals.count) { totals[$0].index > index }
    return next == 0 ? compacted : totals[next - 1].bytes
  }
}
