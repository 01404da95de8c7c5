import HTTP
import Testing

@testable import nomad

/// `Tests/Clusters/monitoring/health.py` has the logs of real tasks.
@Suite struct JobLogTests {
  private let agent = ScriptedAgent(["/v1/jobs?per_page=20&prefix=web": [["ID": "web"]]])

  private func run(_ options: String, _ messages: String...) -> Int32 {
    let sources = (1...2).map { #"{"Source": \#($0), "Name": "web.g[\#($0)]", "Task": "t", "Stream": "stdout"}"# }
    let list = sources.joined(separator: ",")
    agent.messages = [#"{"Type": "sources", "Sources": [\#(list)]}"#] + messages
    return agent.run("job logs \(options) web")
  }

  private let end = #"{"Type": "end"}"#
  private let first = #"{"Type": "lines", "Source": 1, "Lines": ["b", "c"], "Times": [5007000, 1000000], "Cut": true}"#

  @Test func `lines are sorted by time, but a source keeps its order when its clock is set back`() {
    #expect(run("", first, #"{"Type": "lines", "Source": 2, "Lines": ["a"], "Times": [3000000]}"#, end) == 0)
    #expect(
      agent.output == """
        1970-01-01T00:00:03.000Z g[2] t stdout | a
        1970-01-01T00:00:05.007Z g[1] t stdout | b
        1970-01-01T00:00:01.000Z g[1] t stdout | c

        """)
    #expect(agent.errors.contains("g[1] t stdout has earlier output"))
  }

  @Test func `-f -json prints an object for each line, as a search does`() throws {
    #expect(run("-f -json", first, end) == 0)
    let lines = try agent.output.split(separator: "\n").map { try JSONValue(parsing: Array($0.utf8)) }
    #expect(lines.map { $0["Text"] } == ["b", "c"] && lines.first?["Time"] == "1970-01-01T00:00:05.007Z")
    #expect(lines.allSatisfy { $0["Group"] == "g" && $0["JobID"] == "web" && $0["Stream"] == "stdout" })
  }

  private func answerSearches(_ page: @escaping (String) -> String) {
    agent.respond = {
      $0.target.hasPrefix("/v1/history/logs")
        ? HTTPResponse(status: page($0.target).isEmpty ? 404 : 200, headers: [], body: Array(page($0.target).utf8))
        : nil
    }
  }

  private func page(_ text: String, next: String = "", cause: String = "expired") -> String {
    #"{"Sources": [{"Name": "web.g[0]", "Task": "t", "Stream": "stdout"}], "NextToken": "\#(next)", "#
      + #""Lines": [{"Source": 0, "Time": 1000000, "Text": "\#(text)"}], "#
      + #""Omissions": [{"Cause": "\#(cause)", "Text": "A gap."}]}"#
  }

  @Test(arguments: [("expired", Int32(0)), ("down", 1)])
  func `a search follows its pages, and says once what is missing`(cause: String, code: Int32) {
    answerSearches { [self] in
      $0.contains("next_token=n") ? page("b", cause: cause) : page("a", next: "n", cause: cause)
    }
    #expect(run("-grep=x") == code && agent.errors == "Warning: A gap.\n")
    #expect(agent.output.split(separator: "\n").map(\.last) == ["a", "b"])
  }

  @Test func `a job that is gone is not taken for one whose name begins like its own`() {
    agent.answers["/v1/jobs?per_page=20&prefix=web"] = [["ID": "web2"]]
    answerSearches { [self] in $0.contains("job=web&") ? page("gone") : "" }
    #expect(run("") == 0 && agent.output == "1970-01-01T00:00:01.000Z g[0] t stdout | gone\n")
  }

  @Test func `where nothing can search, the ends of the logs are filtered, with a warning`() {
    answerSearches { _ in "" }
    #expect(run("-grep=B -i", first, end) == 0 && agent.errors.contains("only the end of each present log"))
    #expect(agent.output == "1970-01-01T00:00:05.007Z g[1] t stdout | b\n")
  }

  @Test func `a line without a time is never taken for too old`() {
    answerSearches { _ in "" }
    #expect(run("-since=1m", first, #"{"Type": "lines", "Source": 2, "Lines": ["a"], "Times": [0]}"#, end) == 0)
    #expect(agent.output == "- g[2] t stdout | a\n")
    #expect(agent.errors.contains("without a time") && !agent.errors.contains("earlier output"))
  }

  @Test func `a terminal gets colours, and no other control characters`() {
    let text = "\u{1B}[31ma\u{1B}[4;32mb\u{1B}[Ac\rd\u{85}\t\r\n\u{1B}"
    #expect(text.forTerminal { _ in true } == "\u{1B}[31ma\u{1B}[4;32mb?[Ac?d?\t\n?")
    let console = Console(isLive: false, isTerminal: true)
    console.usesColor = true
    console.print(text, terminator: "")
    #expect(console.output == "\u{1B}[31ma?[4;32mb?[Ac?d?\t\n?")
  }

  @Test func `output that is incomplete is printed, and is a failure`() {
    #expect(run("", first, #"{"Type": "problem", "Source": 2, "Text": "No path to node"}"#, end) == 1)
    #expect(agent.errors.contains("g[2] t stdout cannot be read: No path to node"))
    #expect(run("", first) == 1)
    #expect(agent.output.contains("| c") && agent.errors.contains("the connection was closed"))
  }
}
