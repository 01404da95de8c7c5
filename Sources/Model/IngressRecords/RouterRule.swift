/// A parser for the rules of Traefik 3. It accepts only complete, balanced expressions, so that a rule cannot escape
/// the parentheses in which `TagRewriter` wraps it to limit it to the allowed host names.
public struct RouterRule {
  private static let depthMax = 16
  /// The matchers, and how many arguments each takes.
  private static let matchers: [Substring: ClosedRange<Int>] = [
    "Host": 1...1, "HostRegexp": 1...1, "Path": 1...1, "PathPrefix": 1...1, "PathRegexp": 1...1, "Method": 1...1,
    "ClientIP": 1...1, "Header": 2...2, "HeaderRegexp": 2...2, "Query": 1...2, "QueryRegexp": 1...2,
  ]

  private indirect enum Node {
    case host(String)
    case matcher(String)
    case not(Node)
    case all([Node])
    case any([Node])
  }

  private static let always = "true"
  private static let never = "false"

  /// The arguments of the `Host` matchers that are not negated, in lower case.
  public private(set) var hosts: [String] = []
  private var root = Node.any([])
  private var rest: Substring

  /// Returns `nil` if the text is not a rule.
  public init?(_ text: String) {
    rest = text[...]
    guard text.utf8.allSatisfy({ (0x20...0x7E).contains($0) }), let node = expression(depth: 0, isNegated: false),
      rest.isEmpty
    else { return nil }
    root = node
  }

  /// Returns a canonical form of the rule as it applies to requests for `host`, which is used to compare rules.
  /// Quoting, spacing, the order of operands and the rule's other host names do not affect the result.
  public func condition(for host: String) -> String { Self.condition(root, for: host) }

  private static func condition(_ node: Node, for host: String) -> String {
    func join(_ nodes: [Node], with separator: String, neutral: String, decisive: String) -> String {
      let parts = Set(nodes.map { condition($0, for: host) }).subtracting([neutral])
      if parts.contains(decisive) { return decisive }
      return parts.count > 1 ? "(\(parts.sorted().joined(separator: separator)))" : parts.first ?? neutral
    }
    switch node {
    case .host(let name): return name == host ? always : never
    case .matcher(let text): return text
    case .all(let nodes): return join(nodes, with: "&&", neutral: always, decisive: never)
    case .any(let nodes): return join(nodes, with: "||", neutral: never, decisive: always)
    case .not(let operand):
      let inner = condition(operand, for: host)
      return [always: never, never: always][inner] ?? "!" + inner
    }
  }

  private mutating func expression(depth: Int, isNegated: Bool) -> Node? {
    var alternatives: [Node] = []
    repeat {
      var operands: [Node] = []
      repeat {
        guard let node = operand(depth: depth, isNegated: isNegated) else { return nil }
        operands.append(node)
      } while skip("&&")
      alternatives.append(operands.count == 1 ? operands[0] : .all(operands))
    } while skip("||")
    return .any(alternatives)
  }

  private mutating func operand(depth: Int, isNegated: Bool) -> Node? {
    guard depth < Self.depthMax else { return nil }
    if skip("!") { return operand(depth: depth + 1, isNegated: !isNegated).map(Node.not) }
    if skip("(") {
      let inner = expression(depth: depth + 1, isNegated: isNegated)
      return skip(")") ? inner : nil
    }
    let name = rest.prefix(while: \.isLetter)
    rest = rest[name.endIndex...]
    guard let counts = Self.matchers[name], skip("(") else { return nil }
    var arguments: [Substring] = []
    repeat {
      guard let argument = literal() else { return nil }
      arguments.append(argument)
    } while skip(",")
    guard counts.contains(arguments.count), skip(")") else { return nil }
    if name == "PathPrefix", arguments == ["/"] { return .matcher(Self.always) }
    let ignoresCase = ["Host", "Method", "Header", "HeaderRegexp"].contains(name)
    let subject = ignoresCase ? arguments[0].lowercased() : String(arguments[0])
    // No rule contains a line break, so different arguments never give the same text.
    guard name == "Host" else { return .matcher("\(name)\n\(subject)\n\(arguments.dropFirst().joined())\n") }
    if !isNegated { hosts.append(subject) }
    return .host(subject)
  }

  /// Reads a string in backticks, or one in double quotes that has no escapes.
  private mutating func literal() -> Substring? {
    guard let quote = ["`", "\""].first(where: { skip($0) }) else { return nil }
    let text = rest.prefix { $0 != quote.first }
    rest = rest[text.endIndex...]
    return skip(quote) && !text.isEmpty && (quote == "`" || !text.contains("\\")) ? text : nil
  }

  private mutating func skip(_ token: String) -> Bool {
    rest = rest.drop { $0 == " " }
    guard rest.hasPrefix(token) else { return false }
    rest = rest.dropFirst(token.count)
    return true
  }
}
