import Base
import Testing

@Suite struct StreamSafeTests {
  @Test(arguments: [("\u{301}", 64), ("\u{F73}", 64), ("\u{1F1E6}", 512)])
  func `only overlong runs of marks or flags are broken`(scalar: String, limit: Int) {
    let run = String(repeating: scalar, count: limit)
    let ordinary = "a" + run + "日本" + run
    #expect(ordinary.streamSafe.utf8.elementsEqual(ordinary.utf8))
    let bytes = Array((run + run + scalar + "z").utf8)
    let text = bytes.bytes.text()
    #expect(text.utf8.elementsEqual([run, run, scalar + "z"].joined(separator: "\u{34F}").utf8))
    #expect(text.streamSafe.utf8.elementsEqual(text.utf8))
  }

  /// This is very slow if each break copies the text before it.
  @Test func `a long text with many runs is broken in one pass`() {
    let text = String(repeating: "\u{301}", count: 64 * 40_000)
    #expect(text.streamSafe.utf8.count == text.utf8.count + 2 * 39_999)
  }
}
