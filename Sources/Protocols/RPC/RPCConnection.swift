import Base
import Wire

/// One TCP connection that this machine owns.
struct RPCConnection: Sendable {
  enum Stage: UInt8, Sendable {
    /// Accepted; waiting for the first byte, also inside TLS. Next: securing, securingJoiner, plain, multiplexed, gone.
    case accepted
    /// The I/O layer is performing the TLS handshake. Next: accepted, or gone.
    case securing
    /// The I/O layer is performing the TLS handshake with a joining host that has no certificate yet. Next: gone.
    case securingJoiner
    /// We are dialing. Next: multiplexed, or gone.
    case dialing
    /// A single stream of messages without yamux: first byte 01 or 05.
    case plain
    case multiplexed
  }

  let id: ConnectionID
  let peer: SocketAddress
  let isDialer: Bool
  var stage: Stage
  /// Nil without TLS.
  var certificate: TLSPeer?
  var certificateRole = CertificateRole.unchecked
  /// Whether each yamux stream starts with a byte that selects a plain or a streaming RPC. That is so if the connection
  /// began with the byte 06, and not with 03.
  var usesModeBytes = true
  /// Counted against the streaming limit of its address.
  var isStreaming = false
  /// Reading is paused because the queue of a plain stream is full.
  var isPaused = false
  /// Removed from the pool: no new calls, and closed once the last stream is gone.
  var isDraining = false
  var session: YamuxSession
  /// The index of a plain connection's only stream in `RPCMachine.streams`; -1 if there is none.
  var plainStream: Int32 = -1
  /// Our idle streams, kept for later calls, the most recently used last.
  var idle: [Int32] = []
  /// Calls waiting for the dial or for a stream.
  var waiting: [Int32] = []
  /// Our streaming RPCs waiting for the dial.
  var waitingStreams: [Int32] = []
  /// The received bytes that wait in the buffers of this connection's streams.
  var buffered = 0
  /// This connection's share of `RPCMachine.totalBufferedBytes`: `buffered`, plus the bytes waiting for the peer's
  /// windows.
  var accountedBytes = 0
  /// This connection's share of `RPCMachine.totalWindowGrowth`.
  var accountedGrowth = 0
  var lastUsed: Instant
  var handshakeDeadline: Instant?
  /// The earliest deadline of its streams, or an earlier time.
  var streamDeadline: Instant?
  /// Number of streams opened by the peer that still lack their mode byte.
  var streamsWithoutMode = 0
  /// When the timer heap will check this connection.
  var armedAt: Instant?

  /// The placeholder in a free slot of the connection table.
  static let vacant = RPCConnection(
    id: ConnectionID(number: 0), peer: SocketAddress(.any4, port: 0), isDialer: false, stage: .accepted, at: .start)

  init(id: ConnectionID, peer: SocketAddress, isDialer: Bool, stage: Stage, streams: Int = 0, at now: Instant) {
    self.id = id
    self.peer = peer
    self.isDialer = isDialer
    self.stage = stage
    session = YamuxSession(isDialer: isDialer, streamsMax: streams, at: now)
    lastUsed = now
  }
}

/// A call that we made.
struct RPCCall: Sendable {
  /// The index in `RPCMachine.connections`.
  var connection: Int32
  /// The index in `RPCMachine.streams`; -1 while the call is waiting for a stream.
  var stream: Int32 = -1
  var deadline: Instant
  /// The encoded request while it is waiting for a dial or a stream.
  var request: [UInt8] = []

  static let vacant = RPCCall(connection: -1, deadline: .start)
}
