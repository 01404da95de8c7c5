/// A text in which each character knows the variables that it came from, however the text is cut or joined.
struct TracedText {
  /// A variable, with the value that a reference to it has become.
  struct Source: Hashable {
    let name: String
    let value: String
    /// Whether the variable has no value, so that this one is the default which the reference gives.
    var isDefault = false

    /// Values can be long, and few sources share a name.
    func hash(into hasher: inout Hasher) { hasher.combine(name) }
  }

  /// A variable that was looked up for the text, even if it has added nothing.
  struct Reference {
    let name: String
    let place: ComposePlace
    /// What it becomes if the variable is empty, or not set. Nil if that is an error, or depends on other variables.
    var ifEmpty: String?, ifUnset: String?
    /// Whether it stands for the variable's own value, which is not empty.
    var isFilled: Bool = false
    /// Whether the variable is not set, and the reference does not allow for that.
    var isMissing: Bool = false
    /// Whether it is a name without a value, as in `environment: [NAME]`.
    var isPassed: Bool = false
    /// Whether it is a part of another variable's value or default.
    var isNested: Bool = false
    var isInFileOfVariables: Bool = false
    /// Whether it has no braces and follows a letter or a digit, as a dollar sign in a password does.
    var isInWord: Bool = false
  }

  /// The sources are in the order of their nesting, the outermost first.
  typealias Run = (text: String, sources: [Source])

  /// The longest parts whose characters have the same sources. None is empty.
  private(set) var runs: [Run] = []
  /// `cut` leaves them all to the tail, and the words of a command have none.
  var references: [Reference] = []

  init(_ text: String = "") { append(text) }

  var text: String { runs.count == 1 ? runs[0].text : runs.map(\.text).joined() }
  var sources: [Source] { runs.flatMap(\.sources).distinct }
  var isEmpty: Bool { runs.isEmpty }
  /// About how many bytes it takes.
  var weight: Int {
    runs.reduce(MemoryLayout<Reference>.size * references.count) {
      $0 + $1.text.utf8.count + MemoryLayout<Source>.size * $1.sources.count
    }
  }

  /// The reference of which the whole text is the result; nil if it has anything else.
  var wholeReference: Reference? {
    let outer = references.filter { !$0.isNested }
    guard outer.count == 1, outer[0].isFilled || outer[0].ifEmpty != nil || !isEmpty else { return nil }
    return runs.allSatisfy { $0.sources.first?.name == outer[0].name } ? outer[0] : nil
  }

  /// The bytes that each source has brought, in their order.
  var rangesOfSources: [Source: [Range<Int>]] {
    var result: [Source: [Range<Int>]] = [:]
    var start = 0
    for run in runs {
      let end = start + run.text.utf8.count
      for source in run.sources {
        let former = result[source]?.last?.upperBound == start ? result[source]?.popLast() : nil
        result[source, default: []].append((former?.lowerBound ?? start)..<end)
      }
      start = end
    }
    return result
  }

  mutating func append(_ text: String, from sources: [Source] = []) {
    guard !text.isEmpty else { return }
    if runs.last?.sources == sources { runs[runs.count - 1].text += text } else { runs.append((text, sources)) }
  }

  mutating func append(_ other: Self) {
    for run in other.runs { append(run.text, from: run.sources) }
    references += other.references
  }

  /// This text as the value of a variable.
  func named(_ name: String, isDefault: Bool = false) -> Self {
    let source = Source(name: name, value: text, isDefault: isDefault)
    var result = Self()
    for run in runs { result.append(run.text, from: [source] + run.sources.filter { $0 != source }) }
    result.references = references
    for index in references.indices { result.references[index].isNested = true }
    return result
  }

  /// The text before the first separator, and the text after it if there is one.
  func cut(at separator: Unicode.Scalar) -> (head: Self, tail: Self?) {
    var head = Self()
    for (index, run) in runs.enumerated() {
      let scalars = run.text.unicodeScalars
      guard let at = scalars.firstIndex(of: separator) else {
        head.runs.append(run)
        continue
      }
      var tail = Self()
      head.append(String(scalars[..<at]), from: run.sources)
      tail.append(String(scalars[at...].dropFirst()), from: run.sources)
      tail.runs += runs[(index + 1)...]
      tail.references = references
      return (head, tail)
    }
    return (self, nil)
  }

  /// Splits a command as Compose does: quotes and backslashes count, and nothing is expanded. Nil for an open quote.
  var shellWords: [Self]? { commandLine?.words }

  /// Those whose values a command has outside of quotes.
  var unquotedSources: Set<Source> { commandLine?.unquoted ?? [] }

  /// `hasOperator`: outside of quotes there is a sign that only a shell would understand.
  var commandLine: (words: [Self], hasOperator: Bool, unquoted: Set<Source>)? {
    var unquoted: Set<Source> = []
    var (words, word): ([Self], Self?) = ([], nil)
    var (isEscaped, hasOperator) = (false, false)
    var quote: Unicode.Scalar?
    for (text, sources) in runs {
      if quote == nil { unquoted.formUnion(sources) }
      for next in text.unicodeScalars {
        if quote == nil, !isEscaped, next == " " || next == "\t" || next == "\n" || next == "\r" {
          if let whole = word.take() { words.append(whole) }
          continue
        }
        if word == nil { word = Self() }
        if isEscaped {
          word?.append(next == "n" ? "\n" : next == "t" ? "\t" : String(next), from: sources)
          isEscaped = false
        } else if next == "\\", quote != "'" {
          isEscaped = true
        } else if next == quote {
          quote = nil
        } else if quote == nil, next == "'" || next == "\"" {
          quote = next
        } else {
          if quote == nil, ";&|<>()`".unicodeScalars.contains(next) { hasOperator = true }
          word?.append(String(next), from: sources)
        }
      }
    }
    return quote == nil && !isEscaped ? (words + (word.map { [$0] } ?? []), hasOperator, unquoted) : nil
  }
}

extension TracedText.Reference {
  /// For a name that passes its variable on, if there is one.
  init(passing name: String, at place: ComposePlace) {
    self.init(name: name, place: place, ifEmpty: "", isPassed: true)
  }
}
