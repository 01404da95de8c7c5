import Base
import Gossip
import MessagePack
import Testing

@Suite struct NodeTransitionTests {
  @Test func `an alive message adds a member`() {
    var bench = Bench()
    bench.alive("b", 2)
    let joinEvents = bench.layer.takeLines()
    #expect(joinEvents == ["joined b"])
    bench.alive("b", 2)
    let repeatEvents = bench.layer.takeLines()
    #expect(repeatEvents.isEmpty)
    bench.alive("b", 2, incarnation: 2, metadata: hex("ff80"))
    let updateEvents = bench.layer.takeLines()
    #expect(updateEvents == ["updated b"])
    bench.alive("b", 2, incarnation: 1, metadata: [])
    #expect(bench.incarnation("b") == 2)
  }

  @Test func `suspicion ends in death or refutation`() {
    var bench = Bench { $0.probeInterval = .hours(10) }
    bench.alive("b", 2)
    bench.alive("c", 3)
    _ = bench.layer.takeLines()
    bench.accuse(.suspect, "b", incarnation: 0, from: "c")
    #expect(bench.state("b") == .alive)
    bench.accuse(.suspect, "b", incarnation: 1, from: "c")
    #expect(bench.state("b") == .suspect)
    bench.alive("b", 2, incarnation: 1)
    #expect(bench.state("b") == .suspect)
    bench.alive("b", 2, incarnation: 2)
    #expect(bench.state("b") == .alive)
    let refutationEvents = bench.layer.takeLines()
    #expect(refutationEvents.isEmpty)
  }

  @Test func `a silent suspect dies after the minimum time in a small pool`() {
    var bench = Bench()
    bench.alive("b", 2)
    _ = bench.layer.takeLines()
    bench.accuse(.suspect, "b", incarnation: 1, from: "c")
    bench.advance(.milliseconds(29_999))
    #expect(bench.state("b") == .suspect)
    bench.advance(.milliseconds(1))
    #expect(bench.state("b") == .dead)
    let timeoutEvents = bench.layer.takeLines()
    #expect(timeoutEvents == ["dead b"])
  }

  @Test func `death and leaving are final until a higher incarnation`() {
    var bench = Bench()
    bench.alive("b", 2)
    bench.accuse(.dead, "b", incarnation: 1, from: "b")
    bench.accuse(.dead, "b", incarnation: 1, from: "c")
    let leaveEvents = bench.layer.takeLines()
    #expect(leaveEvents == ["joined b", "left b"])
    bench.alive("b", 2, incarnation: 1)
    #expect(bench.state("b") == .left)
    bench.alive("b", 2, incarnation: 2)
    let rejoinEvents = bench.layer.takeLines()
    #expect(rejoinEvents == ["joined b"])
    bench.accuse(.dead, "b", incarnation: 2, from: "c")
    let deathEvents = bench.layer.takeLines()
    #expect(deathEvents == ["dead b"])
  }

  @Test(arguments: [(UInt32(1), UInt32(2)), (50, 51), (4_294_967_294, 4_294_967_295), (4_294_967_295, 4_294_967_295)])
  func `refutes with a higher incarnation`(accused: UInt32, answered: UInt32) {
    var bench = Bench()
    bench.alive("b", 2)
    _ = bench.takeDatagrams()
    bench.accuse(.suspect, "us", incarnation: accused, from: "b")
    #expect(bench.incarnation("us") == answered)
    #expect(bench.machine.awareness == 1)
    #expect(bench.state("us") == .alive)
    bench.advance(.milliseconds(20))
    let sent = bench.takeDatagrams().flatMap { messages(in: $0.bytes) }
    #expect(
      sent.contains { message in
        guard message[0] == GossipMessageKind.alive.rawValue else { return false }
        return (try? AliveMessage(message.bytes.extracting(1..<message.count)).incarnation) == answered
      })
  }

  @Test func `refutes a forged leave in its own name`() {
    var bench = Bench()
    bench.alive("b", 2)
    bench.accuse(.dead, "us", incarnation: 60, from: "us")
    #expect(bench.incarnation("us") == 61)
    #expect(bench.state("us") == .alive)
  }

  @Test func `refutes an alive message in its name that it did not send`() {
    var bench = Bench()
    // Our own announcement coming back is only an echo.
    bench.alive("us", 1, incarnation: 1)
    #expect(bench.incarnation("us") == 1)
    bench.alive("us", 1, incarnation: 7)
    #expect(bench.incarnation("us") == 8)
    bench.alive("us", 1, incarnation: 8, metadata: hex("ff80"))
    #expect(bench.incarnation("us") == 9)
  }

  @Test func `a name belongs to one address until its node leaves`() {
    var bench = Bench()
    bench.alive("b", 2)
    bench.alive("b", 9, incarnation: 5)
    bench.alive("us", 9, incarnation: 5)
    let conflicts = bench.layer.takeLines()
    #expect(
      conflicts == ["joined b", "conflict b 127.0.0.9:4648", "conflict us 127.0.0.9:4648"])
    #expect(bench.incarnation("us") == 1)
    bench.accuse(.dead, "b", incarnation: 1, from: "c")
    bench.alive("b", 9, incarnation: 5)
    let conflictEvents = bench.layer.takeLines()
    #expect(conflictEvents == ["dead b", "conflict b 127.0.0.9:4648"])
    bench.alive("c", 3)
    bench.accuse(.dead, "c", incarnation: 1, from: "c")
    bench.alive("c", 9, incarnation: 1)
    let moveEvents = bench.layer.takeLines()
    #expect(moveEvents == ["joined c", "left c", "joined c"])
  }

  @Test func `forgets dead nodes after a minute`() {
    var bench = Bench()
    bench.alive("b", 2)
    bench.accuse(.dead, "b", incarnation: 1, from: "c")
    bench.advance(.seconds(59))
    #expect(bench.state("b") == .dead)
    bench.advance(.seconds(12))
    #expect(bench.state("b") == nil)
    // Now another address may claim the name.
    bench.alive("b", 9)
    #expect(bench.state("b") == .alive)
  }

  @Test func `ignores invalid nodes`() {
    var bench = Bench { $0.nodesMax = 3 }
    let before = bench.machine.statistics[.unusable]
    bench.alive("", 2)
    bench.alive(String(repeating: "x", count: 513), 2)
    bench.alive("b", 2, metadata: [UInt8](repeating: 1, count: 513))
    // Only five version bytes; an address of five bytes; a minimum protocol version above the maximum.
    bench.receive(
      hex(
        """
        0486a441646472a47f000002ab496e6361726e6174696f6e01a44d657461c0a44e6f6465a162a450
        6f727401a356736ea50105020205
        """))
    bench.receive(
      hex(
        """
        0486a441646472a57f00000203ab496e6361726e6174696f6e01a44d657461c0a44e6f6465a162a4
        506f727401a356736ea6010502020504
        """))
    bench.receive(
      hex(
        """
        0486a441646472a47f000002ab496e6361726e6174696f6e01a44d657461c0a44e6f6465a162a450
        6f727401a356736ea6060502020504
        """))
    #expect(bench.machine.statistics[.unusable] == before + 6)
    #expect(bench.machine.nodes.count == 1)
    for index in 2..<10 { bench.alive("n\(index)", UInt32(index)) }
    #expect(bench.machine.nodes.count == 3)
    #expect(bench.machine.statistics[.limit] == 6)
  }
}
