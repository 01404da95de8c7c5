import API
import Base
import Wire
import Workload

/// The request of `FileSystem.Logs`, for plain text that begins `tail` bytes before the end.
struct TailRequest: Record {
  var allocation = "", task = ""
  /// `stdout` or `stderr`.
  var stream = ""
  var tail: Int64 = 0
  var follows = false
  var wantsTimes = false

  mutating func declare(_ field: inout Fields) {
    field("AllocID", &allocation)
    field("Follow", &follows)
    field("LogType", &stream)
    field("NomaddTimes", &wantsTimes, .sparse)
    field("Offset", &tail)
    field.derived("Origin", "end")
    field.derived("PlainText", true)
    field("Task", &task)
  }
}

/// Turns the stream of a `TailRequest` into lines.
struct LogStream {
  struct Line {
    let text: String
    /// The time of the line's first byte, in Unix nanoseconds; 0 if unknown.
    let time: Int64
  }

  /// A place in the numbered files of a log.
  typealias Position = (file: Int, offset: Int64)

  let ticket: DashboardTicket
  /// Nil while the stream is open.
  private(set) var ending: Result<Void, APIFailure>?
  /// The position read so far; nil if the client sends no timestamps. Output before it is skipped as a duplicate.
  var position: Position?
  /// Whether the log has earlier output than the requested tail.
  private(set) var hasOlderOutput = false
  private var hasBegun = false
  private var undecodedBytes: [UInt8] = []
  /// The beginning of the next line.
  private var partialLine: [UInt8] = []
  private var partialTime: Int64 = 0
  /// The requested tail length and the buffered text, kept until it is known whether the log exceeds that length.
  private var beginning: (tail: Int, text: [UInt8])?

  /// Longer lines are split.
  static let lineBytesMax = 16 << 10
  /// Clients send up to this much at once.
  private static let chunkBytes = 64 << 10

  init(_ request: TailRequest, _ options: QueryOptions, for owner: SessionOwner, _ outbox: inout DashboardOutbox) {
    ticket = outbox.open(request, options, for: owner)
    beginning = request.tail > 0 ? (Int(request.tail), []) : nil
  }

  var hasPartialLine: Bool { !partialLine.isEmpty || beginning?.text.isEmpty == false }

  /// Returns the newly completed lines. After a stream error, the caller must still cancel `ticket`.
  mutating func take(_ update: StreamUpdate) -> [Line] {
    var lines: [Line] = []
    switch update {
    case .end(let error): ending = ending ?? error.map { .failure(APIFailure(rpcError: $0)) } ?? .success(())
    case .bytes(let bytes):
      undecodedBytes += bytes
      var offset = 0
      defer { undecodedBytes.removeFirst(offset) }
      while ending == nil, let piece = nextChunk(at: &offset) {
        if let error = piece.error { ending = .failure(APIFailure(rpcError: error.text)) }
        if let output = TimedOutput(payload: piece.payload) {
          split(output, into: &lines)
        } else {
          split(piece.payload, into: &lines)
        }
      }
    }
    return ending == nil ? lines : lines + flush()
  }

  /// Returns the buffered text as lines, including an incomplete last line.
  mutating func flush() -> [Line] {
    var lines: [Line] = []
    if beginning?.text.isEmpty == false, let text = beginning.take()?.text { split(text, into: &lines) }
    defer { partialLine = [] }
    return partialLine.isEmpty
      ? lines : lines + [Line(text: String(decoding: partialLine, as: UTF8.self).streamSafe, time: partialTime)]
  }

  private mutating func nextChunk(at offset: inout Int) -> StreamChunk? {
    guard offset < undecodedBytes.count else { return nil }
    do throws(WireError) {
      let (piece, end) = try Self.piece(in: undecodedBytes.bytes, at: offset)
      offset = end
      return piece
    } catch {
      if error != .truncated || undecodedBytes.count - offset > 2 * StreamChunk.byteCountMax {
        ending = .failure(APIFailure("msgpack decode error: \(error)"))
      }
      return nil
    }
  }

  private static func piece(in bytes: RawSpan, at offset: Int) throws(WireError) -> (StreamChunk, end: Int) {
    var reader = MessagePackReader(bytes, at: offset)
    try reader.requireCompleteChunk()
    return (try StreamChunk(&reader), reader.offset)
  }

  private mutating func split(_ output: TimedOutput, into lines: inout [Line]) {
    let start: Position = (output.file, output.offset)
    let end: Position = (output.file, output.offset + Int64(output.text.count))
    var rest = output.text[...]
    beginning = nil
    defer { hasBegun = true }
    if let position, start <= position {
      if end <= position { return }
      rest = rest.dropFirst(Int(position.offset - start.offset))
    } else if !hasBegun, output.hasOlderOutput {
      dropCutLine(of: &rest)
    }
    position = end
    append(rest, times: output.times[...], to: &lines)
  }

  private mutating func split(_ payload: [UInt8], into lines: inout [Line]) {
    guard !payload.isEmpty else { return }
    var rest = payload[...]
    if let (tail, text) = beginning.take() {
      rest = (text + payload)[...]
      // A chunk of the maximum size may be followed by more, so it is too early to tell whether the log was cut.
      if rest.count < tail, payload.count >= Self.chunkBytes {
        beginning = (tail, Array(rest))
        return
      }
      if rest.count >= tail { dropCutLine(of: &rest) }
    }
    append(rest, times: [], to: &lines)
  }

  /// Drops the first line, because a tail usually starts in the middle of a line.
  private mutating func dropCutLine(of text: inout ArraySlice<UInt8>) {
    hasOlderOutput = true
    if let end = text.dropLast().firstIndex(of: UInt8(ascii: "\n")) { text = text[(end + 1)...] }
  }

  /// The offsets of `times` are indices of `text`.
  private mutating func append(_ text: ArraySlice<UInt8>, times: ArraySlice<OutputTime>, to lines: inout [Line]) {
    var rest = text
    var times = times
    var time: Int64 = 0
    while !rest.isEmpty {
      while let next = times.first, next.offset <= rest.startIndex { time = times.removeFirst().time }
      if partialLine.isEmpty { partialTime = time }
      let room = rest.prefix(Self.lineBytesMax - partialLine.count)
      let end = room.firstIndex(of: UInt8(ascii: "\n"))
      partialLine += room[..<(end ?? room.endIndex)]
      rest = rest[(end.map { $0 + 1 } ?? room.endIndex)...]
      guard end != nil || partialLine.count == Self.lineBytesMax else { continue }
      let line = partialLine.last == UInt8(ascii: "\r") ? partialLine.dropLast() : partialLine[...]
      lines.append(Line(text: String(decoding: line, as: UTF8.self).streamSafe, time: partialTime))
      partialLine = []
    }
  }
}
