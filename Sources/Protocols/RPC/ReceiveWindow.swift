import Base

/// How much the peer may send on one stream before it has to wait.
///
/// The size follows twice what the owner consumes in a round trip. So it doubles while it is what holds the stream
/// back, and stops growing when the link or the reader is. About a round trip of data then waits in front of a
/// heartbeat. Only the receiver decides, so it works with every yamux peer.
struct ReceiveWindow: Sendable {
  /// The peer gets more only when this much was consumed.
  private static let step = YamuxSession.initialWindow / 2
  /// Two busy loops pass a grant no sooner than this, however near they are.
  private static let roundTripMin = Interval.milliseconds(1)

  /// Bytes the peer may still send.
  var open = YamuxSession.initialWindow
  /// By how much the size exceeds `YamuxSession.initialWindow`.
  private(set) var growth = 0
  private var ungranted = 0
  private var sample: (start: Instant, bytes: Int)?

  /// Returns how many more bytes to grant the peer, which may be none. The size grows by at most `spare` bytes.
  mutating func consume(_ count: Int, roundTrip: Interval?, spare: Int, at now: Instant) -> Int {
    ungranted += count
    guard ungranted >= Self.step else { return 0 }
    // What was granted cannot be taken back, so a window shrinks only by what is not granted again.
    let change = wantedGrowth(roundTrip, at: now).map { max(min($0 - growth, spare), -ungranted) } ?? 0
    let granted = exchange(&ungranted, with: 0) + change
    growth += change
    open += granted
    return granted
  }

  /// Nil until the consumption of a whole round trip is known.
  private mutating func wantedGrowth(_ roundTrip: Interval?, at now: Instant) -> Int? {
    let (start, bytes) = sample.map { ($0.start, $0.bytes + ungranted) } ?? (now, 0)
    guard let roundTrip = roundTrip.map({ max($0, Self.roundTripMin) }), now > start, now - start >= roundTrip else {
      sample = (start, bytes)
      return nil
    }
    sample = (now, 0)
    let perRoundTrip = Double(bytes) * Double(roundTrip.nanoseconds) / Double((now - start).nanoseconds)
    return max(0, 2 * Int(perRoundTrip) + Self.step - YamuxSession.initialWindow)
  }
}
