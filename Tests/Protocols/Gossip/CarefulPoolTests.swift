import Base
import Gossip
import MessagePack
import Testing

/// How a large pool shields the layer above, and how stalled loops behave.
@Suite struct CarefulPoolTests {
  @Test func `a reported death of an unsuspected node starts a suspicion, and a refutation ends it`() {
    var bench = Bench { $0.smallPoolMaximum = 0 }
    bench.alive("x", 3)
    bench.alive("y", 4)
    _ = bench.layer.takeLines()
    bench.accuse(.dead, "x", incarnation: 1, from: "y")
    #expect(bench.layer.takeLines() == [])
    #expect(bench.machine.suspectCount == 1)
    bench.alive("x", 3, incarnation: 2)
    #expect(bench.machine.suspectCount == 0)
    #expect(bench.layer.takeLines() == [])
  }

  /// Packets from a shunned node are ignored, and a lie about a member's address does not cut that member off.
  @Test func `a shunned node gets no answer, and a member cannot be shunned by forgery`() {
    var bench = Bench()
    bench.alive("x", 3)
    bench.layer.refused = "foreign"
    bench.layer.shunsRefused = true
    bench.alive("foreign", 9)
    bench.alive("foreign", 3)
    _ = bench.takeDatagrams()
    var ping: [UInt8] = []
    PingMessage.encode(
      sequence: 7, node: utf8("us"), source: Bench.address(9), sourceNode: utf8("foreign"), into: &ping)
    bench.receive(ping, from: Bench.address(9))
    let foreign = bench.takeDatagrams()
    #expect(foreign.isEmpty)
    bench.receive(ping, from: Bench.address(3))
    let member = bench.takeDatagrams()
    #expect(member.count == 1)
    // The machine at that address now belongs to our pool.
    bench.alive("y", 9)
    _ = bench.takeDatagrams()
    bench.receive(ping, from: Bench.address(9))
    let welcome = bench.takeDatagrams()
    #expect(welcome.count == 1)
  }

  @Test func `a reported death of a suspect, or a leave, is accepted immediately`() {
    var bench = Bench { $0.smallPoolMaximum = 0 }
    bench.alive("x", 3)
    bench.alive("y", 4)
    _ = bench.layer.takeLines()
    bench.accuse(.suspect, "x", incarnation: 1, from: "y")
    bench.accuse(.dead, "x", incarnation: 1, from: "y")
    #expect(bench.layer.takeLines() == ["dead x"])
    bench.accuse(.dead, "y", incarnation: 1, from: "y")
    #expect(bench.layer.takeLines() == ["left y"])
  }

  @Test func `a node that died twice is reported as back only after a probation period`() {
    var bench = Bench {
      $0.smallPoolMaximum = 0
      $0.verifiesDeaths = false
      $0.probation = .seconds(2)
    }
    bench.alive("x", 3)
    bench.accuse(.dead, "x", incarnation: 1, from: "y")
    bench.alive("x", 3, incarnation: 2)
    #expect(bench.layer.takeLines() == ["joined x", "dead x", "joined x"])
    bench.accuse(.dead, "x", incarnation: 2, from: "y")
    bench.alive("x", 3, incarnation: 3)
    #expect(bench.layer.takeLines() == ["dead x"])
    // A third death before the report: the layer above sees neither.
    bench.accuse(.dead, "x", incarnation: 3, from: "y")
    bench.alive("x", 3, incarnation: 4)
    #expect(bench.layer.takeLines() == [])
    bench.advance(.seconds(3))
    #expect(bench.layer.takeLines() == [])
    bench.advance(.seconds(2))
    #expect(bench.layer.takeLines() == ["joined x"])
    // After a long time, a death counts as the first again.
    bench.advance(.minutes(11))
    _ = bench.layer.takeLines()
    bench.alive("z", 5)
    bench.accuse(.dead, "z", incarnation: 1, from: "y")
    bench.alive("z", 5, incarnation: 2)
    #expect(bench.layer.takeLines() == ["joined z", "dead z", "joined z"])
  }

  @Test func `in a large pool, nodes that go silent together are removed together`() {
    func removals(after hold: Interval) -> [[String]] {
      var bench = Bench {
        $0.smallPoolMaximum = 0
        $0.removalHold = hold
      }
      bench.alive("x", 3)
      bench.alive("y", 4)
      for name in ["x", "y"] {
        for accuser in ["a", "b", "c", "d", "e"] { bench.accuse(.suspect, name, incarnation: 1, from: accuser) }
        bench.advance(.seconds(2))
      }
      _ = bench.layer.takeLines()
      var steps: [[String]] = []
      for _ in 0..<400 {
        bench.advance(.milliseconds(100))
        let lines = bench.layer.takeLines().sorted()
        if !lines.isEmpty { steps.append(lines) }
      }
      return Array(steps.prefix(2))
    }
    #expect(removals(after: .zero) == [["dead x"], ["dead y"]])
    #expect(removals(after: .seconds(5)).first == ["dead x", "dead y"])
  }

  @Test func `in a small pool, deaths and returns are always reported immediately`() {
    var bench = Bench()
    bench.alive("x", 3)
    for incarnation in 1...3 {
      bench.accuse(.dead, "x", incarnation: UInt32(incarnation), from: "y")
      bench.alive("x", 3, incarnation: UInt32(incarnation + 1))
    }
    #expect(
      bench.layer.takeLines() == ["joined x", "dead x", "joined x", "dead x", "joined x", "dead x", "joined x"])
  }

  @Test func `a paused loop sends nothing and sets no deadline`() {
    var bench = Bench()
    bench.alive("x", 3)
    _ = bench.takeDatagrams()
    bench.machine.paused = .all
    #expect(bench.machine.deadline == .distantFuture)
    bench.advance(.seconds(30))
    #expect(bench.takeDatagrams().isEmpty)
    bench.machine.paused = []
    bench.advance(.seconds(10))
    #expect(!bench.takeDatagrams().isEmpty)
  }

  @Test func `the order of a list does not matter when finding nodes`() {
    struct Named: NameTableRecord {
      var name: [UInt8]
      static let vacant = Named(name: [])
    }
    var table = NameTable<Named>()
    for name in ["b", "d", "a", "c"] { table.insert(Named(name: utf8(name))) }
    for order in [["a", "b", "c", "d"], ["d", "c", "b", "a"], ["a", "x", "c", "d", "d"], ["0", "zz"]] {
      var position = 0
      for name in order {
        let plain = table.find(utf8(name).bytes)
        #expect(table.find(utf8(name).bytes, next: &position) == plain)
      }
    }
  }
}
