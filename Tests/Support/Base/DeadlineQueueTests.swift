import Base
import Testing

@Suite struct DeadlineQueueTests {
  /// Any sequence of calls produces the same result as a sorted array.
  @Test(arguments: [3, 40, 2000]) func `agrees with a sorted array`(keys: Int) {
    var random = RandomSource(seed: UInt64(keys))
    var queue = DeadlineQueue<Int>()
    var plain: [Int: Instant] = [:]
    var now = Instant.start
    for _ in 0..<30_000 {
      let key = random.below(keys)
      switch random.below(10) {
      case 0:
        queue.remove(key)
        plain[key] = nil
      case 1:
        now += .milliseconds(Int64(random.below(400)))
        let due = plain.filter { $0.value <= now }.sorted { $0.value < $1.value }
        var popped: [Instant] = []
        while let one = queue.popDue(at: now) {
          popped.append(plain.removeValue(forKey: one) ?? .distantFuture)
        }
        #expect(popped == due.map(\.value))
      default:
        let deadline = now + .milliseconds(Int64(random.below(5000)) - 100)
        queue.set(key, at: deadline)
        plain[key] = deadline
      }
      #expect(queue.count == plain.count)
      #expect(queue.entryCount <= 2 * plain.count + DeadlineQueue<Int>.spare)
      #expect(queue[key] == plain[key])
      #expect((queue.next ?? .distantFuture) <= (plain.values.min() ?? .distantFuture))
    }
  }

  @Test func `equal deadlines always expire in the same order`() {
    func order() -> [Int] {
      var queue = DeadlineQueue<Int>()
      for key in 0..<100 { queue.set(key, at: .start + .seconds(Int64(key % 3))) }
      for key in stride(from: 0, to: 100, by: 7) { queue.remove(key) }
      var result: [Int] = []
      while let key = queue.popDue(at: .distantFuture) { result.append(key) }
      return result
    }
    #expect(order() == order())
    #expect(order().count == 85)
  }
}
