import Foundation
import Testing

@Suite struct DocumentationTests {
  /// The pages in docs and at the top of the repository.
  private static func pages() throws -> [SourceTree.File] {
    let top = try ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"].map { name in
      let text = try String(contentsOf: SourceTree.root.appending(path: name), encoding: .utf8)
      return SourceTree.File(path: name, lines: text.components(separatedBy: "\n"))
    }
    return top + SourceTree.files(in: "docs", extensions: ["md"])
  }

  /// Whether the page is read from top to bottom. The others are for looking things up, and have one topic whole.
  private static func isLimited(_ page: SourceTree.File) -> Bool {
    page.path.hasPrefix("docs/guide/") || !page.path.hasPrefix("docs/")
  }

  /// The words outside of examples, which are fenced or indented blocks: all of them, and those before the first
  /// example, or nil if there is none. Words are counted as by `wc -w`.
  private static func words(in lines: some Sequence<String>) -> (all: Int, beforeExample: Int?) {
    var (all, beforeExample): (Int, Int?) = (0, nil)
    var (isFenced, isInParagraph) = (false, false)
    for line in lines {
      let isFence = line.drop(while: \.isWhitespace).hasPrefix("```")
      if isFence { isFenced.toggle() }
      let count = line.split(whereSeparator: \.isWhitespace).count
      // An indented line directly below prose continues it, as in a nested list.
      let isExample = isFence || isFenced || (count > 0 && line.hasPrefix("    ") && !isInParagraph)
      if isExample { beforeExample = beforeExample ?? all } else { all += count }
      isInParagraph = !isExample && count > 0
    }
    return (all, beforeExample)
  }

  @Test func `examples do not count as words, but the continuation of a list does`() {
    let page = ["Run it:", "", "    nomad status", "", "```hcl", "", "job {}", "```", "  - an item", "    goes on"]
    #expect(Self.words(in: page) == (7, 2))
    #expect(Self.words(in: page.suffix(2)) == (5, nil))
  }

  @Test func `the guide and the pages at the top stay short`() throws {
    for page in try Self.pages().filter(Self.isLimited) {
      let limit = ["README.md": 1_000, "SECURITY.md": 600][page.path] ?? 2_000
      // The changelog only grows, so each release has the limit of a page.
      let parts = page.lines.split { page.path == "CHANGELOG.md" && $0.hasPrefix("## ") }
      for part in parts {
        let words = Self.words(in: part).all
        #expect(words <= limit, "\(page.path) is too long; cut the rare cases first")
      }
    }
  }

  @Test func `each guide begins with an example`() {
    let guides = SourceTree.files(in: "docs/guide", extensions: ["md"]).filter { !$0.path.hasSuffix("known-issues.md") }
    #expect(guides.count > 20)
    for page in guides {
      let words = Self.words(in: page.lines).beforeExample ?? .max
      #expect(words <= 120, "\(page.path) explains too much before its first example, or has none")
    }
  }

  /// The words of the prose that the glossary replaces by "host" and "instance". Code, the targets of links, the
  /// glossary's own table and the names of Nomad's things, such as a node pool, may have them.
  private static func nomadsWords(in lines: [String]) -> [String] {
    let prose = lines.filter { !$0.hasPrefix("| **") }.joined(separator: "\n")
      .replacing(/(?s)```.*?```|\n(\n {4}[^\n]*)+/, with: " ")
      .replacing(/`[^`]*`|\]\([^)]*\)|<a id[^>]*>|[Nn]ode\s+pool|Node\.js|Nomad('s)?\s+client/, with: " ")
    let words = prose.lowercased().split { !$0.isLetter }.map(String.init)
    return words.filter(Set(["node", "client", "allocation", "alloc"].flatMap { [$0, $0 + "s"] }).contains)
  }

  @Test func `the guide has one word for a host, and one for an instance`() {
    let sample = ["Nodes, `node`, a [node pool](node.md)", "", "    nomad node", "", "A client's allocation."]
    #expect(Self.nomadsWords(in: sample) == ["nodes", "client", "allocation"])
    for page in SourceTree.files(in: "docs/guide", extensions: ["md"]) {
      #expect(Self.nomadsWords(in: page.lines) == [], "\(page.path) should use the words of concepts.md")
    }
  }

  @Test func `every link between pages leads to a file`() throws {
    for page in try Self.pages() {
      let folder = SourceTree.root.appending(path: page.path).deletingLastPathComponent()
      for link in page.lines.joined(separator: "\n").matches(of: /\]\(([\w.\/-]+)[)#]/) {
        let exists = FileManager.default.fileExists(atPath: folder.appending(path: String(link.1)).path)
        #expect(exists, "\(page.path) links to \(link.1)")
      }
    }
  }

  @Test func `every source or test that a page names is there`() {
    for page in SourceTree.files(in: "docs", extensions: ["md"]) {
      for line in page.lines {
        for word in line.split(separator: "`") where ["Sources/", "Tests/", "Tools/"].contains(where: word.hasPrefix) {
          let path = SourceTree.root.appending(path: String(word.prefix { $0 != " " && $0 != "*" })).path
          let exists = [path, path + ".swift"].contains { FileManager.default.fileExists(atPath: $0) }
          #expect(exists, "\(page.path) names \(word)")
        }
      }
    }
  }
}
