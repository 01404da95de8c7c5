import Base
import JSON

/// Text as Go's `fmt` and `encoding/json` write it.
enum GoFormat {
  /// `%v` of a float: the shortest digits, with an exponent from a million on.
  static func text(_ number: Double) -> String {
    guard number.isFinite else { return number.isNaN ? "NaN" : number < 0 ? "-Inf" : "+Inf" }
    let plain = "\(number)"
    guard number.magnitude >= 1e6, !plain.contains("e") else {
      return plain.hasSuffix(".0") ? String(plain.dropLast(2)) : plain
    }
    let exponent = plain.prefix { $0 != "." }.count(where: \.isNumber) - 1
    var digits = plain.filter(\.isNumber)
    while digits.last == "0" { digits.removeLast() }
    let fraction = digits.count > 1 ? ".\(digits.dropFirst())" : ""
    return "\(number < 0 ? "-" : "")\(digits.prefix(1))\(fraction)e+\(padded("\(exponent)", to: 2))"
  }

  /// A blank stands between two values when neither is a string.
  static func print(_ values: [TemplateValue]) -> String {
    values.indices.map {
      ($0 > 0 && values[$0].kind != "string" && values[$0 - 1].kind != "string" ? " " : "") + values[$0].text
    }.joined()
  }

  static func printf(
    _ format: String, _ values: ArraySlice<TemplateValue>, _ run: inout TemplateRun
  ) throws(TemplateError) -> String {
    var (output, rest, values) = ("", format[...], values)
    func take(_ set: String) -> Substring {
      let taken = rest.prefix { set.contains($0) }
      rest = rest[taken.endIndex...]
      return taken
    }
    while let mark = rest.firstIndex(of: "%") {
      output += rest[..<mark]
      rest = rest[mark...].dropFirst()
      let flags = take("+-0 ")
      let width = Int(take("0123456789")) ?? 0
      let precision = take(".").isEmpty ? nil : Int(take("0123456789")) ?? 0
      try run.pay(max(width, precision ?? 0))
      guard let verb = rest.popFirst() else { return output + "%!(NOVERB)" }
      guard verb != "%", let value = values.popFirst() else {
        output += verb == "%" ? "%" : "%!\(verb)(MISSING)"
        continue
      }
      var text = try text(value, verb, precision)
      let isNumber = value.kind == "int" || value.kind == "float64"
      if isNumber, verb != "v", !text.hasPrefix("-"), let sign = "+ ".first(where: { flags.contains($0) }) {
        text = "\(sign)\(text)"
      }
      let blanks = String(repeating: " ", count: max(0, width - text.unicodeScalars.count))
      output += flags.contains("-") ? text + blanks : flags.contains("0") ? padded(text, to: width) : blanks + text
    }
    let extra = values.map { "\($0.kind)=\($0.text)" }.joined(separator: ", ")
    return "\(output)\(rest)\(values.isEmpty ? "" : "%!(EXTRA \(extra))")"
  }

  private static func text(_ value: TemplateValue, _ verb: Character, _ precision: Int?) throws(TemplateError) -> String
  {
    switch (verb, value) {
    case ("v", _), ("t", .bool): return value.text
    case ("s", .string), ("s", .record), ("s", .map), ("s", .items): return String(value.text.prefix(precision ?? .max))
    case ("q", .string), ("q", .record): return value.text.quoted
    case ("x", .string(let text)): return hex(text.utf8)
    case ("X", _): return try text(value, "x", precision).uppercased()
    case ("d", .integer(let number)): return padded("\(number)", to: precision ?? 0)
    case ("x", .integer(let number)): return String(number, radix: 16)
    case ("o", .integer(let number)): return String(number, radix: 8)
    case ("b", .integer(let number)): return String(number, radix: 2)
    case ("c", .integer(let number)): return String(Unicode.Scalar(UInt32(clamping: number)) ?? "\u{FFFD}")
    case ("f", .number(let number)): return try fixed(number, places: precision ?? 6)
    case (_, .list(let list)) where verb != "T" && precision == nil:
      let texts = try list.map { element throws(TemplateError) in try text(element, verb, nil) }
      return "[\(texts.joined(separator: " "))]"
    case _ where "sdtf".contains(verb): return "%!\(verb)(\(value == .null ? "" : value.kind + "=")\(value.text))"
    default: throw TemplateError("%\(verb) of \(value.kind) is not supported")
    }
  }

  private static func fixed(_ number: Double, places: Int) throws(TemplateError) -> String {
    let scale = Double("1e\(places)") ?? .infinity
    let scaled = number.magnitude * scale
    // What the multiplication has rounded away decides what only looks like a tie.
    let lost = (-scaled).addingProduct(number.magnitude, scale)
    let isTie = scaled - scaled.rounded(.down) == 0.5 && lost != 0
    guard let whole = UInt64(exactly: scaled.rounded(!isTie ? .toNearestOrEven : lost > 0 ? .up : .down)) else {
      throw TemplateError("%f with so many digits is not supported")
    }
    let digits = padded("\(whole)", to: places + 1)
    return "\(number < 0 ? "-" : "")\(digits.dropLast(places))\(places > 0 ? "." : "")\(digits.suffix(places))"
  }

  static func padded(_ text: String, to width: Int) -> String {
    let sign = text.prefix { $0 == "-" || $0 == "+" }
    return "\(sign)\(String(repeating: "0", count: max(0, width - text.count)))\(text[sign.endIndex...])"
  }

  static func hex(_ bytes: some Sequence<UInt8>) -> String {
    bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
  }

  /// `margin` begins each line; without one, all is on one line.
  static func json(_ value: TemplateValue, margin: String?, escapesHTML: Bool) -> String {
    let inner = margin.map { $0 + "  " }
    let write = { json($0, margin: inner, escapesHTML: escapesHTML) }
    func lines(_ parts: [String]) -> String {
      parts.isEmpty ? "" : parts.map { (inner ?? "") + $0 }.joined(separator: ",") + (margin ?? "")
    }
    switch value {
    case .null: return "null"
    case .bool, .integer: return value.text
    case .number(let number): return Int64(exactly: number).map { "\($0)" } ?? JSONValue.number(number).text()
    case .list(let list): return "[\(lines(list.map(write)))]"
    case .map(let map), .items(let map, _), .record(let map, nil):
      let colon = margin == nil ? ":" : ": "
      return "{\(lines(map.ordered.map { "\(write(.string($0.key)))\(colon)\(write($0.value))" }))}"
    case .string(let text), .record(_, let text?):
      var result = "\""
      for scalar in text.unicodeScalars {
        switch scalar {
        case "\"", "\\", "\n", "\r", "\t": result += scalar.escaped(asASCII: true)
        case "<" where escapesHTML, ">" where escapesHTML, "&" where escapesHTML, ..<" ", "\u{2028}", "\u{2029}":
          result += "\\u" + padded(String(scalar.value, radix: 16), to: 4)
        default: result.unicodeScalars.append(scalar)
        }
      }
      return result + "\""
    }
  }
}
