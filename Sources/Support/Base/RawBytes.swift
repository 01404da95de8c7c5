// The only file of this module with unsafe operations: unaligned loads and copies, each bounds-checked here.

extension RawSpan {
  /// Precondition: `offset` is inside the span (checked by the standard library).
  @inlinable public func byte(at offset: Int) -> UInt8 {
    unsafe unsafeLoad(fromByteOffset: offset, as: UInt8.self)
  }

  /// Big-endian, at any alignment. Precondition: both bytes are inside the span.
  @inlinable public func uint16(at offset: Int) -> UInt16 {
    UInt16(bigEndian: unsafe unsafeLoadUnaligned(fromByteOffset: offset, as: UInt16.self))
  }

  /// Big-endian, at any alignment. Precondition: all four bytes are inside the span.
  @inlinable public func uint32(at offset: Int) -> UInt32 {
    UInt32(bigEndian: unsafe unsafeLoadUnaligned(fromByteOffset: offset, as: UInt32.self))
  }

  /// Big-endian, at any alignment. Precondition: all eight bytes are inside the span.
  @inlinable public func uint64(at offset: Int) -> UInt64 {
    UInt64(bigEndian: unsafe unsafeLoadUnaligned(fromByteOffset: offset, as: UInt64.self))
  }

  /// An owned copy of the bytes in `range`.
  public func copy(_ range: Range<Int>) -> [UInt8] {
    let part = extracting(range)
    return unsafe part.withUnsafeBytes { unsafe [UInt8]($0) }
  }

  /// An owned copy of all bytes.
  public func copy() -> [UInt8] { copy(0..<byteCount) }

  /// True when both spans hold the same bytes.
  @inlinable public func equals(_ other: RawSpan) -> Bool {
    guard byteCount == other.byteCount else { return false }
    return unsafe withUnsafeBytes { left in
      unsafe other.withUnsafeBytes { right in unsafe Self.areEqual(left, right) }
    }
  }

  /// Compares eight bytes at a time: names are short and compared for every message. Precondition: both have the same
  /// length.
  @inlinable
  static func areEqual(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Bool {
    let count = left.count
    var offset = 0
    while count - offset >= 8 {
      guard
        unsafe left.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
          == right.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
      else { return false }
      offset += 8
    }
    while offset < count {
      guard unsafe left[offset] == right[offset] else { return false }
      offset += 1
    }
    return true
  }

  /// Whether both have the same length and the same bytes.
  @inlinable public func equals(_ other: [UInt8]) -> Bool { equals(other.bytes) }

  /// The bytes as UTF-8 text. Malformed sequences become U+FFFD, so that names sent by peers can always be shown.
  public func text() -> String {
    unsafe withUnsafeBytes { unsafe String(decoding: $0, as: UTF8.self) }
  }
}

extension Array where Element == UInt8 {
  package mutating func append(_ text: StaticString) {
    text.withUTF8Buffer { unsafe append(contentsOf: $0) }
  }

  /// The array's own bytes, borrowed.
  @inlinable public var bytes: RawSpan {
    @_lifetime(borrow self)
    get { unsafe span.bytes }
  }

  /// Appends borrowed bytes in one copy.
  @inlinable public mutating func append(contentsOf span: RawSpan) {
    unsafe span.withUnsafeBytes { unsafe append(contentsOf: $0) }
  }

  /// Appends the integer in network byte order.
  @inlinable public mutating func append<T: FixedWidthInteger>(bigEndian value: T) {
    unsafe Swift.withUnsafeBytes(of: value.bigEndian) { unsafe append(contentsOf: $0) }
  }

  /// Overwrites the bytes at `offset` with the integer in network byte order.
  /// Precondition: they lie inside the array.
  public mutating func store<T: FixedWidthInteger>(bigEndian value: T, at offset: Int) {
    precondition(offset >= 0 && offset + MemoryLayout<T>.size <= count)
    unsafe Swift.withUnsafeBytes(of: value.bigEndian) { unsafe replaceSubrange(offset..<(offset + $0.count), with: $0) }
  }
}

extension RawSpan {
  /// True when the bytes are exactly this text.
  @inlinable public func equals(_ text: StaticString) -> Bool {
    let count = text.utf8CodeUnitCount
    guard byteCount == count else { return false }
    return text.withUTF8Buffer { other in
      unsafe withUnsafeBytes { unsafe Self.areEqual($0, UnsafeRawBufferPointer(other)) }
    }
  }
}

/// Lets a `switch` match borrowed map keys: `switch key { case "Seq": ... }`.
@inlinable public func ~= (text: StaticString, bytes: RawSpan) -> Bool { bytes.equals(text) }

extension Array where Element == UInt8 {
  /// A borrowed part of the bytes. Precondition: the range lies inside the array.
  @_lifetime(borrow self)
  public func bytes(_ range: Range<Int>) -> RawSpan { unsafe span.bytes.extracting(range) }
}

extension String {
  /// Lends the UTF-8 of the text.
  @inlinable public func withBytes<Result>(_ body: (RawSpan) -> Result) -> Result {
    var text = self
    return text.withUTF8 { unsafe body(RawSpan(_unsafeElements: $0)) }
  }
}

/// Collects bytes that come a few at a time. An array checks at each append that it is unshared and has room; this does
/// so once for a group of them, which halves the time for JSON.
public struct ByteWriter: Sendable {
  /// What `ByteWriter.write` has made room for. To put more than that into it traps.
  @safe public struct Room: ~Copyable {
    @usableFromInline let buffer: UnsafeMutableRawBufferPointer
    @usableFromInline var used: Int

    @inlinable init(_ buffer: UnsafeMutableRawBufferPointer, used: Int) {
      unsafe self.buffer = buffer
      self.used = used
    }

    /// Adds one byte.
    @inlinable @inline(__always) public mutating func put(_ byte: UInt8) {
      precondition(unsafe used < buffer.count)
      unsafe buffer[used] = byte
      used &+= 1
    }

    /// Adds borrowed bytes.
    @inlinable @inline(__always) public mutating func put(_ bytes: RawSpan) {
      precondition(unsafe bytes.byteCount <= buffer.count &- used)
      unsafe bytes.withUnsafeBytes { source in
        guard let from = source.baseAddress, let to = unsafe buffer.baseAddress else { return }
        unsafe (to + used).copyMemory(from: from, byteCount: source.count)
      }
      used &+= bytes.byteCount
    }

    /// Adds the UTF-8 of a literal.
    @inlinable @inline(__always) public mutating func put(_ text: StaticString) {
      text.withUTF8Buffer { unsafe put(RawSpan(_unsafeElements: $0)) }
    }
  }

  /// The written bytes, and then the room for more.
  @usableFromInline var storage: [UInt8] = []
  @usableFromInline var used = 0

  public init() {}

  /// The number of bytes written.
  @inlinable public var count: Int { used }

  /// Makes room for this many bytes in all.
  public mutating func reserve(_ capacity: Int) {
    if capacity > storage.count { storage.append(contentsOf: repeatElement(0, count: capacity - storage.count)) }
  }

  /// Adds what `body` puts, which is at most `limit` bytes.
  @inlinable @inline(__always) public mutating func write(atMost limit: Int, _ body: (inout Room) -> Void) {
    if limit > storage.count &- used { reserve(used + limit + used / 2) }
    used = unsafe storage.withUnsafeMutableBytes { [used] in
      var room = unsafe Room($0, used: used)
      body(&room)
      return room.used
    }
  }

  /// Removes and returns the bytes.
  public mutating func take() -> [UInt8] {
    storage.removeLast(storage.count - used)
    defer { self = ByteWriter() }
    return storage
  }
}
