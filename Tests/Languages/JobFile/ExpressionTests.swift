import Base
import JSON
import Testing

@testable import JobFile

@Suite struct ExpressionTests {
  private func disagreement(_ line: JSONValue) -> String? {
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
    switch JobFileRequest("input.hcl", text).parse() {
    case .success(let job):
      let value = job["TaskGroups"]?.array?.first?["Tasks"]?.array?.first?["Config"]?["r"]
      guard let value else { return line["absent"] == nil ? "is absent" : nil }
      guard let theirs = line["value"] else { return "is \(value.text())" }
      return Corpus.difference(Corpus.comparable(value), Corpus.comparable(theirs))
    case .failure(let error):
      if let sign = line["infinite"]?.string {
        return error.text.contains("unsupported value: \(sign)") ? nil : "says \(error.text)"
      }
      let theirs = line["error"]?.string
      return error.text == theirs ? nil : "says\n\(error.text)\nnot\n\(theirs ?? "a mistake")"
    }
  }

  @Test func `expressions evaluate as in Nomad`() throws {
    let lines = try Corpus.lines("expressions.jsonl")
    var agreed = 0
    for line in lines {
      let expression = line["expr"]?.string ?? ""
      let disagreement = disagreement(line)
      if disagreement == nil { agreed += 1 }
      #expect(disagreement == nil, "\(expression)")
    }
    print("conformance: expressions: \(agreed) of \(lines.count) agree")
  }
}
