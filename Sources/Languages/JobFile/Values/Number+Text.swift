extension Number {
  /// Without exponent, with the fewest digits that read back as the same number.
  var text: String {
    if let whole = integer { return isZero && isNegative ? "-0" : String(whole) }
    let sign = isNegative ? "-" : ""
    if isInfinite { return isNegative ? "-Inf" : "+Inf" }
    let shortest = shortestDigits
    return sign + Self.plain(shortest, fraction: max(shortest.digits.count - shortest.point, 0))
  }

  /// `12.50`, with the given number of decimal places.
  func fixed(_ fraction: Int) -> String {
    if isInfinite { return "Inf" }
    let point = shortestDigits.point
    let count = point + fraction
    if count > 0 { return Self.plain(digits(count), fraction: fraction) }
    // All digits are cut off, so the leading ones decide whether the result rounds up from zero.
    let first = digits(2)
    let isUp = count == 0 && !isZero && (first.digits[0] > 0x35 || first.digits[0] == 0x35 && first.digits[1] > 0x30)
    return Self.plain(
      isUp ? Digits(digits: [0x31], point: 1 - fraction) : Digits(digits: [], point: 0), fraction: fraction)
  }

  /// `1.25e+04`; without `fraction` as many digits as needed.
  func scientific(_ fraction: Int?, letter: String = "e") -> String {
    if isInfinite { return "Inf" }
    return Self.scientific(fraction.map { digits($0 + 1) } ?? shortestDigits, fraction: fraction, letter: letter)
  }

  /// The shorter of both forms, by the rule of `%g`.
  func general(_ precision: Int?, letter: String = "e") -> String {
    if isInfinite { return "Inf" }
    let wanted = precision.map { max($0, 1) }
    var digits = wanted.map { self.digits($0) } ?? shortestDigits
    while digits.digits.last == 0x30 { digits.digits.removeLast() }
    var limit = wanted ?? 6
    if wanted != nil, limit > digits.digits.count, digits.digits.count >= digits.point { limit = digits.digits.count }
    let exponent = digits.point - 1
    if !isZero, exponent < -4 || exponent >= limit {
      return Self.scientific(digits, fraction: nil, letter: letter)
    }
    return Self.plain(digits, fraction: max(digits.digits.count - digits.point, 0))
  }

  private static func plain(_ digits: Digits, fraction: Int) -> String {
    var text: [UInt8] = []
    func digit(_ index: Int) -> UInt8 { index >= 0 && index < digits.digits.count ? digits.digits[index] : 0x30 }
    if digits.point <= 0 { text.append(0x30) }
    for index in 0..<max(digits.point, 0) { text.append(digit(index)) }
    if fraction > 0 {
      text.append(UInt8(ascii: "."))
      for index in 0..<fraction { text.append(digit(digits.point + index)) }
    }
    return String(decoding: text, as: UTF8.self)
  }

  private static func scientific(_ digits: Digits, fraction: Int?, letter: String) -> String {
    var text: [UInt8] = [digits.digits.first ?? 0x30]
    let rest = Array(digits.digits.dropFirst())
    let count = fraction ?? rest.count
    if count > 0 {
      text.append(UInt8(ascii: "."))
      text += rest.prefix(count)
      text += [UInt8](repeating: 0x30, count: max(count - rest.count, 0))
    }
    let exponent = digits.digits.isEmpty ? 0 : digits.point - 1
    let size = String(abs(exponent))
    return String(decoding: text, as: UTF8.self) + letter + (exponent < 0 ? "-" : "+") + (size.count < 2 ? "0" : "")
      + size
  }
}
