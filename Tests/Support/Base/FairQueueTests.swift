import Base
import Testing

@Suite struct FairQueueTests {
  private var queue = FairQueue<Character?, String>(capacity: 12)

  private mutating func append(_ items: String..., bytes: Int = 1) -> [Bool] {
    items.map { queue.append($0, bytes: bytes, to: $0.first) }
  }

  @Test mutating func `lanes take turns and keep their order`() {
    _ = append("a1", "a2", "a3", "b1", "c1", "b2")
    let order = (0..<7).compactMap { _ in queue.popFirst() }
    #expect(order == ["a1", "b1", "c1", "a2", "b2", "a3"] && queue.isEmpty)
  }

  @Test mutating func `a full queue still has room for light senders`() {
    #expect(append("a1", "a2", "a3", "a4", "b1", "b2", bytes: 4) == [true, true, true, false, true, false])
    while queue.popFirst() != nil {}
    #expect(append("a5", "a6", bytes: 100) == [true, false])
  }
}
