/// `yamldecode`: one document, with anchors and merge keys. Tags other than those of YAML's own scalars are ignored.
struct YAMLReader {
  private let events: YAMLEvents
  private var anchors: [String: Value] = [:]
  /// The total size that aliases and numeric keys may still add. Nested aliases grow exponentially.
  private var budget = 100_000

  private static let nestingMax = 64
  private static let directivesMax = 100
  private static let standardTagPrefix = "tag:yaml.org,2002:"

  static func value(_ text: String) throws(FunctionError) -> Value {
    // A document needs no `%TAG` directive, and each one makes every tag slower to parse.
    guard text.parts(separatedBy: "%TAG").count <= directivesMax else { throw .call("too many %TAG directives") }
    var reader = YAMLReader(events: YAMLEvents(text))
    guard case .document = try reader.events.next().kind else {
      throw .call("the text holds no document; write null for an empty one")
    }
    let value = try reader.value(reader.events.next(), depth: 0)
    // The end of the document.
    _ = try reader.events.next()
    let rest = try reader.events.next()
    // Nomad reports the line before the extra content (recorded in `Tests/Languages/JobFile/Corpus/expressions.jsonl`).
    guard case .endOfText = rest.kind else {
      throw .call("a second document begins on line \(rest.line); pass only one")
    }
    return value
  }

  /// The value that begins with this event.
  private mutating func value(_ event: YAMLEvents.Event, depth: Int) throws(FunctionError) -> Value {
    guard depth < Self.nestingMax else { throw .call("nested too deeply") }
    let result: Value
    switch event.kind {
    case .scalar(let text, let isPlain): result = Self.scalar(text, isPlain: isPlain, tag: event.tag)
    case .alias(let name): result = try alias(name, depth: depth)
    case .sequence:
      var elements: [Value] = []
      while let element = try nextInCollection() { elements.append(try value(element, depth: depth + 1)) }
      result = .tuple(elements)
    case .mapping: result = try mapping(depth: depth)
    case .document, .end, .endOfText: throw .call("a value is missing")
    }
    if let anchor = event.anchor { anchors[anchor] = result }
    return result
  }

  /// Nil at the end of the collection.
  private func nextInCollection() throws(FunctionError) -> YAMLEvents.Event? {
    let event = try events.next()
    if case .end = event.kind { return nil }
    return event
  }

  /// A later key wins, whether it is written or merged.
  private mutating func mapping(depth: Int) throws(FunctionError) -> Value {
    var members: [Value.Member] = []
    while let event = try nextInCollection() {
      let key = try value(event, depth: depth + 1)
      guard key != .null else { throw .call("a key is null; put it in quotes") }
      guard let name = try? key.converted(to: .string).text else {
        throw .call("a key is a list or a map; make it a string")
      }
      if case .number = key {
        // A short number with a large exponent has thousands of digits as text.
        budget -= name.utf8.count / 32
        guard budget > 0 else { throw .call("too many long numbers as mapping keys; quote them") }
      }
      let member = try value(events.next(), depth: depth + 1)
      guard name == "<<" else {
        members.append(.init(name: name, value: member))
        continue
      }
      for part in member.elements ?? [member] {
        guard let merged = part.members else { throw .call("<< merges only maps, but found \(part.type.text)") }
        members += merged
      }
    }
    return .object(Value.members(members))
  }

  private mutating func alias(_ name: String, depth: Int) throws(FunctionError) -> Value {
    guard let value = anchors[name] else { throw .call("*\(name) names nothing; write &\(name) at an earlier value") }
    guard let weight = value.weight(limit: budget, depth: Self.nestingMax - depth), weight < budget else {
      throw .call("too many aliases")
    }
    budget -= weight
    return value
  }

  private static func scalar(_ text: String, isPlain: Bool, tag: String?) -> Value {
    // A standard tag decides whether the text may become a number, bool or null. Without one, only unquoted text may.
    let isResolved = tag.flatMap {
      $0.hasPrefix(standardTagPrefix) ? ![standardTagPrefix + "str", standardTagPrefix + "binary"].contains($0) : nil
    }
    return isResolved ?? isPlain ? YAMLScalar.value(text) : .string(text)
  }
}
