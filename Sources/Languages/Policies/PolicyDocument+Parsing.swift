import Base
import HCL

extension PolicyDocument {
  /// Where the text of a policy comes from.
  public enum Origin: Sendable {
    /// Submitted by a user, who can correct errors.
    case submitted
    /// Read from the state store, where another Nomad version may have put it. Unknown blocks, keys and capabilities
    /// are ignored.
    case stored
  }

  /// Parses HCL version 1 or JSON. The empty text grants nothing. An error has the line and the remedy, and begins with
  /// Nomad's message where there is one.
  public init(parsing text: String, as origin: Origin) throws(ConfigurationError) {
    self.init()
    self.text = text
    guard !text.isEmpty else { return }
    let reader = PolicyReader(isStrict: origin == .submitted, isJSON: text.first { !$0.isWhitespace } == "{")
    for item in try Block(parsing: Array(text.utf8), path: "rules").items {
      guard let kind = PolicyBlock(rawValue: item.key.lowercased()), kind != .path else {
        let known = PolicyBlock.allCases.filter { $0 != .path }.map(\.rawValue)
        try reader.reject("Invalid or duplicate policy keys: \(item.key); \(hint(item.key, known))", at: item.place)
        continue
      }
      for section in try reader.sections(kind, of: item) {
        switch kind {
        case .namespace: namespaces.append(section)
        case .nodePool: nodePools.append(section)
        case .hostVolume: hostVolumes.append(section)
        case _ where areas[kind] == nil: areas[kind] = section
        default: try reader.reject("Invalid or duplicate policy keys: \(item.key); write it once", at: item.place)
        }
      }
    }
    if namespaces.isEmpty, nodePools.isEmpty, hostVolumes.isEmpty, areas.isEmpty {
      try reader.reject(#"Invalid policy: it has no rule; add one like namespace "default" { policy = "read" }"#)
    }
  }
}

private struct PolicyReader {
  typealias Section = PolicyDocument.Section

  let isStrict: Bool
  let isJSON: Bool

  /// Throws for a submitted policy. The same mistake is tolerated in a stored policy.
  func reject(_ message: String, at place: ConfigurationLocation? = nil) throws(ConfigurationError) {
    if isStrict { throw ConfigurationError(message, at: place) }
  }

  /// The sections of one item: one in HCL, and possibly several in JSON, where labels are the keys of an object.
  func sections(_ kind: PolicyBlock, of item: Block.Item) throws(ConfigurationError) -> [Section] {
    let form = kind.hasLabel ? "\(kind.rawValue) \"name\" { ... }" : "\(kind.rawValue) { ... }"
    guard item.labels.count == (kind.hasLabel && !isJSON ? 1 : 0) else {
      throw ConfigurationError("Invalid \(kind.noun) name: write \(form)", at: item.place)
    }
    var sections: [Section] = []
    for block in try blocks(of: item) {
      guard kind.hasLabel, isJSON else {
        sections.append(try section(kind, named: item.labels.first?.text ?? "", block, at: item.place))
        continue
      }
      for named in block.items {
        guard case .block(let body) = named.value.kind else {
          throw ConfigurationError(
            "Invalid \(kind.noun) name: write \"\(kind.rawValue)\": { \"name\": { ... } }", at: named.place)
        }
        sections.append(try section(kind, named: named.key, body, at: named.place))
      }
    }
    return sections
  }

  private func blocks(of item: Block.Item) throws(ConfigurationError) -> [Block] {
    var values = [item.value]
    if case .list(let list) = item.value.kind { values = list }
    return try values.map { value throws(ConfigurationError) in
      if case .block(let block) = value.kind { return block }
      throw ConfigurationError("\(item.key) is \(value.errorDescription); write a block { ... }", at: value.place)
    }
  }

  /// An unknown key is an error, because its author may believe that it denies something.
  private func reject(unknown item: Block.Item, in block: String, known: [String]) throws(ConfigurationError) {
    let key = item.key.lowercased()
    let remedy =
      switch key {
      case "path": "move it into the variables block of a namespace"
      case "variables": "move it directly into a namespace block"
      case _ where PolicyBlock(rawValue: key) != nil: "move it to the top level"
      default: hint(item.key, known)
      }
    try reject("Invalid key \(item.key.quoted) in the \(block) block; \(remedy)", at: item.place)
  }

  private func section(
    _ kind: PolicyBlock, named name: String, _ block: Block, at place: ConfigurationLocation
  ) throws(ConfigurationError) -> Section {
    try check(name: name, of: kind, at: place)
    var section = Section(kind: kind, name: name)
    for item in block.items {
      switch item.key.lowercased() {
      case "policy" where kind != .path:
        guard case .text(let word) = item.value.kind, word.isEmpty || kind.policies.contains(word) else {
          throw ConfigurationError(
            "Invalid \(kind.noun) policy: \(item.value.errorDescription); "
              + "write one of \(kind.policies.joined(separator: ", "))",
            at: item.value.place)
        }
        if !section.policy.isEmpty, section.policy != word {
          try reject("Duplicate key \"policy\" in the \(kind.rawValue) block; write it once", at: item.place)
        }
        section.policy = word
      case "policy":
        try reject(#"a variable path has no policy; write capabilities = ["deny"], or those to grant"#, at: item.place)
      case "capabilities" where kind.capabilities != nil: section.capabilities += try capabilities(kind, item.value)
      case "variables" where kind == .namespace:
        section.variables = .init(paths: (section.variables?.paths ?? []) + (try paths(item, in: name)))
      default: try reject(unknown: item, in: kind.rawValue, known: kind.keys)
      }
    }
    if kind.capabilities == nil, section.policy.isEmpty {
      throw ConfigurationError("Invalid \(kind.noun) policy: it is missing; add policy = \"read\"", at: place)
    }
    // Reject this JSON form: Nomad flattens an object that holds only objects, and would mistake a path's capabilities
    // for the namespace's.
    if isJSON, section.variables != nil, block.items.count == 1 {
      throw ConfigurationError("the namespace \(name.quoted) has only variables; add \"capabilities\": []", at: place)
    }
    section.capabilities = kind.expand(section.capabilities, policy: section.policy)
    return section
  }

  private func check(name: String, of kind: PolicyBlock, at place: ConfigurationLocation) throws(ConfigurationError) {
    guard kind.hasLabel else { return }
    if kind == .path {
      guard name.isEmpty || name.hasPrefix("/") else { return }
      return try reject("Invalid variable path \(name.quoted): write one without a leading '/'", at: place)
    }
    let signs = kind == .nodePool ? "-*_" : "-*"
    let isValid = name.utf8.allSatisfy { $0 < 0x80 && ($0.isLetter || $0.isDigit || signs.utf8.contains($0)) }
    guard !isValid || !(1...128).contains(name.utf8.count) else { return }
    throw ConfigurationError(
      "Invalid \(kind.noun) name: \(name.quoted); use 1 to 128 letters, digits and signs of \(signs)", at: place)
  }

  private func capabilities(_ kind: PolicyBlock, _ value: ConfigurationValue) throws(ConfigurationError) -> [String] {
    guard let known = kind.capabilities else { return [] }
    guard case .list(let list) = value.kind else {
      throw ConfigurationError("capabilities is \(value.errorDescription); write a list [ ... ]", at: value.place)
    }
    var words: [String] = []
    for element in list {
      var word = element.errorDescription
      if case .text(let text) = element.kind { word = text }
      if known.contains(word) {
        words.append(word)
      } else {
        try reject(
          "Invalid \(kind.noun) capability '\(word.prefix(128))'; \(hint(word, known))", at: element.place)
      }
    }
    return words
  }

  private func paths(_ item: Block.Item, in namespace: String) throws(ConfigurationError) -> [Section] {
    var paths: [Section] = []
    if !item.labels.isEmpty { try reject("variables takes no name; name the path blocks in it", at: item.place) }
    for inner in try blocks(of: item).flatMap(\.items) {
      guard inner.key.lowercased() == "path" else {
        try reject(unknown: inner, in: "variables", known: ["path"])
        continue
      }
      paths += try sections(.path, of: inner)
    }
    guard paths.isEmpty else { return paths }
    throw ConfigurationError(
      "Invalid variable policy: no variable paths in namespace \(namespace); add path \"*\" { ... }", at: item.place)
  }
}

private func hint(_ word: String, _ known: [String]) -> String {
  if let near = Spelling.nearest(to: word, among: known) { return "did you mean \(near)?" }
  return known.count > 10 ? "docs/reference/acl.md lists them" : "write one of \(known.joined(separator: ", "))"
}
