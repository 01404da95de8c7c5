import Base
import Gossip
import Membership
import MessagePack
import Testing

/// A peer forges a message with an incarnation so high that the member itself cannot exceed it.
@Suite struct LastWordTests {
  private static let forged = SerfTags(["port": "666"]).metadata

  private func dials(_ bench: Bench) -> [SocketAddress] {
    bench.effects.outbox.directives.compactMap { if case .connect(_, let to, _) = $0 { to } else { nil } }
  }

  @Test(arguments: [UInt32.max, UInt32.max - 1, UInt32(1) << 22])
  func `a jump in incarnation is checked with the member itself`(incarnation: UInt32) {
    var bench = Bench()
    bench.alive("b", 2)
    _ = bench.takeDatagrams()
    bench.alive("b", 2, incarnation: incarnation, metadata: Self.forged)
    #expect(bench.incarnation("b") == 1)
    #expect(dials(bench) == [Bench.address(2)])
    bench.accuse(.dead, "b", incarnation: incarnation, from: "c")
    bench.accuse(.suspect, "b", incarnation: incarnation, from: "c")
    bench.accuse(.dead, "b", incarnation: incarnation, from: "b")
    #expect(bench.state("b") == .alive)
  }

  /// What a member reports about itself over a stream is trusted, however it got that number.
  @Test func `a member's own report of its incarnation is trusted`() {
    var bench = Bench()
    bench.alive("b", 2)
    var tags = SerfTags(["port": "4647"]).metadata
    for _ in 0..<2 {
      let id = bench.accept(Bench.address(2))
      var message: [UInt8] = []
      PushPullHeader(nodes: 1, userStateBytes: 0, isJoin: false).encode(into: &message)
      PushPullNode.encode(
        name: utf8("b"), address: Bench.address(2), metadata: tags, incarnation: .max, state: .alive, versions: .nomad,
        into: &message)
      bench.stream(id, message)
      #expect(bench.incarnation("b") == .max)
      let node = utf8("b")
      #expect(bench.machine.nodes.find(node.bytes).map { bench.machine.nodes[$0].metadata } == tags)
      // It has no higher number left for its next tags.
      tags = SerfTags(["port": "4649"]).metadata
    }
    bench.accuse(.dead, "b", incarnation: .max, from: "c")
    #expect(bench.state("b") == .alive)
  }
}
