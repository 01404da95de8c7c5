import Base

/// Finds passwords, and keeps them as the items of the job's variable.
///
/// Calling order: `learn` for every variable, `begin` for a service, `hiding` for each of its texts, and `resolving`
/// once that text is quoted. In between, a secret is a *mark*: a private-use character, which all quoting leaves alone.
struct ComposeSecrets {
  private(set) var items: [(name: String, value: String, source: String, readers: Set<String>)] = []
  private var service = ""
  /// The variables that went into the current text, and have not been found in it yet.
  private var sources: [(name: String, value: String)] = []
  /// The values that are looked for in every text, the longest first.
  private var known: [(name: String, value: String)] = []
  /// A password such as `postgres` is also the name of other things, which must not change with it.
  var ordinaryWords: Set<String> = ["password", "secret", "postgres", "example"]
  private static let firstMark: UInt32 = 0x10_0000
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
  mutating func hiding(variable name: String, _ value: String, from origin: ComposeValue) -> String {
    sources = origin.sources
    return SecretNames.isSecret(name, value) ? hide(value, as: name) : hiding(value, owner: name)
  }

  /// Hides the secrets in the words of a command. One that comes from no variable is named after `owner`.
  mutating func hiding(words: [String], owner: String, from origin: ComposeValue?) -> [String] {
    sources = origin?.sources ?? []
    return zip([""] + words, words).map { before, word in
      guard isSecret(word, afterOption: before) else { return hiding(word, owner: owner) }
      return hide(word, as: owner + "_PASSWORD")
    }
  }

  /// Hides known values, and those in `//user:VALUE@`, `password=VALUE` and `--password VALUE`.
  private mutating func hiding(_ text: String, owner: String) -> String {
    var result = ""
    var rest = text[...]
    while !rest.isEmpty {
      let mayBeginValue = result.last?.isAlphanumeric != true || result.hasSuffix("-p")
      if mayBeginValue, let value = knownSecret(at: rest) ?? announcedSecret(at: rest, after: result) {
        result += hide(value, as: owner + "_PASSWORD")
        rest = rest.dropFirst(value.count)
      } else {
        result.append(rest.removeFirst())
      }
    }
    return result
  }

  /// Stores a value, and returns its mark.
  private mutating func hide(_ value: String, as name: String) -> String {
    let source = sources.firstIndex { $0.value == value }.map { sources.remove(at: $0).name }
    return Unicode.Scalar(Self.firstMark + UInt32(store(value, as: source ?? name))).map(String.init) ?? ""
  }

  // MARK: Recognising a secret at the beginning of a text

  private func isDistinctive(_ value: String) -> Bool { value.count >= 6 && !ordinaryWords.contains(value) }

  /// A value that was learnt, as a whole word.
  private func knownSecret(at rest: Substring) -> String? {
    known.first { _, value in
      rest.hasPrefix(value) && isDistinctive(value) && rest.dropFirst(value.count).first?.isAlphanumeric != true
    }?.value
  }

  /// A value that is secret because of the text before it.
  private func announcedSecret(at rest: Substring, after before: String) -> String? {
    // A reference to a variable or a command is for the container's shell.
    guard let first = rest.first, !"$`{\"' ".contains(first) else { return nil }
    let lead = before.suffix(Self.leadMax)
    return Self.passwordInURL(at: rest, after: lead) ?? secretArgument(at: rest, after: lead)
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
