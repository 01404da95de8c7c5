/// A function that templates can call. Its errors never quote an argument, because that may be a secret and the message
/// ends up in the task's events.
struct TemplateFunction: Sendable {
  typealias Body = @Sendable ([TemplateValue], inout TemplateRun) throws(TemplateError) -> TemplateValue
  typealias Table = [String: TemplateFunction]

  /// The allowed number of arguments, checked before `body` is called.
  let counts: ClosedRange<Int>
  /// Whether calls are unmetered, because the work does not grow with the arguments and no new values are created.
  let isUnmetered: Bool
  /// Short-circuits: returns the first argument with this truth value without evaluating the rest.
  let shortCircuitsOn: Bool?
  let body: Body
  /// The work for each byte of its arguments: 1 if they are only copied or compared.
  var byteCost = 1

  init(
    _ count: Int, to most: Int? = nil, isUnmetered: Bool = false, shortCircuitsOn: Bool? = nil, _ body: @escaping Body
  ) {
    counts = count...(most ?? count)
    self.isUnmetered = isUnmetered
    self.shortCircuitsOn = shortCircuitsOn
    self.body = body
  }

  static func named(_ name: String) throws(TemplateError) -> TemplateFunction {
    let own = aliases[name] ?? name
    for (table, byteCost) in tables {
      guard var function = table[own] else { continue }
      function.byteCost = parsersAndEncoders.contains(own) ? 8 : byteCost
      return function
    }
    // As in Nomad, these fail only when called ("functions that exist" in
    // `Tests/Languages/Templates/Corpus/templates.jsonl`).
    if disabled.contains(name) { return alwaysFailing("function is disabled") }
    if unsupported.contains(name) { return alwaysFailing("this function is not supported") }
    if needingConnect.contains(name) {
      throw TemplateError("function \"\(name)\" needs Consul Connect, which templates cannot use")
    }
    throw TemplateError("function \"\(name)\" not defined")
  }

  /// The names of all functions, including those that are refused, in no particular order.
  static var knownNames: [String] {
    let own: [String] = tables.flatMap { $0.0.keys }
    return [own, Array(aliases.keys), disabled, unsupported, needingConnect].flatMap(\.self)
  }

  /// Each table of functions, with the `byteCost` of its functions.
  private static let tables = [
    (builtIn, 1), (values, 1), (collections, 1), (texts, 6), (cluster, 8), (consulKeys, 8), (consulCatalog, 8),
    (vault, 8), (numbers, 16), (times, 16), (sprigStrings, 16), (encodings, 16),
  ]

  /// These functions cost more per byte than the others in their tables, which only move values.
  private static let parsersAndEncoders: Set = [
    "parseJSON", "toJSON", "sprig_toJson", "toJSONPretty", "sprig_toPrettyJson", "toUnescapedJSON", "sprig_toRawJson",
    "toUnescapedJSONPretty", "sprig_sortAlpha", "splitToMap", "explodeMap", "sprig_uniq", "containsAll",
    "containsNotAll", "containsAny", "containsNone",
  ]

  /// The functions that may be given a `binary` value, besides the unmetered ones, which only pick or measure values.
  static let takingBinary: Set = [
    "eq", "ne", "base64Encode", "base64URLEncode", "sprig_b64enc", "explode", "explodeMap", "byKey",
  ]

  private static func alwaysFailing(_ text: String) -> Self {
    Self(0, to: .max) { _, _ throws(TemplateError) in throw TemplateError(text) }
  }

  static let needingConnect = ["connect", "caLeaf", "caRoots"]
  static let disabled = ["plugin", "writeToFile"]

  /// Servers refuse a job that names one of these, or of the two lists above (`TemplateFeatures`).
  static let unsupported =
    ["call", "spew_sdump", "peerings", "partitions", "exportedServices", "importedServices"]
    + [
      "derivePassword", "encryptAES", "decryptAES", "buildCustomCert", "genPrivateKey", "genCA",
      "genCAWithKey", "genSelfSignedCert", "genSelfSignedCertWithKey", "genSignedCert", "genSignedCertWithKey",
    ].map { "sprig_" + $0 }

  /// Further names of functions, and the names that they stand for.
  static let aliases: [String: String] = {
    var aliases = [
      "spew_sprintf": "printf", "sprig_push": "sprig_append", "sprig_mustPush": "sprig_append",
      "sprig_tuple": "sprig_list",
      "sprig_biggest": "sprig_max", "sprig_trimall": "sprig_trimAll", "sprig_typeIsLike": "sprig_typeIs",
      "sprig_must_date_modify": "sprig_mustDateModify", "sprig_mustFromJson": "parseJSON", "sprig_int64": "sprig_int",
      "sprig_slice": "slice", "sprig_mustSlice": "slice",
    ]
    let withMustVariant = """
      append chunk compact deepCopy first has initial last merge mergeOverwrite prepend regexFind regexFindAll \
      regexReplaceAll regexReplaceAllLiteral regexSplit rest reverse toJson toPrettyJson toRawJson \
      uniq without
      """
    for (prefix, names) in [("must", withMustVariant), ("os", "base clean dir ext isAbs")] {
      for name in names.split(separator: " ") {
        aliases["sprig_\(prefix)\(name.prefix(1).uppercased())\(name.dropFirst())"] = "sprig_\(name)"
      }
    }
    return aliases
  }()

  private static let builtIn: Table = [
    "and": Self(1, to: .max, isUnmetered: true, shortCircuitsOn: false) { given, _ in given[given.count - 1] },
    "or": Self(1, to: .max, isUnmetered: true, shortCircuitsOn: true) { given, _ in given[given.count - 1] },
    "not": Self(1, isUnmetered: true) { given, _ in .bool(!given[0].isTrue) },
    "eq": Self(2, to: .max) { given, _ throws(TemplateError) in
      for other in given.dropFirst() where try isEqual(given[0], other) { return .bool(true) }
      return .bool(false)
    },
    "ne": Self(2) { given, _ throws(TemplateError) in .bool(try !isEqual(given[0], given[1])) },
    "lt": Self(2) { given, _ throws(TemplateError) in .bool(try isLess(given[0], given[1])) },
    "gt": Self(2) { given, _ throws(TemplateError) in .bool(try isLess(given[1], given[0])) },
    "le": Self(2) { given, _ throws(TemplateError) in .bool(try !isLess(given[1], given[0])) },
    "ge": Self(2) { given, _ throws(TemplateError) in .bool(try !isLess(given[0], given[1])) },
    "len": Self(1, isUnmetered: true) { given, _ throws(TemplateError) in .integer(Int64(try length(given[0]))) },
    "index": Self(1, to: .max, isUnmetered: true) { given, run throws(TemplateError) in
      var value = given[0]
      for key in given.dropFirst() {
        if case .string(let text) = key { try run.charge(text.utf8.count) }
        value = try element(key, of: value)
      }
      return value
    },
    "slice": Self(1, to: 4) { given, _ throws(TemplateError) in
      let count = try length(given[0])
      let start = given.count > 1 ? Int(clamping: try given[1].integer()) : 0
      let end = given.count > 2 ? Int(clamping: try given[2].integer()) : count
      let capacity = given.count > 3 ? min(try given[0].list().count, Int(clamping: try given[3].integer())) : count
      guard 0 <= start, start <= end, end <= capacity else { throw TemplateError("index out of range") }
      if case .string(let text) = given[0].underlying { return .string(String(bytes: Array(text.utf8)[start..<end])) }
      return .list(Array(try given[0].list()[start..<end]))
    },
    "print": Self(0, to: .max) { given, _ in .string(GoFormat.print(given)) },
    "executeTemplate": Self(1, to: 2) { given, run throws(TemplateError) in
      try run.output(ofTemplate: given[0].string(), given.count > 1 ? given[1] : .null)
    },
    // Nomad prints the arguments of these two to the agent's output, where a secret does not belong.
    "spew_dump": Self(0, to: .max) { _, _ in .string("") },
    "spew_printf": Self(1, to: .max) { _, _ in .string("") },
    "println": Self(0, to: .max) { given, _ in .string(given.map(\.text).joined(separator: " ") + "\n") },
    "printf": Self(1, to: .max) { given, run throws(TemplateError) in
      .string(try GoFormat.printf(given[0].string(), given.dropFirst(), &run))
    },
  ]

  private static func isEqual(_ a: TemplateValue, _ b: TemplateValue) throws(TemplateError) -> Bool {
    let a = a.underlying
    let b = b.underlying
    guard a == .null || b == .null || (a.kind == b.kind && a.kind != "slice" && a.kind != "map") else {
      throw TemplateError("incompatible types for comparison: \(a.kind) and \(b.kind)")
    }
    return a == b
  }

  private static func isLess(_ a: TemplateValue, _ b: TemplateValue) throws(TemplateError) -> Bool {
    switch (a.underlying, b.underlying) {
    case (.integer(let a), .integer(let b)): return a < b
    case (.number(let a), .number(let b)): return a < b
    case (.string(let a), .string(let b)): return a < b
    default: throw TemplateError("incompatible types for comparison: \(a.kind) and \(b.kind)")
    }
  }

  /// The API writes an empty list or map as null, so null counts as empty here and in `element`.
  private static func length(_ value: TemplateValue) throws(TemplateError) -> Int {
    switch value.underlying {
    case .null: 0
    case .string(let text): text.utf8.count
    case .binary(let bytes): bytes.count
    case .list(let list): list.count
    default: try value.map().count
    }
  }

  private static func element(_ key: TemplateValue, of value: TemplateValue) throws(TemplateError) -> TemplateValue {
    switch value {
    case .null: return .null
    case .map(let map): return map[try key.string()] ?? .null
    case .items(let map, .textMap): return map[try key.string()] ?? .string("")
    case .items(let map, _): return map[try key.string()] ?? .item("", "")
    default:
      let index = Int(clamping: try key.integer())
      guard index >= 0, try index < length(value) else { throw TemplateError("index out of range") }
      if case .binary(let bytes) = value { return .integer(Int64(bytes[index])) }
      guard case .string(let text) = value else { return try value.list()[index] }
      return .integer(Int64(text.utf8[text.utf8.index(text.startIndex, offsetBy: index)]))
    }
  }
}

extension TemplateValue {
  /// To Go's built-in functions, a `json.Number` from Vault is its text.
  fileprivate var underlying: TemplateValue { jsonNumber == nil ? self : .string(text) }
}
