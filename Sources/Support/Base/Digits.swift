extension BinaryInteger {
  /// The lowercase digits, padded with leading zeros to `width` characters. The number must not be negative.
  public func digits(_ width: Int, radix: Int = 10) -> String {
    let text = String(self, radix: radix)
    return String(repeating: "0", count: Swift.max(0, width - text.utf8.count)) + text
  }
}

extension Sequence<UInt8> {
  /// Two digits in lower case for each byte.
  public var hexadecimal: String {
    func digit(_ value: UInt8) -> UInt8 { value < 10 ? UInt8(ascii: "0") + value : UInt8(ascii: "a") + value - 10 }
    var text: [UInt8] = []
    text.reserveCapacity(2 * underestimatedCount)
    for byte in self {
      text.append(digit(byte >> 4))
      text.append(digit(byte & 15))
    }
    return String(decoding: text, as: UTF8.self)
  }
}

extension [UInt8] {
  /// The bytes formatted as a UUID: 8-4-4-4-12 digits in lower case. Precondition: there are 16 bytes.
  public var uuidText: String {
    [0..<4, 4..<6, 6..<8, 8..<10, 10..<16].map { self[$0].hexadecimal }.joined(separator: "-")
  }
}
