import Base

/// Tells when the last of the clients that follow the catalog has a change. It reads no clock.
struct CatalogProgress {
  /// How many clients are current up to each Raft index.
  private var counts: [UInt64: Int]
  private var lowest: UInt64
  private var awaited: [(index: UInt64, entry: StageLog.Entry)] = []

  init(clients: Int, at index: UInt64) {
    counts = [index: clients]
    lowest = index
  }

  /// Ends the entry as soon as all clients have the change of that index, which may be now.
  mutating func expect(_ index: UInt64, for entry: StageLog.Entry, at now: Instant) {
    if index <= lowest { entry.succeed(at: now) } else { awaited.append((index, entry)) }
  }

  mutating func moveClient(from former: UInt64, to index: UInt64, at now: Instant) {
    counts[index, default: 0] += 1
    counts[former]? -= 1
    if counts[former] == 0 { counts[former] = nil }
    guard counts[lowest] == nil || index < lowest else { return }
    lowest = counts.keys.min() ?? index
    for change in exchange(&awaited, with: []) { expect(change.index, for: change.entry, at: now) }
  }
}
