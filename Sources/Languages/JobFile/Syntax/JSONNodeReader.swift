/// Why the input is not valid JSON.
struct JSONSyntaxError: Error {
  var summary: String
  var detail: String
  var range: Range<Int>
  /// The short message that `jsondecode` reports.
  var brief: String
}

/// Reads JSON and keeps source ranges.
struct JSONNodeReader {
  let source: SourceText
  private var offset = 0

  static let maximumDepth = 64

  static func document(_ source: SourceText) throws(JSONSyntaxError) -> JSONNode {
    var reader = JSONNodeReader(source: source)
    if source.bytes.starts(with: SourceText.byteOrderMark) { reader.offset = SourceText.byteOrderMark.count }
    let node = try reader.value(depth: 0)
    reader.skipWhitespace()
    guard reader.isAtEnd else {
      throw reader.syntaxError(
        "Extraneous data after value", "Extra characters appear after the JSON value.",
        "extraneous data after JSON object")
    }
    return node
  }

  private init(source: SourceText) { self.source = source }

  private var isAtEnd: Bool { offset >= source.bytes.count }

  private mutating func skipWhitespace() { while [0x20, 0x09, 0x0A, 0x0D].contains(source[offset]) { offset += 1 } }

  private mutating func take(_ byte: UInt8) -> Bool {
    skipWhitespace()
    guard !isAtEnd, source[offset] == byte else { return false }
    offset += 1
    return true
  }

  private func syntaxError(_ summary: String, _ detail: String, _ brief: String? = nil) -> JSONSyntaxError {
    let found: String
    if isAtEnd {
      found = "EOF"
    } else {
      let sign = source.text(offset..<offset + 1)
      found = "invalid character '\(sign == "'" ? "\\'" : sign)'"
    }
    return JSONSyntaxError(
      summary: summary, detail: detail, range: offset..<min(offset + 1, source.bytes.count), brief: brief ?? found)
  }

  private mutating func value(depth: Int) throws(JSONSyntaxError) -> JSONNode {
    skipWhitespace()
    guard depth < Self.maximumDepth else {
      throw syntaxError("Nested too deeply", "At most \(Self.maximumDepth) levels are allowed.", "nested too deeply")
    }
    guard !isAtEnd else { throw syntaxError("Missing JSON value", "The JSON data ends prematurely.") }
    let start = offset
    let kind: JSONNode.Kind
    switch source[offset] {
    case UInt8(ascii: "{"): kind = .object(try members(depth: depth))
    case UInt8(ascii: "["): kind = .array(try elements(depth: depth))
    case UInt8(ascii: "\""): kind = .string(try string())
    case UInt8(ascii: "-"), 0x30...0x39: kind = .number(try number())
    default: kind = try word()
    }
    return JSONNode(kind: kind, range: start..<offset)
  }

  private mutating func word() throws(JSONSyntaxError) -> JSONNode.Kind {
    let words: [(String, JSONNode.Kind)] = [("true", .bool(true)), ("false", .bool(false)), ("null", .null)]
    for (word, kind) in words where source.text(offset..<offset + word.utf8.count) == word {
      offset += word.utf8.count
      return kind
    }
    if source[offset] == UInt8(ascii: "'") {
      throw syntaxError("Invalid JSON string", "Use double quotes (\") to enclose strings.")
    }
    throw syntaxError(
      "Invalid JSON value", "A JSON value must start with a brace, a bracket, a number, a string, or a keyword.")
  }

  private mutating func members(depth: Int) throws(JSONSyntaxError) -> [JSONNode.Member] {
    offset += 1
    var members: [JSONNode.Member] = []
    if take(UInt8(ascii: "}")) { return members }
    while true {
      skipWhitespace()
      guard source[offset] == UInt8(ascii: "\"") else {
        throw syntaxError(
          "Invalid object property name", "A JSON object property name must be a string in double quotes.")
      }
      let start = offset
      let name = try string()
      let nameRange = start..<offset
      guard take(UInt8(ascii: ":")) else {
        throw syntaxError(
          "Missing property value colon", "A colon must appear between an object property's name and its value.")
      }
      members.append(.init(name: name, nameRange: nameRange, value: try value(depth: depth + 1)))
      skipWhitespace()
      let comma = offset
      if take(UInt8(ascii: "}")) { return members }
      guard take(UInt8(ascii: ",")) else {
        throw syntaxError(
          "Missing attribute separator comma", "A comma must appear between each property definition in an object.")
      }
      skipWhitespace()
      if source[offset] == UInt8(ascii: "}") {
        let brief = syntaxError("", "").brief
        offset = comma
        throw syntaxError(
          "Trailing comma in object", "JSON does not permit a trailing comma after the final property in an object.",
          brief)
      }
    }
  }

  private mutating func elements(depth: Int) throws(JSONSyntaxError) -> [JSONNode] {
    offset += 1
    var elements: [JSONNode] = []
    if take(UInt8(ascii: "]")) { return elements }
    while true {
      elements.append(try value(depth: depth + 1))
      skipWhitespace()
      let comma = offset
      if take(UInt8(ascii: "]")) { return elements }
      guard take(UInt8(ascii: ",")) else {
        throw syntaxError("Missing array element separator", "A comma must appear between each element of an array.")
      }
      skipWhitespace()
      if source[offset] == UInt8(ascii: "]") {
        let brief = syntaxError("", "").brief
        offset = comma
        throw syntaxError(
          "Trailing comma in array", "JSON does not permit a trailing comma after the final element in an array.", brief
        )
      }
    }
  }

  private mutating func skipDigits() -> Int {
    let start = offset
    while (0x30...0x39).contains(source[offset]) { offset += 1 }
    return offset - start
  }

  private mutating func number() throws(JSONSyntaxError) -> String {
    let start = offset
    if source[offset] == UInt8(ascii: "-") { offset += 1 }
    let startsWithZero = source[offset] == 0x30
    let whole = skipDigits()
    var isNumber = whole == 1 || whole > 1 && !startsWithZero
    if source[offset] == UInt8(ascii: ".") {
      offset += 1
      isNumber = skipDigits() > 0 && isNumber
    }
    if source[offset] | 0x20 == UInt8(ascii: "e") {
      offset += 1
      if source[offset] == UInt8(ascii: "+") || source[offset] == UInt8(ascii: "-") { offset += 1 }
      isNumber = skipDigits() > 0 && isNumber
    }
    guard isNumber else { throw syntaxError("Invalid JSON number", "This is not a valid JSON number.") }
    return source.text(start..<offset)
  }

  private mutating func string() throws(JSONSyntaxError) -> String {
    offset += 1
    var text: [UInt8] = []
    while !isAtEnd {
      let byte = source[offset]
      switch byte {
      case UInt8(ascii: "\""):
        offset += 1
        return String(decoding: text, as: UTF8.self)
      case UInt8(ascii: "\\"): text += try escape()
      case 0..<0x20: throw syntaxError("Invalid JSON string", "Newlines and other control characters must be escaped.")
      default:
        text.append(byte)
        offset += 1
      }
    }
    throw syntaxError("Unclosed JSON string", "There is no closing quote for this string.")
  }

  private mutating func escape() throws(JSONSyntaxError) -> [UInt8] {
    let letter = source[offset + 1]
    let plain: [UInt8: UInt8] = [
      0x22: 0x22, 0x5C: 0x5C, 0x2F: 0x2F, 0x62: 0x08, 0x66: 0x0C, 0x6E: 0x0A, 0x72: 0x0D, 0x74: 0x09,
    ]
    if let byte = plain[letter] {
      offset += 2
      return [byte]
    }
    guard letter == UInt8(ascii: "u"), var code = unit(at: offset) else {
      throw syntaxError("Invalid escape sequence", "This is not a valid JSON escape sequence.")
    }
    offset += 6
    if (0xD800..<0xDC00).contains(code), let low = unit(at: offset), (0xDC00..<0xE000).contains(low) {
      offset += 6
      code = 0x10000 + (code - 0xD800) << 10 + (low - 0xDC00)
    }
    return Array(String(Character(Unicode.Scalar(code) ?? "\u{FFFD}")).utf8)
  }

  /// `\uXXXX`
  private func unit(at offset: Int) -> UInt32? {
    guard source[offset] == 0x5C, source[offset + 1] == UInt8(ascii: "u") else { return nil }
    let digits = source.text(offset + 2..<offset + 6)
    return digits.utf8.count == 4 && digits.allSatisfy(\.isHexDigit) ? UInt32(digits, radix: 16) : nil
  }
}
