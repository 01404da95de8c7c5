import Base
import JSON
import Patterns

/// String functions. The input string comes last, so that it can be piped.
extension TemplateFunction {
  static let texts: Table = [
    "toLower": text { $0.lowercased() }, "sprig_lower": text { $0.lowercased() },
    "toUpper": text(upper), "sprig_upper": text(upper),
    "toTitle": text { title($0, inWord: "_'") }, "sprig_title": text { title($0, inWord: "_") },
    "trimSpace": text { $0.trimmed() }, "sprig_trim": text { $0.trimmed() },
    "sprig_nospace": text { $0.filter { !$0.isWhitespace } },
    "sprig_base": text { $0.split(separator: "/").last.map(String.init) ?? ($0.isEmpty ? "." : "/") },
    "trim": trim, "sprig_trimAll": trim,
    "trimPrefix": trimPrefix, "sprig_trimPrefix": trimPrefix,
    "trimSuffix": trimSuffix, "sprig_trimSuffix": trimSuffix,
    "replaceAll": replace, "sprig_replace": replace,
    "regexMatch": match, "sprig_mustRegexMatch": match,
    "sprig_regexMatch": Self(2) { given, run throws(TemplateError) in
      // In Sprig, an invalid pattern matches nothing.
      if case .failure = try run.compile(given[0].string()) { return .bool(false) }
      return try match.body(given, &run)
    },
    "regexReplaceAll": strings(3) { given, run throws(TemplateError) in
      try substitute(given[0], given[1], in: given[2], &run)
    },
    "sprig_regexReplaceAll": strings(3) { given, run throws(TemplateError) in
      try substitute(given[0], given[2], in: given[1], &run)
    },
    "sprig_hasPrefix": strings(2) { given, _ in .bool(given[1].utf8.starts(with: given[0].utf8)) },
    "sprig_hasSuffix": strings(2) { given, _ in .bool(given[1].hasSuffix(given[0])) },
    "sprig_contains": Self(2) { given, run throws(TemplateError) in .bool(try contains(given[1], given[0], &run)) },
    "split": strings(2) { given, run throws(TemplateError) in
      let text = given[1].trimmed()
      return .strings(text.isEmpty ? [] : try split(text, at: given[0], &run))
    },
    "sprig_splitList": strings(2) { given, run throws(TemplateError) in
      .strings(try split(given[1], at: given[0], &run))
    },
    "join": join,
    "sprig_join": Self(2) { given, run throws(TemplateError) in
      let list = if case .list(let list) = given[1] { list } else { [given[1]] }
      return try join.body([given[0], .list(list.filter { $0 != .null })], &run)
    },
    "indent": indent(skipsEmpty: true), "sprig_indent": indent(), "sprig_nindent": indent(after: "\n"),
    "sprig_repeat": Self(2) { given, run throws(TemplateError) in
      .string(try repeated(given[1].string(), given[0], &run))
    },
    "sprig_trunc": Self(2) { given, _ throws(TemplateError) in
      let count = try given[0].integer()
      let bytes = try given[1].string().utf8
      let size = Int(clamping: count.magnitude)
      return .string(String(bytes: count < 0 ? bytes.suffix(size) : bytes.prefix(size)))
    },
    "sprig_cat": words { $0 }, "sprig_quote": words { GoFormat.quoted($0) }, "sprig_squote": words { "'\($0)'" },
    "sprig_toString": Self(1) { given, _ in .string(given[0].text) },
    "base64Encode": base64Encoder(forURLs: false), "sprig_b64enc": base64Encoder(forURLs: false),
    "base64Decode": strings(1) { given, _ throws(TemplateError) in TemplateValue(bytes: try decodedBytes(given[0])) },
    "sprig_b64dec": strings(1) { given, _ in
      // Sprig prints the error instead of failing.
      do throws(TemplateError) { return TemplateValue(bytes: try decodedBytes(given[0])) } catch {
        return .string(error.text)
      }
    },
    "base64URLEncode": base64Encoder(forURLs: true),
    "base64URLDecode": strings(1) { given, _ throws(TemplateError) in
      let text = String(given[0].lazy.map { (c: Character) -> Character in c == "-" ? "+" : c == "_" ? "/" : c })
      return TemplateValue(bytes: try decodedBytes(text))
    },
    "urlquery": Self(0, to: .max) { given, run throws(TemplateError) in
      // The text can triple before it is searched.
      try run.charge(for: .list(given), byteCost: 32)
      return .string(GoFormat.print(given).percentEncoded().replacing("%20", with: "+"))
    },
    "html": Self(0, to: .max) { given, _ in
      let entities: [Unicode.Scalar: String] = [
        "\0": "\u{FFFD}", "<": "&lt;", ">": "&gt;", "&": "&amp;", "'": "&#39;", "\"": "&#34;",
      ]
      let text = GoFormat.print(given.map { $0 == .null ? .string("<no value>") : $0 })
      return .string(text.unicodeScalars.reduce(into: "") { $0 += entities[$1] ?? String($1) })
    },
  ]

  /// Makes a function that takes `count` string arguments, or from `count` to `most` of them.
  static func strings(
    _ count: Int, to most: Int? = nil,
    _ body: @escaping @Sendable ([String], inout TemplateRun) throws(TemplateError) -> TemplateValue
  ) -> Self {
    Self(count, to: most) { given, run throws(TemplateError) in
      try body(given.map { value throws(TemplateError) in try value.string() }, &run)
    }
  }

  static func text(_ body: @escaping @Sendable (String) throws(TemplateError) -> String) -> Self {
    strings(1) { given, _ throws(TemplateError) in .string(try body(given[0])) }
  }

  private static func words(_ body: @escaping @Sendable (String) -> String) -> Self {
    Self(0, to: .max) { given, _ in .string(given.filter { $0 != .null }.map { body($0.text) }.joined(separator: " ")) }
  }

  private static let trim = strings(2) { given, _ in .string(given[1].trimmed(Set(given[0].unicodeScalars).contains)) }
  private static let trimPrefix = strings(2) { given, _ in .string(String(given[1].trimmingPrefix(given[0]))) }
  private static let trimSuffix = strings(2) { given, _ in
    .string(given[1].hasSuffix(given[0]) ? String(given[1].dropLast(given[0].count)) : given[1])
  }

  private static let replace = strings(3) { given, run throws(TemplateError) in
    let parts = try split(given[2], at: given[0], &run)
    try run.charge(given[1].utf8.count, times: parts.count)
    return .string((given[0].isEmpty ? [""] + parts + [""] : parts).joined(separator: given[1]))
  }

  private static let join = Self(2) { given, run throws(TemplateError) in
    let separator = try given[0].string()
    let parts = try given[1].list()
    try run.charge(separator.utf8.count, times: parts.count)
    return .string(parts.map(\.text).joined(separator: separator))
  }

  private static func indent(skipsEmpty: Bool = false, after start: String = "") -> Self {
    Self(2) { given, run throws(TemplateError) in
      let lines = try split(given[1].string(), at: "\n", &run).map { line throws(TemplateError) in
        line.isEmpty && skipsEmpty ? "" : try repeated(" ", given[0], &run) + line
      }
      return .string(start + lines.joined(separator: "\n"))
    }
  }

  private static func repeated(_ text: String, _ count: TemplateValue, _ run: inout TemplateRun) throws(TemplateError)
    -> String
  {
    let count = Int(clamping: try count.integer())
    guard count >= 0 else { throw TemplateError("the count is negative") }
    try run.charge(text.utf8.count + 1, times: count)
    return String(repeating: text, count: count)
  }

  /// Compares bytes, as Go does: Swift treats CR LF as one character.
  static func split(_ text: String, at separator: String, _ run: inout TemplateRun) throws(TemplateError) -> [String] {
    let bytes = Array(text.utf8)
    let separatorBytes = Array(separator.utf8)
    guard !separatorBytes.isEmpty else {
      try run.charge(TemplateRun.stepCost, times: bytes.count)
      return text.unicodeScalars.map { String($0) }
    }
    var parts: [String] = []
    var start = 0
    for index in bytes.indices where index >= start && bytes[index] == separatorBytes[0] {
      try run.charge(TemplateRun.stepCost + separatorBytes.count)
      guard bytes[index...].starts(with: separatorBytes) else { continue }
      parts.append(String(bytes: bytes[start..<index]))
      start = index + separatorBytes.count
    }
    return parts + [String(bytes: bytes[start...])]
  }

  /// Converts to upper case as Go does, leaving characters such as `ß` whose upper case has two letters.
  private static func upper(_ text: String) -> String {
    text.reduce(into: "") { $0 += $1.uppercased().count == 1 ? $1.uppercased() : String($1) }
  }

  private static func title(_ text: String, inWord: String) -> String {
    // Pair each character with the one before it.
    zip(" " + text, text).reduce(into: "") { result, pair in
      result += pair.0.isLetter || pair.0.isNumber || inWord.contains(pair.0) ? String(pair.1) : pair.1.uppercased()
    }
  }

  private static func base64Encoder(forURLs: Bool) -> Self {
    Self(1) { given, _ throws(TemplateError) in
      let bytes = try given[0].bytes()
      let text = Base64.encode(bytes.bytes)
      return .string(
        forURLs ? String(text.lazy.map { (c: Character) -> Character in c == "+" ? "-" : c == "/" ? "_" : c }) : text)
    }
  }

  static func decodedBytes(_ text: String) throws(TemplateError) -> [UInt8] {
    do throws(Base64Error) { return try Base64.decode(text) } catch {
      throw TemplateError("illegal base64 data at input byte \(error.offset)")
    }
  }

  // MARK: Regular expressions

  private static let match = strings(2) { given, run throws(TemplateError) in
    .bool(try pattern(given[0], for: given[1], &run).matches(given[1]))
  }

  static func pattern(_ source: String, for text: String, _ run: inout TemplateRun) throws(TemplateError)
    -> Pattern
  {
    let pattern = try run.compile(source).mapError { TemplateError("error parsing regexp: \($0.reason)") }.get()
    // In the worst case, each input byte advances every NFA state and copies the positions of all groups.
    try run.charge(pattern.size * (1 + pattern.groupCount / 16), times: 1 + text.utf8.count)
    return pattern
  }

  /// Each search may scan all remaining input, and a large pattern is too big for the regex engine's fast path.
  static func searchCost(_ pattern: Pattern, bytes: Int) -> Int {
    TemplateRun.stepCost * (2 + pattern.groupCount) + bytes * (1 + pattern.size / 64) / 16
  }

  static func substitute(
    _ source: String, _ replacement: String, in text: String, _ run: inout TemplateRun
  ) throws(TemplateError) -> TemplateValue {
    let pattern = try pattern(source, for: text, &run)
    let bytes = Array(text.utf8)
    var output = ""
    var copied = 0
    var offset = 0
    while offset <= bytes.count, let groups = pattern.firstMatch(in: bytes, from: offset), let whole = groups[0] {
      try run.charge(8 * replacement.utf8.count + searchCost(pattern, bytes: bytes.count - offset))
      output += String(bytes: bytes[copied..<whole.lowerBound])
      // An empty match right after another one does not count.
      var rest = whole.upperBound > copied || whole.lowerBound == 0 ? replacement[...] : ""
      while let character = rest.popFirst() {
        let braces = rest.first == "{" ? 1 : 0
        let name = character == "$" ? rest.dropFirst(braces).prefix { $0.isLetter || $0.isNumber || $0 == "_" } : ""
        guard !name.isEmpty else {
          if character == "$", rest.first == "$" { rest.removeFirst() }
          output.append(character)
          continue
        }
        rest = rest.dropFirst(name.count + 2 * braces)
        try run.charge(TemplateRun.stepCost + pattern.groupCount)
        if let index = Int(name) ?? pattern.group(named: String(name)), index < groups.count, let range = groups[index]
        {
          try run.charge(range.count)
          output += String(bytes: bytes[range])
        }
      }
      copied = whole.upperBound
      offset = max(copied, offset + 1)
      while offset < bytes.count, UTF8.isContinuation(bytes[offset]) { offset += 1 }
    }
    return .string(output + String(bytes: bytes[copied...]))
  }
}
