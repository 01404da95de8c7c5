import Base

/// Cuts `.env` or an `env_file` into its assignments. A line that cannot be read whole is refused.
struct ComposeEnvFile {
  /// What follows a name.
  enum Value {
    /// The name stands alone, and takes the value that it has elsewhere.
    case inherited
    case literal(String)
    /// Its references to variables are yet to be replaced.
    case template(String)
  }

  typealias Assignment = (name: String, value: Value, place: ComposePlace)
  private typealias Scalars = Substring.UnicodeScalarView

  private var rest: Scalars
  private var place: ComposePlace

  /// `isRaw` is `format: raw`, in which all that follows `=` is the value.
  static func assignments(in text: String, of file: ComposePlace, isRaw: Bool) throws -> [Assignment] {
    var reader = Self(rest: text[...].unicodeScalars, place: file)
    var result: [Assignment] = []
    while try reader.skipComments() {
      result.append(try isRaw ? reader.rawAssignment() : reader.assignment(mayStandAlone: true))
      while !isRaw, try reader.lineGoesOn() { result.append(try reader.assignment(mayStandAlone: false)) }
      try ComposeBudget.admit(entries: result.count, at: reader.place)
    }
    return result
  }

  private static func isBlank(_ scalar: Unicode.Scalar) -> Bool {
    scalar == " " || scalar != "\n" && (scalar < " " || !scalar.isASCII) && scalar.properties.isWhitespace
  }

  private mutating func take(while isTaken: (Unicode.Scalar) -> Bool) -> Scalars {
    let taken = rest.prefix(while: isTaken)
    rest = rest[taken.endIndex...]
    return taken
  }

  /// Without its end, which stays to be read.
  private mutating func restOfLine() throws -> Scalars {
    let line = take { $0 != "\n" }
    guard !line.dropLast().contains("\r") else {
      throw ComposeError("A line ends in a carriage return alone. Save the file with LF or CRLF.", at: place)
    }
    return line.last == "\r" ? line.dropLast() : line
  }

  /// Returns whether there is more.
  private mutating func skipComments() throws -> Bool {
    while true {
      place.line += take { $0 == "\n" || Self.isBlank($0) }.count { $0 == "\n" }
      guard rest.first == "#" else { return !rest.isEmpty }
      _ = try restOfLine()
    }
  }

  /// Only a closing quote can be followed by anything, as in `A="1" B="2"`.
  private mutating func lineGoesOn() throws -> Bool {
    let gap = take(while: Self.isBlank)
    guard let next = rest.first, next != "\n", next != "#" else { return false }
    guard !gap.isEmpty else { throw strayQuote }
    return true
  }

  private var strayQuote: ComposeError {
    ComposeError("The value goes on after its closing quote. Write a backslash before a quote inside it.", at: place)
  }

  /// It does not show the line, which may hold a password.
  private var noAssignment: ComposeError {
    ComposeError("Expected NAME=VALUE, with a name of letters, digits and underscores.", at: place)
  }

  private mutating func rawAssignment() throws -> Assignment {
    let line = try restOfLine()
    let name = line.prefix { $0 != "=" }
    guard !name.isEmpty, !name.contains(where: Self.isBlank) else { throw noAssignment }
    let value = line[name.endIndex...]
    return (String(name), value.isEmpty ? .inherited : .literal(String(value.dropFirst())), place)
  }

  private mutating func assignment(mayStandAlone: Bool) throws -> Assignment {
    let start = place
    if rest.starts(with: "export".unicodeScalars), rest.dropFirst(6).first.map(Self.isBlank) == true {
      rest = rest.dropFirst(6).drop(while: Self.isBlank)
    }
    let name = String(
      take { "_.-[]".unicodeScalars.contains($0) || $0.properties.isAlphabetic || $0.properties.numericType != nil })
    _ = take(while: Self.isBlank)
    guard !name.isEmpty, rest.first == "=" || rest.first == ":" else {
      guard mayStandAlone else { throw strayQuote }
      guard !name.isEmpty, rest.isEmpty || rest.first == "\n" else { throw noAssignment }
      return (name, .inherited, start)
    }
    rest = rest.dropFirst().drop(while: Self.isBlank)
    if rest.first == "'" { return (name, .literal(try quoted()), start) }
    if rest.first == "\"" { return (name, .template(try quoted()), start) }
    let line = try restOfLine()
    var last: Unicode.Scalar = "="
    let value = line.prefix { next in
      defer { last = next }
      return next != "#" || last != " "
    }
    return (name, .template(String(value).trimmed(Self.isBlank)), start)
  }

  /// Reads a value in quotes, which may go on in further lines. In double quotes, `\$` is returned as `$$`.
  private mutating func quoted() throws -> String {
    let (start, quote) = (place, rest.removeFirst())
    var result = ""
    while let next = rest.popFirst() {
      if next == quote { return result }
      if next == "\n" { place.line += 1 }
      guard next == "\\", let escaped = rest.first, escaped != "\n" else {
        result.unicodeScalars.append(next)
        continue
      }
      rest.removeFirst()
      result += escaped == quote ? String(quote) : quote == "'" ? "\\" + String(escaped) : meaning(ofEscaped: escaped)
    }
    throw ComposeError("Expected a closing quote.", at: start)
  }

  private static let escapes: [Unicode.Scalar: String] = [
    "a": "\u{7}", "b": "\u{8}", "f": "\u{C}", "n": "\n", "r": "\r", "t": "\t", "v": "\u{B}", "\\": "\\", "$": "$$",
  ]

  private mutating func meaning(ofEscaped scalar: Unicode.Scalar) -> String {
    guard scalar == "0" else { return Self.escapes[scalar] ?? "\\" + String(scalar) }
    // `\0101` is `A`. Of what has no three octal digits, Compose drops the zero.
    let digits = String(rest.prefix(3).prefix { ("0"..."9").contains($0) })
    guard digits.count == 3, let code = UInt8(digits, radix: 8) else { return "\\" }
    rest = rest.dropFirst(3)
    return String(Unicode.Scalar(code))
  }
}
