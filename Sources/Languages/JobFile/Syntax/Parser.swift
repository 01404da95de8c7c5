/// Parses native HCL syntax. After an error it resumes on the next line, because the message includes the error count;
/// cascading errors are not counted.
struct Parser {
  let source: SourceText
  private let tokens: [Token]
  private var next = 0
  /// Whether newlines are significant, innermost bracket last.
  private var newlinesMatter = [true]
  /// An error occurred, so later ones may be cascading.
  var isRecovering = false
  private(set) var diagnostics: [SourceDiagnostic] = []
  private var diagnosticLimit = Parser.diagnosticsMax
  private var depth = 0
  /// The most operators, steps and directives on one path through the operand that is being parsed.
  var chainDepth = 0

  /// Limits the nesting of blocks and brackets; the parser and the evaluator recurse once per level.
  static let nestingMax = 100

  /// Caps the errors reported: a file that is not HCL has one on every line.
  static let diagnosticsMax = 10_000

  /// Thrown to abandon the current construct after its error has been recorded in `diagnostics`.
  struct Failure: Error {}

  static func body(of source: SourceText) -> (body: Body, diagnostics: [SourceDiagnostic]) {
    var parser = Parser(source: source)
    parser.checkTokens()
    let body = parser.body(until: .end, from: 0..<0)
    return (body, parser.diagnostics)
  }

  /// A document that is one expression, such as the value of a command line option.
  static func expression(of source: SourceText) -> (expression: Expression?, diagnostics: [SourceDiagnostic]) {
    var parser = Parser(source: source)
    parser.checkTokens()
    parser.newlinesMatter = [false]
    guard let expression = try? parser.expression() else { return (nil, parser.diagnostics) }
    if parser.peek().kind != .end {
      parser.diagnose(
        "Extra characters after expression",
        "Remove what follows the value, or put the whole of it in double quotes.", parser.peek().range)
    }
    return (expression, parser.diagnostics)
  }

  /// The text of a string in a JSON document, as a template. `source` holds the text without its escapes.
  static func template(of source: SourceText) -> (expression: Expression?, diagnostics: [SourceDiagnostic]) {
    var parser = Parser(source: source, tokens: Scanner.templateTokens(of: source))
    // Finding the column of an error reads its line, and a client parses templates on its event loop.
    parser.diagnosticLimit = 4
    parser.checkTokens()
    let range = 0..<source.bytes.count
    guard let parts = try? parser.templateParts(until: .end, isIndented: false) else {
      return (nil, parser.diagnostics)
    }
    return (Self.template(parts, range), parser.diagnostics)
  }

  private init(source: SourceText, tokens: [Token]? = nil) {
    self.source = source
    self.tokens = tokens ?? Scanner.tokens(of: source)
  }

  // MARK: Tokens

  /// The next token, skipping newlines where they are not significant.
  mutating func peek() -> Token {
    if newlinesMatter.last == false { while tokens[next].kind == .newline { next += 1 } }
    return tokens[next]
  }

  /// Never advances past the end token.
  @discardableResult mutating func take() -> Token {
    let token = peek()
    if next < tokens.count - 1 { next += 1 }
    return token
  }

  mutating func take(_ kind: Token.Kind) -> Token? { peek().kind == kind ? take() : nil }

  /// The range of the last consumed token.
  var tokenBefore: Range<Int> { tokens[max(next - 1, 0)].range }

  /// The token after the next one.
  mutating func peekSecond() -> Token {
    _ = peek()
    return tokens[min(next + 1, tokens.count - 1)]
  }

  /// Runs `parse` with newlines either significant (true) or skipped (false).
  mutating func withNewlines<T>(_ count: Bool, _ parse: (inout Parser) throws(Failure) -> T) throws(Failure) -> T {
    newlinesMatter.append(count)
    defer { newlinesMatter.removeLast() }
    return try parse(&self)
  }

  /// Guards the stack: all recursion goes through here.
  mutating func withNestingLimit<T>(_ parse: (inout Parser) throws(Failure) -> T) throws(Failure) -> T {
    guard depth < Self.nestingMax else {
      throw fail("Nested too deeply", "At most \(Self.nestingMax) brackets may be open at once.", peek().range)
    }
    depth += 1
    defer { depth -= 1 }
    return try parse(&self)
  }

  /// Counts levels that are put above what has been parsed. Limits on each single chain would multiply with brackets.
  mutating func addChainDepth(_ levels: Int = 1) throws(Failure) {
    chainDepth += levels
    guard chainDepth > 2 * Self.nestingMax else { return }
    throw fail(
      "Nested too deeply", "At most \(2 * Self.nestingMax) operators, steps and directives may apply to one value.",
      peek().range)
  }

  mutating func diagnose(_ summary: String, _ detail: String, _ range: Range<Int>) {
    guard diagnostics.count < diagnosticLimit else { return }
    diagnostics.append(SourceDiagnostic(summary, detail, at: source.place(range)))
  }

  mutating func fail(_ summary: String, _ detail: String, _ range: Range<Int>) -> Failure {
    diagnose(summary, detail, range)
    return Failure()
  }

  // MARK: Characters

  /// Invalid characters are reported first, wherever they are. Those common in other languages get a specific
  /// explanation, once each.
  private mutating func checkTokens() {
    var explained: Set<String> = []
    for token in tokens {
      switch token.kind {
      case .invalidEncoding:
        guard explained.insert("encoding").inserted else { continue }
        diagnose("Invalid character encoding", "Save the file as UTF-8.", token.range)
      case .quotedNewline:
        diagnose(
          "Invalid multi-line string",
          "Close the quotes on this line. Write \\n for a line break, or put several lines between <<EOT and EOT.",
          token.range)
      case .invalid:
        let text = source.text(token.range)
        if let detail = Self.foreignCharacters[text] {
          if explained.insert(text).inserted { diagnose("Invalid character", detail, token.range) }
        } else {
          diagnose("Invalid character", "Remove this character, or put it inside double quotes.", token.range)
        }
      default: break
      }
    }
  }

  private static let foreignCharacters = [
    "'": "Replace the single quotes with double ones.",
    "`": "Replace the backticks with double quotes, or put several lines between <<EOT and EOT.",
    ";":
      "Replace the semicolon with a new line, or with a comma inside a list.",
  ]
}

extension Token.Kind {
  var isInterpolation: Bool { if case .openInterpolation = self { true } else { false } }
}
