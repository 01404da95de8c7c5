import Base
import Testing

/// The expectations are the answers of Nomad 1.11.3 to plans of jobs with these constraints.
@Suite struct VersionTests {
  @Test(arguments: [">=\t1.0", "\n>=\r\u{C}1.0\t", ">= v1", ">= 01.0", ">= 1.0.0.1", ">= 1.0-a+b"], [false, true])
  func `both operators understand a constraint`(text: String, isSemantic: Bool) throws {
    let version = try #require(VersionNumber("2.0"))
    #expect(try VersionRange(text, isSemantic: isSemantic).contains(version))
  }

  @Test(arguments: [">= 1.0beta", ">= 1.0beta.1", ">= 1.0~a", ">= 1.0-"])
  func `only semver needs a hyphen before a prerelease`(text: String) throws {
    let version = try #require(VersionNumber("2.0"))
    #expect(try VersionRange(text, isSemantic: false).contains(version))
    #expect(throws: VersionRange.ParseError.self) { try VersionRange(text, isSemantic: true) }
  }

  @Test(arguments: ["1.", "V1", "1.0.beta", "1.0+", "1.0-a..b", "1.0+a+b", "1.0-a_b", "9223372036854775808"])
  func `a malformed version is refused on both sides`(text: String) {
    #expect(VersionNumber(text) == nil)
    #expect(throws: VersionRange.ParseError.self) { try VersionRange(">= " + text, isSemantic: false) }
  }
}
