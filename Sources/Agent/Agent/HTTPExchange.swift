import API
import Base
import Client
import Crypto
import HTTP
import Region
import Server
import Wire

/// The agent's state for one request of the HTTP API, until the response is complete or the caller disconnects.
struct HTTPExchange {
  /// In the cases' comments, `->` lists the states that can follow.
  enum State {
    /// The request is being routed, or its response is being made by the agent or the dashboard.
    /// -> awaitingHandshake, calling, streaming
    case processing
    /// The first message of the WebSocket will bring the token, with which the request is routed again. -> processing
    case awaitingHandshake(HTTPRequest)
    /// The server, a peer or the I/O layer has yet to answer. -> processing
    case calling(PendingCall)
    /// The response comes out of a streaming RPC. -> processing
    case streaming(HTTPStream)
  }

  /// How the response is sent.
  enum Encoding {
    case identity, gzip, webSocket
  }

  typealias LogEntry = (request: HTTPRequest, since: Instant)

  var state = State.processing
  var encoding = Encoding.identity
  /// The request, kept until its access log line is written. Set only if debug logging is on.
  var logEntry: LogEntry?

  var callID: LocalCallID? { if case .calling(let call) = state { call.id } else { nil } }
  var call: PendingCall? { if case .calling(let call) = state { call } else { nil } }
  var stream: HTTPStream? { if case .streaming(let stream) = state { stream } else { nil } }

  /// Leaves `awaitingHandshake`; nil in any other state.
  mutating func takeHandshakeRequest() -> HTTPRequest? {
    guard case .awaitingHandshake(let request) = state else { return nil }
    state = .processing
    return request
  }

  /// Leaves `calling`; nil in any other state.
  mutating func takeCall() -> PendingCall? {
    guard case .calling(let call) = state else { return nil }
    state = .processing
    return call
  }

  /// Leaves `streaming`; nil in any other state.
  mutating func takeStream() -> HTTPStream? {
    guard case .streaming(let stream) = state else { return nil }
    state = .processing
    return stream
  }

  /// Takes the stream out of the state while `change` runs, so that appending to its buffers does not copy them.
  mutating func updateStream(_ change: (inout HTTPStream) -> Void) {
    guard var stream = takeStream() else { return }
    change(&stream)
    state = .streaming(stream)
  }

  /// Nil while a call is pending, because that request is logged with its response.
  mutating func takeLogEntry() -> LogEntry? { logEntry == nil || callID != nil ? nil : logEntry.take() }
}

/// A call whose answer becomes the response to an HTTP request.
struct PendingCall {
  enum Kind {
    case reply
    /// A list reply. If the list is too long for one reply, the RPC is repeated as a stream.
    case list(APIRPC)
    /// A `Status.Leader` reply, which adds the server's check to this partial health answer.
    case health(HealthAnswer)
  }

  let id: LocalCallID
  let request: HTTPRequestID
  let context: APIContext
  let kind: Kind
  /// The query that this agent's client has forwarded, to be cancelled if the caller disconnects.
  var forward: ForwardID?
}

/// An answer over HTTP that comes out of a streaming RPC.
struct HTTPStream {
  /// The state machine that carries the RPC.
  enum Source: Hashable {
    case server(LocalStreamID)
    case client(ForwardID)
  }

  let source: Source
  let method: RPCMethod
  let form: APIStream.Form
  let context: APIContext
  /// The status has been sent, so an error can only end the body.
  var hasSentHeaders = false
  /// The reader is slower than the source.
  var isCongested = false
  /// The source has been told to pause.
  var isPaused = false
  /// Bytes from the source that have not been passed on yet.
  var bytes: [UInt8] = []
  var chunks = ChunkSplitter()
  /// The announced digest of a snapshot's archive, and the digest of its bytes so far.
  var digests: (expected: String, running: IncrementalSHA256)?
  var list = ListTransfer()
}
