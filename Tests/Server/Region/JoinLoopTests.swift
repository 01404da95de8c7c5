import Base
import Membership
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
    _ loop: inout JoinLoop, at now: Instant, result: JoinOutcome.Result = .failed(.refused),
    isRegionComplete: Bool = false,
    _ random: inout RandomSource
  ) -> JoinLoop.Directive? {
    let first = loop.poll(isRegionComplete: isRegionComplete, present: [], missing: [], at: now, random: &random)
    if first == .resolve {
      _ = loop.resolved(
        [Self.own, Self.other], isRegionComplete: isRegionComplete, present: [], missing: [], at: now, random: &random)
    }
    return loop.joined(
      JoinOutcome(address: Self.other, result: result), isRegionComplete: isRegionComplete, at: now, random: &random)
  }

  private func succeed(_ loop: inout JoinLoop, _ address: SocketAddress, _ random: inout RandomSource) {
    let outcome = JoinOutcome(address: address, result: .joined(nodes: 2))
    _ = loop.joined(outcome, isRegionComplete: false, at: .start, random: &random)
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
    succeed(&loop, Self.own, &random)
    #expect(!loop.hasSucceeded)
  }

  @Test func `continues in the background after a success`() {
    var random = RandomSource(seed: 1)
    var loop = loop()
    #expect(round(&loop, at: .start, result: .joined(nodes: 2), isRegionComplete: true, &random) == nil)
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

  @Test func `an address that keeps refusing runs no server, but a silent one may`() {
    var random = RandomSource(seed: 1)
    var loop = loop()
    for second in 0...5 {
      #expect(loop.unreached(known: []) == (second == 0 ? [] : [Self.other]))
      _ = round(&loop, at: .start + .seconds(1) * second, &random)
    }
    #expect(loop.unreached(known: []) == [])
    _ = round(&loop, at: .start + .seconds(6), result: .failed(.timedOut), &random)
    #expect(loop.unreached(known: []) == [Self.other])
  }

  @Test func `machines are counted, not addresses`() throws {
    func unreached(_ names: [[String]], known: [String], isStrict: Bool = false) throws -> Int {
      func address(_ host: String) throws -> SocketAddress { SocketAddress(try #require(IPAddress(host)), port: 4648) }
      let names = try names.map { try $0.map(address) }
      var addresses = JoinAddresses(own: [])
      addresses.replace(with: names.flatMap { $0 }, names: names, at: .start)
      return addresses.unreached(known: Set(try known.map(address)), isStrict: isStrict).count
    }
    #expect(try unreached([["10.0.0.1", "fd00::1"], ["10.0.0.2", "fd00::2"]], known: []) == 2)
    #expect(try unreached([["10.0.0.1", "fd00::1"], ["10.0.0.2", "fd00::2"]], known: ["10.0.0.1"]) == 1)
    #expect(try unreached([["10.0.0.1", "10.1.0.1"]], known: ["10.0.0.1"]) == 0)
    #expect(try unreached([["10.0.0.1", "10.1.0.1"]], known: ["10.0.0.1"], isStrict: true) == 1)
    // One name for all servers.
    let pool = (1...6).flatMap { ["10.0.0.\($0)", "fd00::\($0)"] }
    #expect(try unreached([pool], known: ["10.0.0.1", "10.0.0.2", "10.0.0.3"]) == 3)
  }

  @Test func `a silent address does not hold up the next round`() {
    var random = RandomSource(seed: 1)
    var loop = loop()
    let silent = SocketAddress(.v4(0x7F00_0003), port: 4648)
    var rounds: [JoinLoop.Directive] = []
    while let now = loop.deadline, now < .start + .seconds(2) {
      guard loop.poll(isRegionComplete: false, present: [], missing: [], at: now, random: &random) == .resolve,
        let join = loop.resolved(
          [silent, Self.other], isRegionComplete: false, present: [], missing: [], at: now, random: &random)
      else { continue }
      rounds.append(join)
      let refusal = JoinOutcome(address: Self.other, result: .failed(.refused))
      _ = loop.joined(refusal, isRegionComplete: false, at: now, random: &random)
    }
    #expect(rounds.prefix(3) == [.join([silent, Self.other]), .join([Self.other]), .join([Self.other])])
  }

  /// Decision 0001: being joined by another server is not enough.
  @Test func `counts as synced only after reading the view of a join entry`() {
    var random = RandomSource(seed: 1)
    func isSynced(_ loop: JoinLoop) -> Bool { loop.hasSynced(known: [Self.other], at: .start + .seconds(10)) }
    func resolved(_ addresses: [SocketAddress], failure: String? = nil) -> JoinLoop {
      var loop = self.loop()
      #expect(!isSynced(loop))
      _ = loop.poll(isRegionComplete: false, present: [], missing: [], at: .start, random: &random)
      _ = loop.resolved(
        addresses, failure: failure, isRegionComplete: false, present: [Self.other], missing: [], at: .start,
        random: &random)
      return loop
    }
    var loop = resolved([Self.own, Self.other])
    #expect(
      loop.state == .joining([Self.other], until: .start + JoinLoop.roundLength),
      "who is present is joined all the same")
    succeed(&loop, SocketAddress(.v4(0x7F00_0009), port: 4648), &random)
    #expect(!isSynced(loop))
    succeed(&loop, Self.other, &random)
    #expect(isSynced(loop))
    #expect(isSynced(resolved([Self.own])))
    #expect(!isSynced(resolved([Self.own], failure: "no such name")))
    #expect(!isSynced(resolved([])))
    #expect(isSynced(self.loop { $0.hasEntries = false }))
  }

  @Test func `a new member triggers an immediate round`() {
    var random = RandomSource(seed: 1)
    var loop = self.loop()
    #expect(round(&loop, at: .start, &random) == nil)
    let now = Instant.start + .milliseconds(5)
    loop.recordNewMember(at: now)
    #expect(loop.deadline == now)
  }
}
