import Base

/// A value of a Compose file. It remembers whether it was looked at, so that no key is dropped without a word.
final class ComposeValue {
  typealias Member = (name: String, value: ComposeValue)

  enum Content {
    case null
    case text(String)
    case list([ComposeValue])
    case map([Member])
  }

  var content: Content
  /// For a member of a map, the line of its key.
  var place: ComposePlace
  /// The YAML tag, such as `!reset`.
  var tag = ""
  var kind = Kind.text
  /// Whether Compose holds this map as a list of `NAME=VALUE`, as it does once it has merged two.
  var wasList = false
  /// Its text with the variables that went into it; nil if it is as written.
  private var trace: TracedText?
  /// For a member that was an entry `NAME=VALUE` of a list, that name with the variables that went into it.
  var tracedName = TracedText()
  /// A variable that went into its text, and whose value is from `ComposeHost.remembered`.
  var rememberedSource: String?
  /// Whether it is a line of an `env_file`.
  var isFromEnvFile = false
  private var isUsed = false

  init(_ content: Content, at place: ComposePlace) {
    self.content = content
    self.place = place
  }

  convenience init(_ traced: TracedText, at place: ComposePlace) {
    self.init(.null, at: place)
    self.traced = traced
  }

  /// Empty unless it is a single value.
  var traced: TracedText {
    get { text.map { trace ?? TracedText($0) } ?? TracedText() }
    set { (content, trace) = (.text(newValue.text), newValue) }
  }

  /// Those of its text, or of all texts inside it.
  var references: [TracedText.Reference] {
    switch content {
    case .null: []
    case .text: trace?.references ?? []
    case .list(let elements): elements.flatMap(\.references)
    case .map(let members): members.flatMap(\.value.references)
    }
  }

  func copy() -> ComposeValue {
    let result = ComposeValue(content, at: place)
    (result.trace, result.rememberedSource, result.kind) = (trace, rememberedSource, kind)
    return result
  }

  /// Call it before the value chooses something of this machine, such as `a file`.
  func requireLocalChoice(of what: String) throws {
    if let rememberedSource { throw ComposeError(remembered: rememberedSource, chooses: what, at: place) }
  }

  var text: String? { if case .text(let text) = content { text } else { nil } }
  var members: [Member] { if case .map(let members) = content { members } else { [] } }
  var isTrue: Bool { text?.lowercased().isOne(of: "true yes on y") == true }
  var texts: [String] { elements.compactMap(\.text) }

  /// Where Compose takes a list, it mostly takes a single value too.
  var elements: [ComposeValue] {
    switch content {
    case .null: []
    case .list(let elements): elements
    case .text, .map: [self]
    }
  }

  // MARK: Use

  /// The member of this name, which now counts as used. Nil if it is null.
  subscript(name: String) -> ComposeValue? {
    guard let value = peek(name) else { return nil }
    value.isUsed = true
    if case .null = value.content { return nil }
    return value
  }

  func peek(_ name: String) -> ComposeValue? { members.first { $0.name == name }?.value }

  /// All members, which now count as used.
  func useMembers() -> [Member] {
    for member in members { member.value.isUsed = true }
    return members
  }

  /// Counts everything inside as used, because a note covers it as a whole.
  func dismiss() {
    for member in useMembers() { member.value.dismiss() }
    if case .list(let elements) = content { for element in elements { element.dismiss() } }
  }

  func markUsed() { isUsed = true }

  /// The keys that nothing has looked at, with paths such as `deploy.placement`.
  var unused: [Member] {
    if case .list(let elements) = content { return elements.flatMap(\.unused) }
    return members.filter { !$0.name.hasPrefix("x-") }.flatMap { name, value -> [Member] in
      value.isUsed ? value.unused.map { (name + "." + $0.name, $0.value) } : [(name, value)]
    }
  }

  // MARK: Types

  func expected(_ what: String) -> ComposeError { ComposeError("Expected \(what).", at: place) }

  func string() throws -> String {
    guard let text else { throw expected("a single value") }
    return text
  }

  func integer() throws -> Int {
    guard let number = Int32(text ?? "") else { throw expected("a whole number") }
    return Int(number)
  }

  /// A size such as `1.5g`, in bytes.
  func byteCount() throws -> Int {
    guard let bytes = try string().bytesOfSize else { throw expected("a size such as 512m") }
    return bytes
  }

  /// A duration such as `1m30s`, rounded up to at least one second.
  func seconds() throws -> Int {
    guard let total = try string().secondsOfDuration else { throw expected("a duration such as 30s") }
    return max(1, Int(total) + (total > Double(Int(total)) ? 1 : 0))
  }

  /// A command, from a list or a line.
  func tracedWords() throws -> [TracedText] {
    guard text != nil else {
      for element in elements { _ = try element.string() }
      return elements.map(\.traced)
    }
    guard let words = traced.shellWords else { throw expected("a closing quote") }
    return words
  }

  /// Replaces, appends or, for nil, removes a member.
  func set(_ name: String, _ value: ComposeValue?) {
    var all = members
    let at = all.firstIndex { $0.name == name } ?? all.count
    all.removeAll { $0.name == name }
    if let value { all.insert((name, value), at: at) }
    content = .map(all)
  }
}
