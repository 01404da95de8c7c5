import Testing

@testable import Patterns

@Suite struct PatternTests {
  @Test func `finds the first match and its groups`() throws {
    let pattern = try Pattern("(?P<name>[a-z]+)(=)?(\\d)?")
    let match = try #require(pattern.firstMatch(in: Array("__ab=7".utf8), from: 0))
    #expect(match == [2..<6, 2..<4, 4..<5, 5..<6])
    #expect(pattern.firstMatch(in: Array("__ab".utf8), from: 3) == [3..<4, 3..<4, nil, nil])
    #expect(pattern.group(named: "name") == 1)
    #expect(pattern.group(named: "other") == nil)
    #expect(!pattern.matches("123"))
    #expect(try Pattern("").matches(""))
  }

  @Test func `invalid patterns are reported with Go's messages`() {
    let mistakes = [
      "(": "missing closing ): `(`", "[a": "missing closing ]: `[a`", "a**": "invalid nested repetition operator: `**`",
      "\\": "trailing backslash at end of expression: ``", "(?=a)": "invalid or unsupported Perl syntax: `(?=`",
      "*": "missing argument to repetition operator: `*`", "a{1001}": "invalid repeat count: `{1001}`",
    ]
    for (text, reason) in mistakes {
      #expect(throws: PatternError.self) { try Pattern(text) }
      do { _ = try Pattern(text) } catch { #expect(error.description == "error parsing regexp: \(reason)") }
    }
  }

  @Test func `counted repetitions are limited, and code points are none`() throws {
    #expect(try Pattern(String(repeating: "ab{1,100}", count: 320)).size >= 32_000)
    let error = #expect(throws: PatternError.self) { try Pattern(String(repeating: "ab{1,100}", count: 321)) }
    #expect(error?.isTooLarge == true)
    #expect(try Pattern(String(repeating: "\\x{2603}", count: 100)).size < 1000)
  }

  @Test func `groups and Unicode classes are limited`() throws {
    for (part, allowed, refused) in [("(a)", 100, 1000), ("\\p{Greek}", 64, 65)] {
      #expect(try !Pattern(String(repeating: part, count: allowed)).matches("b"))
      let error = #expect(throws: PatternError.self) { try Pattern(String(repeating: part, count: refused)) }
      #expect(error?.isTooLarge == true)
    }
    #expect(try Pattern("\\pL{0}").size >= 256)
  }
}
