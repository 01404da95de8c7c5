import Base
import Testing
import Wire
import Workload

/// Sharing memory must never show.
@Suite struct AllocationSharingTests {
  @Test(arguments: [7, 8, 9, 40, 300, 20_000]) func `task states come back whichever bytes differ`(length: Int) {
    var (pool, random) = (AllocationPool(), RandomSource(seed: 1))
    var text = [UInt8](repeating: 65, count: length)
    for round in 0..<60 {
      for _ in 0..<round % 12 { text[Int(random.next() % UInt64(length))] &+= 1 }
      if round.isMultiple(of: 5) { text[length - 1] &+= 1 }
      var allocation = Allocation()
      allocation.encodedTaskStates = Encoded(bytes: text.packed)
      var compact = allocation
      pool.compact(&compact)
      #expect(compact.encodedTaskStates.bytes == text.packed && compact.packed == allocation.packed)
    }
  }

  @Test func `a change does not reach the allocations that share the field`() {
    var first = Allocation()
    first.groupName = "web"
    var second = Allocation()
    second.groupName = "web"
    let isShared = second.shareStorage(with: first)
    (second.groupName, second.desiredDescription) = ("db", "stopped")
    #expect(first.groupName == "web" && first.desiredDescription == "" && Allocation().desiredDescription == "")
    let isStillShared = second.shareStorage(with: first)
    #expect(isShared && !isStillShared && second.groupName == "db")
  }
}
