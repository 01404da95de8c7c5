/// A word, a symbol or a piece of text, with the bytes it covers.
struct Token: Hashable, Sendable {
  enum Kind: Hashable, Sendable {
    case end, newline, name, number
    case openBrace, closeBrace, openBracket, closeBracket, openParenthesis, closeParenthesis
    case equal, colon, doubleColon, comma, dot, ellipsis, arrow, question
    case plus, minus, star, slash, percent, not, and, or
    case isEqual, isNotEqual, less, lessOrEqual, greater, greaterOrEqual
    case openQuote, closeQuote
    /// Text between quotes, escapes as they were written.
    case quotedText
    /// A newline between quotes, which is not allowed.
    case quotedNewline
    case openHeredoc(isIndented: Bool)
    case closeHeredoc
    /// One line of a heredoc, or a literal part of one.
    case heredocText
    /// `${` and `%{`; `~` strips the preceding whitespace.
    case openInterpolation(trims: Bool)
    case openDirective(trims: Bool)
    /// `}` or `~}`, which strips whitespace after it.
    case closeTemplate(trims: Bool)
    /// A character that HCL does not use.
    case invalid
    case invalidEncoding
  }

  var kind: Kind
  var range: Range<Int>
}
