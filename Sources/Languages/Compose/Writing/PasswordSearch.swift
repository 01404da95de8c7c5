extension String {
  /// The passwords of the URLs in this text.
  public var passwordsInURLs: [String] {
    let bytes = Array(utf8)
    return PasswordSearch.passwordsInURLs(in: bytes).map { bytes[$0].text }
  }
}

/// Finds passwords in a text that does not say where it comes from: by their values, and by what stands before them.
/// Each search takes time in proportion to the text, however many passwords are known.
struct PasswordSearch {
  /// By value, the variable that has it.
  private var names: [ArraySlice<UInt8>: String] = [:]
  /// By their first bytes, the lengths of the values that are looked for, the longest first.
  private var lengths: [ArraySlice<UInt8>: [Int]] = [:]
  /// By the first two bytes, whether such a value begins with them. It spares most positions a look-up.
  private var beginnings = [Bool](repeating: false, count: 1 << 16)
  private var allValues: Set<ArraySlice<UInt8>> = []

  /// A shorter value would be found by chance.
  static let shortestBytes = 6
  /// A value of this length is no part of another word by chance.
  private static let unmistakableBytes = 12
  /// Bounds the work at each position. A longer password is found only by its origin or its value.
  private static let longestBytes = 1024

  /// A value that is not `isDistinctive` counts only after an option such as `-p`.
  mutating func add(_ value: String, named name: String, isDistinctive: Bool) {
    let bytes = Array(value.utf8)[...]
    guard allValues.insert(bytes).inserted, isDistinctive else { return }
    names[bytes] = name
    let start = bytes.prefix(Self.shortestBytes)
    lengths[start] = (lengths[start, default: []] + [bytes.count]).distinct.sorted(by: >)
    beginnings[Int(bytes[0]) << 8 | Int(bytes[1])] = true
  }

  /// The values that were added, each with its name. With `wholeWords`, a short one counts only as a word of its own.
  func knownValues(in text: [UInt8], wholeWords: Bool) -> [(range: Range<Int>, name: String)] {
    var found: [(range: Range<Int>, name: String)] = []
    var start = 0
    while !names.isEmpty, start + Self.shortestBytes <= text.count {
      var next = start + 1
      if beginnings[Int(text[start]) << 8 | Int(text[start + 1])] {
        for length in lengths[text[start..<start + Self.shortestBytes]] ?? [] where start + length <= text.count {
          let range = start..<start + length
          guard let name = names[text[range]] else { continue }
          if wholeWords, length < Self.unmistakableBytes, !Self.isWord(range, in: text) { continue }
          found.append((range, name))
          next = range.upperBound
          break
        }
      }
      start = next
    }
    return found
  }

  private static func isWord(_ range: Range<Int>, in text: [UInt8]) -> Bool {
    let before = text[..<range.lowerBound].suffix(2)
    let begins = before.last?.isAlphanumeric != true || before.elementsEqual("-p".utf8)
    return begins && text[range.upperBound...].first?.isAlphanumeric != true
  }

  // MARK: By their surroundings

  /// The values in `user:VALUE@host`, `password=VALUE`, `password: VALUE`, `--password VALUE` and `-pVALUE`.
  func announcedValues(in text: [UInt8], isFile: Bool = false) -> [Range<Int>] {
    var found = Self.passwordsInURLs(in: text, needsScheme: isFile)
    var start = 0
    while start < text.count {
      var end = start
      while end < text.count, text[end].isAlphanumeric || text[end] == .ascii("_") || text[end] == .ascii("-") {
        end += 1
      }
      if start < end, let range = value(after: start..<end, in: text, isFile: isFile) {
        found.append(range)
        end = max(end, range.upperBound - 1)
      }
      start = end + 1
    }
    return found
  }

  /// Whether the word of a command is a password because of the word before it.
  func isPassword(_ value: String, afterOption option: String) -> Bool {
    guard option.utf8.first == .ascii("-") else { return false }
    // These take a password in the clients of databases, but a port or an address elsewhere.
    if option.isOne(of: "-p -P -a") { return allValues.contains(Array(value.utf8)[...]) }
    let takesValue = option.hasPrefix("--") && !option.hasPrefix("--no-") && !option.contains(where: "= ".contains)
    let isOptionOrPath = value.hasPrefix("-") || value.hasPrefix("/")
    return takesValue && !isOptionOrPath && SecretNames.isSecret(option, value)
  }

  private func value(after name: Range<Int>, in text: [UInt8], isFile: Bool) -> Range<Int>? {
    if text[name.lowerBound] == .ascii("-"), text[name].starts(with: "-p".utf8),
      let range = Self.value(at: name.lowerBound + 2, in: text), allValues.contains(text[range])
    {
      return range
    }
    var next = name.upperBound
    func skip(_ first: UInt8, or second: UInt8) {
      while next < text.count, next < name.upperBound + 64, text[next] == first || text[next] == second { next += 1 }
    }
    guard next + 1 < text.count else { return nil }
    if text[name.lowerBound] == .ascii("-"), text[next] == .ascii(" ") {
      let range = Self.value(at: next + 1, in: text)
      return range.flatMap { isPassword(text[$0].text, afterOption: text[name].text) ? $0 : nil }
    }
    skip(.ascii("\""), or: .ascii("'"))
    skip(.ascii(" "), or: .ascii("\t"))
    guard next < text.count, text[next] == .ascii("=") || text[next] == .ascii(":") else { return nil }
    let isAssignment = !isFile && next == name.upperBound && text[next] == .ascii("=")
    next += 1
    if !isAssignment { skip(.ascii(" "), or: .ascii(">")) }
    guard let range = Self.value(at: next, in: text), text[range.lowerBound] != .ascii("/") else { return nil }
    if isAssignment { return SecretNames.isSecret(text[name].text, text[range].text) ? range : nil }
    // Files and prose are full of keys and passes that are no secrets.
    let isNamed = range.count >= Self.shortestBytes && SecretNames.isPlainlyPassword(text[name].text)
    return isNamed ? range : nil
  }

  /// Up to the closing quote, or without quotes up to what ends a word.
  private static func value(at position: Int, in text: [UInt8]) -> Range<Int>? {
    guard position < text.count else { return nil }
    let quote: UInt8? = text[position] == .ascii("\"") || text[position] == .ascii("'") ? text[position] : nil
    let value = text[(quote == nil ? position : position + 1)...].prefix(longestBytes).prefix { byte in
      quote == nil ? byte > 0x20 && (byte.isAlphanumeric || !";&|,\"'".utf8.contains(byte)) : byte != quote
    }
    // A reference to a variable or a command is for the container's shell.
    guard let first = value.first, !"$`{\"' ".utf8.contains(first) else { return nil }
    return value.indices
  }

  /// The values in `scheme://user:VALUE@host`, and in `user:VALUE@host` as the drivers of MySQL write it.
  static func passwordsInURLs(in text: [UInt8], needsScheme: Bool = false) -> [Range<Int>] {
    guard text.contains(.ascii("@")) else { return [] }
    var found: [Range<Int>] = []
    for colon in text.indices where text[colon] == .ascii(":") && colon >= found.last?.upperBound ?? 0 {
      var start = colon
      while start > 0, text[start - 1] > 0x20, !":/=\"'".utf8.contains(text[start - 1]) { start -= 1 }
      let hasScheme = text[..<start].suffix(3).elementsEqual("://".utf8)
      var rest = text[(colon + 1)...].prefix(longestBytes).prefix { $0 > 0x20 }
      guard let first = rest.first, !"$`{\"'".utf8.contains(first), !rest.starts(with: "//".utf8) else { continue }
      if let nextURL = rest.indices.first(where: { rest[$0] == .ascii(":") && rest[$0...].starts(with: "://".utf8) }) {
        rest = rest[..<nextURL]
      }
      let plain = rest.prefix { $0 != .ascii("/") }.lastIndex(of: .ascii("@"))
      let driver = rest.indices.last {
        rest[$0...].starts(with: "@tcp(".utf8) || rest[$0...].starts(with: "@unix(".utf8)
      }
      var end = driver
      if hasScheme {
        // After a port, an `@` belongs to the path or the query. Otherwise the slash is the password's.
        let afterDigits = rest.drop { $0 >= 0x30 && $0 <= 0x39 }
        let isPort =
          afterDigits.count < rest.count && (afterDigits.first == .ascii("/") || afterDigits.first == .ascii(","))
        end = plain ?? (isPort ? nil : rest.firstIndex(of: .ascii("@")))
      } else if end == nil, let plain, !needsScheme, start < colon, text[..<start].last != .ascii("/") {
        let isAddress = text[start..<colon].elementsEqual("mailto".utf8) || rest[plain...].starts(with: "@sha256:".utf8)
        end = isAddress ? nil : plain
      }
      if let end, end > rest.startIndex { found.append(rest.startIndex..<end) }
    }
    return found
  }
}
