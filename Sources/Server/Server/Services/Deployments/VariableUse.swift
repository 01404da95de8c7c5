import Base
import State
import Wire
import Workload

/// A variable without which a task cannot start, and the items that it takes from it.
struct VariableUse: Equatable {
  let key: ScopedName
  var items: [String] = []

  /// The fields that a variable has in a template besides its items.
  private static let methods: Set<Substring> = ["Keys", "Values", "Tuples", "Metadata", "Parent"]
  private static let templateBytesMax = 64 << 10

  /// Nil unless the path and the namespace are spelled as they are stored.
  static func key(_ path: String, in namespace: String) -> ScopedName? {
    guard path.isName(allowing: "-_~/"), !path.hasPrefix("/"), !path.hasSuffix("/"), namespace.isName(allowing: "-")
    else { return nil }
    return ScopedName(path, in: namespace)
  }

  /// Finds `{{ with nomadVar "PATH" }}` outside any condition, and `{{ .ITEM }}` directly within it. Servers run no
  /// templates, so every other use is left to the client.
  static func all(in template: TemplateBlock, namespace: String) -> [VariableUse] {
    let text = template.data
    guard ["", "{{"].contains(template.leftDelimiter), text.utf8.count <= templateBytesMax else { return [] }
    var uses: [VariableUse] = []
    var depth = 0
    var isInVariable = false
    for part in text.split(separator: "{{", omittingEmptySubsequences: false).dropFirst() {
      // An action that has `{{` in a string or a comment cannot be told from its neighbours.
      guard let end = part.firstRange(of: "}}") else { break }
      let words = part[..<end.lowerBound].split(whereSeparator: \.isWhitespace).filter { $0 != "-" }
      guard let first = words.first else { continue }
      switch first.prefix(while: \.isLetter) {
      case "with", "if", "range", "define", "block":
        depth += 1
        guard depth == 1 else { continue }
        isInVariable = false
        guard words.count == 3, first == "with", words[1] == "nomadVar", words[2].first.map("\"`".contains) == true,
          let key = key(String(words[2].dropFirst().dropLast()), in: namespace)
        else { continue }
        uses.append(VariableUse(key: key))
        isInVariable = true
      case "end": depth -= 1
      case "else": if depth == 1 { isInVariable = false }
      default:
        let path = first.split(separator: ".")
        guard depth == 1, isInVariable, first.hasPrefix("."), words.count == 1 || words[1...] == ["|", "toJSON"],
          let item = path.first, String(item).isName(allowing: "_"), !methods.contains(item)
        else { continue }
        uses[uses.count - 1].items.append(String(item))
      }
    }
    return uses
  }
}
