import Base

/// Compose's `${NAME:-default}`, and the variables that it reads.
struct ComposeVariables {
  /// A value that does not come straight from the shell.
  struct Binding {
    var text: TracedText
    /// Whether a variable of the shell went into it.
    var isFromShell = false
    /// Whether it comes from a remembered file, also by way of other variables.
    var isFromMemory = false
  }

  /// The project's variables: those of the shell, and then those of `.env`.
  private(set) var values: [String: String]
  private var bindings: [String: Binding] = [:]
  /// What each reference has become, since the name of a variable can show that it holds a secret.
  private(set) var uses: [(name: String, value: String)] = []
  /// The variables that a service's `environment` names without a value, and those that only choose a text.
  var passed: [(name: String, value: String)] = []
  /// While files of variables are read, a name that the project lacks is looked for in the service's `environment`,
  /// and then in the lines so far.
  private var environment = ComposeMembers()
  private var lines: [String: Binding] = [:]
  /// The first variables of the shell and of a remembered file that the text which is being expanded has read.
  private var read: (shell: String?, memory: String?)
  private var isReadingFiles: Bool = false
  let budget = ComposeBudget()
  private static let depthMax = 32

  /// `values` are those of the shell.
  init(_ values: [String: String]) { self.values = values }

  /// Whether the project's value of this variable comes from a remembered file, also by way of other variables.
  func isRemembered(_ name: String) -> Bool { bindings[name]?.isFromMemory == true }

  /// Sets a variable to a value that is no secret of the shell, and that the cluster has not chosen.
  mutating func define(_ name: String, as value: String) {
    (values[name], bindings[name]) = (value, Binding(text: TracedText(value)))
  }

  /// Takes back the variables that were added since `former`.
  mutating func restore(_ former: Self) { (values, bindings) = (former.values, former.bindings) }

  /// The value of a variable; nil if it is not set.
  func traced(_ name: String) -> TracedText? { binding(name)?.text.named(name) }

  private func binding(_ name: String) -> Binding? {
    if let own = bindings[name] { return own }
    if let value = values[name] { return Binding(text: TracedText(value), isFromShell: true) }
    guard let value = environment[name], value.text != nil else { return lines[name] }
    let isFromShell = value.traced.sources.contains { values[$0.name] != nil && bindings[$0.name]?.isFromShell ?? true }
    return Binding(text: value.traced, isFromShell: isFromShell, isFromMemory: value.rememberedSource != nil)
  }

  private mutating func lookUp(_ name: String, at place: ComposePlace) throws -> TracedText? {
    guard let found = binding(name) else { return nil }
    if found.isFromShell { read.shell = read.shell ?? name }
    if found.isFromMemory { read.memory = read.memory ?? name }
    try budget.spend(values: 1, bytes: found.text.weight, at: place)
    return found.text.named(name)
  }

  // MARK: References

  private typealias Bytes = Substring.UTF8View
  private static let dollar = UInt8(ascii: "$"), opening = UInt8(ascii: "{"), closing = UInt8(ascii: "}")

  /// For a word of a Dockerfile. One with a form of reference that Compose lacks stays as it is, for the engine.
  func filling(_ word: String) -> String {
    var (copy, notes) = (self, ComposeNotes())
    return (try? copy.expand(word[...].utf8, at: ComposePlace(file: "", base: ""), &notes).text) ?? word
  }

  mutating func expand(_ value: ComposeValue, _ notes: inout ComposeNotes) throws {
    switch value.content {
    case .null: break
    case .text(let text):
      guard text.utf8.contains(Self.dollar) else { return }
      read = (nil, nil)
      value.traced = try expand(text[...].utf8, at: value.place, &notes)
      value.rememberedSource = read.memory
    case .list(let elements): for element in elements { try expand(element, &notes) }
    case .map(let members): for member in members { try expand(member.value, &notes) }
    }
  }

  /// The name at the beginning, which may be empty.
  private static func name(in text: Bytes) -> Bytes {
    let name = text.prefix { $0 == 0x5F || (0x61...0x7A).contains($0 | 0x20) || (0x30...0x39).contains($0) }
    return name.first ?? 0 <= 0x39 ? name.prefix(0) : name
  }

  private mutating func expand(_ text: Bytes, at place: ComposePlace, _ notes: inout ComposeNotes, depth: Int = 0)
    throws -> TracedText
  {
    var result = TracedText()
    var rest = text
    while let start = rest.firstIndex(of: Self.dollar) {
      result.append(String(decoding: rest[..<start], as: UTF8.self))
      rest = rest[start...].dropFirst()
      if rest.first == Self.opening {
        guard depth < Self.depthMax, let end = Self.end(ofReference: rest) else { throw Self.malformed(at: place) }
        result.append(try resolve(rest[..<end].dropFirst(), at: place, &notes, depth: depth + 1))
        rest = rest[end...].dropFirst()
      } else if case let name = Self.name(in: rest), !name.isEmpty {
        let isInWord = text[..<start].last?.isAlphanumeric == true
        result.append(try resolve(name, isInWord: isInWord, at: place, &notes, depth: depth + 1))
        rest = rest[name.endIndex...]
      } else {
        if rest.first == Self.dollar { rest.removeFirst() }
        result.append("$")
      }
    }
    result.append(String(decoding: rest, as: UTF8.self))
    return result
  }

  /// The brace that closes the one at the beginning, or else the last of the line. Compose does not count a brace that
  /// comes straight after an opening one, which shows in a default such as `{}`.
  private static func end(ofReference text: Bytes) -> Bytes.Index? {
    var (depth, isCounted) = (0, true)
    var last: Bytes.Index?
    for (index, byte) in zip(text.indices, text) {
      if byte == 0x0A { break }
      if byte == closing { last = index }
      if isCounted { depth += byte == opening ? 1 : byte == closing ? -1 : 0 }
      if depth == 0 { break }
      isCounted = !isCounted || byte != opening
    }
    return last
  }

  private static func malformed(at place: ComposePlace) -> ComposeError {
    ComposeError("Expected ${NAME} or ${NAME:-default}. Write $$ for a dollar sign.", at: place)
  }

  /// `reference` is what stands between the braces.
  private mutating func resolve(
    _ reference: Bytes, isInWord: Bool = false, at place: ComposePlace, _ notes: inout ComposeNotes, depth: Int
  ) throws -> TracedText {
    let spelling = Self.name(in: reference)
    guard !spelling.isEmpty else { throw Self.malformed(at: place) }
    let name = String(decoding: spelling, as: UTF8.self)
    var rest = reference[spelling.endIndex...]
    var value = try lookUp(name, at: place)
    var trace = TracedText.Reference(name: name, place: place, ifEmpty: "", isFilled: value?.isEmpty == false)
    (trace.isInFileOfVariables, trace.isInWord) = (isReadingFiles, isInWord)
    // A value may be empty because it has been cut, which a default must not hide.
    let inner = value?.isEmpty == true ? value?.references ?? [] : []
    let hasColon = rest.first == UInt8(ascii: ":")
    if hasColon {
      rest.removeFirst()
      guard !rest.isEmpty else { throw Self.malformed(at: place) }
      if value?.isEmpty == true { value = nil }
    }
    switch rest.popFirst().map(Unicode.Scalar.init) {
    case nil:
      guard value == nil else { break }
      trace.isMissing = true
      // What looks like a name may be the rest of a password.
      let subject = isReadingFiles || isInWord ? "The variable after the $" : "The variable \(name)"
      notes.add("\(subject) is not set, so it is empty.", at: place)
    case "-":
      trace.ifUnset = rest.contains(Self.dollar) ? nil : String(decoding: rest, as: UTF8.self)
      if hasColon || trace.ifUnset == nil { trace.ifEmpty = trace.ifUnset }
      if value == nil { value = try expand(rest, at: place, &notes, depth: depth).named(name, isDefault: true) }
    case "+":
      passed.append((name, value?.text ?? ""))
      var result = value == nil ? TracedText() : try expand(rest, at: place, &notes, depth: depth)
      result.references += [TracedText.Reference(name: name, place: place)] + (value?.references ?? [])
      return result
    case "?":
      if hasColon { trace.ifEmpty = nil }
      guard value == nil else { break }
      throw ComposeError("Set \(name), as in .env. \(String(decoding: rest, as: UTF8.self))".trimmed(), at: place)
    default: throw Self.malformed(at: place)
    }
    try budget.spend(values: value == nil ? 1 : 0, bytes: rest.isEmpty ? 0 : value?.weight ?? 0, at: place)
    var result = value ?? TracedText()
    uses.append((name, result.text))
    result.references += (hasColon ? inner : []) + [trace]
    return result
  }

  // MARK: Files of variables

  /// The lines of one file. One that `isRemembered` may not refer to the shell.
  typealias File = (assignments: [ComposeEnvFile.Assignment], isRemembered: Bool)

  /// Adds the variables of these files to the project's. Those that are already set stay.
  mutating func add(_ files: [File], _ notes: inout ComposeNotes) throws {
    defer { lines = [:] }
    _ = try evaluate(files, &notes)
    try budget.spend(bytes: lines.isEmpty ? 0 : values.count * ComposeBudget.stepBytes, at: nil)
    for (name, line) in lines where values[name] == nil { (values[name], bindings[name]) = (line.text.text, line) }
  }

  /// The variables that these files give to a service which has this `environment`.
  mutating func members(of files: [File], beside environment: [ComposeValue.Member], _ notes: inout ComposeNotes)
    throws -> ComposeMembers
  {
    self.environment = ComposeMembers(files.isEmpty ? [] : environment)
    defer { (self.environment, lines) = (ComposeMembers(), [:]) }
    return try evaluate(files, &notes)
  }

  private mutating func evaluate(_ files: [File], _ notes: inout ComposeNotes) throws -> ComposeMembers {
    var members = ComposeMembers()
    isReadingFiles = true
    defer { isReadingFiles = false }
    for (assignments, isRemembered) in files {
      for line in assignments {
        let (name, place) = (line.name, line.place)
        read = (nil, nil)
        try budget.spend(values: 1, at: place)
        let value: TracedText? =
          switch line.value {
          case .inherited: try lookUp(name, at: place)
          case .literal(let text): TracedText(text)
          case .template(let text): try expand(text[...].utf8, at: place, &notes)
          }
        guard let value else { continue }
        if isRemembered, let source = read.shell {
          throw ComposeError(
            "This file is only remembered from the last release, so it may not read \(source) from your shell. "
              + "Put your own file here.", at: place)
        }
        lines[name] = Binding(
          text: value, isFromShell: read.shell != nil, isFromMemory: isRemembered || read.memory != nil)
        let member = ComposeValue(value, at: place)
        member.isFromEnvFile = true
        members[name] = member
      }
    }
    return members
  }
}
