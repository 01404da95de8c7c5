import Foundation
import HTTP
import Testing

@testable import nomad

@Suite struct FileContentTests {
  /// An agent whose `cat`, `readat` and `logs` send `text`, for a file of `size` bytes, and whose `stream` fails.
  private func agent(_ text: String, size: Int? = nil, headers: [HTTPHeader] = []) -> ScriptedAgent {
    let agent = ScriptedAgent([
      "/v1/allocations?prefix=abcd": [["ID": "abcd", "Namespace": "default"]], "/v1/allocation/abcd": ["ID": "abcd"],
      "/v1/client/fs/stat/abcd?path=f": ["Size": .integer(Int64(size ?? text.utf8.count))],
    ])
    agent.respond = { request in
      let offset = request.target.firstMatch(of: /offset=(\d+)/).flatMap { Int($0.1) } ?? 0
      switch request.target.split(separator: "/").dropFirst(3).first {
      case "cat", "readat": return HTTPResponse(status: 200, headers: headers, body: Array(text.utf8.dropFirst(offset)))
      case "stream": return HTTPResponse(status: 500, text: "input/output error")
      case "logs":
        return HTTPResponse(status: 200, text: #"{"Data":"\#(Data(text.utf8.suffix(offset)).base64EncodedString())"}"#)
      default: return nil
      }
    }
    return agent
  }

  @Test func `an error does not pass for the content of its file, even if it has the same size`() {
    for agent in [agent("error", size: 9), agent("error", headers: [HTTPHeader("Content-Length", "5")])] {
      #expect(agent.run("alloc fs abcd f") == 1)
      #expect(agent.output.isEmpty && agent.errors.contains("input/output error"))
    }
  }

  @Test func `a long file is printed as it arrives, and must be whole`() {
    let text = String(repeating: "x", count: 20_000)
    #expect(agent(text).run("alloc fs abcd f") == 0)
    let cut = agent(text, size: 30_000)
    #expect(cut.run("alloc fs abcd f") == 1 && cut.output == text)
  }

  @Test(arguments: ["fs", "logs"]) func `a tail has all its lines, however long they are`(command: String) {
    let line = String(repeating: "x", count: 700) + "\n"
    let agent = agent(String(repeating: line, count: 12))
    for count in [1, 10, 20] {
      #expect(agent.run("alloc \(command) -tail -n \(count) abcd f") == 0)
      #expect(agent.output == String(repeating: line, count: min(count, 12)))
    }
  }

  @Test func `the latest run stands for a periodic job, and each choice is named`() {
    let agent = agent("text")
    agent.answers["/v1/jobs?per_page=20&prefix=dump"] = [["ID": "dump", "Periodic": true]]
    #expect(agent.run("job logs -f dump") == 1 && agent.errors.contains("no run"))
    agent.answers["/v1/jobs?prefix=dump/"] = [["ID": "dump/1", "ParentID": "dump"]]
    agent.answers["/v1/job/dump/1/allocations?all=false"] = [
      ["ID": "abcd", "TaskGroup": "db", "CreateIndex": 2], ["ID": "ef01", "TaskGroup": "web"],
    ]
    #expect(agent.run("alloc fs -job dump f") == 0 && agent.output == "text")
    #expect(agent.errors.contains("dump/1") && agent.errors.contains("group db"))
    agent.run("job logs -f dump")
    #expect(agent.errors.contains("dump/1. Later runs are not followed"))
  }

  @Test(arguments: [
    ("alloc fs -n 2 abcd f", "without -tail"), ("alloc fs -group db abcd f", "without -job"),
    ("job logs web -stderr", "-stderr go before"), ("alloc exec abcd --", "A command is required"),
  ])
  func `a misplaced option is pointed out`(line: String, message: String) {
    let agent = agent("text")
    agent.run(line)
    #expect(agent.errors.contains(message))
  }
}
