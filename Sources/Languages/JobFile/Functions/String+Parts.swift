extension String {
  /// Splits at each occurrence, byte by byte; an empty separator splits into characters.
  func parts(separatedBy separator: String) -> [String] {
    if separator.isEmpty { return unicodeScalars.map { String(Character($0)) } }
    let bytes = Array(utf8)
    let wanted = Array(separator.utf8)
    var parts: [String] = []
    var start = 0
    // The search is Knuth-Morris-Pratt, because the job's author chooses both texts, and a naive one is quadratic.
    var fallbacks = [0]
    func matchLength(after byte: UInt8, from matched: Int) -> Int {
      var length = matched
      while length > 0, wanted[length] != byte { length = fallbacks[length - 1] }
      return wanted[length] == byte ? length + 1 : 0
    }
    for index in wanted.indices.dropFirst() {
      let length = matchLength(after: wanted[index], from: fallbacks[index - 1])
      fallbacks.append(length)
    }
    var matched = 0
    for index in bytes.indices {
      matched = matchLength(after: bytes[index], from: matched)
      guard matched == wanted.count else { continue }
      parts.append(String(decoding: bytes[start..<index + 1 - matched], as: UTF8.self))
      start = index + 1
      matched = 0
    }
    return parts + [String(decoding: bytes[start...], as: UTF8.self)]
  }

  /// Maps each scalar separately, and only to a single scalar: `ß` is unchanged.
  func mappedOneToOne(_ mapping: (Unicode.Scalar.Properties) -> String) -> String {
    var result = String.UnicodeScalarView()
    for scalar in unicodeScalars {
      let mapped = mapping(scalar.properties).unicodeScalars
      // `append(contentsOf:)` would copy the whole result each time.
      result.append(mapped.count == 1 ? mapped[mapped.startIndex] : scalar)
    }
    return String(result)
  }

  /// Capitalizes after spaces and ASCII punctuation other than `_`.
  var titled: String {
    var result = ""
    var isInWord = false
    for scalar in unicodeScalars {
      let text = String(Character(scalar))
      result += isInWord ? text : text.mappedOneToOne(\.titlecaseMapping)
      let isWord = scalar.properties.isAlphabetic || scalar.properties.numericType != nil || scalar == "_"
      isInWord = isWord || !scalar.isASCII && !scalar.properties.isWhitespace
    }
    return result
  }
}
