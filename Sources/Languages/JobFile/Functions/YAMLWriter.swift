/// `yamlencode`: all strings and keys are quoted, so that no parser mistakes them for another type.
enum YAMLWriter {
  static func text(_ value: Value) -> String {
    switch value {
    case .string, .list, .set, .tuple, .map, .object: block(value, indentation: 0).text + "\n"
    // A top-level plain scalar needs a document end marker.
    default: value.jsonText + "\n...\n"
    }
  }

  private struct Block {
    var text: String
    /// Whether the value cannot follow its key on the same line.
    var startsOnNewLine = false
  }

  private static func block(_ value: Value, indentation: Int) -> Block {
    let spaces = String(repeating: " ", count: indentation)
    if let elements = value.elements {
      guard !elements.isEmpty else { return Block(text: "[]") }
      let lines = elements.map { "- " + block($0, indentation: indentation + 2).text }
      return Block(text: lines.joined(separator: "\n" + spaces), startsOnNewLine: true)
    }
    if let members = value.members {
      guard !members.isEmpty else { return Block(text: "{}") }
      let lines = members.map { member in
        // Lists have the same indentation as their key; maps are indented by two spaces.
        let inner = member.value.elements == nil ? indentation + 2 : indentation
        let value = block(member.value, indentation: inner)
        let separator = value.startsOnNewLine ? "\n" + String(repeating: " ", count: inner) : " "
        return Value.jsonQuoted(member.name) + ":" + separator + value.text
      }
      return Block(text: lines.joined(separator: "\n" + spaces), startsOnNewLine: true)
    }
    guard case .string(let text) = value else { return Block(text: value.jsonText) }
    return Block(text: string(text, indentation: max(indentation, 2)))
  }

  /// Multi-line strings are written as literal blocks.
  private static func string(_ text: String, indentation: Int) -> String {
    guard text.utf8.contains(0x0A), !text.hasPrefix(" "), !text.hasPrefix("\n"),
      !text.unicodeScalars.contains(where: { $0.value < 0x20 && $0 != "\n" })
    else { return quoted(text) }
    let endsWithLine = text.hasSuffix("\n")
    var lines = text.parts(separatedBy: "\n")
    if endsWithLine { lines.removeLast() }
    let mark = !endsWithLine ? "|-" : lines.last?.isEmpty == true ? "|+" : "|"
    let spaces = "\n" + String(repeating: " ", count: indentation)
    return mark + lines.map { $0.isEmpty ? "\n" : spaces + $0 }.joined()
  }

  private static func quoted(_ text: String) -> String {
    var result = "\""
    for scalar in text.unicodeScalars {
      switch scalar {
      case "\"": result += "\\\""
      case "\\": result += "\\\\"
      case "\n": result += "\\n"
      case "\r": result += "\\r"
      case "\t": result += "\\t"
      case "\u{0}"..<"\u{20}": result += "\\x" + scalar.value.digits(2, radix: 16)
      default: result.unicodeScalars.append(scalar)
      }
    }
    return result + "\""
  }
}
