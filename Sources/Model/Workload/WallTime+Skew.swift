import Base

extension WallTime {
  /// How far the clocks of two hosts may differ before one of them counts as wrong.
  public static let skewTolerance = Interval.minutes(1)

  /// Whether this time, which was stored as that of a past event, lies in the future. It then comes from a wrong clock
  /// and says nothing about how long ago the event was.
  public func isAhead(of now: WallTime) -> Bool { self > now + Self.skewTolerance }
}
