import Testing

@testable import Runner

@Suite struct RepeatedFrameTests {
  /// `true` for each frame that is dropped.
  private func repeats(_ seconds: [Int]) -> [Bool] {
    var frames = RepeatedFrames()
    return seconds.map { frames.isRepeat(Array("2026-12-18T17:54:0\($0).727176745Z".utf8)[...]) }
  }

  @Test func `lines that the engine sends again are dropped`() {
    #expect(repeats([1, 2, 3, 2, 3, 4]) == [false, false, false, true, true, false])
  }

  @Test func `a single line that is sent again is dropped, but not the end of a long one`() {
    var frames = RepeatedFrames()
    let sent: [(second: Int, lineBytes: Int?)] = [(1, 6), (1, 6), (2, nil), (2, 6), (3, 6)]
    let repeats = sent.map {
      frames.isRepeat(Array("2026-12-18T17:54:0\($0.second).727176745Z".utf8)[...], lineBytes: $0.lineBytes)
    }
    #expect(repeats == [false, true, false, false, false])
  }

  @Test func `a new response may begin with the last line`() {
    var frames = RepeatedFrames()
    let stamps = [1, 1, 2].map { Array("2026-12-18T17:54:0\($0).727176745Z".utf8)[...] }
    _ = frames.isRepeat(stamps[0])
    frames.expectRepeats()
    let repeats = stamps.dropFirst().map { frames.isRepeat($0) }
    #expect(repeats == [true, false])
  }

  @Test func `the parts of a long line are kept, as are lines after the clock was set back`() {
    #expect(!repeats([5, 5, 5, 6, 1, 2]).contains(true))
  }
}
