import Base
import Patterns

/// A tag of a template, in any of the languages that `TemplateOutline` reads, or the text between two tags.
struct TemplatePiece {
  enum Kind {
    /// What the piece produces is known.
    case text(String)
    case expression
    /// The beginning of a condition or a loop, of a further branch, and their end.
    case open, alternative, close
  }

  var kind: Kind
  /// The piece as it is written.
  var source: String

  /// Each of these has one group: the text that it stands for.
  private static let escapes = [
    #"(?s:\{%[-+]? *raw *[-+]?%\}(.*?)\{%[-+]? *endraw *[-+]?%\})"#,  // {% raw %}text{% endraw %}
    #"\{\{ *'([^'\n]*)' *\}\}"#,  // {{ 'text' }}
    #"\{\{ *"([{}]+)" *\}\}"#,  // {{ "{{" }}
    #"[$\\](\$\{)"#,  // $${ and \${
    #"%(%\{)"#,  // %%{
  ]
  private static let tags = [
    #"(?s:\{#\s.*?#\}|\{%.*?%\}|<%.*?%>)"#,  // Jinja's {# #} and {% %}, and ERB's <% %>
    #"\{\{.*?\}\}"#,  // {{ name }}
    #"\[\[[- .$a-z].*?\]\]"#,  // Levant's [[ .name ]]
    #"[$%]\{(?:[^{}\n]|\{[^{}\n]*\})*\}"#,  // Terraform's ${name} and %{ if }
    #"\$\([^()\n]*\)|\$[A-Za-z_]\w*"#,  // A shell's $(command) and $name
    #"__[A-Z][A-Z0-9_]*__|@[A-Z][A-Z0-9_]*@|<[A-Za-z][\w -]*>"#,  // __NAME__, @NAME@ and <name>
  ]
  private static let escapeOrTag = TextSearch(stringLiteral: (escapes + tags).joined(separator: "|"))
  /// A value for `sed` to replace, as in `count = COUNT`.
  private static let bareWord: TextSearch = #"(?m)(=\s*\[?)([A-Z][A-Z0-9_]+)(\]? *)$"#
  /// The agent itself evaluates these, such as `{{ GetPrivateIP }}`.
  private static let addressTemplate: TextSearch = #"^\{\{-? *Get[A-Z]"#
  /// Tags that produce nothing, or only a comment.
  private static let comment: TextSearch =
    #"^(\{#|<%#|\{\{-? *(ansible_managed|([\w.]+|'[^']*'|"[^"]*") *\| *comment(\([^()]*\))?) *-?\}\})"#
  /// What follows the opening bracket: a word, or a comment or an assignment of Go.
  private static let keyword: TextSearch = #"^..[-+~ ]*(\w+|/\*|\$\w+ *:?=)"#

  /// Alternating text and tags, with text at both ends.
  static func all(in template: String) -> [TemplatePiece] {
    let bytes = Array(bareWord.replacing(in: template) { "\($0[1])<\($0[2])>\($0[3])" }.utf8)
    func text(_ range: Range<Int>) -> String { String(decoding: bytes[range], as: UTF8.self) }
    func plain(_ range: Range<Int>) -> TemplatePiece { TemplatePiece(kind: .text(text(range)), source: text(range)) }
    var pieces: [TemplatePiece] = []
    var offset = 0
    while let groups = escapeOrTag.pattern.firstMatch(in: bytes, from: offset)?.compactMap(\.self),
      let tag = groups.first
    {
      let isEscape = groups.count > 1
      pieces.append(plain(offset..<tag.lowerBound))
      pieces.append(TemplatePiece(kind: isEscape ? .text(text(groups[1])) : kind(of: text(tag)), source: text(tag)))
      offset = tag.upperBound
    }
    return pieces + [plain(offset..<bytes.count)]
  }

  private static func kind(of tag: String) -> Kind {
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
