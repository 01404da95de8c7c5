import Base

/// Compose's `${NAME:-default}`, and its files of variables.
struct ComposeVariables {
  var values: [String: String]
  /// What each reference has become, since the name of a variable can show that it holds a secret.
  private(set) var uses: [(name: String, value: String)] = []
  /// The variables that a service's `environment` names without a value.
  var passed: [(name: String, value: String)] = []
  /// The variables whose values come from the shell, and from a remembered file, also by way of other variables.
  private var fromShell: Set<String>
  private(set) var fromMemory: Set<String> = []
  /// The variables that the text which is being expanded has read.
  private var reads: [String] = []
  /// How the values of the files of variables were made from other variables.
  private var traces: [TracedText.Source: TracedText] = [:]
  private static let depthMax = 32

  /// `values` are those of the shell.
  init(_ values: [String: String]) {
    self.values = values
    fromShell = Set(values.keys)
  }

  /// Sets a variable to a value that is no secret of the shell, and that the cluster has not chosen.
  mutating func define(_ name: String, as value: String) {
    values[name] = value
    fromShell.remove(name)
    fromMemory.remove(name)
  }

  /// The value of a variable; nil if it is not set.
  func traced(_ name: String) -> TracedText? {
    values[name].map { (traces[.init(name: name, value: $0)] ?? TracedText($0)).named(name) }
  }

  private mutating func lookUp(_ name: String) -> TracedText? {
    if values[name] != nil { reads.append(name) }
    return traced(name)
  }

  /// For a word of a Dockerfile. One with a form of reference that Compose lacks stays as it is, for the engine.
  func filling(_ word: String) -> String {
    var (copy, notes) = (self, ComposeNotes())
    return (try? copy.expand(word[...], at: ComposePlace(file: "", base: ""), &notes).text) ?? word
  }

  mutating func expand(_ value: ComposeValue, _ notes: inout ComposeNotes) throws {
    switch value.content {
    case .null: break
    case .text(let text):
      reads = []
      value.traced = try expand(text[...], at: value.place, &notes)
      value.rememberedSource = reads.first(where: fromMemory.contains)
    case .list(let elements): for element in elements { try expand(element, &notes) }
    case .map(let members): for member in members { try expand(member.value, &notes) }
    }
  }

  private mutating func expand(_ text: Substring, at place: ComposePlace, _ notes: inout ComposeNotes) throws
    -> TracedText
  {
    var result = TracedText()
    var rest = text
    while let next = rest.popFirst() {
      if next == "$", rest.first == "{" {
        var depth = 0
        let end = rest.firstIndex {
          depth += $0 == "{" ? 1 : $0 == "}" ? -1 : 0
          return depth == 0 || depth > Self.depthMax
        }
        guard let end, depth == 0 else { throw Self.malformed(at: place) }
        result.letters += try resolve(rest[..<end].dropFirst(), at: place, &notes).letters
        rest = rest[end...].dropFirst()
      } else if next == "$", let first = rest.first, first.isOfName, !first.isNumber {
        let name = rest.prefix(while: \.isOfName)
        result.letters += try resolve(name, at: place, &notes).letters
        rest = rest[name.endIndex...]
      } else {
        if next == "$", rest.first == "$" { rest.removeFirst() }
        result.letters.append((next, []))
      }
    }
    return result
  }

  private static func malformed(at place: ComposePlace) -> ComposeError {
    ComposeError("Expected ${NAME} or ${NAME:-default}. Write $$ for a dollar sign.", at: place)
  }

  /// `reference` is what stands between the braces.
  private mutating func resolve(_ reference: Substring, at place: ComposePlace, _ notes: inout ComposeNotes) throws
    -> TracedText
  {
    let name = String(reference.prefix(while: \.isOfName))
    guard !name.isEmpty else { throw Self.malformed(at: place) }
    var rest = reference.dropFirst(name.count)
    var value = lookUp(name)
    if rest.first == ":" {
      rest.removeFirst()
      if value?.letters.isEmpty == true { value = nil }
    }
    switch rest.popFirst() {
    case nil: if value == nil { notes.add("The variable \(name) is not set, so it is empty.", at: place) }
    case "-": if value == nil { value = try expand(rest, at: place, &notes).named(name, isDefault: true) }
    case "+": return value == nil ? TracedText() : try expand(rest, at: place, &notes)
    case "?": if value == nil { throw ComposeError("Set \(name), as in .env. \(rest)".trimmed(), at: place) }
    default: throw Self.malformed(at: place)
    }
    uses.append((name, value?.text ?? ""))
    return value ?? TracedText()
  }

  /// The lines `NAME=VALUE` of `.env` or an `env_file`. A value may refer to `values` and to earlier lines, but
  /// that of a file which `isRemembered` may not refer to the shell.
  mutating func read(
    _ text: String, in file: ComposePlace, isRaw: Bool, isRemembered: Bool, _ notes: inout ComposeNotes
  ) throws -> [ComposeValue.Member] {
    let outer = values
    defer { values = outer }
    var members: [ComposeValue.Member] = []
    var lines = text.trimmingPrefix("\u{FEFF}").split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)[
      ...]
    while let line = lines.popFirst()?.drop(while: \.isWhitespace).trimmingPrefix("export ") {
      if line.isEmpty || line.first == "#" { continue }
      let place = ComposePlace(file: file.file, base: file.base, line: lines.startIndex)
      let key = line.prefix { $0 != "=" && $0 != ":" }
      let name = String(key).trimmed()
      let rest = line[key.endIndex...].dropFirst()
      let start = rest.drop(while: \.isWhitespace)
      reads = []
      var value = key == line ? lookUp(name) : TracedText(String(rest))
      if !isRaw, start.first == "\"" || start.first == "'" {
        value = try expand(Self.unquote(start, &lines, at: place)[...], at: place, &notes)
      } else if !isRaw, key != line {
        let end = start.firstRange(of: " #")?.lowerBound ?? start.endIndex
        value = try expand(String(start[..<end]).trimmed()[...], at: place, &notes)
      }
      guard let value else { continue }
      let shellSource = reads.first(where: fromShell.contains)
      if isRemembered, let shellSource {
        throw ComposeError(
          "This file is only remembered from the last release, so it may not read \(shellSource) from your shell. "
            + "Put your own file here.", at: place)
      }
      if outer[name] == nil {
        let isFromMemory = isRemembered || reads.contains(where: fromMemory.contains)
        define(name, as: value.text)
        traces[.init(name: name, value: value.text)] = value
        if shellSource != nil { fromShell.insert(name) }
        if isFromMemory { fromMemory.insert(name) }
      }
      members.append((name, ComposeValue(value, at: place)))
    }
    return members
  }

  /// Reads a quoted value, which may go on in further lines. A literal dollar sign is returned as `$$`.
  private static func unquote(_ start: Substring, _ lines: inout ArraySlice<Substring>, at place: ComposePlace) throws
    -> String
  {
    let quote = start.first
    let escapes: [Character: String] =
      quote == "'" ? ["'": "'"] : ["n": "\n", "r": "\r", "t": "\t", "\\": "\\", "\"": "\"", "$": "$$"]
    var rest = start.dropFirst()
    var result = ""
    while true {
      while let next = rest.popFirst() {
        if next == quote { return result }
        if next == "\\", let escaped = rest.first.flatMap({ escapes[$0] }) {
          rest.removeFirst()
          result += escaped
        } else {
          result += next == "$" && quote == "'" ? "$$" : String(next)
        }
      }
      guard let line = lines.popFirst() else { throw ComposeError("Expected a closing quote.", at: place) }
      rest = line
      result += "\n"
    }
  }
}
