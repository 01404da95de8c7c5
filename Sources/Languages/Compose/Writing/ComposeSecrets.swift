import Base

/// Finds passwords, and keeps them as the items of the job's variable.
///
/// In a text, a secret is replaced by a *mark*, a private-use character that passes unchanged through all quoting.
struct ComposeSecrets {
  private(set) var items: [(name: String, value: String)] = []
  /// The values that are looked for in every text, the longest first.
  private var known: [(name: String, value: String)] = []
  /// A password such as `postgres` is also the name of other things, which must not change with it.
  var ordinaryWords: Set<String> = ["password", "secret", "postgres", "example"]
  private static let firstMark: UInt32 = 0x10_0000

  /// Judges by the name of a variable, option or parameter.
  static func isSecret(_ name: String, _ value: String) -> Bool {
    let parts = name.nameParts
    let settings = """
      file path dir url uri endpoint id name user username host port length size type method mode plugin algorithm
      encryption prefix header enabled required ttl timeout lifetime expiry expiration minutes seconds days stdin
      """
    guard let last = parts.last, !value.isEmpty, !value.lowercased().isOne(of: "true false yes no on off none 0 1"),
      !value.hasPrefix("/run/secrets/")
    else { return false }
    if last.isOne(of: "auth dsn") || parts.contains("webhook") && last.isOne(of: "webhook url") { return true }
    return !last.isOne(of: settings)
      && parts.contains { part in
        part.isOne(of: "pw pwd keys salt credentials masterauth")
          || ["password", "passwd", "pass", "passphrase", "secret", "token", "key"].contains(where: part.hasSuffix)
      }
  }

  /// Remembers the secrets in a variable, to recognise them wherever else they stand.
  mutating func learn(_ name: String, _ value: String) {
    if Self.isSecret(name, value) {
      known.append((name, value))
    } else if name.nameParts.last?.isOne(of: "user username db database name dbname host") == true {
      ordinaryWords.insert(value)
    }
    known.sort { $0.value.count > $1.value.count }
  }

  /// Stores a value, once however often it is used, and returns its position in `items`.
  mutating func store(_ value: String, as wanted: String) -> Int {
    if let index = items.firstIndex(where: { $0.value == value }) { return index }
    var name = (known.first { $0.value == value }?.name ?? wanted).nameParts.joined(separator: "_").uppercased()
    if !JobText.isIdentifier(name) { name = "SECRET_" + name }
    items.append((name.unlike(items.map(\.name), separator: "_"), value))
    return items.count - 1
  }

  static func mark(_ index: Int) -> String { Unicode.Scalar(firstMark + UInt32(index)).map(String.init) ?? "" }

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

  mutating func hiding(variable name: String, _ value: String) -> String {
    Self.isSecret(name, value) ? Self.mark(store(value, as: name)) : hiding(value, owner: name)
  }

  mutating func hiding(words: [String], owner: String) -> [String] {
    zip([""] + words, words).map { before, word in
      guard announces(before, word) else { return hiding(word, owner: owner) }
      return Self.mark(store(word, as: owner + "_PASSWORD"))
    }
  }

  /// Hides known values, and those in `//user:VALUE@`, `password=VALUE` and `--password VALUE`.
  mutating func hiding(_ text: String, owner: String) -> String {
    var result = ""
    var rest = text[...]
    while !rest.isEmpty {
      if result.last?.isAlphanumeric != true || result.hasSuffix("-p"), let value = secret(at: rest, after: result) {
        result += Self.mark(store(value, as: owner + "_PASSWORD"))
        rest = rest.dropFirst(value.count)
      } else {
        result.append(rest.removeFirst())
      }
    }
    return result
  }

  private func isDistinctive(_ value: String) -> Bool { value.count >= 6 && !ordinaryWords.contains(value) }

  /// Whether `value` is a secret because it follows this option.
  private func announces(_ option: String, _ value: String) -> Bool {
    if option.isOne(of: "-p -P -a") { return known.contains { $0.value == value } }
    return option.hasPrefix("--") && !option.hasPrefix("--no-") && !option.contains("=") && !option.contains(" ")
      && !value.hasPrefix("-") && !value.hasPrefix("/") && Self.isSecret(option, value)
  }

  private func secret(at rest: Substring, after before: String) -> String? {
    for (_, value) in known where rest.hasPrefix(value) && isDistinctive(value) {
      if rest.dropFirst(value.count).first?.isAlphanumeric != true { return value }
    }
    // A reference to a variable or a command is for the container's shell.
    guard let first = rest.first, !"$`{\"' ".contains(first) else { return nil }
    var lead = before.suffix(200)
    if lead.last == ":", let start = lead.ranges(of: "://").last?.upperBound,
      !lead[start...].dropLast().contains(where: ":/ ".contains),
      let end = rest.prefix(while: { !$0.isWhitespace && !"/,".contains($0) }).lastIndex(of: "@")
    {
      return end == rest.startIndex ? nil : String(rest[..<end])
    }
    let quote = lead.last == "\"" || lead.last == "'" ? lead.popLast() : nil
    let value = String(rest.prefix { quote == nil ? !$0.isWhitespace && !";&|,\"'".contains($0) : $0 != quote })
    let separator = lead.last == "=" || lead.last == " " ? lead.popLast() : nil
    let name = String(lead.reversed().prefix { $0.isOfName || $0 == "-" }.reversed())
    if separator == nil, name != "-p" { return nil }
    return (separator == "=" ? first != "/" && Self.isSecret(name, value) : announces(name, value)) ? value : nil
  }
}
