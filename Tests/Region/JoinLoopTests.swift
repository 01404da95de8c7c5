import Base
import Testing

@testable import Region

@Suite struct JoinLoopTests {
  static let own = SocketAddress(.v4(0x7F00_0001), port: 4648)
  static let other = SocketAddress(.v4(0x7F00_0002), port: 4648)

  private func loop(_ change: (inout JoinLoop.Configuration) -> Void = { _ in }) -> JoinLoop {
    var configuration = JoinLoop.Configuration()
    configuration.hasEntries = true
    change(&configuration)
    return JoinLoop(configuration: configuration, own: [Self.own], at: .start)
  }

  /// One round with the given result; returns what follows and when the next one is due.
  private func round(
    _ loop: inout JoinLoop, at now: Instant, failure: String? = "refused", isRegionComplete: Bool = false,
    _ random: inout RandomSource
  ) -> JoinLoop.Directive? {
    let first = loop.poll(isRegionComplete: isRegionComplete, present: [], missing: [], at: now, random: &random)
    if first == .resolve {
      _ = loop.resolved(
        [Self.own, Self.other], isRegionComplete: isRegionComplete, present: [], missing: [], at: now, random: &random)
    }
    loop.joined(Self.other, failure: failure)
    return loop.roundFinished(isRegionComplete: isRegionComplete, at: now, random: &random)
  }

  @Test func `retries within half a second for a minute, then backs off`() {
    var random = RandomSource(seed: 1)
    var loop = loop()
    var now = Instant.start
    var pauses: [Interval] = []
    while now < .start + .minutes(5) {
      #expect(round(&loop, at: now, &random) == nil)
      guard let next = loop.deadline else {
        Issue.record("the loop must go on")
        return
      }
      pauses.append(next - now)
      if now < .start + .seconds(59) { #expect(next - now <= .milliseconds(500)) }
      now = next
    }
    #expect(pauses[0] <= .milliseconds(125))
    #expect(pauses.last.map { $0 > .seconds(20) } == true)
  }

  @Test func `the server's own address is not dialed and does not count as success`() {
    var random = RandomSource(seed: 1)
    var loop = loop()
    #expect(loop.poll(isRegionComplete: false, present: [], missing: [], at: .start, random: &random) == .resolve)
    let next = loop.resolved([Self.own], isRegionComplete: false, present: [], missing: [], at: .start, random: &random)
    #expect(next == nil && !loop.hasSucceeded && loop.deadline != nil)
    loop.joined(Self.own, failure: nil)
    #expect(!loop.hasSucceeded)
  }

  @Test func `continues in the background after a success`() {
    var random = RandomSource(seed: 1)
    var loop = loop()
    #expect(round(&loop, at: .start, failure: nil, isRegionComplete: true, &random) == nil)
    #expect(loop.hasSucceeded)
    #expect(loop.deadline.map { $0 > .start + .seconds(20) } == true)
    loop.retrySoon(at: .start + .seconds(1))
    #expect(loop.deadline.map { $0 <= .start + .milliseconds(1100) } == true)
  }

  @Test func `gives up after the configured intervals without any success`() {
    var random = RandomSource(seed: 1)
    var loop = loop {
      $0.retryMax = 2
      $0.retryInterval = .seconds(2)
    }
    var now = Instant.start
    while now < .start + .seconds(10) {
      if case .giveUp(let sentence)? = round(&loop, at: now, &random) {
        #expect(now >= .start + .seconds(4))
        #expect(sentence.contains("retry_max"))
        return
      }
      guard let next = loop.deadline else { break }
      now = next
    }
    Issue.record("it must give up")
  }

  @Test func `a failed start_join stops the agent immediately`() {
    var random = RandomSource(seed: 1)
    var loop = loop { $0.firstRoundIsFatal = true }
    guard case .giveUp(let sentence)? = round(&loop, at: .start, &random) else {
      Issue.record("it must give up")
      return
    }
    #expect(sentence.contains("start_join"))
  }

  @Test func `addresses that never answered count as possible servers`() {
    var random = RandomSource(seed: 1)
    var loop = loop()
    _ = round(&loop, at: .start, &random)
    #expect(loop.unreached(known: []) == [Self.other])
    #expect(loop.unreached(known: [Self.other]) == [])
  }

  /// Decision 0001: being joined by another server is not enough.
  @Test func `counts as synced only after reading the view of a join entry`() {
    var random = RandomSource(seed: 1)
    func resolved(_ addresses: [SocketAddress], isComplete: Bool = true) -> JoinLoop {
      var loop = self.loop()
      #expect(!loop.hasSynced)
      _ = loop.poll(isRegionComplete: false, present: [], missing: [], at: .start, random: &random)
      _ = loop.resolved(
        addresses, isComplete: isComplete, isRegionComplete: false, present: [Self.other], missing: [], at: .start,
        random: &random)
      return loop
    }
    var loop = resolved([Self.own, Self.other])
    #expect(loop.state == .joining, "who is present is joined all the same")
    loop.joined(SocketAddress(.v4(0x7F00_0009), port: 4648), failure: nil)
    #expect(!loop.hasSynced)
    loop.joined(Self.other, failure: nil)
    #expect(loop.hasSynced)
    #expect(resolved([Self.own]).hasSynced)
    #expect(!resolved([Self.own], isComplete: false).hasSynced)
    #expect(!resolved([]).hasSynced)
    let first = self.loop { $0.hasEntries = false }
    #expect(first.hasSynced)
  }

  @Test func `a new member triggers an immediate round`() {
    var random = RandomSource(seed: 1)
    var loop = self.loop()
    #expect(round(&loop, at: .start, &random) == nil)
    let now = Instant.start + .milliseconds(5)
    loop.noteNewcomer(at: now)
    #expect(loop.deadline == now)
  }
}
