extension Parser {
  /// `"..."`
  mutating func quoted() throws(Failure) -> Expression {
    let open = take()
    let parts = try templateParts(until: .closeQuote, isIndented: false)
    return Self.template(parts, open.range.lowerBound..<tokenBefore.upperBound)
  }

  /// `<<NAME` and the lines up to `NAME`.
  mutating func heredoc(isIndented: Bool) throws(Failure) -> Expression {
    let open = take()
    let parts = try templateParts(until: .closeHeredoc, isIndented: isIndented)
    return Expression(kind: .template(parts), range: open.range.lowerBound..<tokenBefore.upperBound)
  }

  static func template(_ parts: [TemplatePart], _ range: Range<Int>) -> Expression {
    if parts.count == 1, case .value(let value) = parts[0] { return Expression(kind: .wrapped(value), range: range) }
    return Expression(kind: .template(parts), range: range)
  }

  mutating func templateParts(until end: Token.Kind, isIndented: Bool) throws(Failure) -> [TemplatePart] {
    var items = try templateItems(until: end)
    var openCount = 0
    var deepest = 0
    for item in items {
      if case .open = item.kind { openCount += 1 }
      if case .close = item.kind { openCount -= 1 }
      deepest = max(deepest, openCount)
    }
    try addChainDepth(deepest)
    if isIndented { Self.removeIndentation(&items) }
    Self.trim(&items)
    var reader = TemplateReader(items: items[...], end: tokenBefore)
    return try reader.parts(until: [], parser: &self)
  }

  private mutating func templateItems(until end: Token.Kind) throws(Failure) -> [TemplateItem] {
    var items: [TemplateItem] = []
    var isAtLineStart = true
    while true {
      let token = take()
      var item: TemplateItem
      switch token.kind {
      case end: return items
      case .quotedText: item = TemplateItem(.text(unescaped(token.range)), token.range)
      case .heredocText:
        item = TemplateItem(.text(Self.unescapingTemplateSequences(source.text(token.range))), token.range)
      case .openInterpolation(let trims): item = try interpolation(token, trims: trims)
      case .openDirective(let trims): item = try directive(token, trims: trims)
      case .end:
        throw fail(
          "Unterminated template string", "Add the closing quote, or the line that ends the heredoc.", token.range)
      // `checkTokens` has already reported these tokens, but they add to the error count again.
      case .quotedNewline, .invalidEncoding, .invalid: throw fail("Invalid template", "", token.range)
      default: throw fail("Unbalanced template", "Check that each ${ and %{ in this string has its }.", token.range)
      }
      item.isAtLineStart = isAtLineStart
      isAtLineStart = token.kind == .heredocText && source[token.range.upperBound - 1] == 0x0A
      items.append(item)
    }
  }

  private mutating func interpolation(_ open: Token, trims: Bool) throws(Failure) -> TemplateItem {
    let (value, close, trimsAfter) = try withNewlines(false) { parser throws(Failure) in
      let value = try parser.expression()
      let token = parser.peek()
      guard case .closeTemplate(let trims) = token.kind else { throw parser.fail(extraCharacters: token) }
      return (value, parser.take(), trims)
    }
    return TemplateItem(
      .value(value), open.range.lowerBound..<close.range.upperBound, trimsBefore: trims, trimsAfter: trimsAfter)
  }

  private mutating func fail(extraCharacters token: Token) -> Failure {
    if token.kind == .colon {
      return fail(
        "Extra characters after interpolation expression",
        "A colon has no meaning inside ${ }. If this is for a shell, as ${NAME:-x} is, write $${ to pass it on as "
          + "it is.", token.range)
    }
    return fail(
      "Extra characters after interpolation expression",
      "${ } holds one value, so write \"}\" here. If this is for a shell or another program, write $${ to pass it "
        + "on as it is.", token.range)
  }

  /// `%{ if`, `%{ for` and their `else` and end directives.
  private mutating func directive(_ open: Token, trims: Bool) throws(Failure) -> TemplateItem {
    let (kind, close, trimsAfter) = try withNewlines(false) { parser throws(Failure) in
      let kind = try parser.directiveKind()
      let token = parser.peek()
      guard case .closeTemplate(let trims) = token.kind else {
        throw parser.fail(
          "Extra characters in template control sequence",
          "Write \"}\" here to close the %{.", token.range)
      }
      return (kind, parser.take(), trims)
    }
    return TemplateItem(
      kind, open.range.lowerBound..<close.range.upperBound, trimsBefore: trims, trimsAfter: trimsAfter)
  }

  private mutating func directiveKind() throws(Failure) -> TemplateItem.Kind {
    guard let word = take(.name) else {
      throw fail(
        "Invalid template directive",
        "After %{ write if, else, endif, for or endfor. Write %%{ if you mean those very characters.",
        peek().range)
    }
    let name = source.text(word.range)
    switch name {
    case "if": return .open(.init(word: "if", condition: try expression()))
    case "else": return .otherwise
    case "endif", "endfor": return .close(name)
    case "for":
      guard let first = take(.name) else {
        throw fail("Invalid 'for' directive", "Name each item, as in %{ for x in list }.", peek().range)
      }
      var names = [source.text(first.range)]
      if take(.comma) != nil {
        guard let second = take(.name) else {
          throw fail(
            "Invalid 'for' directive", "Write a second name after the comma, as in %{ for k, v in map }.", peek().range)
        }
        names.append(source.text(second.range))
      }
      guard peek().kind == .name, source.text(peek().range) == "in" else {
        throw fail("Invalid 'for' directive", "Write 'in' here, as in %{ for x in list }.", peek().range)
      }
      take()
      return .open(.init(word: "for", condition: try expression(), names: names))
    default:
      let likely = Suggestion.nearest(to: name, among: ["if", "for", "else", "endif", "endfor"])
      throw fail(
        "Invalid template control keyword",
        "%{ takes if, else, endif, for or endfor, not \"\(name)\".\(Suggestion.hint(likely))", word.range)
    }
  }

  // MARK: Text

  /// `$${` and `%%{` are escapes for a literal `${` and `%{`.
  private static func unescapingTemplateSequences(_ text: String) -> String {
    let bytes = Array(text.utf8)
    guard bytes.contains(UInt8(ascii: "{")) else { return text }
    let kept = bytes.indices.filter { index in
      let isSign = bytes[index] == UInt8(ascii: "$") || bytes[index] == UInt8(ascii: "%")
      let isDoubled = isSign && index + 2 < bytes.count && bytes[index + 1] == bytes[index]
      return !isDoubled || bytes[index + 2] != UInt8(ascii: "{")
    }
    return String(decoding: kept.map { bytes[$0] }, as: UTF8.self)
  }

  /// The unescaped text of a quoted token. An invalid escape is reported and omitted.
  mutating func unescaped(_ range: Range<Int>) -> String {
    var result = ""
    var start = range.lowerBound
    while let offset = source.bytes[start..<range.upperBound].firstIndex(of: UInt8(ascii: "\\")) {
      result += Self.unescapingTemplateSequences(source.text(start..<offset))
      result += escape(at: offset, end: range.upperBound, next: &start)
    }
    return result + Self.unescapingTemplateSequences(source.text(start..<range.upperBound))
  }

  private mutating func escape(at offset: Int, end: Int, next: inout Int) -> String {
    next = min(offset + 2, end)
    switch source[offset + 1] {
    case UInt8(ascii: "n"): return "\n"
    case UInt8(ascii: "r"): return "\r"
    case UInt8(ascii: "t"): return "\t"
    case UInt8(ascii: "\""): return "\""
    case UInt8(ascii: "\\"): return "\\"
    case let letter where letter | 0x20 == UInt8(ascii: "u"):
      let wanted = letter == UInt8(ascii: "u") ? 4 : 8
      var digits = offset + 2
      while digits < min(offset + 2 + wanted, end), Character(Unicode.Scalar(source[digits])).isHexDigit { digits += 1 }
      next = digits
      if digits == offset + 2 + wanted, let code = UInt32(source.text(offset + 2..<digits), radix: 16),
        let scalar = Unicode.Scalar(code)
      {
        return String(Character(scalar))
      }
      diagnose(
        "Invalid escape sequence",
        "Write \(wanted) hexadecimal digits after \\\(wanted == 4 ? "u" : "U"), or \\\\ for a backslash.",
        offset..<digits)
    default:
      diagnose(
        "Invalid escape sequence",
        "\\\(source.text(offset + 1..<next)) means nothing; write \\\\ for a backslash.", offset..<next)
    }
    return ""
  }
}
