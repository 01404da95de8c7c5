import Base

/// Limits and timeouts of an agent's RPC connections.
public struct RPCConfiguration: Hashable, Sendable {
  /// Time for the first byte of an accepted connection; zero turns the limit off.
  public var handshakeTimeout = Interval.seconds(5)
  /// How long an outgoing connection may take to open.
  public var dialTimeout = Interval.seconds(10)
  /// Maximum number of accepted connections from one address; 0 turns the limit off.
  public var connectionsPerAddress = 100
  /// The part of `connectionsPerAddress` that may carry a single streaming RPC (first byte 05).
  public var streamingConnectionsPerAddress = 80
  /// The limit on accepted and dialed connections together.
  public var connectionsMax = 100_000
  /// Size of one request or response, header and body together.
  public var messageBytesMax = 64 << 20
  /// Bytes of one connection that were received and not yet delivered, or written and not yet allowed by the peer's
  /// window.
  public var bufferedBytesMax = 80 << 20
  /// The limit on buffered bytes for all connections together. Above it, the address that holds most loses its largest
  /// connection.
  public var totalBufferedBytesMax = 512 << 20
  /// The limit on `YamuxSession.windowGrowth` for all connections together.
  public var totalWindowGrowthMax = 128 << 20
  /// Time for each 16 KiB of a message to arrive, after its first byte.
  public var messageTimeout = Interval.seconds(30)
  /// Time for a peer that opens a streaming RPC to name the method.
  public var streamHeaderTimeout = Interval.seconds(10)
  /// How long a dialed connection without calls stays open: 2 minutes between servers, 5 minutes from a client.
  public var idleTimeout = Interval.minutes(2)
  /// Idle streams kept for later calls on a dialed connection: 64 on a server, 2 on a client.
  public var idleStreams = 64
  /// Streams that may exist at once in one session.
  public var streamsPerSession = RPCConfiguration.callsPerSession + 2 * StreamLimits().total
  /// The part of `streamsPerSession` that streaming RPCs never take, so that heartbeats and reports can always open a
  /// stream.
  public static let callsPerSession = 4096
  /// The limits on streaming RPCs. Setting them recomputes `streamsPerSession`.
  public var streams = StreamLimits() {
    // The total counts twice, because both ends of a session open streaming RPCs.
    didSet { streamsPerSession = Self.callsPerSession + 2 * streams.total }
  }
  /// Unanswered calls on all connections together.
  public var callsMax = 200_000
  /// Accept connections and streams that start a streaming RPC.
  public var servesStreaming = true
  /// Nil without TLS.
  public var tls: RPCSecurity?

  public init() {}

  /// A complete message is read several times in one turn of the loop. Only servers have reason to send the largest
  /// ones, which are plans and lists.
  func messageLimits(from peer: TLSPeer?) -> (bytes: Int, values: Int) {
    guard tls?.verifiesNames == true, let identity = peer?.identity, identity.region(as: .server) == nil else {
      return (messageBytesMax, .max)
    }
    return (min(messageBytesMax, 24 << 20), 3_000_000)
  }
}
