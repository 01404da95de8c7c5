import Base
@_spi(_Unicode) import Swift

extension String {
  /// Canonically composed text (NFC), as all job file strings are: `e` and a combining accent become one scalar.
  public var normalized: String {
    // Scalars below U+0300, the first combining mark, are already in NFC.
    guard unicodeScalars.contains(where: { $0.value >= 0x300 }) else { return self }
    var result = String.UnicodeScalarView()
    result.append(contentsOf: streamSafe._nfc)
    return String(result)
  }

  func normalized(unless keepsBytes: Bool) -> String { keepsBytes ? self : normalized }
}
