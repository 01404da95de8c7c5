import Foundation
import Testing

@Suite struct CorpusTests {
  /// A stranger's file is most easily known by its author's address. Ours are under the names of RFC 2606.
  @Test func `no corpus holds a stranger's mail address`() throws {
    let address = try NSRegularExpression(pattern: #"(?<![\w./+-])[\w.+-]+@((?:[a-z0-9-]+\.)+[a-z]{2,})\b"#)
    // Templates name a variable as `path@namespace.region`, and one of them tries a pattern on `c-d.org`.
    let allowed = ["example.com", "example.org", ".example", ".global", "c-d.org"]
    let files = SourceTree.files(in: "Tests").filter { $0.path.has("/Corpus/") }
    #expect(!files.isEmpty)
    for file in files {
      for (number, line) in zip(1..., file.lines) where line.has("@") {
        let text = NSString(string: line)
        let domains = address.matches(in: line, range: NSRange(location: 0, length: text.length)).map {
          text.substring(with: $0.range(at: 1))
        }
        #expect(domains.filter { domain in !allowed.contains { domain.hasSuffix($0) } } == [], "\(file.path):\(number)")
      }
    }
  }
}
