import Base
import Membership
import Testing

@testable import Region

@Suite struct JoinLoopTests {
  static let own = SocketAddress(.v4(0x7F00_0001), port: 4648)
  static let other = SocketAddress(.v4(0x7F00_0002), port: 4648)
  static let third = SocketAddress(.v4(0x7F00_0003), port: 4648)

  /// A loop whose lookups and dials end at once, unless they have no answer.
  struct Bench {
    var loop: JoinLoop
    var now = Instant.start
    var situation = JoinLoop.Situation()
    /// The answer for each entry; nil if it never comes.
    var entries: [AddressLookup?]
    /// An address that is not among them refuses the connection.
    var results: [SocketAddress: JoinOutcome.Result] = [:]
    var silent: Set<SocketAddress> = []
    private(set) var dials: [(address: SocketAddress, at: Instant)] = []
    private(set) var lookupCount = 0
    private(set) var lastWords: String?
    private var random = RandomSource(seed: 1)

    init(
      _ entries: [AddressLookup?], bootstrapsAlone: Bool = false,
      _ change: (inout JoinLoop.Configuration) -> Void = { _ in }
    ) {
      var configuration = JoinLoop.Configuration()
      configuration.entryCount = entries.count
      change(&configuration)
      self.entries = entries
      loop = JoinLoop(configuration: configuration, own: [own], bootstrapsAlone: bootstrapsAlone, at: .start)
    }

    var isSynced: Bool { loop.hasSynced(known: situation.present, at: now) }

    mutating func run(_ time: Interval) {
      let end = now + time
      while let due = loop.deadline, due <= end {
        now = due
        carryOut(loop.poll(situation, at: now, random: &random))
      }
      now = end
    }

    mutating func carryOut(_ directives: [JoinLoop.Directive]) {
      for directive in directives {
        switch directive {
        case .resolve(let entry):
          lookupCount += 1
          if let answer = entries[entry] { carryOut(loop.resolved(entry: entry, answer, situation, at: now)) }
        case .join(let address):
          dials.append((address, now))
          let outcome = JoinOutcome(address: address, result: results[address] ?? .failed(.refused))
          if !silent.contains(address) { carryOut(loop.joined(outcome, situation, at: now)) }
        case .giveUp(let text): lastWords = text
        }
      }
    }
  }

  private static let both = AddressLookup([own, other])
  private static let unknownName = AddressLookup(failures: ["no such name"])

  @Test func `retries within half a second for a minute, then backs off`() {
    var bench = Bench([Self.both])
    bench.run(.minutes(5))
    let pauses = zip(bench.dials, bench.dials.dropFirst()).map { (at: $0.at, length: $1.at - $0.at) }
    #expect(pauses[0].length <= .milliseconds(125))
    #expect(pauses.allSatisfy { $0.at >= .start + .seconds(59) || $0.length <= .milliseconds(500) })
    #expect(pauses.last.map { $0.length > .seconds(20) } == true)
    #expect(bench.dials.allSatisfy { $0.address == Self.other })
  }

  @Test func `entries are looked up again only while something is missing`() {
    var bench = Bench([Self.both])
    bench.results[Self.other] = .joined(nodes: 2)
    bench.situation = JoinLoop.Situation(isRegionComplete: true, present: [Self.other])
    bench.run(.minutes(5))
    #expect(bench.lookupCount == 1 && bench.dials.count == 1)
    bench.situation.missing = [Self.third]
    bench.loop.retrySoon(at: bench.now)
    bench.run(.milliseconds(100))
    #expect(bench.lookupCount == 2 && bench.dials.last?.address == Self.third)
  }

  @Test func `a server without entries looks for the members that it misses`() {
    var bench = Bench([])
    bench.run(.minutes(5))
    bench.situation.missing = [Self.other]
    bench.run(.minutes(1))
    #expect(bench.dials.last?.address == Self.other)
  }

  @Test(arguments: ["retry_max", "start_join"])
  func `a limit ends only a server that has no company and is not in its own list`(setting: String) {
    func lastWords(_ entry: AddressLookup, _ prepare: (inout Bench) -> Void = { _ in }) -> String? {
      var bench = Bench([entry]) {
        $0.retryInterval = .seconds(2)
        if setting == "retry_max" { $0.retryMax = 2 } else { $0.firstRoundIsFatal = true }
      }
      prepare(&bench)
      bench.run(.milliseconds(3999))
      if setting == "retry_max" { #expect(bench.lastWords == nil) }
      bench.run(.seconds(10))
      return bench.lastWords
    }
    let other = AddressLookup([Self.other])
    #expect(lastWords(other)?.contains(setting) == true)
    #expect(lastWords(Self.unknownName)?.contains("no such name") == true)
    #expect(lastWords(Self.both) == nil)
    #expect(lastWords(other) { $0.results[Self.other] = .ownAddress } == nil)
    #expect(lastWords(other) { $0.situation.hasCompany = true } == nil)
  }

  @Test func `an address that has led to this server is dialled again`() {
    var bench = Bench([AddressLookup([Self.other])])
    bench.results[Self.other] = .ownAddress
    bench.run(.minutes(2))
    #expect(!bench.loop.hasSucceeded)
    bench.results[Self.other] = .joined(nodes: 2)
    bench.run(.minutes(1))
    #expect(bench.loop.hasSucceeded)
  }

  /// Otherwise a new server that a balancer sends to itself, or to another new one, could found a second cluster.
  @Test(arguments: [JoinOutcome.Result.ownAddress, .joined(nodes: 2)])
  func `one answer of a balancer is not enough for the first quorum`(result: JoinOutcome.Result) {
    var bench = Bench([AddressLookup([Self.other])], bootstrapsAlone: true)
    bench.silent = [Self.other]
    bench.run(.zero)
    for count in 1...JoinAddresses.indirectAnswersMin {
      #expect(!bench.isSynced && bench.dials.count == count)
      bench.carryOut(bench.loop.joined(JoinOutcome(address: Self.other, result: result), bench.situation, at: .start))
    }
    #expect(bench.isSynced)
  }

  @Test func `an address that keeps refusing runs no server, but a silent one may`() {
    var bench = Bench([Self.both])
    bench.run(.milliseconds(4900))
    #expect(bench.loop.unreached(known: []) == [Self.other])
    #expect(bench.loop.unreached(known: [Self.other]) == [])
    bench.run(.seconds(1))
    #expect(bench.loop.unreached(known: []) == [])
    bench.results[Self.other] = .failed(.timedOut)
    bench.run(.seconds(1))
    #expect(bench.loop.unreached(known: []) == [Self.other])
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

  @Test func `neither a silent address nor a slow name holds up another`() {
    let partial = AddressLookup([Self.other], isPartial: true)
    var bench = Bench([nil, AddressLookup([Self.third]), partial])
    bench.silent = [Self.third]
    bench.run(.seconds(1))
    #expect(bench.dials.prefix(4).map(\.address) == [Self.third, Self.other, Self.other, Self.other])
  }

  /// Decision 0001: being joined by another server is not enough.
  @Test func `counts as synced only after reading the view of a join entry`() {
    var bench = Bench([Self.both])
    bench.situation = JoinLoop.Situation(present: [Self.other], missing: [Self.third])
    bench.results[Self.third] = .joined(nodes: 2)
    bench.run(.seconds(10))
    #expect(!bench.isSynced)
    bench.results[Self.other] = .joined(nodes: 2)
    bench.run(.seconds(1))
    #expect(bench.isSynced)
  }

  @Test func `an unusable entry delays the server that the others join, and stops one that expects to be alone`() {
    func isSynced(_ entries: [AddressLookup?], after seconds: Int64, alone: Bool = false) -> Bool {
      var bench = Bench(entries, bootstrapsAlone: alone)
      bench.run(.seconds(seconds))
      return bench.isSynced
    }
    let own = AddressLookup([Self.own])
    #expect(isSynced([], after: 0) && isSynced([own], after: 0))
    for unusable in [Self.unknownName, nil] {
      #expect(!isSynced([own, unusable], after: 4) && isSynced([own, unusable], after: 5))
      #expect(!isSynced([own, unusable], after: 60, alone: true) && !isSynced([unusable], after: 60))
    }
  }

  @Test func `a server whose entries are all wrong reads the view of one that has found it`() {
    var bench = Bench([Self.unknownName])
    bench.situation = JoinLoop.Situation(present: [Self.other], peers: [Self.own, Self.other])
    bench.results[Self.other] = .joined(nodes: 2)
    bench.run(.seconds(4))
    #expect(!bench.isSynced && bench.dials.isEmpty)
    bench.run(.seconds(2))
    #expect(bench.isSynced)
  }

  @Test func `a new member triggers an immediate round`() {
    var bench = Bench([Self.both])
    bench.run(.milliseconds(5))
    bench.loop.recordNewMember(at: bench.now)
    #expect(bench.loop.deadline == bench.now)
  }
}
