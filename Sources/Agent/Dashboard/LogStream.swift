import API
import Base
import Wire

/// The request of `FileSystem.Logs`, for plain text that begins `tail` bytes before the end.
struct TailRequest: Record {
  var allocation = "", task = ""
  /// `stdout` or `stderr`.
  var stream = ""
  var tail: Int64 = 0
  var follows = false

  mutating func declare(_ field: inout Fields) {
    field("AllocID", &allocation)
    field("Follow", &follows)
    field("LogType", &stream)
    field("Offset", &tail)
    field.derived("Origin", "end")
    field.derived("PlainText", true)
    field("Task", &task)
  }
}

/// Turns the stream of a `TailRequest` into lines.
struct LogStream {
  let ticket: DashboardTicket
  /// Nil while it lasts.
  private(set) var ending: Result<Void, APIFailure>?
  private var unread: [UInt8] = []
  /// The beginning of the next line.
  private var partial: [UInt8] = []
  /// Until it is known whether the log is longer than what was asked for: that length, and the text so far.
  private var beginning: (tail: Int, text: [UInt8])?

  /// A longer line is broken.
  static let maximumLineBytes = 16 << 10
  /// Clients send up to this much at once.
  private static let pieceBytes = 64 << 10

  init(_ request: TailRequest, _ options: QueryOptions, for owner: SessionOwner, _ port: inout DashboardPort) {
    ticket = port.open(request, options, for: owner)
    beginning = request.tail > 0 ? (Int(request.tail), []) : nil
  }

  var hasPartialLine: Bool { !partial.isEmpty || beginning?.text.isEmpty == false }

  /// The lines that are now complete. After an error in the stream, its ticket is still to be cancelled.
  mutating func take(_ news: StreamNews) -> [String] {
    var lines: [String] = []
    switch news {
    case .end(let error): ending = ending ?? error.map { .failure(APIFailure(rpcError: $0)) } ?? .success(())
    case .bytes(let bytes):
      unread += bytes
      while ending == nil, let piece = nextPiece() {
        if let error = piece.error { ending = .failure(APIFailure(rpcError: error.text)) }
        split(piece.payload, into: &lines)
      }
    }
    return ending == nil ? lines : lines + flush()
  }

  /// What there is of the next line, as a line.
  mutating func flush() -> [String] {
    var lines: [String] = []
    if beginning?.text.isEmpty == false, let text = beginning.take()?.text { split(text, into: &lines) }
    defer { partial = [] }
    return partial.isEmpty ? lines : lines + [String(decoding: partial, as: UTF8.self)]
  }

  private mutating func nextPiece() -> StreamPiece? {
    guard !unread.isEmpty else { return nil }
    do throws(WireError) {
      let (piece, length) = try Self.piece(in: unread.bytes)
      unread.removeFirst(length)
      return piece
    } catch {
      if error != .truncated || unread.count > 2 * StreamPiece.maximumBytes {
        ending = .failure(APIFailure("msgpack decode error: \(error)"))
      }
      return nil
    }
  }

  private static func piece(in bytes: RawSpan) throws(WireError) -> (StreamPiece, length: Int) {
    var reader = MessagePackReader(bytes)
    return (try StreamPiece(&reader), reader.offset)
  }

  private mutating func split(_ payload: [UInt8], into lines: inout [String]) {
    guard !payload.isEmpty else { return }
    var rest = payload[...]
    if let (tail, text) = beginning.take() {
      rest = (text + payload)[...]
      // After a full piece there may be more.
      if rest.count < tail, payload.count >= Self.pieceBytes { return beginning = (tail, Array(rest)) }
      // A tail begins in the middle of a line.
      if rest.count >= tail, let end = rest.dropLast().firstIndex(of: 0x0A) { rest = rest[(end + 1)...] }
    }
    while !rest.isEmpty {
      let room = rest.prefix(Self.maximumLineBytes - partial.count)
      let end = room.firstIndex(of: 0x0A)
      partial += room[..<(end ?? room.endIndex)]
      rest = rest[(end.map { $0 + 1 } ?? room.endIndex)...]
      guard end != nil || partial.count == Self.maximumLineBytes else { continue }
      lines.append(String(decoding: partial.last == 0x0D ? partial.dropLast() : partial[...], as: UTF8.self))
      partial = []
    }
  }
}
