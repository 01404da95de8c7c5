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
}
