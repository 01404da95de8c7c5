/// Splits a document into tokens. Accepts any bytes: invalid input becomes an invalid token.
struct Scanner {
  /// The lexer's mode. Modes nest, because strings may contain expressions, which may contain strings.
  private enum Mode {
    /// An expression or a body, with the number of braces that are open in it.
    case code(openBraces: Int)
    case quoted
    case heredoc(marker: [UInt8])
    /// Text to the end of the document.
    case text
  }

  let source: SourceText
  private var offset = 0
  /// Once a comment has no end, no later one has, and searching again for each would be quadratic.
  private var hasUnterminatedComment = false
  private var modes: [Mode] = [.code(openBraces: 0)]
  private(set) var tokens: [Token] = []

  /// Limits the nesting of strings and expressions; the parser recurses once per level.
  private static let nestingMax = 64

  static func tokens(of source: SourceText) -> [Token] {
    var scanner = Scanner(source: source)
    if source.bytes.starts(with: SourceText.byteOrderMark) { scanner.offset = SourceText.byteOrderMark.count }
    scanner.scan()
    return scanner.tokens
  }

  /// The tokens of a bare template, which has no escapes or closing delimiter.
  static func templateTokens(of source: SourceText) -> [Token] {
    var scanner = Scanner(source: source)
    scanner.modes = [.text]
    scanner.scan()
    return scanner.tokens
  }

  private mutating func scan() {
    while offset < source.bytes.count {
      switch modes.last ?? .text {
      case .code: scanCode()
      case .quoted: scanQuoted()
      case .heredoc(let marker): scanHeredoc(until: marker)
      case .text: scanHeredoc(until: nil)
      }
    }
    add(.end, 0)
  }

  private init(source: SourceText) { self.source = source }

  private mutating func add(_ kind: Token.Kind, _ count: Int) {
    tokens.append(Token(kind: kind, range: offset..<offset + count))
    offset += count
  }

  // MARK: Code

  private mutating func scanCode() {
    let byte = source[offset]
    switch byte {
    case 0x20, 0x09: offset += 1
    case 0x0A: add(.newline, 1)
    case 0x0D where source[offset + 1] == 0x0A: add(.newline, 2)
    case UInt8(ascii: "#"): skipLine()
    case UInt8(ascii: "/") where source[offset + 1] == UInt8(ascii: "/"): skipLine()
    case UInt8(ascii: "/") where source[offset + 1] == UInt8(ascii: "*"): scanBlockComment()
    case UInt8(ascii: "\""): open(.openQuote, 1, .quoted)
    case UInt8(ascii: "0")...UInt8(ascii: "9"): scanNumber()
    // When `openHeredoc` returns true, it has already added the token.
    case UInt8(ascii: "<") where source[offset + 1] == byte && openHeredoc(): break
    case UInt8(ascii: "{"), UInt8(ascii: "}"): scanBrace()
    case UInt8(ascii: "~") where source[offset + 1] == UInt8(ascii: "}") && isInTemplate: closeTemplate(trims: true)
    default:
      if let (kind, count) = punctuation(byte, source[offset + 1], source[offset + 2]) {
        add(kind, count)
      } else {
        scanName()
      }
    }
  }

  /// Leaves the newline, which separates arguments.
  private mutating func skipLine() {
    while offset < source.bytes.count, source[offset] != 0x0A { offset += 1 }
  }

  private mutating func scanBlockComment() {
    var end = offset + 2
    while !hasUnterminatedComment, end < source.bytes.count {
      if source[end] == UInt8(ascii: "*"), source[end + 1] == UInt8(ascii: "/") {
        offset = end + 2
        return
      }
      end += 1
    }
    hasUnterminatedComment = true
    // The slash of an unterminated comment is scanned as a division.
    add(.slash, 1)
  }

  private func isDigit(_ offset: Int) -> Bool { (0x30...0x39).contains(source[offset]) }

  private mutating func scanNumber() {
    var end = offset
    while isDigit(end) { end += 1 }
    if source[end] == UInt8(ascii: "."), isDigit(end + 1) || exponentEnd(end + 1) != nil {
      end += 1
      while isDigit(end) { end += 1 }
    }
    add(.number, (exponentEnd(end) ?? end) - offset)
  }

  private func exponentEnd(_ start: Int) -> Int? {
    guard source[start] | 0x20 == UInt8(ascii: "e") else { return nil }
    var end = start + 1
    if source[end] == UInt8(ascii: "+") || source[end] == UInt8(ascii: "-") { end += 1 }
    guard isDigit(end) else { return nil }
    while isDigit(end) { end += 1 }
    return end
  }

  private func punctuation(_ a: UInt8, _ b: UInt8, _ c: UInt8) -> (Token.Kind, Int)? {
    switch (Unicode.Scalar(a), Unicode.Scalar(b)) {
    case ("=", "="): (.isEqual, 2)
    case ("=", ">"): (.arrow, 2)
    case ("!", "="): (.isNotEqual, 2)
    case ("<", "="): (.lessOrEqual, 2)
    case (">", "="): (.greaterOrEqual, 2)
    case ("&", "&"): (.and, 2)
    case ("|", "|"): (.or, 2)
    case (":", ":"): (.doubleColon, 2)
    case (".", ".") where c == UInt8(ascii: "."): (.ellipsis, 3)
    case ("=", _): (.equal, 1)
    case ("!", _): (.not, 1)
    case ("<", _): (.less, 1)
    case (">", _): (.greater, 1)
    case (":", _): (.colon, 1)
    case (".", _): (.dot, 1)
    case (",", _): (.comma, 1)
    case ("?", _): (.question, 1)
    case ("+", _): (.plus, 1)
    case ("-", _): (.minus, 1)
    case ("*", _): (.star, 1)
    case ("/", _): (.slash, 1)
    case ("%", _): (.percent, 1)
    case ("[", _): (.openBracket, 1)
    case ("]", _): (.closeBracket, 1)
    case ("(", _): (.openParenthesis, 1)
    case (")", _): (.closeParenthesis, 1)
    default: nil
    }
  }

  /// An identifier in any alphabet, or one invalid character.
  private mutating func scanName() {
    var end = offset
    while let (scalar, count) = scalar(at: end) {
      let properties = scalar.properties
      let isStart = scalar == "_" || properties.isIDStart
      guard isStart || end > offset && (scalar == "-" || properties.isIDContinue) else { break }
      end += count
    }
    if end > offset {
      add(.name, end - offset)
    } else if let (_, count) = scalar(at: offset) {
      add(.invalid, count)
    } else {
      add(.invalidEncoding, 1)
    }
  }

  /// `nil` at the end and where the bytes are not UTF-8.
  private func scalar(at offset: Int) -> (Unicode.Scalar, Int)? {
    guard offset < source.bytes.count else { return nil }
    var decoder = UTF8()
    var bytes = source.bytes[offset..<min(offset + 4, source.bytes.count)].makeIterator()
    guard case .scalarValue(let scalar) = decoder.decode(&bytes) else { return nil }
    return (scalar, UTF8.width(scalar))
  }

  // MARK: Braces and templates

  private var isInTemplate: Bool {
    if modes.count > 1, case .code(openBraces: 0) = modes.last { true } else { false }
  }

  private mutating func open(_ kind: Token.Kind, _ count: Int, _ mode: Mode) {
    guard modes.count < Self.nestingMax else { return add(.invalid, count) }
    add(kind, count)
    modes.append(mode)
  }

  private mutating func closeTemplate(trims: Bool) {
    add(.closeTemplate(trims: trims), trims ? 2 : 1)
    modes.removeLast()
  }

  private mutating func scanBrace() {
    guard case .code(let count) = modes.last else { return }
    if source[offset] == UInt8(ascii: "{") {
      modes[modes.count - 1] = .code(openBraces: count + 1)
      add(.openBrace, 1)
    } else if isInTemplate {
      closeTemplate(trims: false)
    } else {
      modes[modes.count - 1] = .code(openBraces: max(count - 1, 0))
      add(.closeBrace, 1)
    }
  }

  /// `${` or `%{` at an offset, unless it is escaped by doubling.
  private func templateStart(_ offset: Int) -> Token.Kind? {
    let byte = source[offset]
    guard byte == UInt8(ascii: "$") || byte == UInt8(ascii: "%"), source[offset + 1] == UInt8(ascii: "{") else {
      return nil
    }
    let trims = source[offset + 2] == UInt8(ascii: "~")
    return byte == UInt8(ascii: "$") ? .openInterpolation(trims: trims) : .openDirective(trims: trims)
  }

  /// The end of the text that starts here: a template sequence, a newline, or a byte that matches `isEnd`.
  private func textEnd(hasEscapes: Bool, isEnd: (UInt8) -> Bool) -> Int {
    var end = offset
    while end < source.bytes.count, !isEnd(source[end]) {
      if templateStart(end) != nil { break }
      let byte = source[end]
      if byte >= 0x80 {
        guard let (_, count) = scalar(at: end) else { break }
        end += count
      } else if hasEscapes, byte == UInt8(ascii: "\\") {
        end += source[end + 1] < 0x80 && source[end + 1] != 0x0A ? 2 : 1
      } else if (byte == UInt8(ascii: "$") || byte == UInt8(ascii: "%")) && source[end + 1] == byte
        && source[end + 2] == UInt8(ascii: "{")
      {
        end += 3
      } else {
        end += 1
      }
    }
    return min(end, source.bytes.count)
  }

  private mutating func scanQuoted() {
    let end = textEnd(hasEscapes: true) { $0 == UInt8(ascii: "\"") || $0 == 0x0A }
    if end > offset { return add(.quotedText, end - offset) }
    switch source[offset] {
    case UInt8(ascii: "\""):
      add(.closeQuote, 1)
      modes.removeLast()
    case 0x0A: add(.quotedNewline, 1)
    default: scanTemplateStart()
    }
  }

  private mutating func scanTemplateStart() {
    guard let kind = templateStart(offset) else { return add(.invalidEncoding, 1) }
    let trims = kind == .openInterpolation(trims: true) || kind == .openDirective(trims: true)
    open(kind, trims ? 3 : 2, .code(openBraces: 0))
  }

  // MARK: Heredocs

  /// `<<NAME` or `<<-NAME` directly before a newline; anything else is an operator.
  private mutating func openHeredoc() -> Bool {
    let isIndented = source[offset + 2] == UInt8(ascii: "-")
    let start = offset + (isIndented ? 3 : 2)
    var end = start
    while let (scalar, count) = scalar(at: end) {
      let isStart = scalar == "_" || scalar.properties.isIDStart
      guard isStart || end > start && (scalar == "-" || scalar.properties.isIDContinue) else { break }
      end += count
    }
    let lineEnd = source[end] == 0x0D ? end + 1 : end
    guard end > start, source[lineEnd] == 0x0A else { return false }
    open(.openHeredoc(isIndented: isIndented), lineEnd + 1 - offset, .heredoc(marker: Array(source.bytes[start..<end])))
    return true
  }

  private mutating func scanHeredoc(until marker: [UInt8]?) {
    if let marker, source[offset - 1] == 0x0A, let range = closingMarker(marker) {
      tokens.append(Token(kind: .closeHeredoc, range: range))
      offset = range.upperBound
      modes.removeLast()
      return
    }
    var end = textEnd(hasEscapes: false) { $0 == 0x0A }
    if source[end] == 0x0A, end < source.bytes.count { end += 1 }
    if end > offset { add(.heredocText, end - offset) } else { scanTemplateStart() }
  }

  /// The marker alone on its line, with spaces around it.
  private func closingMarker(_ marker: [UInt8]) -> Range<Int>? {
    func isWhitespace(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 }
    var start = offset
    while isWhitespace(source[start]) { start += 1 }
    let end = start + marker.count
    guard end <= source.bytes.count, source.bytes[start..<end].elementsEqual(marker) else { return nil }
    var rest = end
    while isWhitespace(source[rest]) || source[rest] == 0x0D { rest += 1 }
    return rest >= source.bytes.count || source[rest] == 0x0A ? start..<end : nil
  }
}
