/// A cursor over borrowed bytes. Integers are big-endian, as in every protocol this project speaks.
///
/// Every read is checked against the bytes that are present and throws `.truncated` instead of trapping. A failed read
/// leaves the position unchanged, so a stream decoder can wait for more bytes and start over.
public struct ByteReader: ~Escapable {
  /// The whole input, including what has been read.
  public let bytes: RawSpan
  /// The position of the next byte, counted from the start of the input.
  @inlinable public var offset: Int { position }
  @usableFromInline var position: Int

  /// Starts at the first of `bytes`, which must outlive the reader.
  @_lifetime(copy bytes)
  @inlinable public init(_ bytes: RawSpan) { self.init(bytes, at: 0) }

  /// Precondition: `offset` is inside `0 ... bytes.byteCount`.
  @_lifetime(copy bytes)
  @inlinable public init(_ bytes: RawSpan, at offset: Int) {
    precondition(offset >= 0 && offset <= bytes.byteCount)
    self.bytes = bytes
    position = offset
  }

  /// Number of bytes not read yet.
  @inlinable public var remaining: Int { bytes.byteCount - position }
  /// Whether every byte has been read.
  @inlinable public var isAtEnd: Bool { position == bytes.byteCount }

  /// Moves past `count` bytes. Throws `.truncated` if fewer remain or `count` is negative.
  @inlinable @inline(__always) public mutating func skip(_ count: Int) throws(ByteError) {
    guard count >= 0, count <= remaining else { throw .truncated }
    position += count
  }

  /// The next byte without moving past it. Throws `.truncated` at the end.
  @inlinable @inline(__always) public func peekUInt8() throws(ByteError) -> UInt8 {
    guard remaining >= 1 else { throw .truncated }
    return bytes.byte(at: position)
  }

  /// Consumes one byte. Throws `.truncated` at the end.
  @inlinable @inline(__always) public mutating func readUInt8() throws(ByteError) -> UInt8 {
    guard remaining >= 1 else { throw .truncated }
    defer { position += 1 }
    return bytes.byte(at: position)
  }

  /// Consumes two bytes, big-endian, or throws `.truncated`.
  @inlinable @inline(__always) public mutating func readUInt16() throws(ByteError) -> UInt16 {
    guard remaining >= 2 else { throw .truncated }
    defer { position += 2 }
    return bytes.uint16(at: position)
  }

  /// Consumes four bytes, big-endian, or throws `.truncated`.
  @inlinable @inline(__always) public mutating func readUInt32() throws(ByteError) -> UInt32 {
    guard remaining >= 4 else { throw .truncated }
    defer { position += 4 }
    return bytes.uint32(at: position)
  }

  /// Consumes eight bytes, big-endian, or throws `.truncated`.
  @inlinable @inline(__always) public mutating func readUInt64() throws(ByteError) -> UInt64 {
    guard remaining >= 8 else { throw .truncated }
    defer { position += 8 }
    return bytes.uint64(at: position)
  }

  /// The next `count` bytes, borrowed.
  @_lifetime(copy self)
  @inlinable @inline(__always) public mutating func readSpan(_ count: Int) throws(ByteError) -> RawSpan {
    guard count >= 0, count <= remaining else { throw .truncated }
    let span = bytes.extracting(position..<(position + count))
    position += count
    return span
  }

  /// Consumes `count` bytes and returns a copy. Throws `.truncated` if fewer remain or `count` is negative.
  @inlinable public mutating func readBytes(_ count: Int) throws(ByteError) -> [UInt8] {
    guard count >= 0, count <= remaining else { throw .truncated }
    defer { position += count }
    return bytes.copy(position..<(position + count))
  }
}

/// Why a `ByteReader` cannot read.
public enum ByteError: Error, Hashable, Sendable {
  /// Fewer bytes are present than the format announces.
  case truncated
}
