import Base

extension WallTime {
  /// How far the clocks of two hosts may differ before one of them counts as wrong.
  public static let skewTolerance = Interval.minutes(1)

  /// Whether this stored time of a past event lies in the future. If so, it came from a wrong clock, and the event's
  /// age is unknown.
  public func isAhead(of now: WallTime) -> Bool { self > now + Self.skewTolerance }

  /// The time since this past event; nil if it is unknown, because the stored time `isAhead`.
  public func age(at now: WallTime) -> Interval? { isAhead(of: now) ? nil : now - self }
}
