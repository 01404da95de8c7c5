extension Parser {
  /// `[a, b]` or `[for ...]`.
  mutating func list() throws(Failure) -> Expression {
    let open = take()
    return try withNewlines(false) { parser throws(Failure) in
      if let word = parser.forKeyword() { return try parser.comprehension(open, word, closedBy: .closeBracket) }
      var elements: [Expression] = []
      while true {
        if let close = parser.take(.closeBracket) {
          return Expression(kind: .list(elements), range: open.range.lowerBound..<close.range.upperBound)
        }
        elements.append(try parser.expression())
        guard parser.peek().kind == .closeBracket || parser.take(.comma) != nil else {
          throw parser.fail(
            "Missing item separator", "Expected a comma to mark the beginning of the next item.", parser.peek().range)
        }
      }
    }
  }

  /// `{ key = value }` or `{for ...}`. Newlines separate the entries, as commas do.
  mutating func object() throws(Failure) -> Expression {
    let open = take()
    let word = try withNewlines(false) { parser throws(Failure) in parser.forKeyword() }
    if let word {
      return try withNewlines(false) { parser throws(Failure) in
        try parser.comprehension(open, word, closedBy: .closeBrace)
      }
    }
    return try withNewlines(true) { parser throws(Failure) in
      var items: [Expression.Item] = []
      while true {
        while parser.take(.newline) != nil {}
        if let close = parser.take(.closeBrace) {
          return Expression(kind: .object(items), range: open.range.lowerBound..<close.range.upperBound)
        }
        items.append(try parser.objectItem())
        switch parser.peek().kind {
        case .closeBrace: break
        case .comma, .newline: parser.take()
        default:
          throw parser.fail(
            "Missing attribute separator",
            "Expected a newline or comma to mark the beginning of the next attribute.", parser.peek().range)
        }
      }
    }
  }

  private mutating func objectItem() throws(Failure) -> Expression.Item {
    let key = try expression()
    guard take(.equal) != nil || take(.colon) != nil else {
      throw fail(
        "Missing key/value separator", "Expected an equals sign (\"=\") to mark the beginning of the attribute value.",
        peek().range)
    }
    return Expression.Item(key: key, value: try expression())
  }

  /// Consumes the keyword `for` if it is next.
  private mutating func forKeyword() -> Token? {
    let token = peek()
    guard token.kind == .name, source.text(token.range) == "for" else { return nil }
    return take()
  }

  private mutating func comprehension(
    _ open: Token, _ word: Token, closedBy closing: Token.Kind
  ) throws(Failure) -> Expression {
    let isObject = closing == .closeBrace
    func failure(_ parser: inout Parser, _ detail: String, _ range: Range<Int>? = nil) -> Failure {
      parser.fail("Invalid 'for' expression", detail, range ?? parser.peek().range)
    }

    guard let first = take(.name) else {
      throw failure(&self, "For expression requires variable name after 'for'.")
    }
    var names = [source.text(first.range)]
    if take(.comma) != nil {
      guard let second = take(.name) else {
        throw failure(&self, "For expression requires value variable name after comma.")
      }
      names.append(source.text(second.range))
    }
    guard peek().kind == .name, source.text(peek().range) == "in" else {
      throw failure(&self, "For expression requires the 'in' keyword after its name declarations.")
    }
    take()
    let collection = try expression()
    guard take(.colon) != nil else {
      throw failure(&self, "For expression requires a colon after the collection expression.")
    }

    var key: Expression?
    var value = try expression()
    if take(.arrow) != nil {
      guard isObject else { throw failure(&self, "Key expression is not valid when building a tuple.", value.range) }
      key = value
      value = try expression()
    } else if isObject {
      throw failure(&self, "Key expression is required when building an object.", value.range)
    }
    let ellipsis = take(.ellipsis)
    if let ellipsis, !isObject {
      throw failure(&self, "Grouping ellipsis (...) cannot be used when building a tuple.", ellipsis.range)
    }
    var condition: Expression?
    if peek().kind == .name, source.text(peek().range) == "if" {
      take()
      condition = try expression()
    }
    guard let close = take(closing) else {
      throw failure(&self, "Extra characters after the end of the 'for' expression.")
    }
    return Expression(
      kind: .comprehension(
        .init(
          keyName: names.count > 1 ? names[0] : nil, valueName: names[names.count - 1], collection: collection,
          key: key,
          value: value, condition: condition, groups: ellipsis != nil,
          startRange: open.range.lowerBound..<word.range.upperBound)),
      range: open.range.lowerBound..<close.range.upperBound)
  }
}
