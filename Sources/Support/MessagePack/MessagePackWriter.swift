import Base

/// Appends values in the dialect of Go's codec that Nomad speaks (docs/internals/protocol/README.md): strings and bytes
/// as "raw" (never str8, bin or ext), signed integers in signed types, unsigned ones in unsigned types, each in the
/// shortest form.
///
/// An extension of `[UInt8]`, so that messages can be encoded straight into an `Outbox` arena.
extension [UInt8] {
  /// Appends the single byte 0xC0.
  public mutating func packNil() { append(0xC0) }
  /// Appends one byte: 0xC3 for true, 0xC2 for false.
  public mutating func pack(_ value: Bool) { append(value ? 0xC3 : 0xC2) }

  /// An unsigned Go integer: fixint, cc, cd, ce, cf.
  public mutating func pack(unsigned value: UInt64) {
    switch value {
    case 0...0x7F: append(UInt8(value))
    case 0...0xFF: append(0xCC, bigEndian: UInt8(value))
    case 0...0xFFFF: append(0xCD, bigEndian: UInt16(value))
    case 0...0xFFFF_FFFF: append(0xCE, bigEndian: UInt32(value))
    default: append(0xCF, bigEndian: value)
    }
  }

  /// A signed Go integer (durations too): fixint, d0, d1, d2, d3; 128 is `d1 0080`, never `cc 80`.
  public mutating func pack(signed value: Int64) {
    switch value {
    case -32...127: append(UInt8(bitPattern: Int8(value)))
    case -0x80...0x7F: append(0xD0, bigEndian: Int8(value))
    case -0x8000...0x7FFF: append(0xD1, bigEndian: Int16(value))
    case -0x8000_0000...0x7FFF_FFFF: append(0xD2, bigEndian: Int32(value))
    default: append(0xD3, bigEndian: value)
    }
  }

  /// Appends a float 64, even if the value is whole.
  public mutating func pack(_ value: Double) { append(0xCB, bigEndian: value.bitPattern) }

  /// Appends a float 32.
  public mutating func pack(_ value: Float) { append(0xCA, bigEndian: value.bitPattern) }

  /// Appends the nanoseconds as a signed integer, like Go's `time.Duration`.
  public mutating func pack(_ value: Interval) { pack(signed: value.nanoseconds) }

  /// String literals use the overload for `StaticString`, which allocates no string.
  @_disfavoredOverload
  @inline(never) public mutating func pack(_ text: String) {
    // Unlike `withBytes`, this avoids reference counting, which would write to memory that other threads read.
    let packed: Void? = unsafe text.utf8.withContiguousStorageIfAvailable {
      unsafe pack(raw: RawSpan(_unsafeElements: $0))
    }
    if packed == nil { pack(raw: Array(text.utf8)) }
  }

  /// Appends a literal as a raw string, without making a `String`.
  public mutating func pack(_ text: StaticString) {
    unsafe pack(raw: RawSpan(_unsafeStart: text.utf8Start, count: text.utf8CodeUnitCount))
  }

  /// Appends the bytes as a raw string, with its header.
  public mutating func pack(raw bytes: [UInt8]) { pack(raw: bytes.bytes) }

  /// Appends the bytes as a raw string, with its header.
  @inline(never) public mutating func pack(raw bytes: RawSpan) {
    guard bytes.byteCount > 31 else { return append(0xA0 | UInt8(bytes.byteCount), contentsOf: bytes) }
    packLongRawHeader(bytes.byteCount)
    append(contentsOf: bytes)
  }

  /// A Go `[]byte` that may be nil.
  public mutating func pack(raw bytes: [UInt8]?) {
    if let bytes { pack(raw: bytes) } else { packNil() }
  }

  /// Starts a raw string; the caller appends exactly `count` bytes.
  @inline(__always) public mutating func packRawHeader(_ count: Int) {
    if (0...31).contains(count) { append(0xA0 | UInt8(count)) } else { packLongRawHeader(count) }
  }

  @inline(never) private mutating func packLongRawHeader(_ count: Int) {
    switch count {
    case 0...0xFFFF: append(0xDA, bigEndian: UInt16(count))
    default: append(0xDB, bigEndian: UInt32(count))
    }
  }

  /// Starts a map; the caller appends `count` keys, each followed by its value.
  public mutating func packMapHeader(_ count: Int) {
    switch count {
    case 0...15: append(0x80 | UInt8(count))
    case 0...0xFFFF: append(0xDE, bigEndian: UInt16(count))
    default: append(0xDF, bigEndian: UInt32(count))
    }
  }

  /// Starts an array; the caller appends `count` values.
  public mutating func packArrayHeader(_ count: Int) {
    switch count {
    case 0...15: append(0x90 | UInt8(count))
    case 0...0xFFFF: append(0xDC, bigEndian: UInt16(count))
    default: append(0xDD, bigEndian: UInt32(count))
    }
  }

  /// A Go `[]string`; a nil slice is sent as nil.
  public mutating func pack(_ texts: [String]?) {
    guard let texts else { return packNil() }
    packArrayHeader(texts.count)
    for text in texts { pack(text) }
  }
}
