import Base
import JobFile

/// Reads YAML as Compose does, keeping lines and the tags for merging. Aliases and `<<` are resolved.
struct ComposeYAML {
  private let text: String
  private let events: YAMLEvents
  private let file: ComposePlace
  private let budget: ComposeBudget
  private var anchors: [String: ComposeValue] = [:]
  /// libyaml compares each directive with all earlier ones.
  private static let directivesMax = 100
  private static let standardTag = "tag:yaml.org,2002:"

  /// One map for each document of the file.
  static func documents(in text: String, of file: ComposePlace, _ budget: ComposeBudget) throws -> [ComposeValue] {
    guard text.utf8.count(where: { $0 == UInt8(ascii: "%") }) <= directivesMax || directives(in: text) <= directivesMax
    else { throw ComposeError("The file has too many %TAG directives.", at: file) }
    var text = text
    while true {
      var reader = ComposeYAML(text: text, events: YAMLEvents(text), file: file, budget: budget)
      do { return try reader.documents() } catch let fault as YAMLEvents.Fault {
        guard let respelt = respellingAnchor(in: text, at: fault) else { throw reader.refusal(fault) }
        text = respelt
        try budget.spend(bytes: text.utf8.count, at: reader.place(fault.line))
      }
    }
  }

  private static func directives(in text: String) -> Int {
    var last: UInt32 = 0
    return text.utf8.count {
      last = last << 8 | UInt32($0)
      return last == 0x2554_4147  // "%TAG"
    }
  }

  /// YAML allows names such as `&my.env`, but libyaml only letters, digits, `-` and `_`. Only its parser can tell an
  /// anchor from text that looks like one, so the sign at which it has stopped is spelt out. Nil for another fault.
  private static func respellingAnchor(in text: String, at fault: YAMLEvents.Fault) -> String? {
    guard fault.context.hasSuffix("an anchor") || fault.context.hasSuffix("an alias") else { return nil }
    let rest = text.unicodeScalars.dropFirst(fault.offset)
    guard let sign = rest.first, "./+=~$".unicodeScalars.contains(sign) else { return nil }
    return String(text.unicodeScalars[..<rest.startIndex]) + "-\(sign.value)-" + String(rest.dropFirst())
  }

  private func place(_ line: Int) -> ComposePlace { ComposePlace(file: file.file, base: file.base, line: line + 1) }

  private func refusal(_ fault: YAMLEvents.Fault) -> ComposeError {
    // A stray quote or bracket shows only lines later.
    let isEarlier = !fault.context.isEmpty && fault.contextLine != fault.line
    let origin = isEarlier ? ", \(fault.context) from line \(fault.contextLine + 1)" : ""
    let here = place(fault.line)
    return strangeSpace(at: here) ?? (isEarlier ? strangeSpace(at: place(fault.contextLine)) : nil)
      ?? ComposeError("This is not YAML: \(fault.problem)\(origin).", at: here)
  }

  /// An editor shows these like spaces, so the parser's own words would not lead to them.
  private func strangeSpace(at place: ComposePlace) -> ComposeError? {
    let line = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).dropFirst(place.line - 1).first
    let indentation = line?.prefix(while: \.isWhitespace) ?? ""
    guard let name = indentation.contains("\t") ? "tab" : line?.contains("\u{A0}") == true ? "no-break space" : nil
    else { return nil }
    return ComposeError("This line has a \(name), where YAML takes only plain spaces.", at: place)
  }

  private mutating func documents() throws -> [ComposeValue] {
    var result: [ComposeValue] = []
    while case .document = try events.read().kind {
      let root = try value(events.read(), depth: 0)
      guard case .map = root.content else {
        throw strangeSpace(at: root.place) ?? root.expected("keys such as services in each document of the file")
      }
      result.append(root)
      _ = try events.read()
    }
    return result
  }

  /// Nil at the end of a list or a map.
  private func nextEntry() throws -> YAMLEvents.Event? {
    let event = try events.read()
    return if case .end = event.kind { nil } else { event }
  }

  private mutating func value(_ event: YAMLEvents.Event, depth: Int) throws -> ComposeValue {
    let result = ComposeValue(.null, at: place(event.line))
    try ComposeBudget.admit(depth: depth, at: result.place)
    try budget.spend(values: 1, at: result.place)
    if let anchor = event.anchor { anchors[anchor] = nil }
    switch event.kind {
    case .alias(let name):
      guard let original = anchors[name] else {
        throw ComposeError("This alias has no anchor that ends before it. Put text with * in quotes.", at: result.place)
      }
      return try original.clone(budget, for: result.place, depth: depth)
    case .scalar(let text, let isPlain):
      try budget.spend(bytes: text.utf8.count, at: result.place)
      result.content = .text(text)
      if isPlain, event.tag == nil { try result.resolvePlainScalar() }
    case .sequence:
      var elements: [ComposeValue] = []
      while let next = try nextEntry() {
        elements.append(try value(next, depth: depth + 1))
        try ComposeBudget.admit(entries: elements.count, at: result.place)
      }
      result.content = .list(elements)
    case .mapping: result.content = .map(try members(depth: depth + 1))
    case .document, .end, .endOfText: break
    }
    if let tag = event.tag { try apply(tag, to: result) }
    if let anchor = event.anchor { anchors[anchor] = result }
    return result
  }

  private func apply(_ tag: String, to value: ComposeValue) throws {
    switch (tag, value.content) {
    case ("!reset", _), ("!override", _): value.tag = tag
    case (Self.standardTag + "str", .text), (Self.standardTag + "seq", .list), (Self.standardTag + "map", .map): break
    // A password that begins with `!` would become a tag on an empty text.
    default: throw ComposeError("Only !reset and !override are tags. Put text with ! in quotes.", at: value.place)
    }
  }

  private mutating func members(depth: Int) throws -> [ComposeValue.Member] {
    var members = ComposeMembers()
    var lines: [String: Int] = [:]
    var inherited: Set<String> = []
    while let event = try nextEntry() {
      let key = try value(event, depth: depth)
      guard let name = key.text, key.kind == .text else { throw key.expected("text as a key. Put it in quotes") }
      if let first = lines.updateValue(key.place.line, forKey: name) {
        throw ComposeError("\(name) is already a key in line \(first). Join the two, or remove one.", at: key.place)
      }
      let member = try value(events.read(), depth: depth)
      member.place = key.place
      if case .scalar("<<", isPlain: true) = event.kind {
        inherited = try merge(member, into: &members)
      } else {
        members[name] = member
      }
      try ComposeBudget.admit(entries: members.all.count, at: key.place)
    }
    for (name, value) in members.all where value.isReset && inherited.contains(name) && lines[name] != nil {
      throw ComposeError("Compose ignores !reset for \(name), which << gives too. Write !override.", at: value.place)
    }
    return members.all
  }

  /// Returns the names that the sources have.
  private func merge(_ sources: ComposeValue, into members: inout ComposeMembers) throws -> Set<String> {
    let maps = if case .list(let elements) = sources.content { elements } else { [sources] }
    for map in maps {
      guard case .map(let entries) = map.content else { throw sources.expected("a map or a list of maps after <<") }
      for (name, value) in entries where members[name] == nil { members[name] = value }
    }
    return Set(maps.flatMap(\.members).map(\.name))
  }
}
