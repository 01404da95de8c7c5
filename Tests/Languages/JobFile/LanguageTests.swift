import Base
import JSON
import Testing

@testable import JobFile

@Suite struct LanguageTests {
  /// Where we differ on purpose. This list only shrinks.
  static let different = [
    "affinity-forms": "Nomad makes 44 of the weight 300; we leave it to the server to refuse it",
    "variables-optional": "Nomad has optional attributes from 2.1 on",
    "variables-optional-default": "Nomad has optional attributes from 2.1 on",
  ]

  private func parse(_ line: JSONValue) -> Result<JSONObject, JobFileError> {
    let name = line["name"]?.string ?? ""
    var request = JobFileRequest(
      name: "\(name).nomad.hcl", bytes: Corpus.bytes(line), random: RandomSource(seed: 1))
    request.files = Corpus.fileSystem
    for member in line["environment"]?.object?.members ?? [] { request.environment[member.name] = member.value.string }
    let early = request.apply(line["arguments"]?.array ?? [])
    return early.map { .failure($0) } ?? request.parse()
  }

  /// `nil` when we agree.
  private func disagreement(_ result: Result<JSONObject, JobFileError>, _ line: JSONValue) -> String? {
    switch result {
    case .success(let job):
      guard let theirs = line["job"] else { return "is accepted, but should fail: \(line["error"]?.string ?? "")" }
      return Corpus.difference(Corpus.comparable(.object(job)), Corpus.comparable(theirs))
    case .failure(let error):
      guard let theirs = line["error"]?.string else { return "fails: \(error.text)" }
      return Corpus.titles(error.text) == Corpus.titles(theirs) ? nil : "says\n\(error.text)\nnot\n\(theirs)"
    }
  }

  @Test(arguments: [
    (#"object({ a = optional(string, "x"), b = optional(number) })"#, "{}", #"{"a":"x","b":null}"#),
    (#"object({ a = optional(number, "1"), b = optional(number, 2) })"#, "{ a = null, b = 3 }", #"{"a":1,"b":3}"#),
    ("list(object({ a = optional(object({ b = optional(bool, true) }), {}) }))", "[{}]", #"[{"a":{"b":true}}]"#),
    ("map(object({ a = optional(number, 1) }))", "{ k = {} }", #"{"k":{"a":1}}"#),
    ("object({ a = string, b = optional(string) })", "{}", #"add the attribute "a""#),
    (#"object({ a = optional(number, "x") })"#, "{}", "Invalid default value for optional attribute"),
    ("object({ a = optional() })", "{}", "optional() takes a type"),
  ])
  func `optional attributes of a variable get their defaults`(type: String, value: String, expected: String) {
    var request = JobFileRequest("x.hcl", "variable \"v\" {\ntype = \(type)\n}\njob \"x\" { name = jsonencode(var.v) }")
    request.arguments = ["v=\(value)"]
    switch request.parse() {
    case .success(let job): #expect(job["Name"]?.string == expected)
    case .failure(let error): #expect(error.text.contains(expected), "\(error.text)")
    }
  }

  @Test func `errors name the file, unless it is JSON for the API`() {
    var request = JobFileRequest("x.hcl", "a = 1")
    #expect(commandText(request).hasPrefix("Error parsing job file from x.hcl:\nx.hcl:1,1-2: Unsupported argument"))
    request.format = .api
    #expect(
      commandText(request) == "Failed to parse JSON job: invalid character 'a' looking for beginning of value")
  }

  private func commandText(_ request: JobFileRequest) -> String {
    switch request.parse() {
    case .success: ""
    case .failure(let error): error.commandText(file: request.name)
    }
  }

  @Test func `job files are interpreted as in Nomad`() throws {
    let lines = try Corpus.lines("language.jsonl")
    var agreed = 0
    var explanations: [String] = []
    for line in lines {
      let name = line["name"]?.string ?? ""
      let result = parse(line)
      if case .failure(let error) = result { explanations += error.diagnostics.map { "\(name): \($0.detail)" } }
      let disagreement = disagreement(result, line)
      if disagreement == nil { agreed += 1 }
      #expect((disagreement != nil) == (Self.different[name] != nil), "\(name) \(disagreement ?? "agrees now")")
    }
    print("conformance: small job files: \(agreed) of \(lines.count) agree")
    try Corpus.expect(explanations: explanations, in: "language.txt")
  }
}
