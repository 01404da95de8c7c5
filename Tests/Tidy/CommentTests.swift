import Foundation
import Testing

@Suite struct CommentTests {
  @Test func `every public declaration has a doc comment`() {
    let files = SourceTree.sources.filter { $0.path.hasPrefix("Sources/") }
    let found = CommentRule(files).offences
    #expect(!files.isEmpty && found.isEmpty, "\(found.joined(separator: "\n"))")
  }

  @Test func `only stored properties, witnesses and initializers that assign need no comment`() {
    let text = """
      protocol Named {
        var name: String { get }
      }
      protocol Pet: Named {}
      public struct Cat: Pet {
        public var name: String { "Tom" }
        public init(name: String) { self.name = name }
        public init(name: Int) {
          self.name = String(name)
        }
      }
      /// Not a pet.
      public struct Stone {
        public var name: String { "flint" }
        public var weight: Int
        public let age = 0
        public var polish: () -> Void = {}
        public static let hardest = 10
      }
      """
    let found = CommentRule([SourceTree.File(path: "a.swift", lines: text.components(separatedBy: "\n"))]).offences
    #expect(found.map { $0.prefix { $0 != " " } } == ["a.swift:5:", "a.swift:8:", "a.swift:14:", "a.swift:18:"])
  }
}

/// Finds public declarations without a doc comment. It reads nesting from the indentation, which the formatter keeps.
private struct CommentRule {
  private static let types: Set<String> = ["struct", "class", "enum", "protocol", "extension"]
  private static let kinds = types.union(["var", "let", "func", "init", "subscript", "typealias"])
  /// Requirements of standard protocols that a type may adopt without naming them.
  private static let standard: Set<String> = ["description", "rawValue", "==", "<"]

  /// The protocols that require a member, by its name.
  private var protocols: [String: Set<String>] = [
    "hash": ["Hashable"], "next": ["RandomNumberGenerator", "IteratorProtocol"], "makeIterator": ["Sequence"],
    "startIndex": ["Collection", "RandomAccessCollection"], "endIndex": ["Collection", "RandomAccessCollection"],
    "init rawValue": ["OptionSet", "RawRepresentable"],
  ]
  /// What each type or protocol says that it conforms to.
  private var parents: [String: Set<String>] = [:]
  /// `path:line: text` of each declaration that needs a comment.
  private(set) var offences: [String] = []

  init(_ files: [SourceTree.File]) {
    var bare: [(place: String, name: String, owner: String)] = []
    for file in files {
      var owners: [(indent: Int, kind: String, name: String)] = []
      for (number, line) in file.code.enumerated() {
        guard line.has("public") || Self.types.contains(where: line.has) || owners.last?.kind == "protocol"
        else { continue }
        let words = Self.words(line.prefix { $0 != "{" })
        guard let at = words.firstIndex(where: Self.kinds.contains), !line.contains("import ") else { continue }
        let (kind, indent) = (words[at], line.prefix { $0 == " " }.count)
        var name = words.dropFirst(at + 1).first ?? ""
        if kind == "init" { name = "init " + name }
        owners.removeAll { $0.indent >= indent }
        let owner = owners.last
        if let owner, owner.kind == "protocol" { protocols[name, default: []].insert(owner.name) }
        if Self.types.contains(kind) {
          name = name.components(separatedBy: ".").last ?? name
          let head = file.code[number...].prefix(4).joined().prefix { $0 != "{" }
          parents[name, default: []].formUnion(Self.words(head).prefix { $0 != "where" })
          owners.append((indent, kind, name))
        }
        guard words[..<at].contains("public"), !Self.hasComment(file, number) else { continue }
        if kind == "var" || kind == "let", owner != nil, Self.isStoredInInstance(line) { continue }
        if kind == "init", name.hasSuffix("Literal") || Self.onlyAssigns(file.code[number...]) { continue }
        bare.append(("\(file.path):\(number + 1): \(line.dropFirst(indent))", name, owner?.name ?? ""))
      }
    }
    offences = bare.filter { !isWitness($0.name, in: $0.owner) }.map(\.place)
  }

  private func isWitness(_ name: String, in type: String) -> Bool {
    var adopted: Set<String> = [type]
    var waiting = [type]
    while let next = waiting.popLast() {
      for parent in parents[next] ?? [] where adopted.insert(parent).inserted { waiting.append(parent) }
    }
    return Self.standard.contains(name) || !adopted.isDisjoint(with: protocols[name] ?? [])
  }

  private static func words(_ text: Substring) -> [String] {
    let spaced = text.replacingOccurrences(of: "func < ", with: "func less ")
    let words = spaced.split { !$0.isLetter && !$0.isNumber && !"_.=".contains($0) }
    return words.map { $0 == "less" ? "<" : String($0) }
  }

  /// A computed property opens a brace before any `=`. Static constants are not exempt, because a limit needs a reason.
  private static func isStoredInInstance(_ line: String) -> Bool {
    let head = line.prefix { $0 != "=" }
    return !head.contains("{") && !words(head).contains("static")
  }

  /// Looks above the declaration, past attributes on lines of their own.
  private static func hasComment(_ file: SourceTree.File, _ number: Int) -> Bool {
    let above = file.lines[..<number].reversed().lazy.map { $0.drop { $0 == " " } }
    return above.first { !$0.hasPrefix("@") || $0.contains("public ") }?.hasPrefix("///") ?? false
  }

  /// Whether the initializer that starts `code` has no statements but those like `self.a = a` and `(a, b) = (c, d)`.
  private static func onlyAssigns(_ code: ArraySlice<String>) -> Bool {
    var text = ""
    for line in code {
      text += line + "\n"
      if text.contains("{"), text.count(where: { $0 == "{" }) == text.count(where: { $0 == "}" }) { break }
    }
    let body = text.drop { $0 != "{" }.dropFirst().prefix { $0 != "}" }
    let assignment = #"^\s*(\(?(self\.)?\w+(, (self\.)?\w+)*\)? = \(?\w+(, \w+)*\)?)?\s*$"#
    return body.split(separator: "\n").allSatisfy { $0.range(of: assignment, options: .regularExpression) != nil }
  }
}
