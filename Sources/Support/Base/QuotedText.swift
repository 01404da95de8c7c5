extension String {
  /// In double quotes, on one line, and cut after `quotedCharactersMax`, so that error messages never carry a whole
  /// file.
  public var quoted: String {
    var result = "\""
    for (count, scalar) in unicodeScalars.enumerated() {
      guard count < Self.quotedCharactersMax else { return result + "...\"" }
      switch scalar {
      case "\n": result += "\\n"
      case "\r": result += "\\r"
      case "\t": result += "\\t"
      case "\"": result += "\\\""
      case "\0": result += "\\0"
      default:
        if scalar.value < 32 || scalar.value == 127 {
          result += "\\x" + scalar.value.digits(2, radix: 16)
        } else {
          result.unicodeScalars.append(scalar)
        }
      }
    }
    return result + "\""
  }

  private static let quotedCharactersMax = 120
}
