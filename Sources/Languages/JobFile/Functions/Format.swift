/// `format("%05.2f", x)`: a verb, its flags, and how it formats a value.
struct Format {
  private var flags: Set<Character> = []
  private var width = 0
  private var precision: Int?
  private var verb: Character = "v"
  /// The source text, for messages.
  private var text = ""
  private var offset = 0

  /// The limit on a verb's width and precision, far above any practical use.
  private static let widthMax = 1 << 16

  static func text(_ format: String, _ arguments: [Value]) throws(FunctionError) -> String {
    var rest = format.unicodeScalars[...]
    var result = ""
    var next = 0
    var highest = 0
    var offset = 0
    while let scalar = rest.first {
      guard scalar == "%" else {
        result.unicodeScalars.append(scalar)
        rest.removeFirst()
        offset += scalar.utf8.count
        continue
      }
      let before = rest
      var item = Format()
      item.offset = offset
      let index = try item.read(&rest)
      item.text = String(before[..<rest.startIndex])
      offset += item.text.utf8.count
      if item.verb == "%" {
        result += "%"
        continue
      }
      if let index { next = index - 1 }
      guard next >= 0, next < arguments.count else {
        throw .call(
          "\"\(item.text)\" at offset \(item.offset) wants value \(next + 1) of \(arguments.count); pass more "
            + "values")
      }
      result += try item.apply(to: arguments[next])
      next += 1
      highest = max(highest, next)
      guard result.utf8.count <= FunctionEnvironment.textBytesMax else { throw .tooLarge }
    }
    guard highest >= arguments.count else {
      let reason = highest == 0 ? "has no placeholder such as %s" : "uses only \(highest)"
      throw .argument(highest + 1, "remove this value: the format \(reason)")
    }
    return result
  }

  /// Consumes `%...`; returns the explicit argument index, if any.
  private mutating func read(_ rest: inout Substring.UnicodeScalarView) throws(FunctionError) -> Int? {
    var count = 1
    rest.removeFirst()
    func number(_ rest: inout Substring.UnicodeScalarView) -> Int? {
      let digits = rest.prefix { ("0"..."9").contains($0) }
      rest.removeFirst(digits.count)
      count += digits.count
      return digits.isEmpty ? nil : min(Int(String(digits)) ?? Self.widthMax, Self.widthMax)
    }
    while let flag = rest.first, ["-", "+", "#", " ", "0"].contains(flag) {
      flags.insert(Character(flag))
      rest.removeFirst()
      count += 1
    }
    width = number(&rest) ?? 0
    if rest.first == "." {
      rest.removeFirst()
      count += 1
      precision = number(&rest) ?? 0
    }
    var index: Int?
    if rest.first == "[" {
      rest.removeFirst()
      count += 1
      index = number(&rest)
      guard rest.popFirst() == "]", index != nil else {
        throw .call("the placeholder is unfinished at offset \(offset); write %% for a percent sign")
      }
      count += 1
    }
    guard let scalar = rest.popFirst() else {
      throw .call("the placeholder is unfinished at offset \(offset + count); write %% for a percent sign")
    }
    guard ("a"..."z").contains(scalar) || ("A"..."Z").contains(scalar) || scalar == "%" else {
      throw .call(
        "\(Self.quoted(scalar)) at offset \(offset + count) cannot be part of a placeholder; write %% for a "
          + "percent sign")
    }
    verb = Character(scalar)
    return index
  }

  private static func quoted(_ scalar: Unicode.Scalar) -> String { "'\(scalar)'" }

  private func unsupported(_ reason: String) -> FunctionError {
    .call("for \"\(text)\" at offset \(offset), \(reason)")
  }

  private func converted(_ value: Value, to type: ValueType) throws(FunctionError) -> Value {
    if case .null = value { throw unsupported("pass a value instead of null") }
    do { return try value.converted(to: type) } catch { throw unsupported(error.text) }
  }

  private func apply(to value: Value) throws(FunctionError) -> String {
    switch verb {
    case "v": return try general(value)
    case "t":
      guard case .bool(let flag) = try converted(value, to: .bool) else { return "" }
      return padded(flag ? "true" : "false")
    case "s": return padded(truncated(try converted(value, to: .string).text))
    case "q": return padded(Value.jsonQuoted(truncated(try converted(value, to: .string).text)))
    case "b", "d", "o", "x", "X":
      let number = try converted(value, to: .number).number
      guard number.isInteger else { throw unsupported("expected a whole number") }
      return integerText(number)
    case "e", "E", "f", "g", "G": return floatText(try converted(value, to: .number).number)
    default: throw .call("\"\(text)\" at offset \(offset) is no placeholder; use one such as %s, %d or %v")
    }
  }

  /// Plain values as they are, everything else as JSON.
  private func general(_ value: Value) throws(FunctionError) -> String {
    if flags.contains("#") { return padded(value.jsonText) }
    switch value {
    case .string(let text): return padded(text)
    case .number(let number): return padded((number.isNegative ? "-" : "") + number.magnitude.general(nil))
    case .bool(let flag): return padded(flag ? "true" : "false")
    default: return padded(value.jsonText)
    }
  }

  private func truncated(_ text: String) -> String { precision.map { String(text.prefix($0)) } ?? text }

  private func signed(_ number: Number, _ digits: String) -> String {
    let sign = number.isNegative ? "-" : flags.contains("+") ? "+" : flags.contains(" ") ? " " : ""
    return sign + digits
  }

  private func integerText(_ number: Number) -> String {
    let base = verb == "b" ? 2 : verb == "o" ? 8 : verb == "d" ? 10 : 16
    var digits = base == 10 ? number.magnitude.text : number.magnitude.digits(base: base)
    if let precision { digits = String(repeating: "0", count: max(0, precision - digits.count)) + digits }
    if verb == "X" { digits = digits.uppercased() }
    if flags.contains("#") {
      digits = (verb == "x" ? "0x" : verb == "X" ? "0X" : verb == "o" ? "0" : verb == "b" ? "0b" : "") + digits
    }
    return padded(signed(number, digits))
  }

  private func floatText(_ number: Number) -> String {
    let size = number.magnitude
    let letter = verb.isUppercase ? "E" : "e"
    let digits =
      switch verb {
      case "f": size.fixed(precision ?? 6)
      case "e", "E": size.scientific(precision ?? 6, letter: letter)
      default: size.general(precision, letter: letter)
      }
    return padded(signed(number, digits))
  }

  /// Zeros go after the sign, spaces before it.
  private func padded(_ text: String) -> String {
    let missing = width - text.count
    guard missing > 0 else { return text }
    if flags.contains("-") { return text + String(repeating: " ", count: missing) }
    guard flags.contains("0"), precision == nil || !"bdoxX".contains(verb) else {
      return String(repeating: " ", count: missing) + text
    }
    let sign = !"sqv".contains(verb) && (text.hasPrefix("-") || text.hasPrefix("+")) ? 1 : 0
    return text.prefix(sign) + String(repeating: "0", count: missing) + text.dropFirst(sign)
  }
}

extension Number {
  /// The digits of a non-negative integer in base 2, 8 or 16.
  func digits(base: Int) -> String {
    let divisor = Number(base)
    var rest = self
    var digits: [Character] = []
    while !rest.isZero, !rest.isInfinite {
      guard let digit = Number.calculate(.remainder, rest, divisor)?.integer,
        let quotient = Number.calculate(.divide, rest, divisor)
      else { break }
      digits.append(Character(String(digit, radix: base)))
      rest = quotient.rounded(.down)
    }
    return digits.isEmpty ? "0" : String(digits.reversed())
  }
}
