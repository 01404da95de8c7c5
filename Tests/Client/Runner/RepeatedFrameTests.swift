import Testing

@testable import Runner

@Suite struct RepeatedFrameTests {
  /// `true` for each frame that is dropped.
  private func repeats(_ times: [Int64]) -> [Bool] {
    var frames = RepeatedFrames()
    return times.map { frames.isRepeat($0) }
  }

  @Test func `lines that the engine sends again are dropped`() {
    #expect(repeats([1, 2, 3, 2, 3, 4]) == [false, false, false, true, true, false])
  }

  @Test func `a single line that is sent again is dropped, but not the end of a long one`() {
    var frames = RepeatedFrames()
    let sent: [(time: Int64, lineBytes: Int?)] = [(1, 6), (1, 6), (2, nil), (2, 6), (3, 6)]
    let repeats = sent.map { frames.isRepeat($0.time, lineBytes: $0.lineBytes) }
    #expect(repeats == [false, true, false, false, false])
  }

  @Test func `the parts of a long line are kept, as are lines after the clock was set back`() {
    #expect(!repeats([5, 5, 5, 6, 1, 2]).contains(true))
  }
}
