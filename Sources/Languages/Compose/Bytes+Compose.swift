// Swift compares strings by their composed characters. That is slow, and it misses a `$` or a `{` that has formed one
// character with its neighbour. So what must find exactly what another program will find looks at bytes.

extension UInt8 {
  static func ascii(_ scalar: Unicode.Scalar) -> UInt8 { UInt8(ascii: scalar) }

  var isAlphanumeric: Bool { (self >= 0x30 && self <= 0x39) || (self | 0x20 >= 0x61 && self | 0x20 <= 0x7A) }
}

extension ArraySlice<UInt8> {
  var text: String { String(decoding: self, as: UTF8.self) }
}

extension String {
  /// Whether the bytes of `part` are among this text's.
  public func includes(_ part: String) -> Bool { part.isEmpty || !offsets(of: part, countMax: 1).isEmpty }

  /// The texts between the occurrences of the bytes of `separator`, with the empty ones.
  public func parts(separatedBy separator: String) -> [String] {
    let found = offsets(of: separator, countMax: .max)
    guard !found.isEmpty else { return [self] }
    let bytes = Array(utf8)
    return zip([0] + found.map { $0 + separator.utf8.count }, found + [bytes.count]).map { bytes[$0..<$1].text }
  }

  private func offsets(of part: String, countMax: Int) -> [Int] {
    let (text, wanted) = (Array(utf8), Array(part.utf8))
    guard let first = wanted.first else { return [] }
    var found: [Int] = []
    var start = 0
    let last = text.count - wanted.count
    while start <= last, found.count < countMax {
      let isHere = text[start] == first && text[start..<start + wanted.count] == wanted[...]
      if isHere { found.append(start) }
      start += isHere ? wanted.count : 1
    }
    return found
  }
}
