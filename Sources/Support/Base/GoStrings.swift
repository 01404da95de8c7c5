// Go's string conversions, where messages and job files depend on their exact results.

extension Bool {
  /// The words that Go accepts for true and false.
  public init?(word: String) {
    switch word {
    case "1", "t", "T", "TRUE", "true", "True": self = true
    case "0", "f", "F", "FALSE", "false", "False": self = false
    default: return nil
    }
  }
}

extension String {
  /// In quotes, like Go's `%q`.
  public var goQuoted: String {
    var text = "\""
    for scalar in unicodeScalars {
      switch scalar {
      case "\"": text += "\\\""
      case "\\": text += "\\\\"
      case "\n": text += "\\n"
      case "\t": text += "\\t"
      case "\r": text += "\\r"
      case "\u{7}": text += "\\a"
      case "\u{8}": text += "\\b"
      case "\u{b}": text += "\\v"
      case "\u{c}": text += "\\f"
      case _ where scalar.value < 32 || scalar.value == 127:
        text += "\\x" + scalar.value.digits(2, radix: 16)
      default: text.unicodeScalars.append(scalar)
      }
    }
    return text + "\""
  }

  /// Without the scalars at both ends for which `isCut` holds, like Go's `strings.TrimFunc`; by default, white space.
  public func trimmed(_ isCut: (Unicode.Scalar) -> Bool = { $0.properties.isWhitespace }) -> String {
    var rest = unicodeScalars.drop(while: isCut)
    while let last = rest.last, isCut(last) { rest = rest.dropLast() }
    return String(rest)
  }

  /// Without `.`, `..` and repeated slashes, like Go's `path.Clean`.
  public var normalizedPath: String {
    let root = hasPrefix("/") ? "/" : ""
    var parts: [Substring] = []
    for part in split(separator: "/") where part != "." {
      if part == "..", let last = parts.last, last != ".." {
        parts.removeLast()
      } else if part != ".." || root.isEmpty {
        parts.append(part)
      }
    }
    return root.isEmpty && parts.isEmpty ? "." : root + parts.joined(separator: "/")
  }
}
