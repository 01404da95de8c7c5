/// A text in which each character knows the variables that it came from, however the text is cut or joined.
struct TracedText {
  /// A variable, with the value that a reference to it has become.
  struct Source: Hashable {
    let name: String
    let value: String
    /// Whether the variable has no value, so that this one is the default which the reference gives.
    var isDefault = false
  }

  /// The sources are in the order of their nesting, the outermost first.
  typealias Letter = (character: Character, sources: [Source])

  var letters: [Letter] = []

  init(_ text: String = "") { letters = text.map { ($0, []) } }
  init(letters: some Sequence<Letter>) { self.letters = Array(letters) }

  var text: String { String(letters.map(\.character)) }
  var sources: [Source] { runs.flatMap(\.sources).distinct }

  /// The longest parts whose characters have the same sources.
  var runs: [(text: String, sources: [Source])] {
    var result: [(text: String, sources: [Source])] = []
    for (character, sources) in letters {
      if result.last?.sources != sources { result.append(("", sources)) }
      result[result.count - 1].text.append(character)
    }
    return result
  }

  /// This text as the value of a variable.
  func named(_ name: String, isDefault: Bool = false) -> Self {
    let source = Source(name: name, value: text, isDefault: isDefault)
    return Self(letters: letters.map { ($0.character, ([source] + $0.sources).distinct) })
  }

  /// The text before the first separator, and the text after it if there is one.
  func cut(at separator: Character) -> (head: Self, tail: Self?) {
    guard let at = letters.firstIndex(where: { $0.character == separator }) else { return (self, nil) }
    return (Self(letters: letters[..<at]), Self(letters: letters[at...].dropFirst()))
  }

  /// Splits a command as Compose does: quotes and backslashes count, and nothing is expanded. Nil for an open quote.
  var shellWords: [Self]? {
    var words: [Self] = []
    var word: [Letter] = []
    var isInWord = false
    var quote: Character?
    var rest = letters[...]
    while let letter = rest.popFirst() {
      let next = letter.character
      if quote == nil, next.isWhitespace {
        if isInWord { words.append(Self(letters: word)) }
        (word, isInWord) = ([], false)
        continue
      }
      isInWord = true
      if next == "\\", quote != "'", let (escaped, sources) = rest.popFirst() {
        word.append((escaped == "n" ? "\n" : escaped == "t" ? "\t" : escaped, sources))
      } else if next == quote {
        quote = nil
      } else if quote == nil, next == "'" || next == "\"" {
        quote = next
      } else {
        word.append(letter)
      }
    }
    return quote == nil ? words + (isInWord ? [Self(letters: word)] : []) : nil
  }
}
