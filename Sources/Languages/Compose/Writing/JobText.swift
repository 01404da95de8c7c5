import Base

/// The body of an HCL block, without indentation, which `Layout` adds.
struct JobText {
  private(set) var lines: [String] = []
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

  var text: String { lines.joined(separator: "\n") + "\n" }

  mutating func comment(_ text: String) {
    separate()
    lines.append("# " + text.split(whereSeparator: \.isNewline).joined(separator: " "))
  }

  mutating func set(_ name: String, expression: String) {
    if lines.last == "}" { separate() }
    lines.append("\(name) = \(expression)")
  }

  mutating func set(_ name: String, _ text: String?) { if let text { set(name, expression: Self.quote(text)) } }
  mutating func set(_ name: String, _ number: Int?) { if let number { set(name, expression: "\(number)") } }
  mutating func set(_ name: String, if isOn: Bool?) { if isOn == true { set(name, expression: "true") } }

  /// An empty list is left out.
  mutating func set(_ name: String, list: [String]) { set(name, list: list, quote: Self.quote) }

  mutating func set<Text>(_ name: String, list: [Text], quote: (Text) -> String) {
    guard !list.isEmpty else { return }
    let line = list.map(quote).joined(separator: ", ")
    let inside = line.count <= Self.listColumnsMax ? line : "\n" + list.map { quote($0) + ",\n" }.joined()
    set(name, expression: "[\(inside)]")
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
    lines.append(type + (label.map { " " + Self.quote($0) } ?? "") + " {")
    lines += body.lines + ["}"]
  }

  mutating func append(_ other: JobText) {
    if !other.lines.isEmpty { separate() }
    lines += other.lines
  }

  private mutating func separate() {
    if let last = lines.last, !last.hasPrefix("#") { lines.append("") }
  }
}
