import Base

/// The body of an HCL block. Its text has the layout of `nomad fmt`, which would take longer than the whole conversion.
struct JobText {
  private struct Line {
    var depth = 0
    /// Of an argument whose equals sign is aligned with those of its neighbours.
    var name: String?
    let text: String
  }

  private var lines: [Line] = []
  private static let listColumnsMax = 80

  /// A quoted string in which HCL evaluates nothing.
  static func quote(_ text: String) -> String { "\"" + escaped(text) + "\"" }

  /// What `quote` puts between the quotation marks.
  static func escaped(_ text: String) -> String {
    var bytes: [UInt8] = []
    for byte in escapingTemplates(text).utf8 {
      switch byte {
      case .ascii("\""), .ascii("\\"): bytes += [.ascii("\\"), byte]
      case .ascii("\n"): bytes += "\\n".utf8
      case ..<0x20: bytes += ("\\u" + byte.digits(4, radix: 16)).utf8
      default: bytes.append(byte)
      }
    }
    return bytes[...].text
  }

  static func escapingTemplates(_ text: String) -> String {
    guard text.utf8.contains(.ascii("{")) else { return text }
    return text.parts(separatedBy: "${").joined(separator: "$${").parts(separatedBy: "%{").joined(separator: "%%{")
  }

  /// Like `quote`, for a driver's `config`, which the client evaluates a second time.
  static func quoteForDriver(_ text: String) -> String { quote(escapingTemplates(text)) }

  static func isIdentifier(_ name: String) -> Bool {
    guard let first = name.utf8.first, first.isAlphanumeric, first > .ascii("9") else { return false }
    return name.utf8.allSatisfy { $0.isAlphanumeric || $0 == .ascii("_") } && name != "for"
  }

  var text: String {
    var result = ""
    var rest = lines[...]
    while let first = rest.first {
      let chain = first.name == nil ? rest.prefix(1) : rest.prefix { $0.name != nil }
      let width = chain.lazy.map { $0.name?.count ?? 0 }.max() ?? 0
      for line in chain {
        if !line.text.isEmpty { result += String(repeating: " ", count: 2 * line.depth) }
        if let name = line.name { result += name + String(repeating: " ", count: width - name.count) + " = " }
        result += line.text
        result += "\n"
      }
      rest = rest[chain.endIndex...]
    }
    return result
  }

  mutating func comment(_ text: String) {
    separate()
    lines.append(Line(text: "# " + text.split(whereSeparator: \.isNewline).joined(separator: " ")))
  }

  mutating func set(_ name: String, expression: String) {
    if lines.last?.text == "}" { separate() }
    lines.append(Line(name: name, text: expression))
  }

  mutating func set(_ name: String, _ text: String?) { if let text { set(name, expression: Self.quote(text)) } }
  mutating func set(_ name: String, _ number: Int?) { if let number { set(name, expression: "\(number)") } }
  mutating func set(_ name: String, if isOn: Bool?) { if isOn == true { set(name, expression: "true") } }

  /// An empty list is left out.
  mutating func set(_ name: String, list: [String]) { set(name, list: list, quote: Self.quote) }

  mutating func set<Text>(_ name: String, list: [Text], quote: (Text) -> String) {
    guard !list.isEmpty else { return }
    let quoted = list.map(quote)
    let line = quoted.joined(separator: ", ")
    guard line.utf8.count > Self.listColumnsMax else { return set(name, expression: "[\(line)]") }
    if lines.last?.text == "}" { separate() }
    lines += [Line(text: name + " = [")] + quoted.map { Line(depth: 1, text: $0 + ",") } + [Line(text: "]")]
  }

  /// A block if all names allow it, and otherwise an object. An empty map is left out.
  mutating func set(_ name: String, map: [(name: String, text: String)]) { set(name, map: map, quote: Self.quote) }

  mutating func set<Text>(_ name: String, map: [(name: String, text: Text)], quote: (Text) -> String) {
    block(map.allSatisfy { Self.isIdentifier($0.name) } ? name : name + " =") { body in
      for (key, text) in map { body.set(Self.isIdentifier(key) ? key : Self.quote(key), expression: quote(text)) }
    }
  }

  /// An empty block is left out.
  mutating func block(_ type: String, _ label: String? = nil, _ fill: (inout JobText) throws -> Void) rethrows {
    var body = JobText()
    try fill(&body)
    guard !body.lines.isEmpty else { return }
    separate()
    lines.append(Line(text: type + (label.map { " " + Self.quote($0) } ?? "") + " {"))
    for index in body.lines.indices { body.lines[index].depth += 1 }
    lines += body.lines
    lines.append(Line(text: "}"))
  }

  mutating func append(_ other: JobText) {
    if !other.lines.isEmpty { separate() }
    lines += other.lines
  }

  private mutating func separate() {
    if let last = lines.last, !last.text.hasPrefix("#") { lines.append(Line(text: "")) }
  }
}
