extension String {
  /// Splits at each occurrence, byte by byte; an empty separator splits into characters.
  func parts(separatedBy separator: String) -> [String] {
    if separator.isEmpty { return unicodeScalars.map { String(Character($0)) } }
    let bytes = Array(utf8)
    let wanted = Array(separator.utf8)
    var parts: [String] = []
    var start = 0
    var index = 0
    while index + wanted.count <= bytes.count {
      if bytes[index] == wanted[0], bytes[index..<index + wanted.count].elementsEqual(wanted) {
        parts.append(String(decoding: bytes[start..<index], as: UTF8.self))
        index += wanted.count
        start = index
      } else {
        index += 1
      }
    }
    return parts + [String(decoding: bytes[start...], as: UTF8.self)]
  }

  /// Maps each scalar separately, and only to a single scalar: `ß` is unchanged.
  func mappedOneToOne(_ mapping: (Unicode.Scalar.Properties) -> String) -> String {
    var result = String.UnicodeScalarView()
    for scalar in unicodeScalars {
      let mapped = mapping(scalar.properties).unicodeScalars
      if mapped.count == 1 { result.append(contentsOf: mapped) } else { result.append(scalar) }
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
