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
          throw parser.fail("Missing item separator", "Write \",\" or \"]\" before this.", parser.peek().range)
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
            "Write \",\" or \"}\" before this, or begin a new line.", parser.peek().range)
        }
      }
    }
  }

  private mutating func objectItem() throws(Failure) -> Expression.Item {
    let key = try expression()
    guard take(.equal) != nil || take(.colon) != nil else {
      throw fail("Missing key/value separator", "Write \"=\" between the key and its value.", peek().range)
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
      throw failure(&self, "Name each item, as in [for x in list : x].")
    }
    var names = [source.text(first.range)]
    if take(.comma) != nil {
      guard let second = take(.name) else {
        throw failure(&self, "Write a second name after the comma, as in [for k, v in map : v].")
      }
      names.append(source.text(second.range))
    }
    guard peek().kind == .name, source.text(peek().range) == "in" else {
      throw failure(&self, "Write 'in' here, as in [for x in list : x].")
    }
    take()
    let collection = try expression()
    guard take(.colon) != nil else {
      throw failure(&self, "Write \":\" here, as in [for x in list : x].")
    }

    var key: Expression?
    var value = try expression()
    if take(.arrow) != nil {
      guard isObject else {
        throw failure(
          &self, "A list has no keys; remove this one and its \"=>\", or use { } to make a map.", value.range)
      }
      key = value
      value = try expression()
    } else if isObject {
      throw failure(&self, "A map needs keys; write key => value, or use [ ] to make a list.", value.range)
    }
    let ellipsis = take(.ellipsis)
    if let ellipsis, !isObject {
      throw failure(&self, "\"...\" groups the values of a map; remove it from this list.", ellipsis.range)
    }
    var condition: Expression?
    if peek().kind == .name, source.text(peek().range) == "if" {
      take()
      condition = try expression()
    }
    guard let close = take(closing) else {
      throw failure(&self, "Close the loop here, or write 'if' before a condition.")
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
