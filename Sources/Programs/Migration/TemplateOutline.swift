import Base

/// The HCL that remains of a template for Jinja, Terraform, Levant, ERB, a shell or `sed`, without its variables.
///
/// Nothing is evaluated. An expression becomes a placeholder, a loop runs once, and each condition takes one branch.
/// Lines keep their numbers.
struct TemplateOutline {
  /// The numbers of the lines that hold only an expression, which may produce any keys and blocks.
  private(set) var omittedLines: [Int] = []
  private var output = PartialHCL()
  private let isJinja: Bool
  private let isJob: Bool

  var text: String { output.text }

  /// A statement of Jinja, its way to write `{{`, or a variable such as `{{ nomad_version }}`. Names that begin with
  /// `sp` do not count, since tasks' templates have the functions `sprig_*` and `spew_*`.
  private static let jinja: TextSearch =
    #"\{%[-+]? *(if|for|raw|set|include)\b|\{\{ *('\{\{|([a-z]+\.)*([a-rt-z]|s[^p])[a-z0-9]*_[\w.]* *(\||\}\}))"#
  /// What Nomad itself evaluates in the strings of a job. Anywhere else, it is a variable of the template.
  private static let runtimeVariable: TextSearch = #"^\$\{(NOMAD_|(meta|attr|node|env|secret)\.)"#
  private static let taskTemplate: TextSearch = #"^\s*(data|\w+_delimiter)\s*="#

  /// Whether `{{ }}` belongs to Jinja everywhere in the file, even in the templates of tasks.
  static func isJinja(_ file: RepositoryFile) -> Bool { file.path.hasSuffix(".j2") || jinja.matches(file.text) }

  /// The outlines that together have every branch.
  static func all(of file: RepositoryFile, _ placeholders: Placeholders) -> [TemplateOutline] {
    let pieces = TemplatePiece.all(in: file.text)
    let empty = TemplateOutline(for: file)
    var seen: Set<String> = []
    return TemplateBranches(pieces).ways.compactMap { way in
      var outline = empty
      outline.write(pieces, taking: way, placeholders)
      return seen.insert(outline.text).inserted ? outline : nil
    }
  }

  private init(for file: RepositoryFile) {
    isJinja = Self.isJinja(file)
    isJob = [.job, .jobInJSON].contains(file.kind)
  }

  private mutating func write(_ pieces: [TemplatePiece], taking branches: Set<Int>, _ placeholders: Placeholders) {
    // For each open condition, whether its current branch is taken.
    var taken: [Bool] = []
    for (position, piece) in pieces.enumerated() {
      let isReached = !taken.contains(false)
      if isReached, isRuntimeVariable(piece.source) || belongsToTask(piece.source) {
        output.append(piece.source)
        continue
      }
      var result = ""
      switch piece.kind {
      case .open: taken.append(branches.contains(position))
      case .alternative: if !taken.isEmpty { taken[taken.count - 1] = branches.contains(position) }
      case .close: _ = taken.popLast()
      case .text(let text) where isReached: result = text
      case .expression where isReached:
        // A tag is always followed by a piece of text.
        result = placed(placeholders.word(for: piece.source), before: pieces[position + 1].source)
      case .text, .expression: break
      }
      // What is left out leaves its line breaks behind.
      if result.isEmpty, !output.isInString {
        result = String(repeating: "\n", count: piece.source.numberedLines.count - 1)
      }
      output.append(result)
    }
  }

  private func isRuntimeVariable(_ source: String) -> Bool {
    isJob && (output.isInString || output.isInHeredoc) && Self.runtimeVariable.matches(source)
  }

  /// Whether a tag is part of a task's template, which has the same brackets, and is checked as it is.
  private func belongsToTask(_ source: String) -> Bool {
    let mayBeGo = source.hasPrefix("[[") || source.hasPrefix("{{") && !isJinja
    let mayBePlainText = !source.prefix(3).contains("{")
    guard mayBeGo || mayBePlainText else { return false }
    return output.isInHeredoc || output.isInString && Self.taskTemplate.matches(output.currentLine)
  }

  /// The placeholder in the form that its place needs: bare in a text or as a key, and quoted as a value or a label.
  /// Alone on its line it could stand for anything, and is left out.
  private mutating func placed(_ word: String, before next: String) -> String {
    let following = next.first { $0 != " " }
    if output.isInString || output.isInComment || output.isInHeredoc || following == "=" { return word }
    if !output.isAtStartOfLine || following == "," || following == "{" { return "\"\(word)\"" }
    if !output.isInList { omittedLines.append(output.lines.count + 1) }
    return ""
  }
}
