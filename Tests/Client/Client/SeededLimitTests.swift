import Base
import RPC
import Testing
import Wire

@testable import Client

/// Seeded checks of two promises, each with a planted flaw that the check must find.
@Suite struct SeededLimitTests {
  // MARK: Shared limits

  /// Callers of the client's API keep a seeded number of queries open, up to more than it accepts. Returns whether
  /// heartbeats go on and a new allocation is still fetched, started and reported.
  private func ownCallsHaveRoom(seed: UInt64, callsMax: Int? = nil) -> Bool {
    var (random, configuration) = (RandomSource(seed: seed), World.configuration([1]))
    if let callsMax { configuration.rpc.callsMax = callsMax }
    let world = World(configuration, seed: seed)
    let server = world.addServer(1, list: [1])
    (server.holds, server.answersPollsAtOnce, server.allocations) = ([.jobAllocations], true, [])
    world.run(.seconds(1))
    for _ in 0..<(Forwards.countMax * (2 + random.below(4)) / 4) {
      _ = world.client.forward(
        RPCMethod.jobAllocations.name, body: [0x80], deadline: world.now + .minutes(5), at: world.now,
        effects: &world.clientEffects)
      // The poll's place is free between two of its calls.
      if random.chance(0.01) { world.run(.milliseconds(20)) }
    }
    let heartbeats = server.count(.nodeUpdateStatus)
    (server.allocations, server.allocationIndex) = ([TestAllocation()], 10)
    world.run(.seconds(12))
    return server.count(.nodeUpdateStatus) > heartbeats && server.count(.nodeUpdateAllocation) > 0
  }

  @Test func `heartbeats, pulls and reports have room beside any number of forwarded queries`() {
    for seed in 1...4 as ClosedRange<UInt64> { #expect(ownCallsHaveRoom(seed: seed), "seed \(seed)") }
  }

  @Test func `a limit on calls that forwarded queries can fill is found`() {
    #expect((1...10).contains { !ownCallsHaveRoom(seed: $0, callsMax: Forwards.countMax) })
  }

  @Test func `the forwarded bodies of one address have a limit`() {
    let world = World(World.configuration([1]), seed: 1)
    let server = world.addServer(1, list: [1])
    server.holds = [.jobAllocations]
    world.run(.seconds(1))
    var body: [UInt8] = []
    body.packMapHeader(1)
    body.pack("Padding")
    body.pack(String(repeating: "x", count: 1 << 20))
    for _ in 0..<33 {
      _ = world.client.forward(
        RPCMethod.jobAllocations.name, body: body, from: .loopback, deadline: world.now + .minutes(5), at: world.now,
        effects: &world.clientEffects)
      world.run(.milliseconds(500))
    }
    #expect(server.count(.jobAllocations) == 32)
  }

  // MARK: Leaving the allocation

  /// The first seeded path that `resolve` accepts although the kernel, which reads bytes, would leave the directory.
  private func escape(_ resolve: (String) -> String?) -> String? {
    let pieces = ["/", "/", "..", "..", ".", "a", "\u{301}", "\u{200D}", "\u{600}", "\r\n"]
    var random = RandomSource(seed: 1)
    let paths = (0..<5000).map { _ in (0...random.below(8)).map { _ in pieces[random.below(pieces.count)] }.joined() }
    return paths.first { path in
      var depth = 0
      for part in resolve(path)?.utf8.split(separator: UInt8(ascii: "/")) ?? [] where !part.elementsEqual(".".utf8) {
        depth += part.elementsEqual("..".utf8) ? -1 : 1
        if depth < 0 { return true }
      }
      return false
    }
  }

  @Test func `no path leaves the allocation`() {
    #expect(escape { AllocationPath.root.appending($0)?.description } == nil)
  }

  @Test func `paths that are split into characters instead of bytes are found`() {
    #expect(escape { $0.split(separator: "/").contains("..") ? nil : $0 } != nil)
  }
}
