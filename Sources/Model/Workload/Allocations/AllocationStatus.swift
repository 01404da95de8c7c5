import Wire

/// The desired status of an allocation, set by servers.
public enum DesiredStatus: String, WireEnum, Sendable {
  case run, stop, evict
}

/// The status reported by the client; servers set `lost` and `unknown` on its behalf.
public enum ClientStatus: String, WireEnum, Sendable {
  case pending, running, complete, failed, lost, unknown

  /// Terminal on the client: nothing is running, and no resources are held.
  public var hasEnded: Bool { self == .complete || self == .failed || self == .lost }
}
