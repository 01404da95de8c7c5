/// `fmt.Sprintf`.
extension GoFormat {
  static func printf(
    _ format: String, _ given: ArraySlice<TemplateValue>, _ run: inout TemplateRun
  ) throws(TemplateError) -> String {
    try run.charge(8, times: format.utf8.count)
    var output = ""
    var rest = format[...]
    var values = given
    var isReordered = false
    func take(_ set: String) -> Substring {
      let taken = rest.prefix { set.contains($0) }
      rest = rest[taken.endIndex...]
      return taken
    }
    func count() -> Int {
      if take("*").isEmpty { return Int(take("0123456789")) ?? 0 }
      guard case .integer(let number)? = values.popFirst() else { return 0 }
      return Int(clamping: number)
    }
    while let mark = rest.firstIndex(of: "%") {
      try run.charge(4 * TemplateRun.stepCost)
      output += rest[..<mark]
      rest = rest[mark...].dropFirst()
      var flags = Set(take("+-0 #"))
      let width = count()
      if width < 0 { flags.insert("-") }
      let precision = take(".").isEmpty ? nil : max(0, count())
      let position = take("[").isEmpty ? nil : count()
      if let position, !take("]").isEmpty {
        isReordered = true
        values = position > 0 ? given.dropFirst(position - 1) : []
      }
      guard let letter = rest.popFirst() else { return output + "%!(NOVERB)" }
      guard letter != "%", let value = values.popFirst() else {
        output += letter == "%" ? "%" : "%!\(letter)(\(position == nil ? "MISSING" : "BADINDEX"))"
        continue
      }
      try run.charge(for: value, byteCost: "svd".contains(letter) && !flags.contains("#") ? 2 : 32)
      let verb = Verb(letter: letter, flags: flags, width: Int(clamping: width.magnitude), precision: precision)
      output += try verb.text(value, &run)
    }
    let extra = values.map { "\($0.typeName)=\($0.text)" }.joined(separator: ", ")
    return "\(output)\(rest)\(values.isEmpty || isReordered ? "" : "%!(EXTRA \(extra))")"
  }
}

private struct Verb {
  let letter: Character
  let flags: Set<Character>
  let width: Int
  let precision: Int?

  /// Whether this is `%#v`, which prints a value in Go's syntax.
  private var isSyntax: Bool { letter == "v" && flags.contains("#") }

  func text(_ value: TemplateValue, _ run: inout TemplateRun) throws(TemplateError) -> String {
    try run.charge(4, times: max(width, precision ?? 0))
    var parts: [String] = []
    let plain: String?
    switch value {
    case _ where letter == "T": plain = value.typeName
    case .list(let list):
      for element in list { parts.append(try text(element, &run)) }
      return isSyntax ? "\(value.typeName){\(parts.joined(separator: ", "))}" : "[\(parts.joined(separator: " "))]"
    case .map(let map), .items(let map, _):
      for (key, element) in map.ordered { parts.append(try text(.string(key), &run) + ":" + text(element, &run)) }
      return isSyntax ? "\(value.typeName){\(parts.joined(separator: ", "))}" : "map[\(parts.joined(separator: " "))]"
    case .string, .binary, .record: plain = string(value.text)
    case .integer(let number): plain = integer(number)
    case .number(let number):
      try run.charge(TemplateRun.stepCost, times: 64 + (number.isNormal ? abs(number.exponent) : 1024))
      plain = float(number)
    case .bool: plain = "tv".contains(letter) ? value.text : nil
    case .null: plain = letter == "v" ? value.text : nil
    }
    guard let plain else { return "%!\(letter)(\(value == .null ? "" : value.typeName + "=")\(value.text))" }
    let text = "XEG".contains(letter) ? plain.uppercased() : plain
    let spaces = String(repeating: " ", count: max(0, width - text.unicodeScalars.count))
    return flags.contains("-") ? text + spaces : flags.contains("0") ? GoFormat.padded(text, to: width) : spaces + text
  }

  private func string(_ whole: String) -> String? {
    let text = String(whole.unicodeScalars.prefix(precision ?? .max))
    switch letter {
    case "s", "v": return isSyntax ? GoFormat.quoted(text) : text
    case "q" where flags.contains("#") && text.unicodeScalars.allSatisfy { $0 >= " " && $0 != "`" }: return "`\(text)`"
    case "q": return GoFormat.quoted(text, isASCII: flags.contains("+"))
    case "x", "X": return text.utf8.map { [$0].hexadecimal }.joined(separator: flags.contains(" ") ? " " : "")
    default: return nil
    }
  }

  private func sign(isNegative: Bool) -> String {
    isNegative ? "-" : flags.contains("+") && letter != "v" ? "+" : flags.contains(" ") ? " " : ""
  }

  private func integer(_ number: Int64) -> String? {
    let character = String(UInt32(exactly: number).flatMap { Unicode.Scalar($0) } ?? "\u{FFFD}")
    let (radix, prefix): (Int, String)
    switch letter {
    case "c": return character
    case "q": return GoFormat.quoted(character, by: "'")
    case "U": return "U+" + GoFormat.padded(String(number, radix: 16, uppercase: true), to: 4)
    case "d", "v":
      radix = 10
      prefix = ""
    case "x", "X":
      radix = 16
      prefix = "0x"
    case "o":
      radix = 8
      prefix = "0"
    case "b":
      radix = 2
      prefix = "0b"
    default: return nil
    }
    let digits = GoFormat.padded(String(number.magnitude, radix: radix), to: precision ?? 0)
    return sign(isNegative: number < 0) + (flags.contains("#") ? prefix : "") + digits
  }

  private func float(_ number: Double) -> String? {
    guard "veEfFgG".contains(letter) else { return nil }
    guard number.isFinite else { return GoFormat.text(number) }
    let sign = sign(isNegative: number < 0)
    var decimal = ExactDecimal(number.magnitude)
    switch (letter, precision) {
    case ("f", _), ("F", _): return sign + decimal.fixed(places: precision ?? 6)
    case ("e", _), ("E", _): return sign + decimal.scientific(places: precision ?? 6)
    case (_, nil): return sign + GoFormat.text(number.magnitude)
    case (_, let precision?):
      decimal.round(to: max(1, precision))
      let count = max(1, decimal.digits.count)
      guard decimal.point > -4, decimal.point <= max(1, precision) else {
        return sign + decimal.scientific(places: count - 1)
      }
      return sign + decimal.fixed(places: max(0, count - decimal.point))
    }
  }
}

/// All digits of a float, without trailing zeros; `point` of them come before the decimal point.
private struct ExactDecimal {
  private(set) var digits: [Int] = []
  private(set) var point = 1

  init(_ number: Double) {
    guard number > 0 else { return }
    // A double has 52 fraction bits, so it equals an integer times two to the power of this exponent.
    let exponent = number.exponent - 52
    digits = [1]
    multiply(by: Int(number.significand * 0x1p52))
    // Dividing by two is the same as multiplying by five and moving the decimal point one place to the left.
    for done in stride(from: 0, to: abs(exponent), by: 20) {
      multiply(by: repeatElement(exponent < 0 ? 5 : 2, count: min(20, abs(exponent) - done)).reduce(1, *))
    }
    point = digits.count + min(0, exponent)
    round(to: digits.count)
  }

  private mutating func multiply(by factor: Int, adding carry: Int = 0) {
    var carry = carry
    for index in digits.indices.reversed() {
      (carry, digits[index]) = (digits[index] * factor + carry).quotientAndRemainder(dividingBy: 10)
    }
    if carry > 0 { digits.insert(contentsOf: String(carry).compactMap(\.wholeNumberValue), at: 0) }
  }

  /// A tie goes to the even digit.
  mutating func round(to count: Int) {
    let roundsUp = digit(count) > 5 || (digit(count) == 5 && (digits.count > count + 1 || digit(count - 1) % 2 == 1))
    digits = Array(digits.prefix(max(0, count)))
    if roundsUp {
      multiply(by: 1, adding: 1)
      point += digits.count - count
    }
    while digits.last == 0 { digits.removeLast() }
  }

  private func digit(_ index: Int) -> Int { digits.indices.contains(index) ? digits[index] : 0 }
  private func text(_ range: Range<Int>) -> String { range.reduce(into: "") { $0 += String(digit($1)) } }

  mutating func fixed(places: Int) -> String {
    round(to: point + places)
    return (point > 0 ? text(0..<point) : "0") + (places > 0 ? "." : "") + text(point..<point + places)
  }

  mutating func scientific(places: Int) -> String {
    round(to: places + 1)
    let exponent = (point < 1 ? "e-" : "e+") + GoFormat.padded("\(abs(point - 1))", to: 2)
    return "\(digit(0))\(places > 0 ? "." : "")\(text(1..<places + 1))\(exponent)"
  }
}
