import Base

/// Finds passwords, and keeps them as the items of the job's variable.
///
/// What comes from a secret variable is hidden because of that, wherever it stands. Only a password that is written
/// into a text has to be recognised by its surroundings.
///
/// Calling order: `learn` for every variable, `begin` for a service, `hiding` for each of its texts, and `resolving`
/// once that text is quoted. In between, a secret is a *mark*: a private-use character, which all quoting leaves alone.
struct ComposeSecrets {
  private(set) var items: [(name: String, value: String, source: String, readers: Set<String>)] = []
  private var service = ""
  /// The variables that went into the current text, and have not been found in it yet.
  private var sources: [TracedText.Source] = []
  /// The parts of the current text that come from secret variables. Each has a provisional mark, since it may turn out
  /// to be only a part of a longer secret.
  private var parts: [(name: String, text: String)] = []
  /// The variables that are secret by their use, whatever their names.
  private var declared: Set<TracedText.Source> = []
  /// The values that are looked for in every text, the longest first.
  private var known: [(name: String, value: String)] = []
  /// A password such as `postgres` is also the name of other things, which must not change with it.
  var ordinaryWords: Set<String> = ["password", "secret", "postgres", "example"]
  private static let firstMark: UInt32 = 0x10_0000, firstProvisionalMark: UInt32 = 0xF_0000
  /// A value of this length is no part of another word by chance.
  private static let unmistakableLength = 12
  /// How many characters before a value can announce it.
  private static let leadMax = 200

  /// Remembers the secrets in a variable, to recognise them wherever else they stand.
  mutating func learn(_ name: String, _ value: String) {
    if SecretNames.isSecret(name, value) {
      known.append((name, value))
    } else if SecretNames.isIdentity(name) {
      ordinaryWords.insert(value)
    }
    known.sort { $0.value.count > $1.value.count }
  }

  /// Makes a variable a secret, whatever its name.
  mutating func declare(_ source: TracedText.Source) {
    declared.insert(source)
    known.append((source.name, source.value))
    known.sort { $0.value.count > $1.value.count }
  }

  /// Makes a variable that serves as a password a secret, unless its value is also the name of something.
  mutating func suspect(_ source: TracedText.Source) {
    if isDistinctive(source.value) { declared.insert(source) }
  }

  func isSecret(_ source: TracedText.Source) -> Bool {
    declared.contains(source) || SecretNames.isSecret(source.name, source.value)
  }

  /// Names the service that reads what is stored from now on.
  mutating func begin(_ service: String) { self.service = service }

  /// Stores a value under the name of its source, and returns its position in `items`. Equal values from different
  /// sources stay apart, so that each can change alone.
  mutating func store(_ value: String, as source: String) -> Int {
    if let index = items.firstIndex(where: { $0.source == source && $0.value == value }) {
      items[index].readers.insert(service)
      return index
    }
    let taken = items.map(\.name)
    let names = [source, service + "_" + source].map { $0.nameParts.joined(separator: "_").uppercased() }
      .map { JobText.isIdentifier($0) ? $0 : "SECRET_" + $0 }
    let name = taken.contains(names[0]) ? names[1].unlike(taken, separator: "_") : names[0]
    items.append((name, value, source, [service]))
    return items.count - 1
  }

  /// Replaces each mark by what `reference` makes of the item's name and the mark.
  func resolving(_ text: String, _ reference: (String, String) -> String) -> String {
    var result = ""
    for scalar in text.unicodeScalars {
      let index = Int(scalar.value) - Int(Self.firstMark)
      result += items.indices.contains(index) ? reference(items[index].name, String(scalar)) : String(scalar)
    }
    return result
  }

  /// Whether a file should be stored as a secret.
  func occurs(in file: String) -> Bool {
    file.contains("PRIVATE KEY-----") || known.contains { isDistinctive($0.value) && file.contains($0.value) }
  }

  /// Hides the whole value if the name says that it is secret, and otherwise the secrets in it.
  mutating func hiding(variable name: String, _ value: TracedText) -> String {
    (sources, parts) = (value.sources, [])
    return SecretNames.isSecret(name, value.text) ? hide(value.text, as: name) : hiding(marking(value), owner: name)
  }

  /// Hides the secrets in the words of a command. One that comes from no variable is named after `owner`.
  mutating func hiding(words: [TracedText], owner: String) -> [String] {
    (sources, parts) = (words.flatMap(\.sources), [])
    return zip([""] + words.map(\.text), words).map { before, word in
      let marked = marking(word)
      guard isSecret(word.text, afterOption: before) else { return hiding(marked, owner: owner) }
      return hide(marked, as: owner + "_PASSWORD")
    }
  }

  /// Puts a provisional mark in the place of all that comes from a secret variable.
  private mutating func marking(_ value: TracedText) -> String {
    var result = ""
    var former: TracedText.Source?
    for run in value.runs {
      let source = run.sources.first(where: isSecret)
      defer { former = source }
      guard let source else {
        result += run.text
        continue
      }
      if source != former {
        result += Unicode.Scalar(Self.firstProvisionalMark + UInt32(parts.count)).map(String.init) ?? ""
        parts.append((source.name, ""))
      }
      parts[parts.count - 1].text += run.text
    }
    return result
  }

  private func part(_ mark: Unicode.Scalar) -> (name: String, text: String)? {
    let index = Int(mark.value) - Int(Self.firstProvisionalMark)
    return parts.indices.contains(index) ? parts[index] : nil
  }

  /// Hides the marked parts, known values, and those in `//user:VALUE@`, `password=VALUE` and `--password VALUE`.
  private mutating func hiding(_ text: String, owner: String) -> String {
    var result = ""
    var rest = text[...]
    while !rest.isEmpty {
      let mayBeginValue = result.last?.isAlphanumeric != true || result.hasSuffix("-p")
      let marked = rest.prefix(1).unicodeScalars.contains { part($0) != nil } ? String(rest.prefix(1)) : nil
      let announced = mayBeginValue ? announcedSecret(at: rest, after: result) : nil
      if let value = knownSecret(at: rest, beginsWord: mayBeginValue) ?? announced ?? marked {
        result += hide(value, as: owner + "_PASSWORD")
        rest = rest.dropFirst(value.count)
      } else {
        result.append(rest.removeFirst())
      }
    }
    return result
  }

  /// Stores a value, and returns its mark.
  private mutating func hide(_ marked: String, as name: String) -> String {
    let scalars = marked.unicodeScalars
    let value = scalars.map { part($0)?.text ?? String($0) }.joined()
    let own = scalars.count == 1 ? scalars.first.flatMap(part)?.name : nil
    let source = own ?? sources.firstIndex { $0.value == value }.map { sources.remove(at: $0).name }
    return Unicode.Scalar(Self.firstMark + UInt32(store(value, as: source ?? name))).map(String.init) ?? ""
  }

  // MARK: Recognising a secret at the beginning of a text

  private func isDistinctive(_ value: String) -> Bool { value.count >= 6 && !ordinaryWords.contains(value) }

  /// A value that was learnt: a short one only as a whole word.
  private func knownSecret(at rest: Substring, beginsWord: Bool) -> String? {
    known.first { _, value in
      guard rest.hasPrefix(value), isDistinctive(value) else { return false }
      return value.count >= Self.unmistakableLength
        || beginsWord && rest.dropFirst(value.count).first?.isAlphanumeric != true
    }?.value
  }

  /// A value that is secret because of the text before it.
  private func announcedSecret(at rest: Substring, after before: String) -> String? {
    // A reference to a variable or a command is for the container's shell.
    guard let first = rest.first, !"$`{\"' ".contains(first) else { return nil }
    let lead = before.suffix(Self.leadMax)
    return Self.passwordInURL(at: rest, after: lead) ?? secretArgument(at: rest, after: lead)
  }

  static func hasPasswordInURL(_ text: String) -> Bool {
    text.indices.contains { passwordInURL(at: text[$0...], after: text[..<$0]) != nil }
  }

  /// The value in `scheme://user:VALUE@host`.
  private static func passwordInURL(at rest: Substring, after lead: Substring) -> String? {
    guard lead.last == ":", let scheme = lead.ranges(of: "://").last else { return nil }
    let user = lead[scheme.upperBound...].dropLast()
    guard !user.contains(where: ":/ ".contains) else { return nil }
    let passwordAndHost = rest.prefix { !$0.isWhitespace && !"/,".contains($0) }
    guard let end = passwordAndHost.lastIndex(of: "@"), end > rest.startIndex else { return nil }
    return String(rest[..<end])
  }

  /// The value in `password=VALUE`, `--password VALUE` or `-pVALUE`, with or without quotes.
  private func secretArgument(at rest: Substring, after lead: Substring) -> String? {
    var lead = lead
    let quote = lead.last == "\"" || lead.last == "'" ? lead.popLast() : nil
    let separator = lead.last == "=" || lead.last == " " ? lead.popLast() : nil
    let name = String(lead.reversed().prefix { $0.isOfName || $0 == "-" }.reversed())
    let value = String(rest.prefix { quote == nil ? !$0.isWhitespace && !";&|,\"'".contains($0) : $0 != quote })
    let isAnnounced =
      switch separator {
      case "=": !value.hasPrefix("/") && SecretNames.isSecret(name, value)
      case " ": isSecret(value, afterOption: name)
      default: name == "-p" && isSecret(value, afterOption: name)
      }
    return isAnnounced ? value : nil
  }

  private func isSecret(_ value: String, afterOption option: String) -> Bool {
    // These take a password in the clients of databases, but a port or an address elsewhere.
    if option.isOne(of: "-p -P -a") { return known.contains { $0.value == value } }
    let takesValue = option.hasPrefix("--") && !option.hasPrefix("--no-") && !option.contains(where: "= ".contains)
    let isOptionOrPath = value.hasPrefix("-") || value.hasPrefix("/")
    return takesValue && !isOptionOrPath && SecretNames.isSecret(option, value)
  }
}
