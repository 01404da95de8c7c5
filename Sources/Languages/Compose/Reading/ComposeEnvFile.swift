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

  struct Assignment {
    let name: String
    let value: Value
    let place: ComposePlace
    /// In the file's text, with any `export` before it, and without the comment after it.
    let range: Range<String.Index>
    let nameStart: String.Index
  }

  private typealias Scalars = Substring.UnicodeScalarView

  private var rest: Scalars
  private var place: ComposePlace

  /// `isRaw` is `format: raw`, in which all that follows `=` is the value.
  static func assignments(in text: String, of file: ComposePlace, isRaw: Bool) throws -> [Assignment] {
    var reader = Self(rest: text[...].unicodeScalars, place: file)
    if reader.rest.first == "\u{FEFF}" { reader.rest = reader.rest.dropFirst() }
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
    return Assignment(
      name: String(name), value: value.isEmpty ? .inherited : .literal(String(value.dropFirst())), place: place,
      range: line.startIndex..<line.endIndex, nameStart: line.startIndex)
  }

  private mutating func assignment(mayStandAlone: Bool) throws -> Assignment {
    let (start, line) = (rest.startIndex, place)
    if rest.starts(with: "export".unicodeScalars), rest.dropFirst(6).first.map(Self.isBlank) == true {
      rest = rest.dropFirst(6).drop(while: Self.isBlank)
    }
    let name = take {
      "_.-[]".unicodeScalars.contains($0) || $0.properties.isAlphabetic || $0.properties.numericType != nil
    }
    func assignment(_ value: Value, end: String.Index) -> Assignment {
      Assignment(name: String(name), value: value, place: line, range: start..<end, nameStart: name.startIndex)
    }
    _ = take(while: Self.isBlank)
    guard !name.isEmpty, rest.first == "=" || rest.first == ":" else {
      guard mayStandAlone else { throw strayQuote }
      guard !name.isEmpty, rest.isEmpty || rest.first == "\n" else { throw noAssignment }
      return assignment(.inherited, end: name.endIndex)
    }
    rest = rest.dropFirst()
    let afterSign = rest.startIndex
    rest = rest.drop(while: Self.isBlank)
    if let quote = rest.first, quote == "'" || quote == "\"" {
      let text = try quoted()
      return assignment(quote == "'" ? .literal(text) : .template(text), end: rest.startIndex)
    }
    var last: Unicode.Scalar = "="
    var value = try restOfLine().prefix { next in
      defer { last = next }
      return next != "#" || last != " "
    }
    while value.last.map(Self.isBlank) == true { value = value.dropLast() }
    return assignment(.template(String(value)), end: value.isEmpty ? afterSign : value.endIndex)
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
