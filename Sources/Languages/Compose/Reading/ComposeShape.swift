import Base

/// What a key of a Compose file takes: the types and short forms of its value, and how two files' values are merged.
///
/// Calling order, for each document: `widen`, `merge` with what came before, and then `settle` for the result.
struct ComposeShape: Sendable {
  /// A kind of single value.
  struct Scalar: Sendable {
    /// To follow "takes".
    let phrase: String
    let kinds: [ComposeValue.Kind]
    var accepts: @Sendable (String) -> Bool = { _ in true }
  }

  /// What becomes of an entry that a list already has.
  enum Repeats: Sendable {
    case kept, refused
    /// It replaces the earlier entry for which this gives the same text.
    case replace(@Sendable (ComposeValue) throws -> String)
  }

  /// A way to write the value that is turned into the long form before anything is merged.
  enum ShortForm: Sendable {
    /// A single value stands for a list of one.
    case entry
    /// A single value stands for this key of the map.
    case key(String)
    /// A list of `NAME=VALUE` or `NAME` stands for the map.
    case pairs
    /// A list of names stands for the map in which each has these keys.
    case names([String: String])
    /// A map of names and addresses stands for a list of `NAME=ADDRESS`.
    case hosts
  }

  var isNullable = false
  var scalar: Scalar?
  /// The shape of each entry, if it may be a list. It is an array because a struct cannot contain itself.
  var entry: [ComposeShape] = []
  var repeats = Repeats.kept
  /// The keys that it knows, if it may be such a map.
  var keys: [String: ComposeShape]?
  var required: [String] = []
  /// The shape of each member, if it may be a map with names of the user's.
  var named: [ComposeShape] = []
  var shortForm: ShortForm?
  /// Whether a later file's value takes the place of an earlier one, even if it is a list or null.
  var isReplaced = false
  /// What else has to hold for a value that has the right types.
  var rule: (@Sendable (ComposeValue) throws -> Void)?

  func member(_ name: String) -> ComposeShape? { keys?[name] ?? named.first }

  // MARK: Short forms

  func widen(_ value: ComposeValue, name: String) throws {
    guard !value.isReset else { return }
    switch (shortForm, value.content) {
    case (.entry, .text): value.content = .list([value.copy()])
    case (.key(let key), .text): value.content = .map([(key, value.copy())])
    case (.pairs, .list(let elements)): try widen(pairs: elements, of: value, name: name)
    case (.names(let keys), .list(let elements)):
      try Self.list(.text, .refused).settle(value, name: name, nil)
      try widen(pairs: elements, of: value, name: name)
      for (_, member) in value.members where !keys.isEmpty && member.text == nil {
        let members = keys.sorted { $0.key < $1.key }.map { ($0, ComposeValue(.text($1), at: member.place)) }
        for (_, given) in members { try given.resolvePlainScalar() }
        member.content = .map(members)
      }
      value.wasList = false
    case (.hosts, .map(let members)):
      try Self.map(.text.or(.list(.text))).settle(value, name: name, nil)
      value.content = .list(
        members.flatMap { host, addresses in
          addresses.elements.map { address in
            var line = TracedText(host + "=")
            line.append(address.traced)
            return ComposeValue(line, at: address.place)
          }
        })
    default: break
    }
    guard keys != nil || named.first?.scalar == nil else { return }
    for (key, member) in value.members { try self.member(key)?.widen(member, name: key) }
    if case .list(let elements) = value.content, let entry = entry.first, entry.keys != nil {
      for element in elements { try entry.widen(element, name: name) }
    }
  }

  private func widen(pairs elements: [ComposeValue], of value: ComposeValue, name: String) throws {
    var members = ComposeMembers()
    for element in elements where !element.isReset {
      guard element.text != nil, element.kind == .text else {
        throw ComposeError("An entry of \(name) is text such as NAME=VALUE. Write it so, in quotes.", at: element.place)
      }
      let (key, given) = element.traced.cut(at: "=")
      guard let last = key.text.last, !last.isWhitespace else {
        throw ComposeError("An entry of \(name) needs a name, without a space before its =.", at: element.place)
      }
      let member = element.copy()
      member.tracedName = key
      if let given {
        member.traced = given
      } else {
        try element.requireLocalChoice(of: "a name")
        member.content = .null
      }
      members[key.text] = member
    }
    (value.content, value.wasList) = (.map(members.all), true)
  }

  // MARK: Types

  /// Refuses what the key does not take, and leaves one of each repeated entry. `name` is what messages call the key.
  /// They never show a value, which may be a secret.
  func settle(_ value: ComposeValue, name: @autoclosure () -> String, _ budget: ComposeBudget?) throws {
    try budget?.spend(bytes: ComposeBudget.stepBytes, at: value.place)
    switch value.content {
    case .null where isNullable: return
    case .text(let text) where scalar?.kinds.contains(value.kind) == true && scalar?.accepts(text) == true: break
    case .list(let elements) where !entry.isEmpty:
      for element in elements { try entry[0].settle(element, name: name(), budget) }
      value.content = .list(try distinct(elements, name: name()))
    case .map(let members) where keys != nil || !named.isEmpty:
      for (key, member) in members {
        if let shape = self.member(key), !key.isEmpty {
          let isShown = member.tracedName.sources.isEmpty
          try shape.settle(member, name: Self.name(of: isShown ? key : "*", in: name()), budget)
        } else if !key.hasPrefix("x-") {
          // With a mistyped `volumes` or `environment`, the running service would be replaced by one without them.
          let remedy = Spelling.nearest(to: key, among: keys?.keys.sorted() ?? []).map { "Did you mean \($0)?" }
          throw ComposeError("\(name()) has no key \(key). \(remedy ?? "Remove it.")", at: member.place)
        }
      }
      if let key = required.first(where: { value.peek($0) == nil }) {
        throw ComposeError("\(name()) needs the key \(key).", at: value.place)
      }
    default: throw refusal(of: value, name: name())
    }
    try rule?(value)
  }

  /// What messages call the root.
  static let fileName = "A Compose file"

  private static func name(of key: String, in owner: String) -> String {
    owner == "services" ? "A service" : owner == fileName || owner == "A service" ? key : owner + "." + key
  }

  private func distinct(_ elements: [ComposeValue], name: @autoclosure () -> String) throws -> [ComposeValue] {
    var found = ComposeMembers()
    switch repeats {
    case .kept: return elements
    case .replace(let identity): for element in elements { found[try identity(element)] = element }
    case .refused:
      for element in elements {
        if let first = found[element.fingerprint] {
          throw ComposeError("\(name()) already has this entry, in line \(first.place.line).", at: element.place)
        }
        found[element.fingerprint] = element
      }
    }
    return found.all.map(\.value)
  }

  private func refusal(of value: ComposeValue, name: String) -> ComposeError {
    var forms = [scalar?.phrase, entry.isEmpty ? nil : "a list", keys == nil && named.isEmpty ? nil : "a map"]
    switch shortForm {
    case .pairs: forms = ["lines such as \"NAME: VALUE\"", "\"- NAME=VALUE\""]
    case .names: forms.append("a list")
    case .hosts: forms.append("a map")
    case .entry, .key, nil: break
    }
    let remedy =
      switch value.content {
      case .null: " Give it a value, or remove it."
      case .text where value.kind == .fraction && scalar?.kinds.contains(.integer) == true:
        " Write it without a fraction."
      case .text where value.kind == .date: " YAML takes this for a date, so put it in quotes."
      case .text(let text) where scalar?.kinds.contains(.text) == true && scalar?.accepts(text) == true:
        " Put the value in quotes."
      default: ""
      }
    return ComposeError("\(name) takes \(forms.compactMap { $0 }.joined(separator: " or ")).\(remedy)", at: value.place)
  }
}
