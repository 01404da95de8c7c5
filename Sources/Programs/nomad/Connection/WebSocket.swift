import Base
import HTTP

/// Client-side WebSocket framing (RFC 6455).
struct WebSocketReader {
  enum Message: Equatable {
    case text([UInt8])
    case ping([UInt8])
    case closed(code: Int, reason: String)
  }

  struct Failure: Error {}

  static let maximumMessageBytes = 16 << 20

  private var buffer: [UInt8] = []
  /// The parts of a message that is not complete yet.
  private var fragments: [UInt8] = []

  mutating func append(_ bytes: some Sequence<UInt8>) { buffer += bytes }

  /// Returns the next complete message; `nil` when more bytes are needed.
  mutating func next() throws(Failure) -> Message? {
    while let (isLast, operation, content) = try frame() {
      switch operation {
      case 0, 1, 2:
        guard fragments.count + content.count <= Self.maximumMessageBytes else { throw Failure() }
        fragments += content
        guard isLast else { continue }
        defer { fragments = [] }
        return .text(fragments)
      case 8:
        let code = content.count >= 2 ? Int(content[0]) << 8 | Int(content[1]) : 1005
        return .closed(code: code, reason: String(decoding: content.dropFirst(2), as: UTF8.self))
      case 9: return .ping(content)
      default: continue
      }
    }
    return nil
  }

  private mutating func frame() throws(Failure) -> (isLast: Bool, operation: UInt8, content: [UInt8])? {
    guard buffer.count >= 2 else { return nil }
    var length = Int(buffer[1] & 0x7F)
    var start = 2
    if length > 125 {
      let count = length == 126 ? 2 : 8
      start += count
      guard buffer.count >= start else { return nil }
      let wide = buffer[2..<start].reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
      guard wide <= UInt64(Self.maximumMessageBytes) else { throw Failure() }
      length = Int(wide)
    }
    // Only clients mask what they send.
    guard buffer[1] & 0x80 == 0 else { throw Failure() }
    guard buffer.count >= start + length else { return nil }
    let frame = (buffer[0] & 0x80 != 0, buffer[0] & 0x0F, Array(buffer[start..<(start + length)]))
    buffer.removeFirst(start + length)
    return frame
  }

  /// One frame to send.
  static func frame(_ operation: UInt8, _ content: [UInt8], mask: [UInt8]) -> [UInt8] {
    var frame = [0x80 | operation]
    switch content.count {
    case ..<126: frame.append(0x80 | UInt8(content.count))
    case ..<65536: frame += [0x80 | 126, UInt8(content.count >> 8), UInt8(content.count & 255)]
    default:
      frame.append(0x80 | 127)
      frame += stride(from: 56, through: 0, by: -8).map { UInt8(truncatingIfNeeded: content.count >> $0) }
    }
    return frame + mask + zip(content, content.indices).map { $0 ^ mask[$1 % mask.count] }
  }
}

/// An event in a WebSocket session with a program running in a task.
enum WebSocketEvent {
  case connected
  case input([UInt8])
  case inputEnded
  case message([UInt8])
  case closed(reason: String)
  /// A periodic tick.
  case tick
}

/// Runs a WebSocket session. The handler receives each event and returns messages to send, or `nil` to stop.
typealias WebSocketSession = (
  OutgoingRequest, WebSocketInput, (WebSocketEvent) -> [String]?
) throws(TransportError) -> Void

enum WebSocketInput {
  /// Standard input is not read.
  case none
  case stream
  /// Raw mode: each key is forwarded as it is typed, including Ctrl-C.
  case keys
}
