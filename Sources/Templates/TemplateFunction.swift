/// A function that templates can call. Its errors never quote an argument, because that may be a secret and the text
/// ends up in the task's events.
struct TemplateFunction: Sendable {
  typealias Body = @Sendable ([TemplateValue], inout TemplateRun) throws(TemplateError) -> TemplateValue
  typealias Table = [String: TemplateFunction]

  /// `body` is only called with so many arguments.
  let counts: ClosedRange<Int>
  /// Its work does not grow with its arguments, and it makes nothing new.
  let onlyLooks: Bool
  /// The first argument with this truth is the result, and the rest is not evaluated.
  let stopsAt: Bool?
  let body: Body

  init(_ count: Int, to most: Int? = nil, onlyLooks: Bool = false, stopsAt: Bool? = nil, _ body: @escaping Body) {
    counts = count...(most ?? count)
    self.onlyLooks = onlyLooks
    self.stopsAt = stopsAt
    self.body = body
  }

  static func named(_ name: String) throws(TemplateError) -> TemplateFunction {
    if let function = builtIn[name] ?? texts[name] ?? values[name] ?? cluster[name] { return function }
    for (source, names) in foreign where names.contains(name) {
      throw TemplateError("function \"\(name)\" needs \(source), which is not supported")
    }
    throw TemplateError("function \"\(name)\" not defined")
  }

  private static let foreign = [
    ("Consul", ["key", "keyExists", "keyOrDefault", "ls", "safeLs", "tree", "safeTree"]),
    ("Consul", ["connect", "node", "nodes", "datacenters"]),
    ("Vault", ["secret", "secrets", "pkiCert"]),
  ]

  private static let builtIn: Table = [
    "and": Self(1, to: .max, onlyLooks: true, stopsAt: false) { given, _ in given[given.count - 1] },
    "or": Self(1, to: .max, onlyLooks: true, stopsAt: true) { given, _ in given[given.count - 1] },
    "not": Self(1, onlyLooks: true) { given, _ in .bool(!given[0].isTrue) },
    "eq": Self(2, to: .max) { given, _ throws(TemplateError) in
      for other in given.dropFirst() where try isEqual(given[0], other) { return .bool(true) }
      return .bool(false)
    },
    "ne": Self(2) { given, _ throws(TemplateError) in .bool(try !isEqual(given[0], given[1])) },
    "lt": Self(2) { given, _ throws(TemplateError) in .bool(try isLess(given[0], given[1])) },
    "gt": Self(2) { given, _ throws(TemplateError) in .bool(try isLess(given[1], given[0])) },
    "le": Self(2) { given, _ throws(TemplateError) in .bool(try !isLess(given[1], given[0])) },
    "ge": Self(2) { given, _ throws(TemplateError) in .bool(try !isLess(given[0], given[1])) },
    "len": Self(1, onlyLooks: true) { given, _ throws(TemplateError) in .integer(Int64(try length(given[0]))) },
    "index": Self(1, to: .max, onlyLooks: true) { given, run throws(TemplateError) in
      var value = given[0]
      for key in given.dropFirst() {
        if case .string(let text) = key { try run.pay(text.utf8.count) }
        value = try element(key, of: value)
      }
      return value
    },
    "slice": Self(1, to: 3) { given, _ throws(TemplateError) in
      let count = try length(given[0])
      let start = given.count > 1 ? Int(clamping: try given[1].integer()) : 0
      let end = given.count > 2 ? Int(clamping: try given[2].integer()) : count
      guard 0 <= start, start <= end, end <= count else { throw TemplateError("index out of range") }
      if case .string(let text) = given[0] { return .string(String(bytes: Array(text.utf8)[start..<end])) }
      return .list(Array(try given[0].list()[start..<end]))
    },
    "print": Self(0, to: .max) { given, _ in .string(GoFormat.print(given)) },
    "println": Self(0, to: .max) { given, _ in .string(given.map(\.text).joined(separator: " ") + "\n") },
    "printf": Self(1, to: .max) { given, run throws(TemplateError) in
      .string(try GoFormat.printf(given[0].string(), given.dropFirst(), &run))
    },
  ]

  private static func isEqual(_ a: TemplateValue, _ b: TemplateValue) throws(TemplateError) -> Bool {
    guard a == .null || b == .null || (a.kind == b.kind && a.kind != "slice" && a.kind != "map") else {
      throw TemplateError("incompatible types for comparison: \(a.kind) and \(b.kind)")
    }
    return a == b
  }

  private static func isLess(_ a: TemplateValue, _ b: TemplateValue) throws(TemplateError) -> Bool {
    switch (a, b) {
    case (.integer(let a), .integer(let b)): return a < b
    case (.number(let a), .number(let b)): return a < b
    case (.string(let a), .string(let b)): return a < b
    default: throw TemplateError("incompatible types for comparison: \(a.kind) and \(b.kind)")
    }
  }

  /// The API writes an empty list or map as null, so null counts as empty here and in `element`.
  private static func length(_ value: TemplateValue) throws(TemplateError) -> Int {
    switch value {
    case .null: 0
    case .string(let text): text.utf8.count
    case .list(let list): list.count
    default: try value.map().count
    }
  }

  private static func element(_ key: TemplateValue, of value: TemplateValue) throws(TemplateError) -> TemplateValue {
    switch value {
    case .null: return .null
    case .map(let map): return map[try key.string()] ?? .null
    case .items(let map, _): return map[try key.string()] ?? .item("", "")
    default:
      let index = Int(clamping: try key.integer())
      guard index >= 0, try index < length(value) else { throw TemplateError("index out of range") }
      guard case .string(let text) = value else { return try value.list()[index] }
      return .integer(Int64(text.utf8[text.utf8.index(text.startIndex, offsetBy: index)]))
    }
  }
}
