/// Arguments and blocks.
extension Parser {
  mutating func body(until end: Token.Kind, from start: Range<Int>) -> Body {
    var body = Body(start: start)
    var places: [String: Range<Int>] = [:]
    while true {
      let token = peek()
      if token.kind == end {
        take()
        return body
      }
      switch token.kind {
      case .newline: take()
      case .name:
        do {
          let item = try withNestingLimit { parser throws(Failure) in try parser.item() }
          if case .argument(let argument) = item {
            if let place = places[argument.name] {
              diagnose(
                "Attribute redefined",
                "The argument \"\(argument.name)\" was already set at \(source.place(place)). Each argument may be set "
                  + "only once.", argument.nameRange)
              continue
            }
            places[argument.name] = argument.nameRange
          }
          body.items.append(item)
        } catch {
          isRecovering = true
          skipItem()
        }
      default:
        if !isRecovering { diagnose(badItem: token, openBrace: start) }
        isRecovering = true
        skipBody(until: end)
        return body
      }
    }
  }

  private mutating func diagnose(badItem token: Token, openBrace: Range<Int>) {
    switch token.kind {
    case .openQuote:
      diagnose("Invalid argument name", "Argument names must not be quoted.", token.range)
    case .end:
      diagnose(
        "Unclosed configuration block",
        "There is no closing brace for this block before the end of the file. This may be caused by incorrect brace "
          + "nesting elsewhere in this file.", openBrace)
    default:
      diagnose(
        "Argument or block definition required", "An argument or block definition is required here.", token.range)
    }
  }

  /// Skips past the newline, or up to the brace that closes the body.
  private mutating func skipItem() {
    var open = 0
    while true {
      switch peek().kind {
      case .end: return
      case .newline where open == 0:
        take()
        return
      case .closeBrace where open == 0: return
      case .openBrace, .openInterpolation, .openDirective: open += 1
      case .closeBrace, .closeTemplate: open = max(open - 1, 0)
      default: break
      }
      take()
    }
  }

  private mutating func skipBody(until end: Token.Kind) {
    var open = 0
    while peek().kind != .end {
      let token = take()
      switch token.kind {
      case .openBrace, .openInterpolation, .openDirective: open += 1
      case .closeBrace, .closeTemplate:
        if open == 0, token.kind == end { return }
        open = max(open - 1, 0)
      default: break
      }
    }
  }

  private mutating func item() throws(Failure) -> Body.Item {
    let name = take()
    switch peek().kind {
    case .equal:
      let argument = try argument(name)
      try endItem("argument", "An argument definition must end with a newline.")
      return .argument(argument)
    case .openBrace, .openQuote, .name:
      let block = try block(name)
      try endItem("block definition", "A block definition must end with a newline.")
      return .block(block)
    default:
      throw fail(
        "Argument or block definition required",
        "An argument or block definition is required here. To set an argument, use the equals sign \"=\" to introduce "
          + "the argument value.", name.range)
    }
  }

  private mutating func argument(_ name: Token) throws(Failure) -> Body.Argument {
    take()
    let value = try expression()
    return Body.Argument(
      name: source.text(name.range), value: value, nameRange: name.range,
      range: name.range.lowerBound..<value.range.upperBound)
  }

  private mutating func endItem(_ what: String, _ rule: String) throws(Failure) {
    let token = peek()
    switch token.kind {
    case .newline: take()
    case .end: break
    case .comma where what == "argument":
      throw fail(
        "Unexpected comma after argument", "Argument definitions must be separated by newlines, not commas. \(rule)",
        token.range)
    default:
      if isRecovering { throw Failure() }
      throw fail("Missing newline after \(what)", rule, token.range)
    }
  }

  private mutating func block(_ type: Token) throws(Failure) -> Body.Block {
    var labels: [Body.Label] = []
    while true {
      let token = peek()
      switch token.kind {
      case .name:
        take()
        labels.append(Body.Label(text: source.text(token.range), range: token.range))
      case .openQuote: labels.append(try label())
      case .openBrace:
        take()
        let body = try blockBody(token)
        return Body.Block(
          type: source.text(type.range), labels: labels, body: body, typeRange: type.range, openBrace: token.range)
      case .newline:
        throw fail(
          "Invalid block definition",
          "A block definition must have block content delimited by \"{\" and \"}\", starting on the same line as the "
            + "block header.", token.range)
      default:
        throw fail(
          "Invalid block definition",
          "Either a quoted string block label or an opening brace (\"{\") is expected here.", token.range)
      }
    }
  }

  /// A string without templates. The block is still parsed after an error.
  private mutating func label() throws(Failure) -> Body.Label {
    let open = take()
    var text = ""
    while true {
      let token = take()
      switch token.kind {
      case .quotedText: text += unescaped(token.range)
      case .closeQuote:
        return Body.Label(text: text.normalized, range: open.range.lowerBound..<token.range.upperBound)
      case .openInterpolation, .openDirective:
        let sign = token.kind.isInterpolation ? "$" : "%"
        diagnose(
          "Invalid string literal",
          "Template sequences are not allowed in this string. To include a literal \"\(sign)\", double it (as "
            + "\"\(sign)\(sign)\") to escape it.", token.range)
        skipTemplate()
      default:
        throw fail("Invalid string literal", "This item is not valid in a string literal.", token.range)
      }
    }
  }

  private mutating func skipTemplate() {
    var open = 1
    while open > 0, peek().kind != .end {
      switch take().kind {
      case .openInterpolation, .openDirective: open += 1
      case .closeTemplate: open -= 1
      default: break
      }
    }
  }

  /// Everything up to `}`: several lines, or on one line nothing or a single argument.
  private mutating func blockBody(_ brace: Token) throws(Failure) -> Body {
    let first = peek()
    switch first.kind {
    case .newline, .end: return body(until: .closeBrace, from: brace.range)
    case .closeBrace:
      take()
      return Body(start: brace.range)
    case .name:
      let second = peekSecond()
      guard second.kind == .equal else {
        throw fail(
          "Argument definition required",
          "A single-line block definition can contain only a single argument. If you meant to define argument "
            + "\"\(source.text(first.range))\", use an equals sign to assign it a value. To define a nested block, "
            + "place it on a line of its own within its parent block.",
          first.range.lowerBound..<second.range.upperBound)
      }
      let argument = try argument(take())
      try endSingleLine()
      return Body(items: [.argument(argument)], start: first.range)
    default:
      throw fail(
        "Argument or block definition required", "An argument or block definition is required here.", first.range)
    }
  }

  private mutating func endSingleLine() throws(Failure) {
    let token = peek()
    let rule: String
    switch token.kind {
    case .closeBrace:
      take()
      return
    case .comma:
      rule =
        "Single-line block syntax can include only one argument definition. To define multiple arguments, use the "
        + "multi-line block syntax with one argument definition per line."
    case .newline:
      rule =
        "An argument definition on the same line as its containing block creates a single-line block definition, which "
        + "must also be closed on the same line. Place the block's closing brace immediately after the argument "
        + "definition."
    default:
      rule =
        "A single-line block definition must end with a closing brace immediately after its single argument definition."
    }
    throw fail("Invalid single-argument block definition", rule, token.range)
  }
}
