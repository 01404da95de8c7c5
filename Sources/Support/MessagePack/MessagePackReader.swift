import Base

/// Limits on the MessagePack we accept.
public enum MessagePack {
  /// Maximum nesting in a value that is skipped or decoded generically.
  public static let nestingMax = 64
  /// Maximum nesting of a request that may enter the Raft log. Snapshots, lists and events nest stored values further,
  /// so readers must accept much more than writers.
  public static let writtenDepthMax = 24
}

/// Pull decoder over borrowed bytes that is as tolerant as Go's codec: any integer width, str8 and bin for strings, nil
/// for every zero value.
///
/// A failed read of a scalar leaves the position unchanged, unless it is a number that is out of range. After that, or
/// after a failed read of a container, discard the reader.
public struct MessagePackReader: ~Escapable {
  @usableFromInline var input: ByteReader

  /// Starts at the first of `bytes`, which must outlive the reader.
  @_lifetime(copy bytes)
  public init(_ bytes: RawSpan) { input = ByteReader(bytes) }

  /// Starts reading `offset` bytes into the input.
  @_lifetime(copy bytes)
  @inlinable public init(_ bytes: RawSpan, at offset: Int) { input = ByteReader(bytes, at: offset) }

  /// The position of the next byte, counted from the start of the input.
  @inlinable public var offset: Int { input.offset }
  /// Number of bytes not read yet.
  public var remaining: Int { input.remaining }
  /// Whether every byte has been read.
  public var isAtEnd: Bool { input.isAtEnd }

  // MARK: Scalars

  /// Consumes a nil if one is next.
  public mutating func readNil() throws(WireError) -> Bool {
    guard try peek() == 0xC0 else { return false }
    try skipBytes(1)
    return true
  }

  /// `nil` (the MessagePack value) counts as false; 0 and 1 are accepted, as in Go.
  public mutating func readBool() throws(WireError) -> Bool {
    switch try peek() {
    case 0xC2, 0xC0, 0x00:
      try skipBytes(1)
      return false
    case 0xC3, 0x01:
      try skipBytes(1)
      return true
    default: throw .typeMismatch
    }
  }

  /// Any integer encoding whose value fits; nil counts as 0.
  public mutating func readUInt64() throws(WireError) -> UInt64 {
    switch try readInteger() {
    case .unsigned(let value): return value
    case .negative: throw .outOfRange
    }
  }

  /// Any integer encoding whose value fits; nil counts as 0.
  public mutating func readInt64() throws(WireError) -> Int64 {
    let start = input
    switch try readInteger() {
    case .unsigned(let value):
      if let signed = Int64(exactly: value) { return signed }
      input = start
      throw .outOfRange
    case .negative(let value): return value
    }
  }

  /// Any integer encoding whose value fits in `T`.
  public mutating func readInteger<T: FixedWidthInteger>(as type: T.Type) throws(WireError) -> T {
    switch try readInteger() {
    case .unsigned(let value):
      guard let result = T(exactly: value) else { throw .outOfRange }
      return result
    case .negative(let value):
      guard let result = T(exactly: value) else { throw .outOfRange }
      return result
    }
  }

  /// A float of either width, or any integer; nil counts as 0.
  public mutating func readDouble() throws(WireError) -> Double {
    let start = input
    do throws(WireError) {
      switch try peek() {
      case 0xCA:
        try skipBytes(1)
        return Double(Float(bitPattern: try u32()))
      case 0xCB:
        try skipBytes(1)
        return Double(bitPattern: try u64())
      default:
        switch try readInteger() {
        case .unsigned(let value): return Double(value)
        case .negative(let value): return Double(value)
        }
      }
    } catch {
      input = start
      throw error
    }
  }

  // MARK: Strings and bytes

  /// Raw, str8 or bin, borrowed; nil counts as empty.
  @_lifetime(copy self)
  public mutating func readRaw() throws(WireError) -> RawSpan {
    let start = input
    do throws(WireError) {
      let count = try readRawHeader()
      return try span(count)
    } catch {
      input = start
      throw error
    }
  }

  /// Reads a string or binary value as text; nil reads as empty.
  public mutating func readString() throws(WireError) -> String { try readRaw().text() }
  /// Reads a string or binary value and copies its bytes; nil reads as empty.
  public mutating func readByteArray() throws(WireError) -> [UInt8] { try readRaw().copy() }

  // MARK: Containers

  /// Number of pairs; nil counts as an empty map. Never more than the remaining bytes can hold (a pair takes at least
  /// two), so it is safe to reserve memory for it.
  public mutating func readMapHeader() throws(WireError) -> Int {
    let start = input
    do throws(WireError) {
      let lead = try u8()
      let count: Int
      switch lead {
      case 0x80...0x8F: count = Int(lead & 0x0F)
      case 0xDE: count = Int(try u16())
      case 0xDF: count = Int(try u32())
      case 0xC0: return 0
      default: throw .typeMismatch
      }
      guard count <= remaining / 2 else { throw .truncated }
      return count
    } catch {
      input = start
      throw error
    }
  }

  /// Number of elements; nil counts as an empty array, and so does an empty map, which Go sometimes sends for an empty
  /// slice. Never more than the remaining bytes can hold.
  public mutating func readArrayHeader() throws(WireError) -> Int {
    let start = input
    do throws(WireError) {
      let lead = try u8()
      let count: Int
      switch lead {
      case 0x90...0x9F: count = Int(lead & 0x0F)
      case 0xDC: count = Int(try u16())
      case 0xDD: count = Int(try u32())
      case 0xC0, 0x80: return 0
      case 0xDE where try u16() == 0: return 0
      case 0xDF where try u32() == 0: return 0
      default: throw .typeMismatch
      }
      guard count <= remaining else { throw .truncated }
      return count
    } catch {
      input = start
      throw error
    }
  }

  /// Skips one complete value of any kind and returns its bytes. Iterative, so that deep nesting in a peer's message
  /// costs no stack. `.truncated` means that the value has not fully arrived yet.
  @discardableResult
  @_lifetime(copy self)
  public mutating func skip() throws(WireError) -> RawSpan {
    let lead = try peek()
    // Fast paths for a small positive integer, nil, and a string of up to 31 bytes.
    if lead < 0x80 || lead == 0xC0 { return try span(1) }
    if lead & 0xE0 == 0xA0 { return try span(1 + Int(lead & 0x1F)) }
    let start = input
    do throws(WireError) {
      try skipValue(depthMax: MessagePack.nestingMax)
    } catch {
      input = start
      throw error
    }
    let count = input.offset - start.offset
    input = start
    return try span(count)
  }

  /// Whether the next value is complete and has at most `MessagePack.writtenDepthMax` levels. Consumes nothing.
  public var isWithinDepthLimit: Bool {
    var reader = self
    return (try? reader.skipValue(depthMax: MessagePack.writtenDepthMax + 1)) != nil
  }

  /// Throws `.truncated` unless the next value is complete, and `.tooLarge` if it holds more than 64 values. Consumes
  /// nothing and takes constant time, so the reader of a stream can call it again for every byte that arrives.
  public func requireCompleteChunk() throws(WireError) {
    var scanner = MessagePackScanner(values: 1)
    let bytes = input.bytes
    let isComplete = try scanner.advance(over: bytes.extracting(offset..<bytes.byteCount), limit: .max, valuesMax: 64)
    guard isComplete else { throw .truncated }
  }

  /// The kind of the next value, without consuming it.
  public func peekKind() throws(WireError) -> MessagePackKind {
    switch try peek() {
    case 0x00...0x7F, 0xCC...0xD3, 0xE0...0xFF: .integer
    case 0x80...0x8F, 0xDE, 0xDF: .map
    case 0x90...0x9F, 0xDC, 0xDD: .array
    case 0xA0...0xBF, 0xD9, 0xDA, 0xDB, 0xC4, 0xC5, 0xC6: .raw
    case 0xC0: .nil
    case 0xC2, 0xC3: .bool
    case 0xCA, 0xCB: .float
    case 0xC7, 0xC8, 0xC9, 0xD4...0xD8: .ext
    default: throw .malformed
    }
  }
}

/// The family of an encoded value, whatever its width. `raw` covers both strings and binary.
public enum MessagePackKind: Hashable, Sendable {
  case `nil`, bool, integer, float, raw, array, map, ext
}
