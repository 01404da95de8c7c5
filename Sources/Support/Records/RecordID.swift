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
  public init?(_ text: String) { self.init(Array(text.utf8).bytes) }

  /// Nil unless the bytes are such a text.
  public init?(_ text: RawSpan) {
    guard text.byteCount == Self.textLength else { return nil }
    var high: UInt64 = 0
    var low: UInt64 = 0
    for position in 0..<Self.textLength {
      let byte = text.byte(at: position)
      if Self.isHyphen(position) {
        guard byte == UInt8(ascii: "-") else { return nil }
        continue
      }
      guard let digit = Self.digit(byte) else { return nil }
      if position < 18 { high = high << 4 | digit } else { low = low << 4 | digit }
    }
    self.init(high: high, low: low)
  }

  private static var textLength: Int { 36 }

  private static func isHyphen(_ position: Int) -> Bool {
    position == 8 || position == 13 || position == 18 || position == 23
  }

  private static func digit(_ character: UInt8) -> UInt64? {
    switch character {
    case 48...57: UInt64(character - 48)
    case 65...70: UInt64(character - 55)
    case 97...102: UInt64(character - 87)
    default: nil
    }
  }

  public static func < (a: Self, b: Self) -> Bool { a.high != b.high ? a.high < b.high : a.low < b.low }

  /// Lower case, with hyphens.
  public var description: String {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(Self.textLength)
    packText(into: &bytes)
    return String(decoding: bytes, as: UTF8.self)
  }

  private func packText(into out: inout [UInt8]) {
    let start = out.count
    out.append(contentsOf: repeatElement(UInt8(ascii: "-"), count: Self.textLength))
    var text = out.mutableSpan
    var rest = high
    for position in 0..<Self.textLength where !Self.isHyphen(position) {
      if position == 19 { rest = low }
      let nibble = UInt8(truncatingIfNeeded: rest >> 60)
      text[start + position] = nibble &+ (nibble < 10 ? 48 : 87)
      rest <<= 4
    }
  }
}

/// Its text on the wire, where the empty string stands for no ID.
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

  public func pack(into out: inout [UInt8]) {
    out.packRawHeader(Self.textLength)
    packText(into: &out)
  }

  /// Appends the empty string instead of nil.
  public static func packAbsent(into out: inout [UInt8]) { out.pack("") }
  public static var shape: Shape { .string }
  public static var optionalShape: Shape { .string }
}
