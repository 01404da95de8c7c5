import Base
import Wire

/// One stream of messages: a yamux stream, or a whole connection without multiplexing, with `id` 0. Allocates memory
/// only while a message is incomplete or requests are queued behind a slow one.
struct RPCStream: Sendable {
  enum Phase: UInt8, Sendable {
    /// Opened by the peer. Its first byte selects ordinary or streaming RPC. Next: request, streamHeader.
    case awaitingModeByte
    /// Waiting for a request. Next: serving, finishing.
    case request
    /// A request is being handled; later ones queue in `buffer`. Next: request, finishing.
    case serving
    /// An answer is waiting for the peer's window; no further request is taken. Next: request, finishing.
    case answering
    /// We are done; received bytes are dropped until the peer is done too.
    case finishing
    /// Opened by us and kept for the next call. Next: calling, finishing.
    case idle
    /// Opened by us; a call is waiting for its answer. Next: idle, finishing.
    case calling
    /// A streaming RPC opened by the peer, waiting for its header. Next: streamPending.
    case streamHeader
    /// The owner is deciding whether to accept a streaming RPC. Next: streaming, finishing.
    case streamPending
    /// Our streaming RPC is waiting for its answer. Next: streaming, finishing.
    case streamOpening
    /// Bytes flow in both directions.
    case streaming
  }

  var phase: Phase
  var connection: Int32
  /// Yamux stream ID; 0 on connections without multiplexing.
  var id: UInt32
  /// The slot of the call while `calling`.
  var call: Int32 = -1
  var method = RPCMethod.unrecognized
  var peerFinished = false
  /// The stream ends after the answer to the current request.
  var finishesAfterAnswer = false
  /// Counts the requests of this stream, so that a late answer cannot be used for the next request.
  var requestNumber: UInt32 = 0
  /// The request's sequence number, which the answer must repeat.
  var sequence: UInt64 = 0
  /// The request's method name if `method` is `unrecognized`; the answer must repeat it.
  var methodName: [UInt8] = []
  /// Bytes received and not yet delivered, starting at `bufferStart`.
  var buffer: [UInt8] = []
  var bufferStart = 0
  /// Received bytes that are not consumed yet, and so have not been added back to the peer's yamux window.
  var uncreditedBytes = 0
  /// Scan progress in the incomplete message at `bufferStart`.
  var scanner: MessagePackScanner?
  /// Time by which the incomplete message must have advanced, or by which the peer must have ended a stream that we
  /// ended.
  var deadline: Instant?
  /// How much of the incomplete message had arrived when `deadline` was set.
  private var bufferedAtDeadline = 0
  /// A message that does not advance by this much until `deadline` stands still.
  private static let progressBytesMin = 16 << 10

  init(_ phase: Phase, connection: Int, id: UInt32) {
    self.phase = phase
    self.connection = Int32(connection)
    self.id = id
  }

  static let vacant = RPCStream(.finishing, connection: -1, id: 0)

  var bufferedCount: Int { buffer.count - bufferStart }
  var isServing: Bool { phase == .serving }

  /// Whether the incomplete message has earned a new `deadline`. The header of a streaming RPC never does.
  mutating func takeProgress() -> Bool {
    let hasAdvanced = bufferedCount - bufferedAtDeadline >= Self.progressBytesMin && phase != .streamHeader
    guard deadline == nil || hasAdvanced else { return false }
    bufferedAtDeadline = bufferedCount
    return true
  }
}

/// The result of parsing a message.
enum ParsedMessage {
  case incomplete
  /// A message was delivered; this many bytes were used.
  case complete(Int)
  /// Not a valid message. `hasHeader` is true if the request could be identified, so that it can be answered.
  case malformed(position: Int, hasHeader: Bool)
}
