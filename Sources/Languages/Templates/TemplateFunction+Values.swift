import JSON

/// Number, list and map functions.
extension TemplateFunction {
  static let values: Table = [
    "parseInt": parser(empty: .integer(0)) { Int64($0).map { .integer($0) } },
    "parseUint": parser(empty: .integer(0)) { $0.hasPrefix("-") ? nil : Int64($0).map { .integer($0) } },
    "parseFloat": parser(empty: .number(0)) { Double($0).map { .number($0) } },
    "parseBool": parser(empty: .bool(false)) { text in
      if ["1", "t", "T", "true", "True", "TRUE"].contains(text) { return .bool(true) }
      return ["0", "f", "F", "false", "False", "FALSE"].contains(text) ? .bool(false) : nil
    },
    "parseJSON": strings(1) { given, run throws(TemplateError) in
      if given[0].isEmpty { return .map([:]) }
      guard let value = try parsedJSON(given[0], &run) else { throw TemplateError("invalid syntax") }
      return value
    },
    "toJSON": json(), "sprig_toJson": json(),
    "toJSONPretty": json(margin: "\n"), "sprig_toPrettyJson": json(margin: "\n"),
    "toUnescapedJSON": json(escapesHTML: false), "sprig_toRawJson": json(escapesHTML: false),
    "toUnescapedJSONPretty": json(margin: "\n", escapesHTML: false),
    "add": arithmetic({ $0 &+ $1 }, { $0 + $1 }),
    "subtract": arithmetic({ $0 &- $1 }, { $0 - $1 }),
    "multiply": arithmetic({ $0 &* $1 }, { $0 * $1 }),
    "divide": arithmetic({ $1 == 0 ? nil : $0.dividedReportingOverflow(by: $1).partialValue }, { $0 / $1 }),
    "modulo": arithmetic({ $1 == 0 ? nil : $0.remainderReportingOverflow(dividingBy: $1).partialValue }, nil),
    "minimum": arithmetic({ min($0, $1) }, { min($0, $1) }),
    "maximum": arithmetic({ max($0, $1) }, { max($0, $1) }),
    "loop": Self(1, to: 2) { given, run throws(TemplateError) in
      let bounds = try given.map { value throws(TemplateError) -> Int64 in
        if let number = Int64(value.text) { number } else { try value.integer() }
      }
      return .list(try run.numbers(bounds.count == 2 ? bounds[0] : 0, bounds[bounds.count - 1]))
    },
    "sprig_until": Self(1) { given, run throws(TemplateError) in .list(try run.numbers(0, given[0].integer())) },
    "in": Self(2) { given, run throws(TemplateError) in .bool(try contains(given[0], given[1], &run)) },
    "contains": Self(2) { given, run throws(TemplateError) in .bool(try contains(given[1], given[0], &run)) },
    "containsAll": sets { $0.isSubset(of: $1) }, "containsNotAll": sets { !$0.isSubset(of: $1) },
    "containsAny": sets { !$0.isDisjoint(with: $1) }, "containsNone": sets { $0.isDisjoint(with: $1) },
    "sprig_has": Self(2) { given, _ throws(TemplateError) in .bool(try given[1].list().contains(given[0])) },
    "sprig_list": Self(0, to: .max) { given, _ in .list(given) },
    "sprig_append": Self(2) { given, _ throws(TemplateError) in .list(try given[0].list() + [given[1]]) },
    "sprig_prepend": Self(2) { given, _ throws(TemplateError) in .list(try [given[1]] + given[0].list()) },
    "sprig_first": list { $0.first ?? .null }, "sprig_last": list { $0.last ?? .null },
    "sprig_rest": list { .list(Array($0.dropFirst())) }, "sprig_initial": list { .list($0.dropLast()) },
    "sprig_reverse": list { .list($0.reversed()) }, "sprig_compact": list { .list($0.filter(\.isTrue)) },
    "sprig_sortAlpha": list { .strings($0.map(\.text).sorted(by: String.inByteOrder)) },
    "sprig_uniq": list { list in
      var seen: Set<String> = []
      return .list(list.filter { seen.insert($0.kind + $0.text).inserted })
    },
    "sprig_dict": Self(0, to: .max) { given, run throws(TemplateError) in
      var map: [String: TemplateValue] = [:]
      var rest = given[...]
      while let key = rest.popFirst() {
        try run.charge(for: key, byteCost: 8)
        map[key.text] = rest.popFirst() ?? .string("")
      }
      return .map(map)
    },
    "sprig_get": Self(2) { given, _ throws(TemplateError) in try given[0].map()[given[1].string()] ?? .string("") },
    "sprig_hasKey": Self(2) { given, _ throws(TemplateError) in .bool(try given[0].map()[given[1].string()] != nil) },
    "sprig_keys": Self(1) { given, _ throws(TemplateError) in
      .strings(try given[0].map().keys.sorted(by: String.inByteOrder))
    },
    "sprig_default": Self(1, to: 2) { given, _ in given.last(where: \.isTrue) ?? given[0] },
    "sprig_empty": Self(1) { given, _ in .bool(!given[0].isTrue) },
    "sprig_coalesce": Self(0, to: .max) { given, _ in given.first(where: \.isTrue) ?? .null },
    "sprig_ternary": Self(3) { given, _ in given[2].isTrue ? given[0] : given[1] },
  ]

  static func contains(_ whole: TemplateValue, _ part: TemplateValue, _ run: inout TemplateRun) throws(TemplateError)
    -> Bool
  {
    switch (whole, part) {
    case (.list(let list), _): list.contains(part)
    case (.string, .string("")): true
    case (.string(let text), .string(let part)): try split(text, at: part, &run).count > 1
    default: false
    }
  }

  /// Returns nil for invalid JSON. The elements are charged first, because each takes far more memory than its text.
  static func parsedJSON(_ text: String, _ run: inout TemplateRun) throws(TemplateError) -> TemplateValue? {
    let bytes = Array(text.utf8)
    let marks = Array(",[{".utf8)
    try run.charge(2 * TemplateRun.stepCost, times: bytes.count(where: { marks.contains($0) }))
    return (try? JSONValue(parsing: bytes)).map { TemplateValue($0, hasOnlyFloats: true) }
  }

  static func parser(empty: TemplateValue, _ body: @escaping @Sendable (String) -> TemplateValue?) -> Self {
    strings(1) { given, _ throws(TemplateError) in
      guard let value = given[0].isEmpty ? empty : body(given[0]) else { throw TemplateError("invalid syntax") }
      return value
    }
  }

  private static func json(margin: String? = nil, escapesHTML: Bool = true) -> Self {
    Self(1) { given, _ in .string(GoFormat.json(given[0], margin: margin, escapesHTML: escapesHTML)) }
  }

  /// The last argument is the left operand: `5 | subtract 1` is 4.
  private static func arithmetic(
    _ whole: @escaping @Sendable (Int64, Int64) -> Int64?, _ float: (@Sendable (Double, Double) -> Double)?
  ) -> Self {
    Self(2) { given, _ throws(TemplateError) in
      if let float, given.contains(where: { $0.kind == "float64" }) {
        return .number(try float(given[1].number(), given[0].number()))
      }
      guard let result = try whole(given[1].integer(), given[0].integer()) else {
        throw TemplateError("integer divide by zero")
      }
      return .integer(result)
    }
  }

  private static func list(_ body: @escaping @Sendable ([TemplateValue]) -> TemplateValue) -> Self {
    Self(1) { given, _ throws(TemplateError) in body(try given[0].list()) }
  }

  private static func sets(_ body: @escaping @Sendable (Set<String>, Set<String>) -> Bool) -> Self {
    Self(2) { given, _ throws(TemplateError) in
      let part = try given[0].list()
      let whole = try given[1].list()
      return .bool(body(Set(part.map(\.text)), Set(whole.map(\.text))))
    }
  }
}
