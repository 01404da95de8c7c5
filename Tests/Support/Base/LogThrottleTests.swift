import Base
import Testing

@Suite struct LogThrottleTests {
  @Test func `a repeated message is logged once and then summarised`() {
    var throttle = LogThrottle()
    var written: [(at: Int64, count: Int)] = []
    for tick in 0..<1200 {
      let now = Instant.start + .milliseconds(Int64(tick) * 300)
      if let count = throttle.count("refused", at: now) { written.append((now.nanoseconds / 1_000_000_000, count)) }
    }
    #expect(written.map(\.at) == [0, 5, 15, 35, 75, 155, 315])
    #expect(written.first?.count == 1)
    #expect(written.map(\.count).reduce(0, +) <= 1200)
  }

  @Test func `a different message is logged immediately, at most once a second`() {
    var throttle = LogThrottle()
    #expect(throttle.count("refused", at: .start) == 1)
    #expect(throttle.count("timed out", at: .start + .milliseconds(300)) == nil)
    #expect(throttle.count("timed out", at: .start + .milliseconds(1100)) == 2)
    #expect(throttle.count("timed out", at: .start + .milliseconds(1400)) == nil)
  }
}
