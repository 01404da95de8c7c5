/// A piece of a template in source order, before conditionals and loops are assembled.
struct TemplateItem {
  struct Opening {
    /// `if` or `for`.
    var word: String
    /// The condition, or the collection.
    var condition: Expression
    var names: [String] = []
  }

  enum Kind {
    case text(String)
    case value(Expression)
    case open(Opening)
    case otherwise
    /// `endif` or `endfor`.
    case close(String)
  }

  var kind: Kind
  var range: Range<Int>
  var trimsBefore = false
  var trimsAfter = false
  /// Only the first piece of a line is indented.
  var isAtLineStart = false

  init(_ kind: Kind, _ range: Range<Int>, trimsBefore: Bool = false, trimsAfter: Bool = false) {
    self.kind = kind
    self.range = range
    self.trimsBefore = trimsBefore
    self.trimsAfter = trimsAfter
  }
}

extension Parser {
  /// Removes the common indentation. Whitespace-only lines are ignored and unchanged.
  static func removeIndentation(_ items: inout [TemplateItem]) {
    func indentation(_ item: TemplateItem) -> Int? {
      guard item.isAtLineStart else { return nil }
      guard case .text(let text) = item.kind else { return 0 }
      let spaces = text.unicodeScalars.prefix { $0 == " " || $0 == "\t" }.count
      let rest = text.unicodeScalars.dropFirst(spaces).first
      return rest == "\n" || rest == "\r" ? nil : spaces
    }
    let common = items.compactMap(indentation).min() ?? 0
    guard common > 0 else { return }
    for index in items.indices {
      guard indentation(items[index]) != nil, case .text(let text) = items[index].kind else { continue }
      var scalars = String.UnicodeScalarView()
      scalars.append(contentsOf: text.unicodeScalars.dropFirst(common))
      items[index].kind = .text(String(scalars))
    }
  }

  /// `~` strips whitespace up to the next piece of text, which in a heredoc ends with its line.
  static func trim(_ items: inout [TemplateItem]) {
    for index in items.indices {
      if items[index].trimsBefore, index > 0, case .text(let text) = items[index - 1].kind {
        var scalars = text.unicodeScalars
        while scalars.last?.properties.isWhitespace == true { scalars.removeLast() }
        items[index - 1].kind = .text(String(scalars))
      }
      if items[index].trimsAfter, index + 1 < items.count, case .text(let text) = items[index + 1].kind {
        var scalars = String.UnicodeScalarView()
        scalars.append(contentsOf: text.unicodeScalars.drop { $0.properties.isWhitespace })
        items[index + 1].kind = .text(String(scalars))
      }
    }
  }
}

/// Assembles conditionals and loops.
struct TemplateReader {
  var items: ArraySlice<TemplateItem>
  /// The template's closing delimiter, where missing parts are reported.
  let end: Range<Int>

  mutating func parts(until closings: Set<String>, parser: inout Parser) throws(Parser.Failure) -> [TemplatePart] {
    var parts: [TemplatePart] = []
    while let item = items.first {
      switch item.kind {
      case .text:
        parts.append(takeText(from: item.range, keepsBytes: parser.source.keepsBytes))
        continue
      case .value(let value): parts.append(.value(value))
      case .open(let opening):
        items.removeFirst()
        let reader = self
        let (part, rest) = try parser.withNestingLimit { parser throws(Parser.Failure) in
          var reader = reader
          let part = try reader.directive(opening, item.range, parser: &parser)
          return (part, reader.items)
        }
        items = rest
        parts.append(part)
        continue
      case .otherwise:
        if closings.contains("else") { return parts }
        throw unexpected("else", item, &parser)
      case .close(let word):
        if closings.contains(word) { return parts }
        throw unexpected(word, item, &parser)
      }
      items.removeFirst()
    }
    return parts
  }

  /// Joins the lines of a heredoc back into one string.
  private mutating func takeText(from range: Range<Int>, keepsBytes: Bool) -> TemplatePart {
    var whole = ""
    var end = range.upperBound
    while let item = items.first, case .text(let text) = item.kind {
      whole += text
      end = item.range.upperBound
      items.removeFirst()
    }
    return .text(whole.normalized(unless: keepsBytes), range.lowerBound..<end)
  }

  private func unexpected(_ word: String, _ item: TemplateItem, _ parser: inout Parser) -> Parser.Failure {
    parser.fail(
      "Unexpected \(word) directive",
      "Nothing is open that this could belong to; remove it, or add its %{ if } or %{ for }.", item.range)
  }

  private mutating func directive(
    _ opening: TemplateItem.Opening, _ range: Range<Int>, parser: inout Parser
  ) throws(Parser.Failure) -> TemplatePart {
    let isCondition = opening.word == "if"
    let body = try parts(until: isCondition ? ["else", "endif"] : ["endfor"], parser: &parser)
    var otherwise: [TemplatePart] = []
    if isCondition, case .otherwise = items.first?.kind {
      items.removeFirst()
      otherwise = try parts(until: ["endif"], parser: &parser)
    }
    guard !items.isEmpty else {
      throw parser.fail(
        "Unexpected end of template",
        "Add %{ end\(opening.word) } to close the \(opening.word) at \(parser.source.place(range)).", end)
    }
    items.removeFirst()
    if isCondition { return .conditional(opening.condition, body, otherwise, range) }
    return .loop(
      keyName: opening.names.count > 1 ? opening.names[0] : nil, valueName: opening.names.last ?? "", opening.condition,
      body, range)
  }
}
