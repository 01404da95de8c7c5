import Base
import JSON
import Testing
import Workload

@testable import Scheduler

/// The fleet's incremental state must match a full recomputation.
@Suite struct FleetTests {
  @Test(arguments: 1...8) func `incremental updates match a full recomputation`(_ seed: UInt64) throws {
    var history = try History(seed: seed)
    for _ in 1...60 { _ = try history.next() }
    let kept = history.cluster.fleet
    var counted = Fleet()
    for node in history.cluster.nodes.values {
      counted.set(node, allocations: history.cluster.allocations(on: node.id))
    }
    #expect(kept.ids == counted.ids)
    #expect(kept.used == counted.used)
    #expect(kept.isSchedulable == counted.isSchedulable)
    #expect(kept.occupancies.map { Set($0.ports) } == counted.occupancies.map { Set($0.ports) })
    for place in 0..<kept.count {
      #expect(kept.kind(at: place) == counted.kind(at: place))
      #expect(abs(kept.freeCapacities[place].cpu - counted.freeCapacities[place].cpu) < 1e-9)
    }
  }

  @Test func `identical nodes share one kind`() throws {
    var fleet = Fleet()
    for number in 1...4 {
      let kernel: JSONValue = number < 4 ? "linux" : "freebsd"
      fleet.set(NodeProfile(name: "n\(number)", number: number, ["attr": ["kernel.name": kernel]]))
    }
    #expect(Set(fleet.kindIndexes).count == 2)
    fleet.remove(fleet.ids[3])
    #expect(Set(fleet.kindIndexes).count == 1 && fleet.count == 3)
  }
}
