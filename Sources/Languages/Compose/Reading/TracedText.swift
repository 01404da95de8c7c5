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

  /// The sources are in the order of their nesting, the outermost first.
  typealias Run = (text: String, sources: [Source])

  /// The longest parts whose characters have the same sources. None is empty.
  private(set) var runs: [Run] = []

  init(_ text: String = "") { append(text) }

  var text: String { runs.count == 1 ? runs[0].text : runs.map(\.text).joined() }
  var sources: [Source] { runs.flatMap(\.sources).distinct }
  var isEmpty: Bool { runs.isEmpty }
  /// About how many bytes it takes.
  var weight: Int { runs.reduce(0) { $0 + $1.text.utf8.count + MemoryLayout<Source>.size * $1.sources.count } }

  mutating func append(_ text: String, from sources: [Source] = []) {
    guard !text.isEmpty else { return }
    if runs.last?.sources == sources { runs[runs.count - 1].text += text } else { runs.append((text, sources)) }
  }

  mutating func append(_ other: Self) { for run in other.runs { append(run.text, from: run.sources) } }

  /// This text as the value of a variable.
  func named(_ name: String, isDefault: Bool = false) -> Self {
    let source = Source(name: name, value: text, isDefault: isDefault)
    var result = Self()
    for run in runs { result.append(run.text, from: [source] + run.sources.filter { $0 != source }) }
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
      return (head, tail)
    }
    return (self, nil)
  }

  /// Splits a command as Compose does: quotes and backslashes count, and nothing is expanded. Nil for an open quote.
  var shellWords: [Self]? { commandLine?.words }

  /// `hasOperator`: outside of quotes there is a sign that only a shell would understand.
  var commandLine: (words: [Self], hasOperator: Bool)? {
    var (words, word): ([Self], Self?) = ([], nil)
    var (isEscaped, hasOperator) = (false, false)
    var quote: Unicode.Scalar?
    for (text, sources) in runs {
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
    return quote == nil && !isEscaped ? (words + (word.map { [$0] } ?? []), hasOperator) : nil
  }
}
