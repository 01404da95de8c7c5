import Foundation
import Testing

@Suite struct DocumentationTests {
  @Test func `every link between pages leads to a file`() throws {
    let top = try ["README.md", "CONTRIBUTING.md", "SECURITY.md"].map { name in
      SourceTree.File(
        path: name, lines: [try String(contentsOf: SourceTree.root.appending(path: name), encoding: .utf8)])
    }
    for page in SourceTree.files(in: "docs", extensions: ["md"]) + top {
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
