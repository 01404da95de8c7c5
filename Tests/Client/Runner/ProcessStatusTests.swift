import Testing

@testable import Runner

@Suite struct ProcessStatusTests {
  /// As text, U+0600 forms one character with the parenthesis that follows it.
  @Test(arguments: [Array("sleep".utf8), Array("a\u{600}".utf8), Array(") R 1 (\n".utf8), [0xFF, 0xE2], []])
  func `no name of a process hides it`(name: [UInt8]) throws {
    let rest = ") S 7 9 8 0 -1 4194304 90 0 0 0 11 12 0 0 20 0 1 0 5000 2990080 224 18446744073709551615 0\n"
    let status = try #require(ProcessStatus(line: Array("9 (".utf8) + name + Array(rest.utf8)))
    #expect([status.parent, status.session] == [7, 8])
    #expect([status.user, status.system, status.start, status.residentPages] == [11, 12, 5000, 224])
    #expect(!status.hasEnded)
  }

  @Test func `a line that is cut short is no status`() {
    #expect(ProcessStatus(line: Array("9 (a) S 7".utf8)) == nil)
  }
}
