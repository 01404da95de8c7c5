import Base

/// CRC-64/XZ (ECMA-182, reflected, all ones in and out), eight bytes at a time. The checksum of `123456789` is
/// 995dc9bbdf1939fa.
public struct CRC64: Sendable {
  private var state: UInt64 = .max

  private static let polynomial: UInt64 = 0xC96C_5795_D787_0F42

  public init() {}

  /// The checksum of everything added so far; more may be added afterwards.
  public var value: UInt64 { ~state }

  /// Continues the checksum; how the input is split into calls does not matter.
  public mutating func add(_ bytes: RawSpan) {
    var crc = state
    var offset = 0
    let end = bytes.byteCount
    let tables = Self.tables
    while offset + 8 <= end {
      let word = crc ^ bytes.uint64(at: offset).byteSwapped
      var next: UInt64 = 0
      for lane in 0..<8 {
        let byte = Int(truncatingIfNeeded: word &>> UInt64(8 &* lane)) & 0xFF
        next ^= tables[(7 &- lane) << 8 | byte]
      }
      crc = next
      offset += 8
    }
    while offset < end {
      let byte = Int(truncatingIfNeeded: crc ^ UInt64(bytes.byte(at: offset))) & 0xFF
      crc = tables[byte] ^ (crc >> 8)
      offset += 1
    }
    state = crc
  }

  /// Continues the checksum with the eight big-endian bytes of the value.
  public mutating func add(_ value: UInt64) {
    let word: InlineArray<1, UInt64> = [value.bigEndian]
    add(unsafe word.span.bytes)
  }

  /// Table `k` (256 entries each) advances a byte past `k` further zero bytes.
  private static let tables: [UInt64] = {
    var tables = [UInt64](repeating: 0, count: 8 * 256)
    for byte in 0..<256 {
      var crc = UInt64(byte)
      for _ in 0..<8 { crc = crc & 1 == 1 ? (crc >> 1) ^ polynomial : crc >> 1 }
      tables[byte] = crc
    }
    for k in 1..<8 {
      for byte in 0..<256 {
        let previous = tables[(k - 1) << 8 | byte]
        tables[k << 8 | byte] = tables[Int(previous & 0xFF)] ^ (previous >> 8)
      }
    }
    return tables
  }()
}

extension CRC64 {
  /// The checksum of these bytes alone.
  public static func of(_ bytes: RawSpan) -> UInt64 {
    var checksum = CRC64()
    checksum.add(bytes)
    return checksum.value
  }

  /// Combines the checksums of two consecutive parts, given the length of the second. The first is advanced past that
  /// many bytes by multiplying it with x^(8 × count), modulo the polynomial; x^0 is the highest bit.
  static func joining(_ first: UInt64, _ second: UInt64, ofBytes count: Int) -> UInt64 {
    func product(_ a: UInt64, _ b: UInt64) -> UInt64 {
      var sum = UInt64(0)
      var shifted = b
      for bit in (0..<64).reversed() {
        if a >> bit & 1 == 1 { sum ^= shifted }
        shifted = shifted & 1 == 1 ? (shifted >> 1) ^ polynomial : shifted >> 1
      }
      return sum
    }
    var advanced = first
    // This is x^8, which advances a checksum past one byte.
    var power = UInt64(1) << 55
    var rest = count
    while rest > 0 {
      if rest & 1 == 1 { advanced = product(advanced, power) }
      power = product(power, power)
      rest = rest >> 1
    }
    return advanced ^ second
  }
}
