import Foundation
import Testing

@testable import Flags
@testable import nomad

@Suite struct CommandReferenceTests {
  @Test func `the reference page lists every command`() throws {
    let rows = Dispatcher.allCommands.filter { !$0.isHidden }.sorted { $0.name < $1.name }.map { command in
      let line = command.commandLine
      let options = line.options.filter { !$0.isGeneral && !$0.isHidden }.map { "`-\($0.name)`" }
      let cells = ["`\(command.name)`", line.synopsis, options.joined(separator: " ")]
      return "| " + cells.map { $0.replacing("|", with: "\\|") }.joined(separator: " | ") + " |\n"
    }
    let text = Self.introduction + rows.joined()
    let page = URL(filePath: #filePath).deletingLastPathComponent().appending(
      path: "../../../docs/reference/command.md")
    if ProcessInfo.processInfo.environment["UPDATE"] != nil {
      try text.write(to: page, atomically: true, encoding: .utf8)
    }
    let isCurrent = try String(contentsOf: page, encoding: .utf8) == text
    #expect(isCurrent, "run UPDATE=1 make test SUITE=Command FILTER=CommandReferenceTests")
  }

  @Test func `no message advises an option that its command lacks`() throws {
    let commands = Dispatcher.allCommands.sorted { $0.name.count > $1.name.count }
    func unknownOptions(in text: String) -> [String] {
      text.matches(of: /'nomad ([^'"\n]+)/).flatMap { advice -> [String] in
        guard let command = commands.first(where: { advice.1.hasPrefix($0.name + " ") }) else { return [] }
        let known = command.commandLine.options.map(\.name) + ["h", "help"]
        return advice.1.matches(of: /\s--?([a-z][a-z-]*)/).map { String($0.1) }.filter { !known.contains($0) }
      }
    }
    #expect(unknownOptions(in: "run 'nomad deploy -yes --platform x'") == ["platform"])
    let sources = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "../../../Sources")
    for path in try FileManager.default.subpathsOfDirectory(atPath: sources.path) where path.hasSuffix(".swift") {
      let lines = try String(contentsOf: sources.appending(path: path), encoding: .utf8).components(separatedBy: "\n")
      #expect(lines.filter { $0.contains("'nomad ") }.flatMap(unknownOptions) == [], "\(path)")
    }
  }

  private static let introduction = """
    # The CLI

    <!-- Made from the table of commands by CommandReferenceTests. -->

    `nomad COMMAND -h` and the manual pages explain each option, and the general ones such as `-address`, `-token` and
    `-namespace`. `nomadd -h` does that for the agent.

    | `nomad ...` | does | options |
    |---|---|---|

    """
}
