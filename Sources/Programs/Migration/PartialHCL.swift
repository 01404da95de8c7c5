import Base

/// HCL that is being written, and knows whether its end is in a string, a comment or a heredoc.
struct PartialHCL {
  /// The lines that are complete.
  private(set) var lines: [String] = []
  private(set) var isInString = false
  private(set) var isInComment = false
  private var line: [UInt8] = []
  private var isEscaped = false
  private var heredocEnd: String?

  private static let heredoc: TextSearch = #"<<-?([\w-]+)\s*$"#

  var text: String { (lines + [currentLine]).joined(separator: "\n") }
  var currentLine: String { String(decoding: line, as: UTF8.self) }
  var isInHeredoc: Bool { heredocEnd != nil }
  var isAtStartOfLine: Bool { line.allSatisfy { $0 <= UInt8(ascii: " ") } }

  /// Whether the complete lines end where a list expects an element.
  var isInList: Bool {
    let last = lines.last { !$0.trimmed().isEmpty }?.trimmed().last
    return last == "[" || last == ","
  }

  mutating func append(_ text: String) {
    for byte in text.utf8 {
      guard byte != UInt8(ascii: "\n") else {
        endLine()
        continue
      }
      if byte == UInt8(ascii: "\""), !isEscaped { isInString.toggle() }
      if !isInString, byte == UInt8(ascii: "#") || byte == UInt8(ascii: "/") && line.last == byte { isInComment = true }
      isEscaped = byte == UInt8(ascii: "\\") && !isEscaped
      line.append(byte)
    }
  }

  private mutating func endLine() {
    let text = currentLine
    if let end = heredocEnd {
      if text.trimmed() == end { heredocEnd = nil }
    } else if !isInComment {
      heredocEnd = Self.heredoc.all(in: text).first?[1]
    }
    lines.append(text)
    line = []
    isInString = false
    isInComment = false
  }
}
