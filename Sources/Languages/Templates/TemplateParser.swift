/// Parses a template; see `Template`.
struct TemplateParser {
  private var scanner: TemplateScanner
  /// The remaining tokens of the current action.
  private var tokens: ArraySlice<TemplateScanner.Token> = []
  /// The numbers of the variables in scope. Numbers are cheap to compare, however long the names are.
  private var variables = [0]
  private var variableNumbers = ["$": 0]
  private var loopDepth = 0
  private(set) var definitions: [String: [Template.Node]] = [:]

  private static let variablesMax = 512

  init(_ scanner: TemplateScanner) { self.scanner = scanner }

  mutating func parse() throws(TemplateError) -> [Template.Node] {
    do throws(TemplateError) {
      let nodes = try body(depth: 0)
      try endAction()
      return nodes
    } catch {
      throw TemplateError(error.text, line: scanner.line)
    }
  }

  // MARK: Structure

  /// Reads up to the action that ends this part (`end` or `else ...`), which stays in `tokens`.
  private mutating func body(depth: Int) throws(TemplateError) -> [Template.Node] {
    guard depth < Template.nestingMax else { throw TemplateError("too deep") }
    var nodes: [Template.Node] = []
    while true {
      let (text, hasAction) = scanner.text()
      if !text.isEmpty { nodes.append(.text(text)) }
      guard hasAction else { return nodes }
      guard let action = try scanner.action() else { continue }
      tokens = action[...]
      let keyword = nextWord ?? ""
      switch keyword {
      case "end", "else": return nodes
      case "if", "with", "range": nodes.append(try block(keyword, depth: depth))
      case "define", "block", "template": nodes += try named(keyword, depth: depth)
      case "break", "continue":
        guard loopDepth > 0, skip(keyword) else { throw TemplateError("{{\(keyword)}} outside {{range}}") }
        nodes.append(.jump(keyword == "break" ? .break : .continue))
      default: nodes.append(.value(try pipeline(depth: depth)))
      }
      try endAction()
    }
  }

  private mutating func block(_ keyword: String, depth: Int) throws(TemplateError) -> Template.Node {
    let outer = (variables: variables.count, loopDepth: loopDepth)
    tokens = tokens.dropFirst()
    let condition = try pipeline(depth: depth, isRange: keyword == "range")
    try endAction()
    if keyword == "range" { loopDepth += 1 }
    let then = try body(depth: depth + 1)
    loopDepth = outer.loopDepth
    var otherwise: [Template.Node] = []
    if !skip("else") {
      try endBlock()
    } else if keyword != "range", nextWord == keyword {
      // `else if` is an `if` inside the else branch that shares the outer `end`.
      otherwise = [try block(keyword, depth: depth + 1)]
    } else {
      try endAction()
      otherwise = try body(depth: depth + 1)
      try endBlock()
    }
    variables.removeSubrange(outer.variables...)
    switch keyword {
    case "if": return .conditional(condition, then, otherwise)
    case "with": return .with(condition, then, otherwise)
    default: return .range(condition, then, otherwise)
    }
  }

  /// `define` names a template, `template` runs one, and `block` does both.
  private mutating func named(_ keyword: String, depth: Int) throws(TemplateError) -> [Template.Node] {
    guard skip(keyword), case .literal(.string(let name)) = tokens.popFirst(), keyword != "define" || depth == 0 else {
      throw TemplateError("unexpected {{\(keyword)}}")
    }
    let hasArgument = keyword == "block" || (keyword == "template" && !tokens.isEmpty)
    let argument = hasArgument ? try pipeline(depth: depth) : Template.Pipeline(line: scanner.line)
    try endAction()
    if keyword != "template" {
      let outer = (variables, loopDepth)
      variables = [0]
      loopDepth = 0
      let nodes = try body(depth: depth + 1)
      try endBlock()
      (variables, loopDepth) = outer
      if definitions[name]?.isEmpty ?? true {
        definitions[name] = nodes
      } else if !nodes.isEmpty {
        throw TemplateError("multiple definition of template \"\(name)\"")
      }
    }
    return keyword == "define" ? [] : [.template(name, argument)]
  }

  // MARK: Pipelines

  private mutating func pipeline(depth: Int, isRange: Bool = false) throws(TemplateError) -> Template.Pipeline {
    guard depth < Template.nestingMax else { throw TemplateError("too deep") }
    var result = Template.Pipeline(line: scanner.line)
    if case .word(let second) = tokens.dropFirst().first, [":=", "=", ","].contains(second) {
      repeat {
        guard let name = nextWord, name.hasPrefix("$"), Self.isName(name.dropFirst()), skip(name),
          result.variables.count < (isRange ? 2 : 1)
        else { throw TemplateError("invalid variable declaration") }
        result.variables.append(name)
      } while skip(",")
      result.isAssignment = skip("=")
      guard result.isAssignment || skip(":=") else { throw TemplateError("invalid variable declaration") }
      for name in result.variables where !result.isAssignment {
        let number = variableNumbers[name] ?? variableNumbers.count
        variableNumbers[name] = number
        variables.append(number)
      }
      guard variables.count <= Self.variablesMax else { throw TemplateError("too many variables") }
    }
    repeat {
      var command: [Template.Operand] = []
      while !tokens.isEmpty, nextWord != ")", nextWord != "|" { command.append(try operand(depth: depth)) }
      guard !command.isEmpty else { throw TemplateError("missing value for command") }
      result.commands.append(command)
    } while skip("|") && !tokens.isEmpty
    return result
  }

  private mutating func operand(depth: Int) throws(TemplateError) -> Template.Operand {
    switch tokens.popFirst() {
    case .literal(let value): return .literal(value)
    case .word("true"): return .literal(.bool(true))
    case .word("false"): return .literal(.bool(false))
    case .word("nil"): return .literal(.null)
    case .word("."): return .dot
    case .word("("):
      let inner = Template.Operand.group(try pipeline(depth: depth + 1))
      guard skip(")") else { throw TemplateError("unclosed left paren") }
      guard case .fields(let path) = tokens.first else { return inner }
      tokens.removeFirst()
      return try Self.fields(of: inner, path)
    case .word(let word):
      if let number = Self.number(word) { return .literal(number) }
      let head = String(word.prefix { $0 != "." })
      if head.isEmpty { return try Self.fields(of: .dot, word) }
      guard head.hasPrefix("$") else { return try Self.fields(of: .function(head, .named(head)), word) }
      guard let known = variableNumbers[head], variables.contains(known) else {
        throw TemplateError("undefined variable \"\(head)\"")
      }
      return try Self.fields(of: .variable(head), word)
    case .fields, nil: throw TemplateError("missing value for command")
    }
  }

  private static func fields(of base: Template.Operand, _ path: String) throws(TemplateError) -> Template.Operand {
    let names = path.split(separator: ".", omittingEmptySubsequences: false).dropFirst()
    guard names.allSatisfy({ $0.first?.isNumber == false && isName($0) }) else {
      throw TemplateError("bad character in \"\(path)\"")
    }
    return names.isEmpty ? base : .fields(base, names.map(String.init))
  }

  private static func isName(_ text: Substring) -> Bool { text.allSatisfy { $0.isLetter || $0.isNumber || $0 == "_" } }

  static func number(_ word: String) -> TemplateValue? {
    guard word.first(where: { !"+-.".contains($0) })?.isNumber == true else { return nil }
    let sign = String(word.prefix { $0 == "-" || $0 == "+" })
    let digits = word.dropFirst(sign.count).lowercased().filter { $0 != "_" }
    for (prefix, radix) in [("0x", 16), ("0b", 2), ("0o", 8), ("0", 8), ("", 10)] where digits.hasPrefix(prefix) {
      if let number = Int64(sign + digits.dropFirst(prefix.count), radix: radix) { return .integer(number) }
    }
    return digits.contains { ".ep".contains($0) } ? Double(sign + digits).map { .number($0) } : nil
  }

  private var nextWord: String? { if case .word(let word) = tokens.first { word } else { nil } }

  private mutating func skip(_ word: String) -> Bool {
    guard nextWord == word else { return false }
    tokens.removeFirst()
    return true
  }

  private func endAction() throws(TemplateError) {
    guard tokens.isEmpty else { throw TemplateError("unexpected \(nextWord ?? "value")") }
  }

  private mutating func endBlock() throws(TemplateError) {
    guard skip("end") else { throw TemplateError("unexpected \(nextWord ?? "EOF")") }
  }
}
