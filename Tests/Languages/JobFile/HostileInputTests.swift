import Base
import JSON
import Testing

@testable import JobFile

/// Hostile job files are cheap to process and produce an error.
@Suite struct HostileInputTests {
  private func error(_ text: String) -> String {
    switch JobFileRequest("x.hcl", text).parse() {
    case .success: "no mistake"
    case .failure(let error): error.text
    }
  }

  private func config(_ expression: String) -> String {
    "job \"x\" {\n task \"t\" {\n  config {\n   a = \(expression)\n  }\n }\n}\n"
  }

  @Test func `chains within brackets share one limit on depth`() {
    func fifty(_ text: String) -> String { String(repeating: text, count: 50) }
    let wrappers: [(String, String)] = [
      ("(", fifty(" + 1") + ")"), ("(", fifty("[*]") + ")"),
      ("\"" + fifty("%{ if true }") + "${", "}" + fifty("%{ endif }") + "\""),
    ]
    for (open, close) in wrappers {
      let text = String(repeating: open, count: 5) + "1" + String(repeating: close, count: 5)
      #expect(error(config(text)).contains("may apply to one value"), "\(close)")
    }
    #expect(error(config("[" + fifty("1 + 1 + 1 + 1 + 1 + 1, ") + "]")) == "no mistake")
  }

  @Test func `numeric YAML keys count with their length as text`() {
    func keys(_ count: Int) -> String { "[" + String(repeating: "{1e-9000: a},", count: count) + "]" }
    #expect(YAMLDocument.json(keys(2))?.array?.count == 2)
    #expect(YAMLDocument.json(keys(400))?.array?.count == nil)
  }

  @Test func `deep nesting is refused`() {
    for (open, close) in [("[", "]"), ("(", ")"), ("{a=", "}"), ("!", ""), ("-", ""), ("\"${", "}\""), ("f(", ")")] {
      let text = String(repeating: open, count: 5000) + "1" + String(repeating: close, count: 5000)
      #expect(error(config(text)) != "no mistake", "\(open)")
    }
    let chains = [" + 1", "[0]", ".a", " ? 1 : 1", "[*]", " && true"]
    for chain in chains {
      #expect(error(config("1" + String(repeating: chain, count: 5000))) != "no mistake", "\(chain)")
    }
    #expect(error(String(repeating: "a {\n", count: 5000)).contains("too deeply"))
    #expect(error(String(repeating: "{\"job\":", count: 5000)).contains("too deeply"))
    #expect(error(config("\"" + String(repeating: "%{ if true }", count: 5000) + "\"")).contains("too deeply"))
    #expect(error(config("jsondecode(\"\(String(repeating: "[", count: 5000))\")")).contains("too deeply"))
    #expect(error(config("yamldecode(\"\(String(repeating: "[", count: 5000))\")")).contains("too deeply"))
  }

  @Test func `values that refer to each other cannot grow forever`() {
    var locals = "locals {\n a0 = [1]\n"
    for index in 1...5000 { locals += " a\(index) = [local.a\(index - 1)]\n" }
    #expect(error(locals + "}\njob \"x\" {}\n").contains("Nested too deeply"))

    locals = "locals {\n a0 = [1]\n"
    for index in 1...40 { locals += " a\(index) = [local.a\(index - 1), local.a\(index - 1), local.a\(index - 1)]\n" }
    #expect(error(locals + "}\njob \"x\" {}\n").contains("Too much to compute"))

    locals = "locals {\n a0 = \"0123456789\"\n"
    for index in 1...40 { locals += " a\(index) = \"${local.a\(index - 1)}${local.a\(index - 1)}\"\n" }
    #expect(error(locals + "}\njob \"x\" {}\n").contains("Too much to compute"))
  }

  @Test func `nested loops are cut short`() {
    let loop = "[for a in range(1000): [for b in range(1000): [for c in range(1000): a]]]"
    #expect(error(config(loop)).contains("Too much to compute"))
    #expect(error(config("try(\(loop), 1)")).contains("Too much to compute"))
    let blocks = """
      job "x" {
       dynamic "group" {
        for_each = range(1000)
        labels = ["g"]
        content {
         dynamic "task" {
          for_each = range(1000)
          labels = ["t"]
          content {}
         }
        }
       }
      }

      """
    #expect(error(blocks).contains("Too much to compute"))
  }

  @Test(arguments: [
    #"format("%1000000000d", 1)"#, #"format("%.1000000000f", 1)"#, #"indent(1000000000, "a\nb")"#,
    #"replace(format("%60000s", ""), "", format("%60000s", ""))"#, #"regex_replace("aaaa", "", format("%60000s", ""))"#,
    "setproduct(range(1000), range(1000), range(1000))", "1e999999999", "pow(10, 1000000)", "range(0, 1e300)",
    #"join(format("%60000s", ""), range(1000))"#, #"bcrypt("a", 31)"#, "parseint(\"-\", 10)", "0 * (1 / 0)",
    "9223372036854775807 % -1", "element([1], -9223372036854775808)", #"substr("a", -9223372036854775808, 1)"#,
    "chunklist([1, 2], 9223372036854775807)", #"cidrsubnets("10.0.0.0/8", 9223372036854775807)"#,
    #"cidrsubnets("0.0.0.0/0", 32, 1, 1, 1)"#, #"cidrsubnet("::/0", 128, 1)"#, #"cidrhost("::/0", -1)"#,
    #"timeadd("9999-12-31T23:59:59Z", "2000000h")"#, #"timeadd("0000-01-01T00:00:00Z", "-2000000h")"#,
    #"regex_replace("a", "(a{1000}){1000}", "")"#, #"yamldecode("a: &a [*a]")"#, #"csvdecode("\"")"#, "signum(1e300)",
    "slice([1], 9223372036854775807, 1)", #"format("%[99999999999999999999]d", 1)"#, #"uuidv5("é", "x")"#,
  ])
  func `functions survive any argument`(_ expression: String) {
    // Only checks that it finishes quickly.
    _ = error(config(expression))
  }

  /// Every prefix of a file, and every file with a piece missing, produces a job or an error.
  @Test func `parsing a broken file always terminates`() throws {
    var random = RandomSource(seed: 7)
    for line in try Corpus.lines("language.jsonl") {
      let bytes = Corpus.bytes(line)
      for _ in 0..<20 {
        var broken = bytes
        let start = random.below(bytes.count)
        let end = min(start + 1 + random.below(8), bytes.count)
        switch random.below(4) {
        case 0: broken = Array(bytes[..<start])
        case 1: broken.removeSubrange(start..<end)
        case 2: broken.insert(contentsOf: bytes[start..<end], at: random.below(bytes.count))
        default: if start < broken.count { broken[start] = UInt8(truncatingIfNeeded: random.next()) }
        }
        let request = JobFileRequest(name: "x.hcl", bytes: broken, random: RandomSource(seed: 1))
        if case .failure(let error) = request.parse() { #expect(!error.text.isEmpty) }
      }
    }
  }
}
