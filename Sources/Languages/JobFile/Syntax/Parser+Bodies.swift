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
                "\"\(argument.name)\" is also set at \(source.place(place)); remove one of the two.", argument.nameRange
              )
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
      diagnose("Invalid argument name", "Remove the quotes around the name.", token.range)
    case .end:
      diagnose(
        "Unclosed configuration block",
        "Add the missing \"}\". If this block seems to have one, a block inside it lacks its own.", openBrace)
    default:
      diagnose(
        "Argument or block definition required", "Begin with a name, as in name = value or name { ... }.", token.range)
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
      try endItem("argument", "Begin a new line after the value.")
      return .argument(argument)
    case .openBrace, .openQuote, .name:
      let block = try block(name)
      try endItem("block definition", "Begin a new line after the \"}\".")
      return .block(block)
    default:
      throw fail(
        "Argument or block definition required",
        "After this name, write = and a value, or { to open a block.", name.range)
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
      throw fail("Unexpected comma after argument", "Remove the comma. \(rule)", token.range)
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
          "Write \"{\" at the end of this line, or \"=\" after the name if it takes a value.", token.range)
      default:
        throw fail("Invalid block definition", "Write \"{\" here, or a label in double quotes.", token.range)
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
          "Nothing can be computed in a label. Write \(sign)\(sign){ if you mean those very characters.", token.range)
        skipTemplate()
      default:
        throw fail("Invalid string literal", "Remove this from the label.", token.range)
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
          "A block on one line holds just one name = value. Write \"=\" after \"\(source.text(first.range))\", or "
            + "move it to the next line if it is a block.",
          first.range.lowerBound..<second.range.upperBound)
      }
      let argument = try argument(take())
      try endSingleLine()
      return Body(items: [.argument(argument)], start: first.range)
    default:
      throw fail(
        "Argument or block definition required", "Begin with a name, as in name = value or name { ... }.", first.range)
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
        "To set several values, break the line after \"{\" and give each a line of its own."
    case .newline:
      rule =
        "Close the block on this line, or break the line after its \"{\"."
    default:
      rule =
        "Write \"}\" after the value."
    }
    throw fail("Invalid single-argument block definition", rule, token.range)
  }
}
