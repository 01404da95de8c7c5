import Foundation
import JSON
import Testing

@testable import Configuration

/// Command lines keep their meaning. `CommandLines.txt` holds the command lines of documents, scripts and tests, and
/// every option of Nomad's own agent in its spellings, each with its result: the settings that differ from `nomadd
/// -server -client -data-dir /d`, or `refused`. The wording of errors is not compared.
@Suite struct CommandLineTests {
  private static let files = [
    "/etc/nomad.d/server.hcl":
      "data_dir = \"/var/lib/nomad\" server { enabled = true bootstrap_expect = 3 retry_join = [\"10.0.0.1:4648\"] }",
    "/etc/nomad.d/client.hcl":
      "data_dir = \"/var/lib/nomad\" client { enabled = true servers = [\"10.0.0.1:4647\"] }",
    "/etc/nomadd.d/server.hcl": "server { enabled = true bootstrap_expect = 3 }",
  ]

  @Test func `every command line keeps its meaning`() throws {
    let usual = Self.leaves(try #require(resolve(["-server", "-client", "-data-dir", "/d"]).configuration))
    let table = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "CommandLines.txt")
    let rows = try String(contentsOf: table, encoding: .utf8).split(separator: "\n")
    #expect(rows.count > 400)
    var updated = ""
    for row in rows {
      let halves = row.components(separatedBy: " => ")
      let meaning = meaning(of: Self.words(halves[0].dropFirst("nomadd ".count)), usual)
      #expect(meaning == halves[1], "\(halves[0])")
      updated += "\(halves[0]) => \(meaning)\n"
    }
    if ProcessInfo.processInfo.environment["UPDATE"] != nil {
      try updated.write(to: table, atomically: true, encoding: .utf8)
    }
  }

  private func meaning(of words: [String], _ usual: [String: String]) -> String {
    let outcome = resolve(words, files: Self.files)
    guard let configuration = outcome.configuration else {
      let text = outcome.text ?? ""
      return outcome.status != 0 ? "refused" : text.contains("\n") ? "help" : text
    }
    let changes = Self.leaves(configuration).filter { usual[$0.key] != $0.value }
    return
      (changes.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }
      + outcome.warnings.map { "warning: \($0.replacing("ignored: --", with: "ignored: -"))" }).joined(separator: "; ")
  }

  /// Splits at spaces outside single quotes, like a shell.
  private static func words(_ line: Substring) -> [String] {
    var words: [String] = []
    var word: String?
    var isQuoted = false
    for character in line {
      switch character {
      case "'":
        isQuoted.toggle()
        word = word ?? ""
      case " " where !isQuoted:
        if let word { words.append(word) }
        word = nil
      default: word = (word ?? "") + String(character)
      }
    }
    return words + (word.map { [$0] } ?? [])
  }

  private static func leaves(_ configuration: AgentConfiguration) -> [String: String] {
    var leaves = ["dev": "\(configuration.developmentMode)", "files": "\(configuration.loadedFiles)"]
    for (path, value) in configuration.values { leaves[path] = value.string ?? value.text() }
    return leaves
  }
}
