import Base
import Scheduler
import Testing
import Wire
import Workload

@Suite struct EvaluationQueueTests {
  private let start = WallTime(unixNanoseconds: 1_000_000_000)

  private func order(_ job: String, priority: Int = 50, index: UInt64, at time: WallTime? = nil) -> Evaluation {
    var evaluation = Evaluation(
      id: EvaluationID(high: index, low: 0), jobKey: JobKey(id: job), triggeredBy: Trigger.jobRegister)
    evaluation.priority = priority
    evaluation.createIndex = index
    evaluation.modifyIndex = index
    if let time { evaluation.waitUntil = GoTime(time) }
    return evaluation
  }

  @Test func `a new round goes behind all that is waiting`() {
    var queue = EvaluationQueue()
    queue.add(order("a", priority: 1, index: 1))
    queue.beginRound()
    for evaluation in [order("b", index: 2), order("c", priority: 100, index: 3)] { queue.add(evaluation) }
    #expect((0..<3).map { _ in queue.next(at: start)?.evaluation.jobKey.id } == ["a", "c", "b"])
  }

  @Test func `evaluations are ordered by priority, then by age`() {
    var queue = EvaluationQueue()
    for evaluation in [order("a", index: 3), order("b", index: 2), order("c", priority: 70, index: 4)] {
      queue.add(evaluation)
    }
    #expect((0..<4).map { _ in queue.next(at: start)?.evaluation.jobKey.id } == ["c", "b", "a", nil])
  }

  @Test func `one pass covers all evaluations of a job`() {
    var queue = EvaluationQueue()
    for index in UInt64(1)...3 { queue.add(order("a", index: index)) }
    let next = queue.next(at: start)
    #expect(next?.evaluation.createIndex == 3 && next?.others.map(\.createIndex) == [1, 2])
    #expect(queue.isEmpty)
  }

  @Test func `a job has only one evaluation in progress at a time`() {
    var queue = EvaluationQueue()
    queue.add(order("a", index: 1))
    _ = queue.next(at: start)
    queue.add(order("a", index: 2))
    #expect(queue.next(at: start) == nil && queue.deadline == nil)
    queue.finish(JobKey(id: "a"))
    #expect(queue.next(at: start)?.evaluation.createIndex == 2)
  }

  @Test func `a delayed evaluation waits until it is due`() {
    var queue = EvaluationQueue()
    queue.add(order("a", index: 1, at: start + .seconds(5)))
    #expect(queue.next(at: start) == nil && queue.deadline == start + .seconds(5))
    #expect(queue.next(at: start + .seconds(5))?.evaluation.createIndex == 1)
  }

  @Test func `node-specific evaluations do not replace each other`() {
    var queue = EvaluationQueue()
    for index in UInt64(1)...2 {
      var evaluation = order("sys", index: index)
      evaluation.triggeredBy = Trigger.queuedAllocations
      evaluation.nodeID = RecordID(high: index, low: 0)
      queue.add(evaluation)
    }
    #expect(queue.next(at: start)?.others.isEmpty == true)
    queue.finish(JobKey(id: "sys"))
    #expect(queue.next(at: start)?.others.isEmpty == true)
  }
}
