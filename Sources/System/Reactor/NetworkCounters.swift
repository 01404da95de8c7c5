/// Totals of a `NetworkShell` since it was created.
public struct NetworkCounters: Hashable, Sendable {
  public var datagramsReceived = 0
  public var datagramsSent = 0
  /// Rejected by the system because of their destination or size: no route, not permitted, too long.
  public var datagramsFailed = 0
  /// None of our sockets can reach the address family.
  public var datagramsUnroutable = 0
  /// Lost because the socket was full for too long.
  public var datagramsDropped = 0
  /// Errors while receiving.
  public var datagramErrors = 0

  /// Connections that peers opened.
  public var streamsAccepted = 0
  /// Connections that this side dialled.
  public var streamsDialled = 0
  /// Accepted and closed at once, because of `outOfDescriptors` or `streamsMax`.
  public var streamsShed = 0
  /// How often the process had no descriptor left for a peer.
  public var outOfDescriptors = 0
  /// Streams closed because the peer did not read: `NetworkShell.queuedBytesMax`.
  public var streamsOverflowed = 0

  /// Bytes read from streams.
  public var bytesReceived = 0
  /// Bytes written to streams.
  public var bytesSent = 0
}
