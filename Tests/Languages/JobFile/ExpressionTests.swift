import Base
import JSON
import Testing

@testable import JobFile

@Suite struct ExpressionTests {
  private func parse(_ line: JSONValue) -> Result<JSONObject, JobFileError> {
    let expression = line["expr"]?.string ?? ""
    let text = """
      job "e" {
        group "g" {
          task "t" {
            driver = "d"
            config {
      r = \(expression)
            }
          }
        }
      }

      """
    return JobFileRequest("input.hcl", text).parse()
  }

  private func disagreement(_ result: Result<JSONObject, JobFileError>, _ line: JSONValue) -> String? {
    switch result {
    case .success(let job):
      let value = job["TaskGroups"]?.array?.first?["Tasks"]?.array?.first?["Config"]?["r"]
      guard let value else { return line["absent"] == nil ? "is absent" : nil }
      guard let theirs = line["value"] else { return "is \(value.text())" }
      return Corpus.difference(Corpus.comparable(value), Corpus.comparable(theirs))
    case .failure(let error):
      if let sign = line["infinite"]?.string {
        return error.text.contains("This comes to \(sign)") ? nil : "says \(error.text)"
      }
      guard let theirs = line["error"]?.string else { return "fails: \(error.text)" }
      return Corpus.titles(error.text) == Corpus.titles(theirs) ? nil : "says\n\(error.text)\nnot\n\(theirs)"
    }
  }

  @Test func `expressions evaluate as in Nomad`() throws {
    let lines = try Corpus.lines("expressions.jsonl")
    var agreed = 0
    var explanations: [String] = []
    for line in lines {
      let expression = line["expr"]?.string ?? ""
      let result = parse(line)
      if case .failure(let error) = result, let first = error.diagnostics.first {
        explanations.append("\(expression.debugDescription): \(first.detail)")
      }
      let disagreement = disagreement(result, line)
      if disagreement == nil { agreed += 1 }
      #expect(disagreement == nil, "\(expression)")
    }
    print("conformance: expressions: \(agreed) of \(lines.count) agree")
    try Corpus.expect(explanations: explanations, in: "expressions.txt")
  }
}
