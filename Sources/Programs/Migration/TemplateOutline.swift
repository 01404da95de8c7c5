import Base
import Patterns

/// The HCL that remains of a template for Jinja, Terraform, Levant, ERB, a shell or `sed`, without its variables.
///
/// Nothing is evaluated. An expression becomes a placeholder, a loop runs once, and each condition takes one branch.
/// Lines keep their numbers.
struct TemplateOutline {
  /// The numbers of the lines that hold only an expression, which may produce any keys and blocks.
  private(set) var omittedLines: [Int] = []
  private var lines: [String] = []
  private var line: [UInt8] = []
  private var isInString = false
  private var isInComment = false
  private var isEscaped = false
  private var heredocEnd: String?

  var text: String { (lines + [String(decoding: line, as: UTF8.self)]).joined(separator: "\n") }

  private enum Piece {
    case text(String)
    case expression
    case open, alternative, close
  }

  private static let jinja: TextSearch =
    #"\{%[-+]? *(if|for|raw|set|include)\b|\{\{ *('\{\{|([a-z]+\.)*([a-rt-z]|s[^p])[a-z0-9]*_[\w.]* *(\||\}\}))"#
  private static let tag = TextSearch(
    stringLiteral: [
      #"(?s:\{%[-+]? *raw *[-+]?%\}(.*?)\{%[-+]? *endraw *[-+]?%\})"#, #"\{\{ *'([^'\n]*)' *\}\}"#,
      #"\{\{ *"([{}]+)" *\}\}"#, #"[$\\](\$\{)"#, #"%(%\{)"#, #"(?s:\{#\s.*?#\}|\{%.*?%\}|<%.*?%>)"#, #"\{\{.*?\}\}"#,
      #"\[\[[- .$a-z].*?\]\]"#, #"[$%]\{(?:[^{}\n]|\{[^{}\n]*\})*\}"#, #"\$\([^()\n]*\)"#,
      #"\$[A-Za-z_]\w*|__[A-Z][A-Z0-9_]*__|@[A-Z][A-Z0-9_]*@|<[A-Za-z][\w -]*>"#,
    ].joined(separator: "|"))
  /// What Nomad itself evaluates in the strings of a job. Anywhere else, it is a variable of the template.
  private static let runtimeVariable: TextSearch = #"^\$\{(NOMAD_|(meta|attr|node|env|secret)\.)"#
  private static let addressTemplate: TextSearch = #"^\{\{-? *Get[A-Z]"#
  /// Tags that produce nothing, or only a comment.
  private static let comment: TextSearch =
    #"^(\{#|<%#|\{\{-? *(ansible_managed|([\w.]+|'[^']*'|"[^"]*") *\| *comment(\([^()]*\))?) *-?\}\})"#
  private static let keyword: TextSearch = #"^..[-+~ ]*(\w+|/\*|\$\w+ *:?=)"#
  private static let heredoc: TextSearch = #"<<-?([\w-]+)\s*$"#
  private static let taskTemplate: TextSearch = #"^\s*(data|\w+_delimiter)\s*="#
  private static let bareWord: TextSearch = #"(?m)(=\s*\[?)([A-Z][A-Z0-9_]+)(\]? *)$"#

  /// Whether `{{ }}` belongs to Jinja everywhere in the file, even in the templates of tasks.
  static func isJinja(_ file: RepositoryFile) -> Bool { file.path.hasSuffix(".j2") || jinja.matches(file.text) }

  /// The outlines that together have every branch.
  static func all(of file: RepositoryFile, _ placeholders: Placeholders) -> [TemplateOutline] {
    let source = bareWord.replacing(in: file.text) { "\($0[1])<\($0[2])>\($0[3])" }
    let isJinja = isJinja(file)
    let isJob = [.job, .jobInJSON].contains(file.kind)
    let pieces = pieces(of: Array(source.utf8))
    // Each branch is identified by the position of the piece that begins it.
    var branches: [Int: [Int]] = [:]
    var ancestry: [[Int]] = [[]]
    var open: [Int] = []
    for (position, (piece, _)) in pieces.enumerated() {
      switch piece {
      case .open:
        open.append(position)
        branches[position] = [position]
      case .alternative:
        guard let condition = open.last else { continue }
        branches[condition]?.append(position)
        ancestry.append(open.compactMap { branches[$0]?.last })
      case .close: _ = open.popLast()
      case .text, .expression: break
      }
    }
    // Neighbouring conditions often test the same thing, so they all take their nth branch, as far as possible.
    var seen: Set<String> = []
    return ancestry.map { path in
      let rank = branches.values.lazy.compactMap { $0.firstIndex(of: path.last ?? -1) }.first ?? 0
      return Set(branches.values.map { $0.first(where: path.contains) ?? $0[min(rank, $0.count - 1)] })
    }.withoutRepeats.map { TemplateOutline(pieces, taking: $0, isJinja: isJinja, isJob: isJob, placeholders) }
      .filter { seen.insert($0.text).inserted }
  }

  private init(
    _ pieces: [(Piece, source: String)], taking chosen: Set<Int>, isJinja: Bool, isJob: Bool, _ words: Placeholders
  ) {
    var taken: [Bool] = []
    for (position, (piece, source)) in pieces.enumerated() {
      let isSkipped = taken.contains(false)
      let isForNomad = isJob && (isInString || heredocEnd != nil) && Self.runtimeVariable.matches(source)
      if !isSkipped, isForNomad || belongsToTask(source, isJinja: isJinja) {
        append(source)
        continue
      }
      var output = ""
      switch piece {
      case .open: taken.append(chosen.contains(position))
      case .alternative: if taken.popLast() != nil { taken.append(chosen.contains(position)) }
      case .close: _ = taken.popLast()
      case .text(let text): if !isSkipped { output = text }
      case .expression where !isSkipped:
        // A tag is always followed by a piece of text.
        output = placed(words.word(for: source), before: pieces[position + 1].source)
      case .expression: break
      }
      let breaksLeftOut = output.isEmpty && !isInString ? source.numberedLines.count - 1 : 0
      append(output + String(repeating: "\n", count: breaksLeftOut))
    }
  }

  /// Whether a tag is part of a task's template, which has the same brackets, and is checked as it is.
  private func belongsToTask(_ source: String, isJinja: Bool) -> Bool {
    guard source.hasPrefix("[[") || source.hasPrefix("{{") && !isJinja || !source.prefix(3).contains("{") else {
      return false
    }
    return heredocEnd != nil || isInString && Self.taskTemplate.matches(String(decoding: line, as: UTF8.self))
  }

  /// The placeholder in the form that its place needs: in a string, as a key, or as a value.
  private mutating func placed(_ word: String, before next: String) -> String {
    if isInString || isInComment || heredocEnd != nil { return word }
    let rest = next.drop { $0 == " " }
    if rest.hasPrefix("=") { return word }
    let isAlone = line.allSatisfy { $0 <= UInt8(ascii: " ") } && !rest.hasPrefix(",")
    guard isAlone, !rest.hasPrefix("{") else { return "\"\(word)\"" }
    let previous = lines.last { !$0.trimmed().isEmpty }?.trimmed().last
    if previous != "[", previous != "," { omittedLines.append(lines.count + 1) }
    return ""
  }

  private mutating func append(_ text: String) {
    for byte in text.utf8 {
      guard byte != UInt8(ascii: "\n") else {
        endLine()
        continue
      }
      if byte == UInt8(ascii: "\""), !isEscaped { isInString.toggle() }
      if !isInString, byte == UInt8(ascii: "#") || byte == UInt8(ascii: "/") && line.last == byte { isInComment = true }
      isEscaped = byte == UInt8(ascii: "\\") && !isEscaped
      line.append(byte)
    }
  }

  private mutating func endLine() {
    let text = String(decoding: line, as: UTF8.self)
    if let end = heredocEnd {
      if text.trimmed() == end { heredocEnd = nil }
    } else if !isInComment {
      heredocEnd = Self.heredoc.all(in: text).first?[1]
    }
    lines.append(text)
    line = []
    isInString = false
    isInComment = false
  }

  /// Alternating text and tags, with text at both ends.
  private static func pieces(of bytes: [UInt8]) -> [(Piece, source: String)] {
    func text(_ range: Range<Int>) -> String { String(decoding: bytes[range], as: UTF8.self) }
    var pieces: [(Piece, source: String)] = []
    var offset = 0
    while true {
      let groups = tag.pattern.firstMatch(in: bytes, from: offset)?.compactMap(\.self) ?? []
      let before = text(offset..<(groups.first?.lowerBound ?? bytes.count))
      pieces.append((.text(before), before))
      guard let whole = groups.first else { return pieces }
      pieces.append((groups.count > 1 ? .text(text(groups[1])) : piece(for: text(whole)), text(whole)))
      offset = whole.upperBound
    }
  }

  private static func piece(for tag: String) -> Piece {
    if addressTemplate.matches(tag) { return .text(tag) }
    if comment.matches(tag) { return .text("") }
    guard ["{%", "%{", "<%", "{{", "[["].contains(tag.prefix(2)), !tag.hasPrefix("<%=") else { return .expression }
    switch keyword.all(in: tag).first?[1] ?? "" {
    case "if", "unless", "for", "range", "with": return .open
    case "else", "elif", "elsif": return .alternative
    case "end", "endif", "endfor", "endwith": return .close
    case _ where tag.hasPrefix("<%") && tag.contains(" do "): return .open
    case let word where word == "set" || word == "/*" || word.hasSuffix("="): return .text("")
    default: return .expression
    }
  }
}
