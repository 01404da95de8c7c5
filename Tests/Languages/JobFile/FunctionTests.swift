import Base
import Testing

@testable import JobFile

/// Cases that the recorded expressions do not cover.
@Suite struct FunctionTests {
  private func yaml(_ text: String) throws -> String { try YAMLReader.value(text).jsonText }

  @Test func `a separator is found after a partial match`() {
    #expect("aaab-aab".parts(separatedBy: "aab") == ["a", "-", ""])
    #expect("abababc".parts(separatedBy: "ababc") == ["ab", ""])
    #expect("aaaaa".parts(separatedBy: "aa") == ["", "", "a"])
    #expect("a".parts(separatedBy: "ab") == ["a"])
  }

  @Test func `reads typical hand-written YAML`() throws {
    let text = """
      # a comment
      version: "3"   # another
      base: &base
        image: nginx:1.25
        ports: [80, "443:443", {a: b, c: [d]}]
      services:
        web:
          <<: *base
          command: run --port 80
            --verbose
        list:
        - a: 1
          b:
            - x
            - - w
              - z
        -
          c: 'it''s'
        empty:
      text: |
        one
          two

        three
      folded: >-
        one
        two

        three
      "quoted key": "tab\\there \\u00e9"
      time: 12:30
      url: http://x/#y
      """
    let expected = """
      {"base":{"image":"nginx:1.25","ports":[80,"443:443",{"a":"b","c":["d"]}]},"folded":"one two\\nthree",\
      "quoted key":"tab\\there é","services":{"empty":null,"list":[{"a":1,"b":["x",["w","z"]]},{"c":"it's"}],\
      "web":{"command":"run --port 80 --verbose","image":"nginx:1.25","ports":[80,"443:443",{"a":"b","c":["d"]}]}},\
      "text":"one\\n  two\\n\\nthree\\n","time":"12:30","url":"http://x/#y","version":"3"}
      """
    let value = try yaml(text)
    #expect(value == expected)
    let sameWithOtherEnds = try yaml(text.parts(separatedBy: "\n").joined(separator: "\r\n"))
    #expect(sameWithOtherEnds == expected)
  }

  /// The answers are those of Nomad 1.11.3.
  @Test(arguments: [
    ("? a\n: b\n? c", #"{"a":"b","c":null}"#), ("%YAML 1.1\n---\na: 1", #"{"a":1}"#), ("!!binary aGk=", #""aGk=""#),
    ("<<: [{a: 1}, {a: 2, b: 3}]\nb: 4", #"{"a":2,"b":4}"#), ("b: 4\n<<: {b: 1}", #"{"b":1}"#), ("---", "null"),
    ("a: 1\n...\n", #"{"a":1}"#),
  ])
  func `reads the rarer forms of YAML`(text: String, expected: String) throws {
    let value = try yaml(text)
    #expect(value == expected)
  }

  @Test(arguments: [
    ("? [a]\n: b", "a key is a list or a map"), ("~: 1", "a key is null"),
    ("<<: 1", "only maps, but found number"), ("a:\n\t- 1", "on line 2, column 1: found character that cannot"),
    ("- &a0 [x]\n" + (1..<30).map { "- &a\($0) [*a\($0 - 1), *a\($0 - 1)]\n" }.joined(), "too many aliases"),
  ])
  func `says why YAML is refused`(text: String, reason: String) {
    let error = #expect(throws: FunctionError.self) { try YAMLReader.value(text) }
    #expect(error.map { "\($0)" }?.contains(reason) == true)
  }

  @Test func `a file that is not a job has its errors at their own lines`() throws {
    func content(_ text: String) throws(JobFileError) -> String {
      try FreeFormFile.content(of: Array(text.utf8), name: "ns.hcl", random: RandomSource(seed: 1)).text()
    }
    #expect(try content("name = upper(\"a\")\nmeta {\n  k = 1\n}") == #"{"meta":[{"k":1}],"name":"A"}"#)
    for text in ["a = 1\nb = nothing()\n", "a = 1\n}\n"] {
      let error = #expect(throws: JobFileError.self) { try content(text) }
      #expect(error?.text.hasPrefix("ns.hcl:2,") == true)
    }
  }

  @Test func `writes YAML that reads back`() throws {
    let values = [
      #"{"a":[],"b":{"c":[{"d":1,"e":[1,[2,[]]]},"x"]},"f":"one\ntwo","g":"one\n\ntwo\n\n","h":" \nx","i":"\t"}"#,
      #"[[["a"]],{"b":{"c":{}}},true,"true","-",1.5]"#,
    ]
    for text in values {
      let written = YAMLWriter.text(try JSONText.value(text))
      let value = try yaml(written)
      #expect(value == text, "\(written)")
    }
  }

  @Test func `path patterns are matched`() {
    #expect(PathText.matches("a/b/c.txt", "**/*.txt"))
    #expect(PathText.matches("c.txt", "**/*.txt"))
    #expect(!PathText.matches("a/c.txt", "*.txt"))
    #expect(PathText.matches("a/c.txt", "{b,a}/[a-c].t?t"))
    #expect(!PathText.matches("a/d.txt", "a/[^d].txt"))
    #expect(!PathText.matches(String(repeating: "a", count: 200), String(repeating: "*a", count: 100) + "b"))
    #expect("/a//./b/../../../c/".normalizedPath == "/c")
    #expect("../a/..".normalizedPath == "..")
  }

  @Test func `numbers keep their digits`() throws {
    #expect(Number(literal: "123456789.123456789").text == "123456789.123456789")
    #expect(Number(literal: "1e-30").text == "0.000000000000000000000000000001")
    #expect(Number(0.1).text == "0.1")
    #expect(Number(literal: "0.994").fixed(2) == "0.99")
    #expect(Number(literal: "0.996").fixed(2) == "1.00")
    #expect(Number(literal: "0.6").fixed(0) == "1")
    #expect(Number(literal: "0.04").fixed(1) == "0.0")
    #expect(Number(literal: "0").fixed(2) == "0.00")
    #expect(Number(literal: "0").scientific(2) == "0.00e+00")
    #expect(Number(literal: "1234567").general(nil) == "1.234567e+06")
    #expect(Number(literal: "255").digits(base: 2) == "11111111")
    #expect(Number("1_000") == nil && Number(" 1") == nil && Number("") == nil && Number(".") == nil)
  }

  @Test func `time arithmetic crosses year boundaries`() throws {
    let hour = Interval.seconds(3600)
    #expect(try DateTime("2023-12-31T23:30:00.5-01:00").adding(hour).text == "2024-01-01T00:30:00-01:00")
    #expect(try DateTime("2024-03-01T00:30:00Z").adding(.zero - hour).text == "2024-02-29T23:30:00Z")
    #expect(try DateTime("1900-01-01T00:00:00Z").weekday == 1)
    #expect(throws: DateTime.ParseError.self) { try DateTime("2023-02-29T00:00:00Z") }
  }
}
