/// What Compose makes of a value without quotes. `010` is the number 8 there, and reaches a container as `8`.
extension ComposeValue {
  /// What YAML has taken a single value for.
  enum Kind { case text, flag, integer, fraction, date }

  /// Sets `kind`, and replaces the text by the one that Compose would pass on.
  func resolvePlainScalar() throws {
    guard let text else { return }
    switch text {
    case "", "~", "null", "Null", "NULL": content = .null
    case "true", "True", "TRUE", "false", "False", "FALSE": (content, kind) = (.text(text.lowercased()), .flag)
    default:
      guard let first = text.utf8.first, Self.isDigit(first) || "+-.".utf8.contains(first) else { return }
      if let number = Int(text), String(number) == text { return kind = .integer }
      guard Self.isDigit(first) || !text.isOne(of: ".inf .Inf .INF +.inf +.Inf +.INF -.inf -.Inf -.INF .nan .NaN .NAN")
      else {
        throw expected("a finite number. Put text in quotes")
      }
      let digits = String(decoding: text.utf8.filter { $0 != UInt8(ascii: "_") }, as: UTF8.self)
      if Self.isDate(text) {
        kind = .date
      } else if digits != "-0", let number = Self.integer(digits) {
        (content, kind) = (.text(String(number)), .integer)
      } else if digits.utf8.allSatisfy({ Self.isDigit($0) || "+-.eE".utf8.contains($0) }), let number = Double(digits),
        number.isFinite
      {
        (content, kind) = (.text(Self.shortest(number)), .fraction)
      }
    }
  }

  private static func isDigit(_ byte: UInt8) -> Bool { (0x30...0x39).contains(byte) }

  /// Whether it is `2024-05-17`, alone or before a time.
  private static func isDate(_ text: String) -> Bool {
    guard text.utf8.dropFirst(4).first == UInt8(ascii: "-") else { return false }
    let day = text.prefix { $0 != "T" && $0 != "t" && $0 != " " }
    let parts = day.split(separator: "-", omittingEmptySubsequences: false)
    guard parts.count == 3, parts[0].count == 4, parts.allSatisfy({ $0.utf8.allSatisfy(isDigit) }),
      parts[1].count <= 2, parts[2].count <= 2, let month = Int(parts[1]), let number = Int(parts[2])
    else { return false }
    let time = text[day.endIndex...].dropFirst()
    let isTime = time.utf8.allSatisfy { isDigit($0) || ":.+-Z".utf8.contains($0) } && time.count { $0 == ":" } >= 2
    return (1...12).contains(month) && (1...31).contains(number) && (day.endIndex == text.endIndex || isTime)
  }

  private static func integer(_ text: String) -> Int128? {
    let isSigned = text.first == "-" || text.first == "+"
    let body = text.dropFirst(isSigned ? 1 : 0).lowercased()
    let prefixed = body.hasPrefix("0x") ? 16 : body.hasPrefix("0o") ? 8 : body.hasPrefix("0b") ? 2 : nil
    let digits = body.dropFirst(prefixed == nil ? 0 : 2)
    guard digits.first?.isAlphanumeric == true,
      let magnitude = UInt64(digits, radix: prefixed ?? (body.first == "0" ? 8 : 10))
    else { return nil }
    let number = text.first == "-" ? -Int128(magnitude) : Int128(magnitude)
    return isSigned && Int64(exactly: number) == nil ? nil : number
  }

  /// As Go prints a number: the fewest digits that tell it from others, with an exponent from a million on.
  private static func shortest(_ number: Double) -> String {
    let sign = number.sign == .minus ? "-" : ""
    let (mantissa, power) = number.magnitude.description.cut(at: "e")
    let (whole, fraction) = mantissa.cut(at: ".")
    let all = whole + (fraction ?? "")
    var digits = all.drop { $0 == "0" }
    let exponent = whole.count - 1 - (all.count - digits.count) + (power.flatMap { Int($0) } ?? 0)
    while digits.last == "0" { digits.removeLast() }
    func joined(_ head: some StringProtocol, _ tail: some StringProtocol) -> String {
      sign + head + (tail.isEmpty ? "" : "." + tail)
    }
    func zeros(_ count: Int) -> String { String(repeating: "0", count: max(0, count)) }
    switch exponent {
    case _ where digits.isEmpty: return sign + "0"
    case -4..<0: return joined("0", zeros(-exponent - 1) + digits)
    case 0..<6:
      let head = String(digits.prefix(exponent + 1))
      return joined(head + zeros(exponent + 1 - head.count), digits.dropFirst(exponent + 1))
    default:
      let suffix = (exponent < 0 ? "e-" : "e+") + (abs(exponent) < 10 ? "0" : "") + String(abs(exponent))
      return joined(digits.prefix(1), digits.dropFirst()) + suffix
    }
  }
}
