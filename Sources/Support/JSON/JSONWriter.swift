import Base

/// Writes JSON text. The caller is responsible for the structure; this type adds commas, indentation and escapes.
///
/// As in Nomad's output, `<`, `>` and `&` are not escaped, and floats always have a decimal point.
public struct JSONWriter: Sendable {
  /// The UTF-8 text written so far.
  public private(set) var bytes: [UInt8]
  /// Indents with 4 spaces per level and writes `": "` between name and value.
  private let isPretty: Bool
  private var depth = 0
  private var isFirst = true
  private var followsName = false

  /// `pretty` adds line breaks and indentation. `capacity` is in bytes and is no limit.
  public init(pretty: Bool = false, reserving capacity: Int = 256) {
    isPretty = pretty
    bytes = []
    bytes.reserveCapacity(capacity)
  }

  /// The finished text; pretty text ends with a newline.
  public consuming func finish() -> [UInt8] {
    if isPretty { bytes.append(0x0A) }
    return bytes
  }

  /// Removes and returns the text so far, for a document that is sent in pieces.
  public mutating func takeBytes() -> [UInt8] {
    defer { bytes = [] }
    return bytes
  }

  /// Makes room for this many bytes in all.
  public mutating func reserve(_ capacity: Int) { bytes.reserveCapacity(capacity) }

  /// A place in the text to which the writer can go back.
  public struct Mark: Sendable {
    fileprivate let count: Int, depth: Int, isFirst: Bool, followsName: Bool
  }

  /// Where the writer is now.
  public var mark: Mark { Mark(count: bytes.count, depth: depth, isFirst: isFirst, followsName: followsName) }

  /// Forgets what was written since the mark. Precondition: no `takeBytes` came in between.
  public mutating func rewind(to mark: Mark) {
    bytes.removeLast(bytes.count - mark.count)
    (depth, isFirst, followsName) = (mark.depth, mark.isFirst, mark.followsName)
  }

  // MARK: Structure

  /// Writes `{`. Follow it with a `name` and a value for each member, then `endObject`.
  public mutating func beginObject() { begin(0x7B) }
  /// Writes the `}` of the innermost open object.
  public mutating func endObject() { end(0x7D) }
  /// Writes `[`. Follow it with the elements, then `endArray`.
  public mutating func beginArray() { begin(0x5B) }
  /// Writes the `]` of the innermost open array.
  public mutating func endArray() { end(0x5D) }

  /// The name of the next value; only inside an object.
  public mutating func name(_ text: String) {
    separate()
    quote(text.utf8)
    bytes.append(0x3A)
    if isPretty { bytes.append(0x20) }
    followsName = true
  }

  /// The same from UTF-8, in which malformed sequences become U+FFFD.
  public mutating func name(utf8 text: RawSpan) {
    write(utf8: text)
    bytes.append(0x3A)
    if isPretty { bytes.append(0x20) }
    followsName = true
  }

  /// Writes a member's name and the colon. The text is not escaped.
  public mutating func name(_ text: StaticString) {
    separate()
    bytes.append(0x22)
    bytes.append(text)
    bytes.append(0x22)
    bytes.append(0x3A)
    if isPretty { bytes.append(0x20) }
    followsName = true
  }

  // MARK: Values

  /// Writes `null` as the next value.
  public mutating func null() { literal("null") }
  /// Writes `true` or `false` as the next value.
  public mutating func write(_ flag: Bool) { literal(flag ? "true" : "false") }

  /// Writes a string, quoted and escaped.
  public mutating func write(_ text: some StringProtocol) {
    separate()
    quote(text.utf8)
  }

  /// The same from UTF-8, in which malformed sequences become U+FFFD.
  public mutating func write(utf8 text: RawSpan) {
    guard Self.isPlain(text) else { return write(text.text()) }
    separate()
    bytes.append(0x22)
    bytes.append(contentsOf: text)
    bytes.append(0x22)
  }

  /// Writes an integer in decimal, with all its digits. Precondition: it has at most 64 bits.
  @inlinable public mutating func write(_ value: some FixedWidthInteger) {
    write(magnitude: UInt64(value.magnitude), isNegative: value < 0)
  }

  @usableFromInline mutating func write(magnitude: UInt64, isNegative: Bool) {
    separate()
    if isNegative { bytes.append(0x2D) }
    var (digits, first, rest) = (InlineArray<20, UInt8>(repeating: 0), 20, magnitude)
    repeat {
      first -= 1
      digits[first] = 0x30 + UInt8(rest % 10)
      rest /= 10
    } while rest > 0
    for position in first..<20 { bytes.append(digits[position]) }
  }

  /// NaN and infinities, which JSON cannot express, become `0.0`.
  public mutating func write(_ value: Double) {
    separate()
    bytes.append(contentsOf: (value.isFinite ? value : 0).description.utf8)
  }

  /// Writes a whole tree, with the members of objects in their order.
  public mutating func write(_ value: JSONValue) {
    switch value {
    case .null: null()
    case .bool(let flag): write(flag)
    case .integer(let number): write(number)
    case .unsigned(let number): write(number)
    case .number(let number): write(number)
    case .string(let text): write(text)
    case .array(let elements):
      beginArray()
      for element in elements { write(element) }
      endArray()
    case .object(let object):
      beginObject()
      for member in object.members {
        name(member.name)
        write(member.value)
      }
      endObject()
    }
  }

  // MARK: Helpers

  private mutating func literal(_ text: StaticString) {
    separate()
    bytes.append(text)
  }

  private mutating func begin(_ bracket: UInt8) {
    separate()
    bytes.append(bracket)
    depth += 1
    isFirst = true
  }

  private mutating func end(_ bracket: UInt8) {
    depth -= 1
    if isPretty, !isFirst { newLine() }
    bytes.append(bracket)
    isFirst = false
  }

  @inline(__always) private mutating func separate() {
    if followsName {
      followsName = false
      isFirst = false
      return
    }
    if !isFirst { bytes.append(0x2C) }
    isFirst = false
    if isPretty, depth > 0 { newLine() }
  }

  private mutating func newLine() {
    bytes.append(0x0A)
    for _ in 0..<depth { bytes.append("    ") }
  }

  /// Whether it is ASCII that needs no escapes. Lists are mostly this, so it looks at eight bytes at a time.
  private static func isPlain(_ text: RawSpan) -> Bool {
    let (count, ones) = (text.byteCount, UInt64(0x0101_0101_0101_0101))
    /// A high bit is set if a byte is below a space, a quote, a backslash, or not ASCII.
    func flaws(_ word: UInt64) -> UInt64 {
      word | (word &- ones &* 0x20) | ((word ^ ones &* 0x22) &- ones) | ((word ^ ones &* 0x5C) &- ones)
    }
    var (found, offset) = (UInt64(0), 0)
    if count >= 8 {
      while offset < count - 8 {
        found |= flaws(text.uint64(at: offset))
        offset += 8
      }
      found |= flaws(text.uint64(at: count - 8))
    } else {
      var word = ones &* 0x41
      for position in 0..<count { word = word << 8 | UInt64(text.byte(at: position)) }
      found = flaws(word)
    }
    return found & (ones &* 0x80) == 0
  }

  private mutating func quote(_ text: some Sequence<UInt8>) {
    bytes.append(0x22)
    for byte in text {
      switch byte {
      case 0x22: bytes.append("\\\"")
      case 0x5C: bytes.append("\\\\")
      case 0x0A: bytes.append("\\n")
      case 0x0D: bytes.append("\\r")
      case 0x09: bytes.append("\\t")
      case 0..<0x20:
        bytes.append("\\u00")
        bytes.append(byte < 0x10 ? 0x30 : 0x31)
        let low = byte & 15
        bytes.append(low < 10 ? 0x30 + low : 0x57 + low)
      default: bytes.append(byte)
      }
    }
    bytes.append(0x22)
  }
}

extension JSONValue {
  /// Compact text, or text indented with 4 spaces and a newline at the end.
  public func text(pretty: Bool = false) -> String {
    var writer = JSONWriter(pretty: pretty)
    writer.write(self)
    return String(decoding: writer.finish(), as: UTF8.self)
  }

  /// The same value with the members of every object in ascending order.
  public var sorted: JSONValue {
    switch self {
    case .array(let elements): .array(elements.map(\.sorted))
    case .object(let object):
      .object(JSONObject(members: object.sorted.members.map { .init(name: $0.name, value: $0.value.sorted) }))
    default: self
    }
  }
}
