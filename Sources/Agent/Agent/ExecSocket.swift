import Base
import HTTP
import Wire

/// The frames of a WebSocket (RFC 6455), from the side of the server.
struct ExecSocket {
  enum Message: Hashable {
    case text([UInt8])
    case ping([UInt8])
    case closed
    case malformed
  }

  static let messageMax = 1 << 20

  private var buffer: [UInt8] = []
  /// The parts of a message that is not complete yet.
  private var fragments: [UInt8] = []

  /// Whether the API left this request to us: it refuses a request without a WebSocket in this way after all its other
  /// checks, among them that of the page's origin.
  static func isWanted(_ request: HTTPRequest, _ response: HTTPResponse) -> Bool {
    (request.path.hasSuffix("/exec") || request.path.hasSuffix("/action")) && request.method == .get
      && response.status == 500 && response.body == Array("websocket connection not found in context".utf8)
      && request.header("upgrade")?.lowercased() == "websocket" && request.header("sec-websocket-key") != nil
  }

  mutating func append(_ bytes: RawSpan) { buffer += bytes.copy() }

  /// The next complete message; nil when more bytes are needed.
  mutating func next() -> Message? {
    while buffer.count >= 2 {
      var length = Int(buffer[1] & 0x7F)
      var start = 2
      if length > 125 {
        start += length == 126 ? 2 : 8
        guard buffer.count >= start else { return nil }
        let wide = buffer[2..<start].reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        guard wide <= UInt64(Self.messageMax) else { return .malformed }
        length = Int(wide)
      }
      // Clients mask all that they send.
      guard buffer[1] & 0x80 != 0, fragments.count + length <= Self.messageMax else { return .malformed }
      guard buffer.count >= start + 4 + length else { return nil }
      let mask = Array(buffer[start..<(start + 4)])
      let content = buffer[(start + 4)..<(start + 4 + length)].enumerated().map { $1 ^ mask[$0 & 3] }
      let (isLast, operation) = (buffer[0] & 0x80 != 0, buffer[0] & 0x0F)
      buffer.removeFirst(start + 4 + length)
      switch operation {
      case 0, 1, 2:
        fragments += content
        guard isLast else { continue }
        defer { fragments = [] }
        return .text(fragments)
      case 8: return .closed
      case 9: return .ping(content)
      default: continue
      }
    }
    return nil
  }

  static func frame(_ operation: UInt8, _ content: [UInt8]) -> [UInt8] {
    var frame = [0x80 | operation]
    switch content.count {
    case ..<126: frame.append(UInt8(content.count))
    case ..<65536: frame += [126, UInt8(content.count >> 8), UInt8(content.count & 255)]
    default:
      frame.append(127)
      frame += stride(from: 56, through: 0, by: -8).map { UInt8(truncatingIfNeeded: content.count >> $0) }
    }
    return frame + content
  }

  /// `{"stdin":{"data":"..."}}` and the like, as clients take it.
  static func translate(_ text: [UInt8], into out: inout [UInt8]) {
    guard let message = (try? JSONValue(parsing: text))?.object else { return }
    let (input, size) = (
      message.member(ignoringCase: "stdin")?.object, message.member(ignoringCase: "tty_size")?.object
    )
    // Other messages are keepalives or carry the token.
    guard input != nil || size != nil else { return }
    out.packMapHeader(3)
    out.pack("Setup" as StaticString)
    out.packNil()
    out.pack("Stdin" as StaticString)
    if let input {
      out.packMapHeader(2)
      out.pack("Close" as StaticString)
      out.pack(input.member(ignoringCase: "close") == .bool(true))
      out.pack("Data" as StaticString)
      out.pack(raw: (try? Base64.decode(input.member(ignoringCase: "data")?.string ?? "")) ?? [])
    } else {
      out.packNil()
    }
    out.pack("TtySize" as StaticString)
    if let size {
      out.packMapHeader(2)
      out.pack("Height" as StaticString)
      out.pack(signed: size.member(ignoringCase: "height")?.integer ?? 0)
      out.pack("Width" as StaticString)
      out.pack(signed: size.member(ignoringCase: "width")?.integer ?? 0)
    } else {
      out.packNil()
    }
  }
}

/// Proves to a client that this is a WebSocket and not some other answer.
enum WebSocketKey {
  static func answer(to key: String) -> String {
    Base64.encode(digest(Array((key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11").utf8)).bytes)
  }

  /// SHA-1, which is good enough here: nothing is secret.
  static func digest(_ message: [UInt8]) -> [UInt8] {
    var state: [UInt32] = [0x6745_2301, 0xEFCD_AB89, 0x98BA_DCFE, 0x1032_5476, 0xC3D2_E1F0]
    var bytes = message + [0x80]
    while bytes.count % 64 != 56 { bytes.append(0) }
    bytes += stride(from: 56, through: 0, by: -8).map { UInt8(truncatingIfNeeded: (message.count * 8) >> $0) }
    let turn = { (value: UInt32, count: UInt32) in value << count | value >> (32 - count) }
    for block in stride(from: 0, to: bytes.count, by: 64) {
      var words = stride(from: block, to: block + 64, by: 4).map { start in
        bytes[start..<(start + 4)].reduce(UInt32(0)) { $0 << 8 | UInt32($1) }
      }
      for index in 16..<80 {
        words.append(turn(words[index - 3] ^ words[index - 8] ^ words[index - 14] ^ words[index - 16], 1))
      }
      var (a, b, c, d, e) = (state[0], state[1], state[2], state[3], state[4])
      for index in 0..<80 {
        let (mix, constant): (UInt32, UInt32) =
          switch index {
          case ..<20: (b & c | ~b & d, 0x5A82_7999)
          case ..<40: (b ^ c ^ d, 0x6ED9_EBA1)
          case ..<60: (b & c | b & d | c & d, 0x8F1B_BCDC)
          default: (b ^ c ^ d, 0xCA62_C1D6)
          }
        let next = turn(a, 5) &+ mix &+ e &+ constant &+ words[index]
        (a, b, c, d, e) = (next, a, turn(b, 30), c, d)
      }
      for (index, value) in [a, b, c, d, e].enumerated() { state[index] &+= value }
    }
    return state.flatMap { word in stride(from: 24, through: 0, by: -8).map { UInt8(truncatingIfNeeded: word >> $0) } }
  }
}
