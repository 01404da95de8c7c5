import JSON

extension JSONNode {
  /// The document, after its byte order mark if it has one.
  init(_ source: SourceText) throws(JSONSyntaxError) {
    let mark = SourceText.byteOrderMark
    try self.init(document: source.bytes, from: source.bytes.starts(with: mark) ? mark.count : 0)
  }
}

extension JSONSyntaxError {
  /// The error in Nomad's style for a job or variable file (see `json-broken` in `Tests/Languages/JobFile/Corpus`).
  func diagnostic(in source: SourceText) -> SourceDiagnostic {
    func at(_ offset: Int, _ summary: String, _ detail: String) -> SourceDiagnostic {
      SourceDiagnostic(summary, detail, at: source.place(offset..<min(offset + 1, source.bytes.count)))
    }
    let isAtEnd = offset >= source.bytes.count
    let found = source[offset]
    let previous = source.bytes[..<offset].lastIndex { $0 > 0x20 } ?? 0
    let followsComma = source[previous] == UInt8(ascii: ",")
    switch expected {
    case .key where followsComma && found == UInt8(ascii: "}"):
      return at(
        previous, "Trailing comma in object",
        "JSON does not permit a trailing comma after the final property in an object.")
    case .value where followsComma && found == UInt8(ascii: "]"):
      return at(
        previous, "Trailing comma in array",
        "JSON does not permit a trailing comma after the final element in an array.")
    case .value where isAtEnd: return at(offset, "Missing JSON value", "The JSON data ends prematurely.")
    case .value where found == UInt8(ascii: "'"):
      return at(offset, "Invalid JSON string", "Use double quotes (\") to enclose strings.")
    case .value, .letter:
      return at(
        valueStart, "Invalid JSON value",
        "A JSON value must start with a brace, a bracket, a number, a string, or a keyword.")
    case .digit: return at(offset, "Invalid JSON number", "This is not a valid JSON number.")
    case .key:
      return at(
        offset, "Invalid object property name", "A JSON object property name must be a string in double quotes.")
    case .colon:
      return at(
        offset, "Missing property value colon", "A colon must appear between an object property's name and its value.")
    case .commaOrBrace:
      return at(
        offset, "Missing attribute separator comma",
        "A comma must appear between each property definition in an object.")
    case .commaOrBracket:
      return at(offset, "Missing array element separator", "A comma must appear between each element of an array.")
    case .quote where isAtEnd: return at(offset, "Unclosed JSON string", "There is no closing quote for this string.")
    case .quote: return at(offset, "Invalid JSON string", "Newlines and other control characters must be escaped.")
    case .escape, .hexadecimalDigit:
      return at(offset, "Invalid escape sequence", "This is not a valid JSON escape sequence.")
    case .depth: return at(offset, "Nested too deeply", "At most 64 levels are allowed.")
    case .end: return at(offset, "Extraneous data after value", "Extra characters appear after the JSON value.")
    }
  }

  /// The error message of `jsondecode`.
  func brief(in source: SourceText) -> String {
    if expected == .depth { return "nested too deeply" }
    if expected == .end { return "extraneous data after JSON object" }
    guard offset < source.bytes.count else { return "EOF" }
    let sign = source.text(offset..<offset + 1)
    return "invalid character '\(sign == "'" ? "\\'" : sign)'"
  }
}
