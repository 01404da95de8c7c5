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

  /// Copies all bytes. For 4 to 16 bytes, copying the first and the last word is faster than `memcpy`.
  /// Precondition: `target` has room for the bytes, and lies outside them.
  @inlinable @inline(__always) func copy(to target: UnsafeMutableRawPointer) {
    unsafe withUnsafeBytes { source in
      guard let first = source.baseAddress else { return }
      @inline(__always) func copyEnds<Word: BitwiseCopyable>(_ word: Word.Type) {
        let last = source.count &- MemoryLayout<Word>.size
        unsafe target.storeBytes(of: first.loadUnaligned(as: word), as: word)
        unsafe (target + last).storeBytes(of: (first + last).loadUnaligned(as: word), as: word)
      }
      if source.count > 16 || source.count < 4 { return unsafe target.copyMemory(from: first, byteCount: source.count) }
      if source.count >= 8 { copyEnds(UInt64.self) } else { copyEnds(UInt32.self) }
    }
  }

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
    @inline(__always) func areEqual<Word: BitwiseCopyable & Equatable>(_ word: Word.Type, at offset: Int) -> Bool {
      unsafe left.loadUnaligned(fromByteOffset: offset, as: word)
        == right.loadUnaligned(fromByteOffset: offset, as: word)
    }
    // The last word overlaps the one before it, so that no single bytes remain.
    guard count >= 8 else {
      if count >= 4 { return areEqual(UInt32.self, at: 0) && areEqual(UInt32.self, at: count &- 4) }
      if count >= 2 { return areEqual(UInt16.self, at: 0) && areEqual(UInt16.self, at: count &- 2) }
      return count == 0 || areEqual(UInt8.self, at: 0)
    }
    var offset = 0
    while offset < count &- 8 {
      guard areEqual(UInt64.self, at: offset) else { return false }
      offset &+= 8
    }
    return areEqual(UInt64.self, at: count &- 8)
  }

  /// Whether both have the same length and the same bytes.
  @inlinable public func equals(_ other: [UInt8]) -> Bool { equals(other.bytes) }

  /// The bytes as UTF-8 text. Malformed sequences become U+FFFD, so that names sent by peers can always be shown.
  /// The result is `streamSafe`.
  public func text() -> String {
    unsafe withUnsafeBytes { unsafe String(decoding: $0, as: UTF8.self) }.streamSafe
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

  /// Appends `lead` and then the integer in network byte order, for the cost of one append.
  @inlinable @inline(__always)
  public mutating func append<T: FixedWidthInteger & BitwiseCopyable>(_ lead: UInt8, bigEndian value: T) {
    unsafe append(lead, count: MemoryLayout<T>.size) { unsafe $0.storeBytes(of: value.bigEndian, as: T.self) }
  }

  /// Appends `lead` and then the bytes, for the cost of one append.
  @inlinable @inline(__always) public mutating func append(_ lead: UInt8, contentsOf span: RawSpan) {
    unsafe append(lead, count: span.byteCount) { unsafe span.copy(to: $0) }
  }

  /// Appends `lead` and `count` further bytes, all of which `fill` must write.
  @inlinable @inline(__always)
  mutating func append(_ lead: UInt8, count: Int, _ fill: (UnsafeMutableRawPointer) -> Void) {
    #if compiler(>=6.3)
      append(addingCapacity: 1 + count) { added in
        unsafe added.withUnsafeMutableBufferPointer { buffer, written in
          guard let start = buffer.baseAddress else { return }
          unsafe start.initialize(to: lead)
          unsafe fill(UnsafeMutableRawPointer(start + 1))
          written = 1 + count
        }
      }
    #else
      let start = self.count + 1
      append(contentsOf: repeatElement(lead, count: 1 + count))
      unsafe withUnsafeMutableBytes { unsafe fill($0.baseAddress! + start) }
    #endif
  }

  /// Appends some of the bytes of these words, each in network byte order. One append of forty bytes costs about as
  /// much as one of a single byte. Precondition: the range lies inside the words.
  @inlinable @inline(__always)
  public mutating func append<let count: Int>(_ range: Range<Int>, ofBigEndian words: InlineArray<count, UInt64>) {
    var swapped = words
    for position in swapped.indices { swapped[position] = words[position].bigEndian }
    unsafe append(contentsOf: swapped.span.bytes.extracting(range))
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
  @inlinable @inline(__always) public func equals(_ text: StaticString) -> Bool {
    // Most names are told apart by their length, which needs no call.
    byteCount == text.utf8CodeUnitCount ? equals(ofSameLength: text) : false
  }

  @inlinable func equals(ofSameLength text: StaticString) -> Bool {
    text.withUTF8Buffer { other in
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

extension InlineArray where Element == UInt8 {
  /// Calls `body` with the first `length` bytes. Precondition: there are that many.
  @inlinable public func withBytes<Result>(first length: Int, _ body: (RawSpan) -> Result) -> Result {
    unsafe body(span.bytes.extracting(0..<length))
  }
}

extension String {
  /// Calls `body` with the string's UTF-8 bytes.
  @inlinable public func withBytes<Result>(_ body: (RawSpan) -> Result) -> Result {
    var text = self
    return text.withUTF8 { unsafe body(RawSpan(_unsafeElements: $0)) }
  }
}

/// Collects bytes that come a few at a time. An array calls into the runtime at each append, to check that it is not
/// shared. This buffer has one owner, so an append is a comparison and a store.
@safe public struct ByteWriter: ~Copyable {
  @usableFromInline var start: UnsafeMutableRawPointer
  @usableFromInline var capacity: Int
  @usableFromInline var used = 0

  /// `capacity` is the initial size in bytes; the buffer grows as needed.
  public init(capacity: Int) {
    self.capacity = max(1, capacity)
    unsafe start = .allocate(byteCount: max(1, capacity), alignment: 1)
  }

  deinit { unsafe start.deallocate() }

  /// The number of bytes written.
  @inlinable public var count: Int { used }

  /// Adds one byte.
  @inlinable @inline(__always) public mutating func put(_ byte: UInt8) {
    unsafe extend(by: 1).storeBytes(of: byte, as: UInt8.self)
  }

  /// Adds borrowed bytes.
  @inlinable @inline(__always) public mutating func put(_ bytes: RawSpan) {
    unsafe bytes.copy(to: extend(by: bytes.byteCount))
  }

  /// Adds the bytes in `range`. If they are few and others follow them, a block of fixed size is copied and the surplus
  /// dropped, which needs no branch for each length. Precondition: the range lies inside `bytes`.
  @inlinable @inline(__always) public mutating func put(_ range: Range<Int>, of bytes: RawSpan) {
    let block = 32
    let count = range.upperBound &- range.lowerBound
    guard range.lowerBound >= 0, range.lowerBound <= bytes.byteCount &- block, count <= block else {
      return putWithCall(bytes.extracting(range))
    }
    unsafe bytes.withUnsafeBytes { source in
      guard let first = source.baseAddress else { return }
      unsafe extend(by: block).copyMemory(from: first + range.lowerBound, byteCount: block)
      used &-= block &- count
    }
  }

  /// The slow path, kept out of line so that the inlined callers stay small.
  @usableFromInline @inline(never) mutating func putWithCall(_ bytes: RawSpan) { put(bytes) }

  /// Adds the UTF-8 of a string literal.
  @inlinable @inline(__always) public mutating func put(_ text: StaticString) {
    unsafe extend(by: text.utf8CodeUnitCount).copyMemory(from: text.utf8Start, byteCount: text.utf8CodeUnitCount)
  }

  /// Adds the last `count` bytes of the word, in network byte order. Precondition: `count` is inside `1 ... 8`.
  @inlinable @inline(__always) public mutating func put(last count: Int, of word: UInt64) {
    precondition(count >= 1 && count <= 8)
    let unused = 8 - count
    unsafe extend(by: 8).storeBytes(of: (word &<< UInt64(8 * unused)).bigEndian, as: UInt64.self)
    used &-= unused
  }

  /// Keeps only the first `count` bytes. Precondition: there are that many.
  public mutating func truncate(to count: Int) {
    precondition(count >= 0 && count <= used)
    used = count
  }

  /// Removes and returns the bytes.
  public mutating func take() -> [UInt8] {
    defer { used = 0 }
    return unsafe [UInt8](UnsafeRawBufferPointer(start: start, count: used))
  }

  /// Returns a pointer to `count` further bytes, all of which the caller must write.
  @inlinable @inline(__always) mutating func extend(by count: Int) -> UnsafeMutableRawPointer {
    if count > capacity &- used { grow(by: count) }
    defer { used &+= count }
    return unsafe start + used
  }

  @usableFromInline @inline(never) mutating func grow(by count: Int) {
    capacity = max(2 * capacity, used + count)
    let larger = UnsafeMutableRawPointer.allocate(byteCount: capacity, alignment: 1)
    unsafe larger.copyMemory(from: start, byteCount: used)
    unsafe start.deallocate()
    unsafe start = larger
  }
}

extension RawSpan {
  /// Where the UTF-8 of `text` first occurs. The standard library's generic search is far slower.
  public func firstOffset(of text: String) -> Int? { text.withBytes { firstOffset(of: $0) } }

  /// Where these bytes first occur.
  public func firstOffset(of part: RawSpan) -> Int? {
    guard part.byteCount > 0 else { return 0 }
    for start in 0..<Swift.max(0, byteCount - part.byteCount + 1) where byte(at: start) == part.byte(at: 0) {
      if extracting(start..<start + part.byteCount).equals(part) { return start }
    }
    return nil
  }
}
