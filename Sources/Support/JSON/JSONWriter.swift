import Base

/// Writes JSON text. The caller is responsible for the structure; this type adds commas, indentation and escapes.
///
/// As in Nomad's output, `<`, `>` and `&` are not escaped, and floats always have a decimal point.
public struct JSONWriter: Sendable {
  private var output = ByteWriter()
  /// Indents with 4 spaces per level and writes `": "` between name and value.
  private let isPretty: Bool
  private var depth = 0
  private var isFirst = true
  private var followsName = false

  /// `pretty` adds line breaks and indentation. `capacity` is in bytes and is no limit.
  public init(pretty: Bool = false, reserving capacity: Int = 256) {
    isPretty = pretty
    output.reserve(capacity)
  }

  /// The length of the text so far, in bytes.
  public var byteCount: Int { output.count }

  /// The finished text in UTF-8; pretty text ends with a newline.
  public consuming func finish() -> [UInt8] {
    if isPretty { put(0x0A) }
    return output.take()
  }

  /// Removes and returns the text so far, for a document that is sent in pieces.
  public mutating func takeBytes() -> [UInt8] { output.take() }

  /// Makes room for this many bytes in all.
  public mutating func reserve(_ capacity: Int) { output.reserve(capacity) }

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
  public mutating func name(_ text: String) { text.withBytes { name(utf8: $0) } }

  /// The same from UTF-8, in which malformed sequences become U+FFFD.
  public mutating func name(utf8 text: RawSpan) {
    if Self.isPlain(text) { return name(plain: text) }
    write(utf8: text)
    put(0x3A)
    if isPretty { put(0x20) }
    followsName = true
  }

  /// The same for a text that needs no escapes.
  public mutating func name(plain text: RawSpan) {
    token(atMost: text.byteCount + 4) { [isPretty] in
      $0.put(0x22)
      $0.put(text)
      $0.put(0x22)
      $0.put(0x3A)
      if isPretty { $0.put(0x20) }
    }
    followsName = true
  }

  // MARK: Values

  /// Writes `null` as the next value.
  public mutating func null() { literal("null") }
  /// Writes `true` or `false` as the next value.
  public mutating func write(_ flag: Bool) { literal(flag ? "true" : "false") }

  /// Writes a string, quoted and escaped.
  public mutating func write(_ text: some StringProtocol) { String(text).withBytes { write(utf8: $0) } }

  /// The same from UTF-8, in which malformed sequences become U+FFFD.
  public mutating func write(utf8 text: RawSpan) {
    guard Self.isPlain(text) else { return text.text().withBytes { writeEscaped($0) } }
    token(atMost: text.byteCount + 2) {
      $0.put(0x22)
      $0.put(text)
      $0.put(0x22)
    }
  }

  /// Writes an integer in decimal, with all its digits. Precondition: it has at most 64 bits.
  @inlinable public mutating func write(_ value: some FixedWidthInteger) {
    write(magnitude: UInt64(value.magnitude), isNegative: value < 0)
  }

  @usableFromInline mutating func write(magnitude: UInt64, isNegative: Bool) {
    var (digits, first, rest) = (InlineArray<20, UInt8>(repeating: 0), 20, magnitude)
    repeat {
      first -= 1
      digits[first] = 0x30 + UInt8(rest % 10)
      rest /= 10
    } while rest > 0
    token(atMost: 21) { room in
      if isNegative { room.put(0x2D) }
      for position in first..<20 { room.put(digits[position]) }
    }
  }

  /// NaN and infinities, which JSON cannot express, become `0.0`.
  public mutating func write(_ value: Double) {
    (value.isFinite ? value : 0).description.withBytes { text in token(atMost: text.byteCount) { $0.put(text) } }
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

  /// Writes a name or a value, after the comma and the indentation that it needs.
  @inline(__always) private mutating func token(atMost limit: Int, _ body: (inout ByteWriter.Room) -> Void) {
    var needsComma = !isFirst && !followsName
    if isPretty, !followsName {
      if needsComma { put(0x2C) }
      if depth > 0 { newLine() }
      needsComma = false
    }
    (isFirst, followsName) = (false, false)
    output.write(atMost: limit + 1) { room in
      if needsComma { room.put(0x2C) }
      body(&room)
    }
  }

  private mutating func put(_ byte: UInt8) { output.write(atMost: 1) { $0.put(byte) } }

  @inline(__always) private mutating func literal(_ text: StaticString) {
    token(atMost: text.utf8CodeUnitCount) { $0.put(text) }
  }

  private mutating func begin(_ bracket: UInt8) {
    token(atMost: 1) { $0.put(bracket) }
    depth += 1
    isFirst = true
  }

  private mutating func end(_ bracket: UInt8) {
    depth -= 1
    if isPretty, !isFirst { newLine() }
    put(bracket)
    isFirst = false
  }

  private mutating func newLine() {
    output.write(atMost: 1 + 4 * depth) { [depth] in
      $0.put(0x0A)
      for _ in 0..<depth { $0.put("    ") }
    }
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

  /// Precondition: the text is valid UTF-8.
  private mutating func writeEscaped(_ text: RawSpan) {
    token(atMost: 1) { $0.put(0x22) }
    for start in stride(from: 0, to: text.byteCount, by: 256) {
      let end = min(start + 256, text.byteCount)
      output.write(atMost: 6 * (end - start)) { room in
        for position in start..<end {
          switch text.byte(at: position) {
          case 0x22: room.put("\\\"")
          case 0x5C: room.put("\\\\")
          case 0x0A: room.put("\\n")
          case 0x0D: room.put("\\r")
          case 0x09: room.put("\\t")
          case let byte where byte < 0x20:
            room.put("\\u00")
            room.put(byte < 0x10 ? 0x30 : 0x31)
            room.put(byte & 15 < 10 ? 0x30 + byte & 15 : 0x57 + byte & 15)
          case let byte: room.put(byte)
          }
        }
      }
    }
    put(0x22)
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
