import Base

/// Looks into `.env` or an `env_file`, and changes its lines. The rest of its text stays as it is.
public struct EnvFile {
  private let text: String
  private let lines: [ComposeEnvFile.Assignment]
  /// Without their quotes and escapes. References to other variables stay as they are.
  public private(set) var values: [String: String] = [:]

  /// A text that is no file of variables has none. The conversion is what reports that.
  public init(_ text: String) {
    self.text = text
    let file = ComposePlace(file: "", base: "")
    // Only the Compose file says whether it has `format: raw`, in which a quote need not be closed.
    lines =
      [false, true].lazy.compactMap { try? ComposeEnvFile.assignments(in: text, of: file, isRaw: $0) }.first ?? []
    for line in lines {
      values[line.name] =
        switch line.value {
        case .inherited: ""
        case .literal(let value): value
        case .template(let value): value.parts(separatedBy: "$$").joined(separator: "$")
        }
    }
  }

  /// Nil if no line has the name.
  public func value(of name: String) -> String? { values[name] }

  /// The text in which the variable has exactly this value, or is gone.
  public func setting(_ name: String, to value: String?) -> String { setting([name: value]) }

  /// The same for several variables. New ones come last, in the order of their names.
  public func setting(_ changes: [String: String?]) -> String {
    let scalars = text.unicodeScalars
    var result = ""
    var copied = scalars.startIndex
    for line in lines {
      guard let change = changes[line.name] else { continue }
      result.unicodeScalars += scalars[copied..<(change == nil ? line.range.lowerBound : line.nameStart)]
      copied = line.range.upperBound
      let endsLine = scalars[copied...].first.map { $0 == "\n" || $0 == "\r" } ?? true
      if let change { result += line.name + "=" + Self.spelled(change, endsLine: endsLine) }
    }
    result.unicodeScalars += scalars[copied...]
    for case (let name, let value?) in changes.sorted(by: { $0.key < $1.key }) where values[name] == nil {
      if let last = result.utf8.last, last != .ascii("\n") { result += "\n" }
      result += name + "=" + Self.spelled(value, endsLine: true) + "\n"
    }
    return result
  }

  /// Whether `nomad env` may change a variable of this name. The others would steer the reading of the files.
  public static func isSettable(_ name: String) -> Bool {
    guard let first = name.utf8.first, first == .ascii("_") || first.isAlphanumeric && first > .ascii("9") else {
      return false
    }
    return name.utf8.allSatisfy { $0.isAlphanumeric || "_.-".utf8.contains($0) } && !name.hasPrefix("COMPOSE_")
      && name != "HOME"
  }

  /// A service may mount the file, and read it with a library of its own. Those agree with Compose on plain words and
  /// on single quotes, but few of them know `\$`. So each value gets the form with the fewest escapes.
  private static func spelled(_ value: String, endsLine: Bool) -> String {
    func has(_ signs: String) -> Bool { value.utf8.contains(where: signs.utf8.contains) }
    func escaped(_ pairs: KeyValuePairs<String, String>) -> String {
      pairs.reduce(value) { $0.parts(separatedBy: $1.key).joined(separator: $1.value) }
    }
    if endsLine, value.utf8.allSatisfy({ $0.isAlphanumeric || "_-./:@%+,=".utf8.contains($0) }) { return value }
    let fitsSingleQuotes = !has("\r") && !value.includes("\\\\") && !(value + "'").includes("\\'")
    if fitsSingleQuotes, has("$") || !has("'\n") { return "'" + escaped(["'": "\\'"]) + "'" }
    return "\"" + escaped(["\\": "\\\\", "\"": "\\\"", "$": "\\$", "\n": "\\n", "\r": "\\r"]) + "\""
  }
}
