import Base
import Wire

/// Identifies a yamux session (or a plain connection). The ID of an ended session does not match a later session that
/// reuses its table slot.
public struct SessionID: Hashable, Sendable {
  let slot: SlotHandle
}

/// Identifies a request that is waiting for our response.
public struct RequestID: Hashable, Sendable {
  let slot: SlotHandle
  /// Counts the requests of one stream.
  let number: UInt32
}

/// Identifies a call that is waiting for its response.
public struct CallID: Hashable, Sendable {
  let slot: SlotHandle
}

/// Identifies one end of a streaming RPC.
public struct StreamHandle: Hashable, Sendable {
  let slot: SlotHandle
}

/// Events reported by `RPCMachine`. Pass their ranges to `RPCEventBatch.bytes` to get the bytes.
public enum RPCEvent: Hashable, Sendable {
  /// A request. Answer it with `respond`, `fail`, `failAndFinish` or `reject`, at any later time. `body` is one encoded
  /// value.
  case request(RequestID, session: SessionID, method: RPCMethod, body: Range<Int>)
  /// The peer or its connection is gone. The request needs no answer, but giving one does no harm.
  case requestAbandoned(RequestID)
  /// The result of a call.
  case response(CallID, RPCOutcome)
  /// One encoded value that the peer has sent with `sendPart`. The call goes on.
  case responsePart(CallID, Range<Int>)
  /// A session was established, by the peer (`isDialer` is false) or by us.
  case sessionStarted(SessionID, peer: SocketAddress, isDialer: Bool)
  case sessionEnded(SessionID)
  /// The peer chose the Raft transport, so the connection no longer belongs to this machine. The leftover bytes arrived
  /// after the first byte.
  case raftConnection(ConnectionID, from: SocketAddress, leftover: Range<Int>)
  /// A host without a certificate wants to join, and its handshake is done. The connection no longer belongs to this
  /// machine; the I/O layer delivers further bytes to the new owner.
  indirect case joinConnection(ConnectionID, from: SocketAddress, TLSPeer)

  /// The peer opens a streaming RPC. Answer with `acceptStream` or `rejectStream`.
  case streamingRequest(StreamHandle, session: SessionID, method: RPCMethod, name: Range<Int>)
  /// The answer to `openStream`: an empty range means accepted, otherwise it is the error text.
  case streamingAnswer(StreamHandle, error: Range<Int>)
  /// Bytes of an accepted streaming RPC. Call `creditStream` to let the peer send more.
  case streamBytes(StreamHandle, Range<Int>)
  /// The peer will send no more; our direction stays open until `finishStream`.
  case streamFinished(StreamHandle)
  /// Everything passed to `sendStream` has been sent to the peer.
  case streamDrained(StreamHandle)
  /// Both directions of the stream have ended.
  case streamEnded(StreamHandle)
}

/// How a call ended.
public enum RPCOutcome: Hashable, Sendable {
  /// One encoded value.
  case reply(Range<Int>)
  /// The error text from the peer, or its first 64 KiB.
  case remoteError(Range<Int>)
  case failure(RPCFailure)
}

/// Why there was no answer. After `dial` and `noStream`, the request was not sent.
public enum RPCFailure: Error, Hashable, Sendable {
  case dial(StreamEnd)
  /// The session has ended or accepts no more streams.
  case noStream
  /// More calls than the configuration allows.
  case tooManyCalls
  /// The connection or the stream ended before the answer.
  case ended
  case timedOut
  /// The answer was not a valid response, or was too large.
  case malformed

  /// The error text that a Go caller would see; peers match parts of it.
  public func text(address: SocketAddress?) -> String {
    let target = address.map { " \($0)" } ?? ""
    switch self {
    case .dial(let end): return "rpc error: failed to get conn: dial tcp\(target): \(Self.cause(end))"
    case .noStream: return "rpc error: failed to start stream: session shutdown"
    case .tooManyCalls: return "rpc error: failed to get conn: too many outstanding calls"
    case .ended: return "rpc error: EOF"
    case .timedOut: return "rpc error: i/o timeout"
    case .malformed: return "rpc error: msgpack decode error"
    }
  }

  private static func cause(_ end: StreamEnd) -> String {
    switch end {
    case .refused: "connect: connection refused"
    case .timedOut: "i/o timeout"
    case .unreachable: "connect: no route to host"
    case .reset: "connect: connection reset by peer"
    case .finished: "EOF"
    case .local: "connect: resource temporarily unavailable"
    case .tls(let failure, _): "\(failure)"
    }
  }
}

/// Events and the bytes they refer to. The owner keeps one batch and swaps it with the machine's, so that steady
/// traffic allocates nothing, and the machine may be called while the batch is read.
public struct RPCEventBatch: Sendable {
  /// In the order in which they happened.
  public internal(set) var events: [RPCEvent] = []
  /// The bytes that the ranges in `events` refer to.
  public internal(set) var arena: [UInt8] = []

  static let keptArenaBytes = 1 << 20
  private static let errorBytesMax = 64 << 10

  public init() {}

  /// Whether there is no event to handle.
  public var isEmpty: Bool { events.isEmpty }

  /// The bytes of a range from one of the events.
  @_lifetime(borrow self)
  public func bytes(_ range: Range<Int>) -> RawSpan { arena.bytes(range) }

  /// Removes everything but keeps the memory, unless one turn was unusually large.
  public mutating func removeAll() {
    events.removeAll(keepingCapacity: true)
    arena.removeAll(keepingCapacity: arena.capacity <= Self.keptArenaBytes)
  }

  mutating func append(_ bytes: RawSpan) -> Range<Int> {
    let start = arena.count
    arena.append(contentsOf: bytes)
    return start..<arena.count
  }

  /// Truncates a peer's error text, because each agent that relays it searches it on the event loop.
  mutating func appendError(_ text: RawSpan) -> Range<Int> {
    append(text.extracting(0..<min(text.byteCount, Self.errorBytesMax)))
  }
}

/// Error texts that servers pass on to each other.
public enum RPCErrorText {
  /// The text with which an agent relays an error: `rpc error: ` is added once, and errors with a code stay unchanged.
  public static func relayed(_ text: String) -> String {
    CodedError(parsing: text) != nil || text.hasPrefix("rpc error: ") ? text : "rpc error: " + text
  }

  /// Builds `RPC Error:: 404,job not found`, which the HTTP layer of any hop turns into a status code.
  public static func coded(_ code: Int, _ message: String) -> String { CodedError(code, message).text }
}
