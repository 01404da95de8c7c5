import Foundation
import Testing

/// Holds `security-promises.md` to the promises on one side, and to the tests on the other.
@Suite struct SecurityPromiseTests {
  private func lines(of path: String) throws -> [String] {
    try String(contentsOf: SourceTree.root.appending(path: path), encoding: .utf8).components(separatedBy: "\n")
  }

  /// Each heading of the third level, and the first cell of each row of a table.
  private func promises(in lines: [String]) -> [String] {
    var found: [String] = []
    for (line, next) in zip(lines, lines.dropFirst() + [""]) {
      if line.hasPrefix("### ") { found.append(String(line.dropFirst(4))) }
      if let cell = line.firstMatch(of: /^\| (.+?) \|/), !next.hasPrefix("|---") { found.append(String(cell.1)) }
    }
    return found
  }

  /// Each heading of the third level with the tests that are listed below it as "- `FILE`: NAME".
  private func mapping() throws -> [(promise: String, tests: [(file: String, name: String)])] {
    var result: [(promise: String, tests: [(file: String, name: String)])] = []
    for line in try lines(of: "Tests/Tidy/security-promises.md") {
      if line.hasPrefix("### ") { result.append((String(line.dropFirst(4)), [])) }
      guard line.hasPrefix("- ") else { continue }
      let test = try #require(line.wholeMatch(of: /- `(.+?)`: (.+)/), "\(line)")
      try #require(!result.isEmpty)
      result[result.count - 1].tests.append((String(test.1), String(test.2)))
    }
    return result
  }

  @Test func `each promise of the threat model has a test`() throws {
    let page = "docs/security/model.md"
    let (promised, mapped) = (promises(in: try lines(of: page)), try mapping())
    #expect(promised.count > 30)
    for promise in promised {
      #expect(mapped.contains { $0.promise == promise && !$0.tests.isEmpty }, "no test is listed for: \(promise)")
    }
    for (promise, _) in mapped { #expect(promised.contains(promise), "\(page) no longer says: \(promise)") }
  }

  @Test func `each promise has a test that is named after it`() throws {
    for (promise, tests) in try mapping() {
      #expect(tests.contains { words(of: $0.name).contains(words(of: promise)) }, "no test is named after: \(promise)")
    }
  }

  /// Without case and punctuation, which the name of a Python function cannot have.
  private func words(of text: String) -> [Substring] {
    text.lowercased().replacing("'", with: "").split { !$0.isLetter && !$0.isNumber }
  }

  @Test func `every test that is listed for a promise exists`() throws {
    for (file, name) in try mapping().flatMap(\.tests) {
      let text = try lines(of: file).joined(separator: "\n")
      #expect(defines(name, text, isSwift: file.hasSuffix(".swift")), "\(file) has no test called: \(name)")
    }
  }

  private func defines(_ name: String, _ text: String, isSwift: Bool) -> Bool {
    if isSwift { return text.contains("func `\(name)`") }
    let function = name.replacing(" ", with: "_")
    // `Tests/Clusters/self_test.py` fails for a Python function that is never run.
    if text.contains("def \(function)(") { return true }
    // A function of the shell runs only if something else names it.
    return text.contains("\n\(function)() ") && text.components(separatedBy: function).count > 2
  }
}
