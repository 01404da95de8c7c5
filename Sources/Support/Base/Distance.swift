/// The one rule by which clients choose among servers, and callers among instances.
public enum Distance {
  /// Hosts of one site differ by less, and so do the zones of one cloud region.
  public static let negligible = Interval.milliseconds(10)

  /// Whether a peer with this round trip is so much farther than the nearest that it should get no share of the load.
  public static func isFar(_ roundTrip: Interval, nearest: Interval) -> Bool { roundTrip > nearest * 2 + negligible }
}
