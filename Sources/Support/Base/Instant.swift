/// A point on the agent's monotonic clock, in nanoseconds since an arbitrary start.
///
/// State machines never read a clock: the I/O layer (or the simulator) passes the current instant to every `handle...`
/// call.
public struct Instant: Comparable, Hashable, Sendable {
  /// Since the clock's arbitrary start, so only differences mean something.
  public let nanoseconds: Int64

  @inlinable public init(nanoseconds: Int64) { self.nanoseconds = nanoseconds }

  /// The zero of the clock.
  public static let start = Instant(nanoseconds: 0)
  /// Later than any instant a clock can return; stands for "no deadline" in comparisons.
  public static let distantFuture = Instant(nanoseconds: .max)

  @inlinable public static func < (a: Instant, b: Instant) -> Bool { a.nanoseconds < b.nanoseconds }

  /// Saturates at `distantFuture`, so that a duration from the network can never trap.
  @inlinable public static func + (a: Instant, b: Interval) -> Instant {
    let (sum, overflow) = a.nanoseconds.addingReportingOverflow(b.nanoseconds)
    return Instant(nanoseconds: overflow ? (b.nanoseconds > 0 ? .max : .min) : sum)
  }

  /// The instant that is `b` earlier; saturates.
  @inlinable public static func - (a: Instant, b: Interval) -> Instant {
    let (difference, overflow) = a.nanoseconds.subtractingReportingOverflow(b.nanoseconds)
    return Instant(nanoseconds: overflow ? (b.nanoseconds > 0 ? .min : .max) : difference)
  }

  /// The time from `b` to `a`, negative if `a` is earlier; saturates.
  @inlinable public static func - (a: Instant, b: Instant) -> Interval {
    let (difference, overflow) = a.nanoseconds.subtractingReportingOverflow(b.nanoseconds)
    return Interval(nanoseconds: overflow ? (a > b ? .max : .min) : difference)
  }

  /// Moves the instant later by `b`; saturates.
  @inlinable public static func += (a: inout Instant, b: Interval) { a = a + b }
}

/// The earlier of two optional deadlines; `nil` means "none".
@inlinable public func earliest(_ a: Instant?, _ b: Instant?) -> Instant? {
  guard let a else { return b }
  guard let b else { return a }
  return min(a, b)
}

/// The earliest of a fixed list of deadlines; nil if none is set. The list is not allocated.
@inlinable public func earliest<let count: Int>(of deadlines: InlineArray<count, Instant?>) -> Instant? {
  var first: Instant?
  for position in deadlines.indices { first = earliest(first, deadlines[position]) }
  return first
}
