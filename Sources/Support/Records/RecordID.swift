import Base
import MessagePack

/// The key of a stored record: a UUID in 16 bytes. `Subject` only keeps the IDs of different records apart.
public struct RecordID<Subject>: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// The first eight bytes of the UUID.
  public let high: UInt64
  /// The last eight bytes of the UUID.
  public let low: UInt64

  public init(high: UInt64, low: UInt64) {
    self.high = high
    self.low = low
  }

  /// The default of a field that is `.required`.
  public static var zero: Self { Self(high: 0, low: 0) }

  /// A new random (version 4) UUID.
  public init(using random: inout RandomSource) {
    high = random.next() & 0xFFFF_FFFF_FFFF_0FFF | 0x4000
    low = random.next() & 0x3FFF_FFFF_FFFF_FFFF | 0x8000_0000_0000_0000
  }

  /// Nil unless it is 32 hexadecimal digits with hyphens in the usual positions.
  public init?(_ text: String) {
    // With `Self`, each call would look up the metadata of the generic type.
    guard let id = text.withBytes({ RecordID<Never>($0) }) else { return nil }
    self.init(high: id.high, low: id.low)
  }

  /// Nil unless the bytes are the text form of a UUID.
  public init?(_ text: RawSpan) {
    guard text.byteCount == Self.textLength, text.byte(at: 8) == 0x2D, text.byte(at: 13) == 0x2D,
      text.byte(at: 18) == 0x2D, text.byte(at: 23) == 0x2D
    else { return nil }
    func joined(_ first: Int, _ second: Int) -> UInt64 {
      UInt64(text.uint32(at: first)) << 32 | UInt64(text.uint32(at: second))
    }
    guard let a = Self.number(text.uint64(at: 0)), let b = Self.number(joined(9, 14)),
      let c = Self.number(joined(19, 24)), let d = Self.number(text.uint64(at: 28))
    else { return nil }
    self.init(high: a << 32 | b, low: c << 32 | d)
  }

  private static var textLength: Int { 36 }
  private static var ones: UInt64 { 0x0101_0101_0101_0101 }

  // Every record has several IDs, so eight digits are converted at once, each in one byte of a word.

  /// The eight hexadecimal digits of the lower 32 bits, in lower case.
  private static func digits(_ number: UInt64) -> UInt64 {
    var word = (number & 0xFFFF_0000) << 16 | number & 0xFFFF
    word = (word << 8 | word) & 0x00FF_00FF_00FF_00FF
    word = (word << 4 | word) & (ones &* 15)
    let isLetter = (word &+ ones &* 6) >> 4 & ones
    // 48 is ASCII `0`, and 39 more turns the values 10 to 15 into `a` to `f`.
    return word &+ ones &* 48 &+ isLetter &* 39
  }

  /// The inverse of `digits`, for upper or lower case. Nil unless all eight bytes are hexadecimal digits.
  private static func number(_ text: UInt64) -> UInt64? {
    let isLetter = text >> 6 & ones
    var word = ((text & (ones &* 15)) &+ isLetter &* 9) & (ones &* 15)
    word = (word >> 4 | word) & 0x00FF_00FF_00FF_00FF
    word = (word >> 8 | word) & 0x0000_FFFF_0000_FFFF
    word = (word >> 16 | word) & 0xFFFF_FFFF
    // The text was valid if formatting the number gives it back, in lower case.
    return digits(word) == text | isLetter << 5 ? word : nil
  }

  @inlinable public static func < (a: Self, b: Self) -> Bool { a.high != b.high ? a.high < b.high : a.low < b.low }

  /// Lower case, with hyphens.
  public var description: String {
    var bytes: [UInt8] = []
    // Bytes 4 to 39 are the text without its MessagePack header.
    bytes.append(4..<40, ofBigEndian: packedWords)
    return String(decoding: bytes, as: UTF8.self)
  }

  /// One unused byte, the three of MessagePack's header, and the text.
  private var packedWords: InlineArray<5, UInt64> {
    let first = Self.digits(high >> 32)
    let second = Self.digits(high)
    let third = Self.digits(low >> 32)
    let header: UInt64 = 0xDA_0024
    let hyphen: UInt64 = 0x2D
    var words = InlineArray<5, UInt64>(repeating: Self.digits(low))
    words[0] = header << 32 | first >> 32
    words[1] = first << 32 | hyphen << 24 | second >> 40
    words[2] = (second >> 32) << 56 | hyphen << 48 | (second & 0xFFFF_FFFF) << 16
    words[2] |= hyphen << 8 | third >> 56
    words[3] = (third >> 32) << 40 | hyphen << 32 | third & 0xFFFF_FFFF
    return words
  }
}

/// An ID is encoded as UUID text, and the empty string stands for no ID.
extension RecordID: WireValue {
  /// Throws `.malformed` unless the value is the text of a UUID.
  public init(_ reader: inout MessagePackReader) throws(WireError) {
    guard let id = try Self.readIfPresent(&reader) else { throw .malformed }
    self = id
  }

  /// Nil for the empty string or nil. Throws `.malformed` for other text that is no UUID.
  public static func readIfPresent(_ reader: inout MessagePackReader) throws(WireError) -> Self? {
    let text = try reader.readRaw()
    if text.byteCount == 0 { return nil }
    guard let id = Self(text) else { throw .malformed }
    return id
  }

  public func pack(into out: inout [UInt8]) { out.append(1..<40, ofBigEndian: packedWords) }

  /// Appends the empty string instead of nil.
  public static func packAbsent(into out: inout [UInt8]) { out.pack("") }
  public static var shape: Shape { .string }
  public static var optionalShape: Shape { .string }
}
