import Base

/// A tree as HCL, in the layout of `nomad fmt`.
extension JobTree {
  private struct Line {
    var depth: Int = 0
    /// Of an argument whose equals sign is aligned with those of its neighbours.
    var name: String?
    let text: String
  }

  private static let listColumnsMax: Int = 80

  /// A quoted string in which HCL evaluates nothing.
  public static func quote(_ text: String) -> String { "\"" + escaped(text) + "\"" }

  /// What `quote` puts between the quotation marks.
  public static func escaped(_ text: String) -> String {
    var bytes: [UInt8] = []
    for byte in escapingTemplates(text).utf8 {
      switch byte {
      case UInt8(ascii: "\""), UInt8(ascii: "\\"): bytes += [UInt8(ascii: "\\"), byte]
      case UInt8(ascii: "\n"): bytes += "\\n".utf8
      case ..<0x20: bytes += ("\\u" + byte.digits(4, radix: 16)).utf8
      default: bytes.append(byte)
      }
    }
    return String(decoding: bytes, as: UTF8.self)
  }

  /// The text with `${` and `%{` doubled, so that one evaluation gives it back.
  public static func escapingTemplates(_ text: String) -> String {
    guard text.utf8.contains(UInt8(ascii: "{")) else { return text }
    return text.parts(separatedBy: "${").joined(separator: "$${").parts(separatedBy: "%{").joined(separator: "%%{")
  }

  /// Whether the name needs no quotation marks.
  public static func isIdentifier(_ name: String) -> Bool {
    name.first?.isLetter == true && name != "for"
      && name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") }
  }

  /// The job file.
  public var text: String {
    var result = ""
    var rest = lines[...]
    while let first = rest.first {
      let chain = first.name == nil ? rest.prefix(1) : rest.prefix { $0.name != nil }
      let width = chain.lazy.map { $0.name?.count ?? 0 }.max() ?? 0
      for line in chain {
        if !line.text.isEmpty { result += String(repeating: " ", count: 2 * line.depth) }
        if let name = line.name { result += name + String(repeating: " ", count: width - name.count) + " = " }
        result += line.text
        result += "\n"
      }
      rest = rest[chain.endIndex...]
    }
    return result
  }

  private var lines: [Line] {
    var lines: [Line] = []
    func separate() {
      if let last = lines.last, !last.text.isEmpty, !last.text.hasPrefix("#") { lines.append(Line(text: "")) }
    }
    func enclose(_ tree: JobTree, after header: String) {
      separate()
      lines.append(Line(text: header + " {"))
      lines += tree.lines.map { Line(depth: $0.depth + 1, name: $0.name, text: $0.text) }
      lines.append(Line(text: "}"))
    }
    for item in items {
      switch item {
      case .argument(let name, let term):
        if lines.last?.text == "}" { separate() }
        let text = Self.text(of: term)
        // Two of the columns are the brackets.
        if case .list(let terms) = term, text.utf8.count - 2 > Self.listColumnsMax {
          lines.append(Line(text: name + " = ["))
          lines += terms.map { Line(depth: 1, text: Self.text(of: $0) + ",") } + [Line(text: "]")]
        } else {
          lines.append(Line(name: Self.isIdentifier(name) ? name : Self.quote(name), text: text))
        }
      case .map(let name, let tree): enclose(tree, after: name + " =")
      case .block(let type, let label, let tree):
        enclose(tree, after: type + (label.map { " " + Self.quote($0) } ?? ""))
      case .comment(let text):
        separate()
        lines.append(Line(text: "# " + text.split(whereSeparator: \.isNewline).joined(separator: " ")))
      case .gap: separate()
      case .spelled(_, let texts):
        separate()
        lines += texts.map { Line(text: $0) }
      }
    }
    return lines
  }

  private static func text(of term: Term) -> String {
    switch term {
    // HCL takes a brace that follows an unknown variable for a part of that, and repeats it.
    case .pieces(let pieces) where pieces.dropFirst().contains(where: \.hasClosingBrace):
      quote(pieces.map { $0.text { $0 } }.joined())
    case .pieces(let pieces): "\"" + pieces.map { $0.text(escaping: escaped) }.joined() + "\""
    case .document(_, let path?): "file(\(quote(path)))"
    case .document(let text, nil):
      text.utf8.last == UInt8(ascii: "\n") && text.parts(separatedBy: "EOT").count == 1
        && !text.utf8.contains(UInt8(ascii: "\r"))
        ? "<<EOT\n\(escapingTemplates(text))EOT" : quote(text)
    case .number(let number): "\(number)"
    case .flag(let isOn): "\(isOn)"
    case .list(let terms): "[" + terms.map(text(of:)).joined(separator: ", ") + "]"
    case .range(let numbers): "range(\(numbers.lowerBound), \(numbers.upperBound))"
    }
  }
}

extension JobTree.Piece {
  fileprivate var hasClosingBrace: Bool { if case .literal(let text) = self { text.contains("}") } else { false } }
}
