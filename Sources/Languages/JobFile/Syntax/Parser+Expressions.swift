extension Parser {
  mutating func expression() throws(Failure) -> Expression {
    try withNestingLimit { parser throws(Failure) in
      let condition = try parser.binary(level: 0)
      guard parser.take(.question) != nil else { return condition }
      let yes = try parser.expression()
      guard parser.take(.colon) != nil else {
        throw parser.fail(
          "Missing false expression in conditional",
          "Add \":\" and the other result, as in condition ? a : b.",
          parser.peek().range)
      }
      let no = try parser.expression()
      return Expression(
        kind: .conditional(condition, yes, no), range: condition.range.lowerBound..<no.range.upperBound)
    }
  }

  /// Lowest precedence first.
  private static let operators: [Set<Token.Kind>] = [
    [.or], [.and], [.isEqual, .isNotEqual], [.greater, .greaterOrEqual, .less, .lessOrEqual], [.plus, .minus],
    [.star, .slash, .percent],
  ]

  private mutating func binary(level: Int) throws(Failure) -> Expression {
    let siblingDepth = chainDepth
    chainDepth = 0
    defer { chainDepth = max(chainDepth, siblingDepth) }
    guard level < Self.operators.count else { return try unary() }
    var left = try binary(level: level + 1)
    var length = 0
    while Self.operators[level].contains(peek().kind) {
      // Evaluating a chain recurses once per operator.
      length += 1
      guard length <= Self.nestingMax else {
        throw fail("Expression too long", "At most \(Self.nestingMax) operators may be chained.", peek().range)
      }
      let sign = take().kind
      let right = try binary(level: level + 1)
      try addChainDepth()
      left = Expression(kind: .binary(sign, left, right), range: left.range.lowerBound..<right.range.upperBound)
    }
    return left
  }

  private mutating func unary() throws(Failure) -> Expression {
    let sign = peek()
    guard sign.kind == .minus || sign.kind == .not else { return try steps(after: try term()) }
    take()
    let operand = try withNestingLimit { parser throws(Failure) in try parser.unary() }
    return Expression(kind: .unary(sign.kind, operand), range: sign.range.lowerBound..<operand.range.upperBound)
  }

  // MARK: Terms

  private mutating func term() throws(Failure) -> Expression {
    let token = peek()
    switch token.kind {
    case .number:
      take()
      return Expression(kind: .literal(.number(Number(literal: source.text(token.range)))), range: token.range)
    case .name:
      take()
      return try nameOrCall(token)
    case .openQuote: return try quoted()
    case .openHeredoc(let isIndented): return try heredoc(isIndented: isIndented)
    case .openParenthesis:
      take()
      return try withNewlines(false) { parser throws(Failure) in
        let inner = try parser.expression()
        guard let close = parser.take(.closeParenthesis) else {
          throw parser.fail("Unbalanced parentheses", "Add the missing \")\".", parser.peek().range)
        }
        return Expression(kind: .parentheses(inner), range: token.range.lowerBound..<close.range.upperBound)
      }
    case .openBracket: return try list()
    case .openBrace: return try object()
    default:
      throw fail(
        "Invalid expression", "A value is missing here; write a \"string\", a number, a name, [ ... ] or { ... }.",
        token.range)
    }
  }

  private mutating func nameOrCall(_ token: Token) throws(Failure) -> Expression {
    var name = source.text(token.range)
    var range = token.range
    while peek().kind == .doubleColon {
      take()
      guard let part = take(.name) else {
        throw fail("Missing function name", "Write a name after \"::\", or remove the colons.", peek().range)
      }
      name += "::" + source.text(part.range)
      range = range.lowerBound..<part.range.upperBound
    }
    if peek().kind == .openParenthesis { return try call(name, range) }
    let literal: Value? =
      switch name {
      case "true": .bool(true)
      case "false": .bool(false)
      case "null": .null
      default: nil
      }
    return Expression(kind: literal.map { .literal($0) } ?? .reference(name, []), range: range)
  }

  private mutating func call(_ name: String, _ nameRange: Range<Int>) throws(Failure) -> Expression {
    let open = take()
    return try withNewlines(false) { parser throws(Failure) in
      var call = Expression.Call(
        name: name, arguments: [], expandsLast: false, nameRange: nameRange,
        startRange: nameRange.lowerBound..<open.range.upperBound, closeRange: open.range)
      while true {
        if let close = parser.take(.closeParenthesis) {
          call.closeRange = close.range
          return Expression(kind: .call(call), range: nameRange.lowerBound..<close.range.upperBound)
        }
        call.arguments.append(try parser.expression())
        if let ellipsis = parser.take(.ellipsis) {
          call.expandsLast = true
          guard parser.peek().kind == .closeParenthesis else {
            throw parser.fail(
              "Missing closing parenthesis",
              "Write \")\" here: only the last argument can have \"...\".",
              ellipsis.range)
          }
        } else if parser.peek().kind != .closeParenthesis, parser.take(.comma) == nil {
          throw parser.fail("Missing argument separator", "Write \",\" or \")\" before this.", parser.peek().range)
        }
      }
    }
  }

  // MARK: Attribute and index access

  private mutating func steps(after start: Expression) throws(Failure) -> Expression {
    var value = start
    var count = 0
    while true {
      // Each step is one level deeper for the evaluator.
      count += 1
      guard count <= Self.nestingMax else {
        throw fail("Expression too long", "At most \(Self.nestingMax) steps may be chained.", peek().range)
      }
      let token = peek()
      switch token.kind {
      case .dot where peekSecond().kind == .star:
        take()
        let star = take()
        value = Self.splat(value, try attributeSteps(), end: star)
      case .openBracket where peekSecond().kind == .star:
        take()
        take()
        guard let close = take(.closeBracket) else {
          throw fail(
            "Missing close bracket on splat index",
            "Write \"]\" after the star, as in list[*].name.",
            peek().range)
        }
        value = Self.splat(value, try fullSplatSteps(), end: close)
      case .dot: value = Self.add(.step(try attributeStep()), to: value)
      case .openBracket: value = Self.add(try bracketStep(), to: value)
      default: return value
      }
      try addChainDepth()
    }
  }

  private static func add(_ step: Expression.SplatStep, to value: Expression) -> Expression {
    switch step {
    case .step(let step):
      let range = value.range.lowerBound..<step.range.upperBound
      switch value.kind {
      case .reference(let name, let steps): return Expression(kind: .reference(name, steps + [step]), range: range)
      case .access(let inner, let steps): return Expression(kind: .access(inner, steps + [step]), range: range)
      default: return Expression(kind: .access(value, [step]), range: range)
      }
    case .index(let key, let brackets):
      return Expression(
        kind: .index(value, key: key, brackets: brackets), range: value.range.lowerBound..<brackets.upperBound)
    }
  }

  private static func splat(_ value: Expression, _ steps: [Expression.SplatStep], end: Token) -> Expression {
    let last: Int =
      switch steps.last {
      case .step(let step): step.range.upperBound
      case .index(_, let brackets): brackets.upperBound
      case nil: end.range.upperBound
      }
    return Expression(kind: .splat(value, steps), range: value.range.lowerBound..<last)
  }

  /// After `.*`, only attribute steps apply to each element; brackets index the resulting list.
  private mutating func attributeSteps() throws(Failure) -> [Expression.SplatStep] {
    var steps: [Expression.SplatStep] = []
    while peek().kind == .dot, peekSecond().kind != .star { steps.append(.step(try attributeStep())) }
    return steps
  }

  private mutating func fullSplatSteps() throws(Failure) -> [Expression.SplatStep] {
    var steps: [Expression.SplatStep] = []
    while true {
      switch peek().kind {
      case .dot where peekSecond().kind != .star: steps.append(.step(try attributeStep()))
      case .openBracket where peekSecond().kind != .star: steps.append(try bracketStep())
      default: return steps
      }
    }
  }

  /// `.name`, or the legacy index syntax `.0`.
  private mutating func attributeStep() throws(Failure) -> Expression.Step {
    let dot = take()
    let token = peek()
    let range = dot.range.lowerBound..<token.range.upperBound
    let text = source.text(token.range)
    switch token.kind {
    case .name:
      take()
      return Expression.Step(kind: .attribute(text), range: range)
    case .number where text.contains("."):
      let parts = text.split(separator: ".").joined(separator: "][")
      throw fail(
        "Invalid legacy index syntax",
        "Two numbers with dots read as a fraction; write [\(parts)].", token.range)
    case .number:
      take()
      return Expression.Step(kind: .index(.number(Number(literal: text))), range: range)
    default:
      throw fail("Invalid attribute name", "Write a name after the dot, or use [\"key\"].", token.range)
    }
  }

  private mutating func bracketStep() throws(Failure) -> Expression.SplatStep {
    let open = take()
    return try withNewlines(false) { parser throws(Failure) in
      let key = try parser.expression()
      guard let close = parser.take(.closeBracket) else {
        throw parser.fail("Missing close bracket on index", "Add the missing \"]\".", parser.peek().range)
      }
      let range = open.range.lowerBound..<close.range.upperBound
      // A literal key becomes a step, so a reference remains one that the client can resolve.
      switch key.kind {
      case .literal(.number(let number)): return .step(.init(kind: .index(.number(number)), range: range))
      case .template(let parts):
        if parts.isEmpty { return .step(.init(kind: .index(.string("")), range: range)) }
        guard parts.count == 1, case .text(let text, _) = parts[0] else { break }
        return .step(.init(kind: .index(.string(text)), range: range))
      default: break
      }
      return .index(key: key, brackets: range)
    }
  }
}
