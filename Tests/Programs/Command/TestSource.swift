import Foundation

/// The text of one test in Swift or Python, which is named as the proof that keys have an effect.
struct TestSource {
  /// Below `Tests`.
  let path: String
  let name: String
  /// From its parameters to its end, without the mark before it.
  let body: String

  /// The text of every file of tests, by its path below `Tests`.
  static let files: [String: String] = {
    let folder = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
      .deletingLastPathComponent()
    let paths = FileManager.default.subpaths(atPath: folder.path) ?? []
    return paths.filter { $0.hasSuffix(".py") || $0.hasSuffix(".swift") }.reduce(into: [:]) {
      $0[$1] = try? String(contentsOf: folder.appending(path: $1), encoding: .utf8)
    }
  }()

  /// The tests in Swift, and the top-level functions in Python.
  static let all: [TestSource] = files.flatMap { path, text in
    text.components(separatedBy: path.hasSuffix(".py") ? "\ndef " : "func `").dropFirst().map { TestSource(path, $0) }
  }

  /// The scenarios that are marked `@shows("key", …)`, with those keys.
  static let marked: [(test: TestSource, keys: [String])] = files.filter { $0.key.hasSuffix(".py") }.flatMap { file in
    file.value.components(separatedBy: "@shows(").dropFirst().map { text in
      let definition = text.components(separatedBy: "def ").dropFirst().joined(separator: "def ")
      return (TestSource(file.key, definition), quoted(in: text.prefix { $0 != ")" }))
    }
  }

  /// `text` begins with the name of the test, and may go on after its end.
  init(_ path: String, _ text: String) {
    let isPython = path.hasSuffix(".py")
    self.path = path
    name = String(text.prefix { $0 != (isPython ? "(" : "`") })
    body = text.dropFirst(name.count).components(separatedBy: isPython ? "\n\n\n" : "\n  }\n")[0]
  }

  static func quoted(in text: Substring) -> [String] { text.matches(of: /"([^"]+)"/).map { String($0.output.1) } }

  /// The words that the test, or a function of its file that it calls, writes as the keys of a job: before `=` or a
  /// block, or in quotes.
  var writtenKeys: Set<String> {
    let helpers = Self.all.filter { $0.path == path && body.contains($0.name + "(") }
    return Self.keys(writtenIn: body + helpers.map(\.body).joined())
  }

  static func keys(writtenIn text: String) -> Set<String> {
    let code = text.split(separator: "\n").filter { $0.prefixMatch(of: /\ *(# |\/\/)/) == nil }.joined(separator: " ")
    let assigned = code.replacing(#"\n"#, with: " ").matches(of: /(\w+)( ?=[^=]| \{| "\S+"[ ']|)/)
    return Set(assigned.filter { !$0.output.2.isEmpty }.map { String($0.output.1) })
      .union(code.matches(of: /"(\w+)"/).map { String($0.output.1) })
  }
}
