import Base
import Workload

/// `1 instance`, `3 instances`.
func counted(_ count: Int, _ noun: String) -> String { "\(count) \(noun)\(count == 1 ? "" : "s")" }

/// `once`, `twice`, `3 times`.
func times(_ count: some BinaryInteger) -> String { count == 1 ? "once" : count == 2 ? "twice" : "\(count) times" }

/// `a`, `a and b`, `a, b, c, d, e and 7 more`.
func listed(_ names: [String], with word: String = "and") -> String {
  let shown = names.count > 6 ? names.prefix(5) + ["\(names.count - 5) more"] : names
  guard let last = shown.last, shown.count > 1 else { return shown.joined() }
  return shown.dropLast().joined(separator: ", ") + " \(word) " + last
}

/// Joins the sentences that are not empty.
func sentences(_ all: String...) -> String { all.filter { !$0.isEmpty }.joined(separator: " ") }

extension Unicode.Scalar {
  /// Whether the scalar controls a terminal, ends a line or changes the text direction.
  var isControl: Bool {
    [.control, .lineSeparator, .paragraphSeparator].contains(properties.generalCategory) || properties.isBidiControl
  }
}

extension String {
  /// Another program's message as one line of bounded length, without Go's `2 errors occurred:` and its bullets.
  var asClause: String {
    var words = String(decoding: utf8.prefix(2000), as: UTF8.self).split(whereSeparator: \.isWhitespace)
    if words.count > 3, Int(words[0]) != nil, words[2] == "occurred:" { words.removeFirst(3) }
    let line = words.filter { $0 != "*" }.joined(separator: " ")
    return line.count > 300 ? line.prefix(300) + "…" : line
  }

  /// `asClause` with a capital and a full stop; empty stays empty.
  var asSentence: String {
    let line = asClause
    guard let last = line.last else { return "" }
    // A setting or a path keeps its spelling.
    let isWord = line.prefix { $0 != " " }.dropLast().allSatisfy(\.isLetter)
    return (isWord ? line.prefix(1).uppercased() : String(line.prefix(1))) + line.dropFirst()
      + (".!?…".contains(last) ? "" : ".")
  }

  /// Shortens a container engine's error. IDs of 64 digits are cut to 12, and a long chain of wrapped errors (`a: b: c:
  /// ...`) loses its middle.
  var withoutEngineNoise: String {
    let words: [String] = String(prefix(2000)).split(separator: " ").map { (word: Substring) in
      word.prefix(while: \.isHexDigit).count == 64 ? "\(word.prefix(12))\(word.dropFirst(64))" : String(word)
    }
    let line: String = words.joined(separator: " ")
    let clauseEnds = words.indices.filter { words[$0].hasSuffix(":") }
    let keptClauses = 5
    guard line.count > 200, clauseEnds.count > keptClauses else { return line }
    var kept = words
    kept.replaceSubrange((clauseEnds[0] + 1)...clauseEnds[clauseEnds.count - keptClauses], with: ["…"])
    return kept.joined(separator: " ")
  }

  /// `shellQuoted` with control characters as escapes, because a terminal acts on pasted ones even between quotes.
  /// Not every POSIX shell reads these escapes.
  public var forShell: String {
    let escaped = shellQuoted.unicodeScalars.map { scalar -> String in
      guard scalar.isControl else { return String(scalar) }
      let bytes = String(scalar).utf8.map { #"\x"# + [$0].hexadecimal }
      // Closes the single quotes, adds the bytes as `$'\xNN'`, and opens the quotes again.
      return "'$'\(bytes.joined())''"
    }
    return escaped.joined()
  }

  /// The prefix of a UUID that the CLI shows and accepts.
  var shortID: String { String(prefix(8)) }
}
