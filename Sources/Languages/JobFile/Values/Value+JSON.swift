import JSON

extension Value {
  /// The value in a job: integers that fit in 64 bits stay integers, other numbers become doubles. `nil` if it contains
  /// an infinity, which JSON cannot represent.
  var json: JSONValue? {
    switch self {
    case .unknown, .null: return .null
    case .bool(let flag): return .bool(flag)
    case .number(let number):
      if let whole = number.integer { return .integer(Int64(whole)) }
      let double = number.double
      return double.isFinite ? .number(double) : nil
    case .string(let text): return .string(text)
    case .list(let elements, _), .set(let elements, _), .tuple(let elements):
      let converted = elements.compactMap(\.json)
      return converted.count == elements.count ? .array(converted) : nil
    case .map(let members, _), .object(let members):
      let converted = members.compactMap { member in
        member.value.json.map { JSONObject.Member(name: member.name, value: $0) }
      }
      return converted.count == members.count ? .object(JSONObject(members: converted)) : nil
    }
  }

  /// As `jsonencode` writes it: compact, all digits of numbers, and safe within HTML.
  var jsonText: String {
    switch self {
    case .unknown, .null: "null"
    case .bool(let flag): flag ? "true" : "false"
    case .number(let number): number.text
    case .string(let text): Self.jsonQuoted(text)
    case .list(let elements, _), .set(let elements, _), .tuple(let elements):
      "[" + elements.map(\.jsonText).joined(separator: ",") + "]"
    case .map(let members, _), .object(let members):
      "{" + members.map { Self.jsonQuoted($0.name) + ":" + $0.value.jsonText }.joined(separator: ",") + "}"
    }
  }

  static func jsonQuoted(_ text: String) -> String {
    var result = "\""
    for scalar in text.unicodeScalars {
      switch scalar {
      case "\"": result += "\\\""
      case "\\": result += "\\\\"
      case "\n": result += "\\n"
      case "\r": result += "\\r"
      case "\t": result += "\\t"
      case "<", ">", "&", "\u{2028}", "\u{2029}", "\u{0}"..<"\u{20}":
        result += "\\u" + scalar.value.digits(4, radix: 16)
      default: result.unicodeScalars.append(scalar)
      }
    }
    return result + "\""
  }
}
