import Base
import RPC
import Wire

/// One connection of the load generator: a yamux session and its streams. Stream `n` has the tag `n`.
struct LoadConnection {
  struct Stream {
    /// The stream's ID in yamux.
    var id: UInt32 = 0
    var body: [UInt8] = []
    /// An incomplete response.
    var buffer: [UInt8] = []
    var sentAt = Instant.start
    var isBusy = false
    /// The body of the last reply, if `keepsReplies`.
    var reply: [UInt8] = []
  }

  enum Answer {
    case success(stream: Int, sentAt: Instant)
    case failure(stream: Int, String)
    /// The connection is no longer usable.
    case ended(String)
  }

  /// First byte of a session whose streams choose their mode, and of a stream for calls.
  private static let sessionByte: UInt8 = 6
  private static let streamByte: UInt8 = 1

  let id: ConnectionID
  let firstNumber: Int
  var streams: [Stream]
  var isOpen = false
  var hasEnded = false
  var keepsReplies = false
  private var session = YamuxSession(isDialer: true, at: .start)
  private var sequence: UInt64 = 0

  init(id: ConnectionID, firstNumber: Int, streams: Int) {
    self.id = id
    self.firstNumber = firstNumber
    self.streams = Array(repeating: Stream(), count: streams)
  }

  /// Chooses the protocol after a successful dial and opens all streams.
  mutating func open(at now: Instant, output: inout [UInt8]) {
    isOpen = true
    session = YamuxSession(isDialer: true, at: now)
    output.append(Self.sessionByte)
    for stream in streams.indices {
      guard let id = session.open(tag: stream, output: &output) else { return }
      streams[stream].id = id
      let start = session.beginData(&output)
      output.append(Self.streamByte)
      session.endData(start, of: id, output: &output)
    }
  }

  /// Sends the stream's body as a call.
  mutating func call(_ method: String, on stream: Int, at now: Instant, output: inout [UInt8]) {
    sequence += 1
    streams[stream].sentAt = now
    streams[stream].isBusy = true
    let start = session.beginData(&output)
    RPCRequestHeader.encode(method: method, sequence: sequence, into: &output)
    output.append(contentsOf: streams[stream].body)
    session.endData(start, of: streams[stream].id, output: &output)
  }

  /// Returns the next answer in `bytes` from `offset` on; `nil` when there is none.
  mutating func receive(
    _ bytes: RawSpan, at offset: inout Int, now: Instant, output: inout [UInt8]
  ) -> Answer? {
    while !hasEnded {
      do throws(YamuxFailure) {
        guard let event = try session.receive(bytes, at: &offset, now: now, output: &output) else { return nil }
        switch event {
        // The server's own calls get the tag after the last of `streams`, and no answer.
        case .opened(let id): session.setTag(streams.count, of: id)
        case .data(let tag, _) where Int(tag) == streams.count, .finished(let tag) where Int(tag) == streams.count,
          .reset(let tag) where Int(tag) == streams.count:
          break
        case .data(let tag, let range):
          let stream = Int(tag)
          session.consume(range.count, of: streams[stream].id, output: &output)
          if let answer = deliver(bytes.extracting(range), to: stream) { return answer }
        case .finished, .reset, .goAway: return .ended("the server closed the session or a stream")
        case .drained: break
        }
      } catch {
        return .ended("session error: \(error)")
      }
    }
    return nil
  }

  /// A stream carries one call at a time, so nothing follows a complete answer.
  private mutating func deliver(_ bytes: RawSpan, to stream: Int) -> Answer? {
    if streams[stream].buffer.isEmpty, let answer = parse(bytes, stream) { return answer }
    streams[stream].buffer.append(contentsOf: bytes)
    let whole = streams[stream].buffer
    guard let answer = parse(whole.bytes, stream) else { return nil }
    streams[stream].buffer = []
    return answer
  }

  private mutating func parse(_ bytes: RawSpan, _ stream: Int) -> Answer? {
    var reader = MessagePackReader(bytes)
    do throws(WireError) {
      let header = try RPCResponseHeader(&reader)
      let body = try reader.skip()
      if keepsReplies { streams[stream].reply = body.copy() }
      streams[stream].isBusy = false
      guard header.error.isEmpty else {
        return .failure(stream: stream, bytes.extracting(header.error).text())
      }
      return .success(stream: stream, sentAt: streams[stream].sentAt)
    } catch {
      return error == .truncated ? nil : .ended("cannot decode answer: \(error)")
    }
  }
}
