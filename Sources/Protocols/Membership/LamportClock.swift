/// A logical clock that is always later than everything it has seen. Saturates far below the largest integer, because
/// peers can send any time.
struct LamportClock: Hashable, Sendable {
  private(set) var time: UInt64 = 1

  static let ceiling: UInt64 = 1 << 63

  /// True if an honest peer can have reached this time.
  static func isPlausible(_ time: UInt64) -> Bool { time < ceiling }

  mutating func witness(_ seen: UInt64) {
    guard Self.isPlausible(seen), seen >= time else { return }
    time = seen + 1
  }

  mutating func increment() {
    if Self.isPlausible(time) { time += 1 }
  }
}
