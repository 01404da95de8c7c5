import Base

/// Resolves a plain (unquoted) YAML scalar.
enum YAMLScalar {
  static func value(_ text: String) -> Value {
    switch text {
    case "", "~", "null", "Null", "NULL": return .null
    case "true", "True", "TRUE", "yes", "Yes", "YES", "on", "On", "ON", "y", "Y": return .bool(true)
    case "false", "False", "FALSE", "no", "No", "NO", "off", "Off", "OFF", "n", "N": return .bool(false)
    default: break
    }
    if let first = text.utf8.first, (0x30...0x39).contains(first) || "+-.".utf8.contains(first) {
      if let number = number(text) { return .number(number) }
      if let time = date(text) { return .string(time) }
    }
    return .string(text)
  }

  private static func number(_ text: String) -> Number? {
    let plain = text.filter { $0 != "_" }
    let isNegative = plain.hasPrefix("-")
    let digits = isNegative || plain.hasPrefix("+") ? String(plain.dropFirst()) : plain
    for (prefix, base) in [("0x", 16), ("0o", 8), ("0b", 2)] where digits.hasPrefix(prefix) {
      guard let number = Number(String(digits.dropFirst(2)), base: base) else { return nil }
      return isNegative ? number.negated : number
    }
    return Number(plain)
  }

  /// A date without a time means midnight.
  private static func date(_ text: String) -> String? {
    let time = text.utf8.count == 10 ? text + "T00:00:00Z" : text
    return (try? DateTime(time))?.text
  }
}
