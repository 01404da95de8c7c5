import Base

/// The frames of a WebSocket (RFC 6455), for either end: `append` what arrives, and take messages with `next`.
public struct WebSocket: Sendable {
  /// The end of the connection. Clients mask every frame that they send, and servers mask none.
  public enum Side: Sendable {
    case client, server
  }

  /// A data or control message.
  public enum Message: Hashable, Sendable {
    /// Text or binary; sent as text.
    case data([UInt8])
    case ping([UInt8])
    case pong([UInt8])
    /// The reason is cut to the 123 bytes that fit a frame.
    case close(Status, reason: String)
  }

  /// Why a WebSocket is closed (section 7.4).
  public struct Status: Hashable, Sendable {
    /// The status code of the close frame, as in RFC 6455.
    public let code: UInt16

    /// A normal closure of the connection.
    public static let normal = Status(code: 1000)
    /// The peer broke the protocol.
    public static let protocolError = Status(code: 1002)
    /// A close frame without content.
    public static let absent = Status(code: 1005)
    /// A message was against the endpoint's rules, and no more specific code applies.
    public static let policyViolation = Status(code: 1008)
    /// The server met an unexpected condition.
    public static let internalError = Status(code: 1011)
  }

  /// The error when a frame is masked by the wrong side, or a message is too long. Nothing more can be read.
  public struct Malformed: Error {}

  /// The longest message that is accepted. Clients accept more, since they receive the output of `alloc exec`.
  public var messageBytesMax: Int { side == .server ? 1 << 20 : 16 << 20 }

  /// The most frames that one `append` may complete. More are malformed.
  var framesPerReadMax = Int.max

  /// The frame types of section 5.2.
  private enum Opcode {
    static let continuation: UInt8 = 0
    static let text: UInt8 = 1
    static let binary: UInt8 = 2
    static let close: UInt8 = 8
    static let ping: UInt8 = 9
    static let pong: UInt8 = 10
  }

  private let side: Side
  private var buffer: [UInt8] = []
  /// How much of `buffer` was read. That part is removed in one step, so that many small frames cost linear time.
  private var offset = 0
  /// The parts of a message that is not complete yet.
  private var fragments: [UInt8] = []
  private var framesOfRead = 0

  /// `side` is the end that reads.
  public init(as side: Side) { self.side = side }

  var heldBytes: Int { buffer.count + fragments.count }

  /// Adds received bytes, in chunks of any size.
  public mutating func append(_ bytes: RawSpan) {
    dropReadBytes()
    framesOfRead = 0
    buffer.append(contentsOf: bytes)
  }

  /// The next complete message; nil when more bytes are needed.
  public mutating func next() throws(Malformed) -> Message? {
    while let (isLast, opcode, content) = try nextFrame() {
      framesOfRead += 1
      guard framesOfRead <= framesPerReadMax else { throw Malformed() }
      switch opcode {
      case Opcode.continuation, Opcode.text, Opcode.binary:
        fragments += content
        guard isLast else { continue }
        defer { fragments = [] }
        return .data(fragments)
      case Opcode.close:
        let status = content.count >= 2 ? Status(code: UInt16(content[0]) << 8 | UInt16(content[1])) : .absent
        return .close(status, reason: String(decoding: content.dropFirst(2), as: UTF8.self))
      case Opcode.ping: return .ping(content)
      case Opcode.pong: return .pong(content)
      default: throw Malformed()
      }
    }
    dropReadBytes()
    return nil
  }

  /// The copy frees the storage of a long frame, which `heldBytes` would no longer count.
  private mutating func dropReadBytes() {
    if offset > 0 { buffer = Array(buffer[offset...]) }
    offset = 0
  }

  private mutating func nextFrame() throws(Malformed) -> (isLast: Bool, opcode: UInt8, content: [UInt8])? {
    guard buffer.count >= offset + 2 else { return nil }
    // The first byte holds the FIN bit (0x80) and the opcode (0x0F), the second the mask bit (0x80) and the length. The
    // lengths 126 and 127 mean that the real one follows in 2 or 8 bytes.
    let first = buffer[offset]
    let second = buffer[offset + 1]
    var start = offset + 2
    var length = UInt64(second & 0x7F)
    if length > 125 {
      let end = start + (length == 126 ? 2 : 8)
      guard buffer.count >= end else { return nil }
      length = buffer[start..<end].reduce(0) { $0 << 8 | UInt64($1) }
      start = end
    }
    let isMasked = second & 0x80 != 0
    // Control frames have the bit 0x08 in their opcode, and carry at most 125 bytes.
    let lengthMax = first & 0x08 == 0 ? messageBytesMax - fragments.count : 125
    guard isMasked == (side == .server), length <= lengthMax else { throw Malformed() }
    let mask = start..<(start + (isMasked ? 4 : 0))
    let end = mask.upperBound + Int(length)
    guard buffer.count >= end else { return nil }
    offset = end
    return (first & 0x80 != 0, first & 0x0F, Self.masked(Array(buffer[mask.upperBound..<end]), Array(buffer[mask])))
  }

  /// One frame with the whole message. `mask`: four random bytes from a client, none from a server.
  public static func frame(_ message: Message, mask: [UInt8] = []) -> [UInt8] {
    let (opcode, content): (UInt8, [UInt8]) =
      switch message {
      case .data(let bytes): (Opcode.text, bytes)
      case .close(let status, let reason): (Opcode.close, bigEndian(Int(status.code), 2) + shortened(reason))
      case .ping(let bytes): (Opcode.ping, bytes)
      case .pong(let bytes): (Opcode.pong, bytes)
      }
    var head: [UInt8] =
      switch content.count {
      case ..<126: [0x80 | opcode, UInt8(content.count)]
      case ..<65536: [0x80 | opcode, 126] + bigEndian(content.count, 2)
      default: [0x80 | opcode, 127] + bigEndian(content.count, 8)
      }
    if !mask.isEmpty { head[1] |= 0x80 }
    return head + mask + masked(content, mask)
  }

  /// The value of `Sec-WebSocket-Accept` for a `Sec-WebSocket-Key`; nil if `sha1` fails.
  public static func acceptance(of key: String, sha1: ([UInt8]) -> [UInt8]?) -> String? {
    sha1(Array((key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11").utf8)).map { Base64.encode($0.bytes) }
  }

  private static func masked(_ content: [UInt8], _ mask: [UInt8]) -> [UInt8] {
    mask.isEmpty ? content : content.indices.map { content[$0] ^ mask[$0 % mask.count] }
  }

  private static func bigEndian(_ number: Int, _ count: Int) -> [UInt8] {
    (0..<count).reversed().map { UInt8(truncatingIfNeeded: number >> ($0 * 8)) }
  }

  /// Truncates the reason at a character boundary, because peers reject a reason that is not valid UTF-8.
  private static func shortened(_ reason: String) -> [UInt8] {
    // 123 bytes fit. One more is taken, and then the character that contains it is cut off.
    let bytes = Array(reason.utf8.prefix(124))
    guard bytes.count == 124 else { return bytes }
    return Array(bytes[..<(bytes.lastIndex { $0 & 0xC0 != 0x80 } ?? 0)])
  }
}

extension HTTPRequest {
  /// The `Sec-WebSocket-Key` of a request for a WebSocket; nil for any other request.
  public var webSocketKey: String? {
    method == .get && header("upgrade")?.equalsIgnoringCase("websocket") == true ? header("sec-websocket-key") : nil
  }
}
