import JSON

extension JSONNode {
  /// The document, after its byte order mark if it has one.
  init(_ source: SourceText) throws(JSONSyntaxError) {
    let mark = SourceText.byteOrderMark
    try self.init(document: source.bytes, from: source.bytes.starts(with: mark) ? mark.count : 0)
  }
}

extension JSONSyntaxError {
  /// The error for a job or variable file, with Nomad's title (`json-broken` in `Tests/Languages/JobFile/Corpus`).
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
      return at(previous, "Trailing comma in object", "Remove the comma before \"}\".")
    case .value where followsComma && found == UInt8(ascii: "]"):
      return at(previous, "Trailing comma in array", "Remove the comma before \"]\".")
    case .value where isAtEnd:
      return at(offset, "Missing JSON value", "The file ends where a value should follow; add it.")
    case .value where found == UInt8(ascii: "'"):
      return at(offset, "Invalid JSON string", "Replace the single quotes with double ones.")
    case .value, .letter:
      return at(
        valueStart, "Invalid JSON value",
        "Write a \"string\", a number, true, false, null, [ ... ] or { ... }.")
    case .digit: return at(offset, "Invalid JSON number", "Write a number such as 12, -0.5 or 1e3.")
    case .key:
      return at(offset, "Invalid object property name", "Put the key in double quotes.")
    case .colon:
      return at(offset, "Missing property value colon", "Write \":\" after the key.")
    case .commaOrBrace:
      return at(offset, "Missing attribute separator comma", "Write \",\" or \"}\" before this.")
    case .commaOrBracket:
      return at(offset, "Missing array element separator", "Write \",\" or \"]\" before this.")
    case .quote where isAtEnd: return at(offset, "Unclosed JSON string", "Add the closing double quote.")
    case .quote: return at(offset, "Invalid JSON string", "Write a line break as \\n, and a tab as \\t.")
    case .escape, .hexadecimalDigit:
      return at(
        offset, "Invalid escape sequence", "Write \\\\ for a backslash, or \\u and four digits for a character code.")
    case .depth: return at(offset, "Nested too deeply", "At most 64 levels are allowed.")
    case .end: return at(offset, "Extraneous data after value", "Remove what follows the first value.")
    }
  }

  /// The error message of `jsondecode`.
  func brief(in source: SourceText) -> String {
    if expected == .depth { return "nested too deeply" }
    if expected == .end { return "remove what follows the first value" }
    guard offset < source.bytes.count else { return "the text ends before the value does" }
    return "JSON cannot have \(source.text(offset..<offset + 1)) at offset \(offset)"
  }
}
