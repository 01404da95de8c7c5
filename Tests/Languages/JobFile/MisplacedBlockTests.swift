import Base
import Testing

@testable import JobFile

@Suite struct MisplacedBlockTests {
  private static func dynamic(_ type: String, _ lines: String) -> String {
    "job \"j\" {\n dynamic \"\(type)\" {\n for_each = [1]\n \(lines)\n content {}\n }\n}\n"
  }

  @Test(arguments: [
    (dynamic("group", #"labels = ["a", "b"]"#), "j.hcl:4,", "Extraneous dynamic block label"),
    (dynamic("constraint", #"labels = ["a"]"#), "j.hcl:4,", "Extraneous dynamic block label"),
    (dynamic("constraint", "content {}"), "j.hcl:5,", "Extraneous dynamic content block"),
    ("locals {\n a {}\n}\njob \"j\" {}\n", "j.hcl:2,", #"Unexpected "a" block"#),
    ("variables {\n a {}\n}\njob \"j\" {}\n", "j.hcl:2,", #"Unexpected "a" block"#),
  ])
  func `what would be dropped is refused, with its place`(text: String, place: String, summary: String) {
    let request = JobFileRequest(name: "j.hcl", bytes: Array(text.utf8), random: RandomSource(seed: 1))
    guard case .failure(let error) = request.parse() else {
      Issue.record("accepted")
      return
    }
    let message = error.commandText(file: "j.hcl")
    #expect(message.contains(place) && message.contains(summary), "\(message)")
  }
}
