import Lanes
import Testing

@Suite struct LaneTests {
  private var queue = LaneQueue<Int>()

  /// Submits twenty pieces of work, and returns those that start.
  private mutating func flood(_ lane: WorkLane) -> [Int] {
    (0..<20).compactMap { number in
      queue.append(number, to: lane)
      return queue.startNext()
    }
  }

  @Test(arguments: WorkLane.allCases)
  mutating func `a lane keeps to its share and its order`(lane: WorkLane) {
    #expect(flood(lane) == Array(0..<lane.threadsMax))
    for number in lane.threadsMax..<20 {
      queue.finish(in: lane)
      #expect([queue.startNext(), queue.startNext()] == [number, nil])
    }
  }

  @Test(arguments: WorkLane.allCases)
  mutating func `a lane has a thread while all others hang`(lane: WorkLane) {
    let hanging = WorkLane.allCases.filter { $0 != lane }.flatMap { flood($0) }
    #expect(hanging.count == WorkLane.threadCount - 1)
    #expect(flood(lane) == [0])
    queue.finish(in: lane)
    #expect(queue.startNext() == 1)
  }
}
