import Scheduler
import Testing
import Workload

@Suite struct BlockedEvaluationsTests {
  private func waiting(_ job: String, _ number: UInt64, priority: Int = 50) -> Evaluation {
    var evaluation = Evaluation(
      id: EvaluationID(high: 0, low: number), jobKey: JobKey(id: job), triggeredBy: Trigger.queuedAllocations)
    evaluation.status = .blocked
    evaluation.priority = priority
    evaluation.createIndex = number
    return evaluation
  }

  @Test func `each job keeps only its newest blocked evaluation`() {
    var blocked = BlockedEvaluations()
    #expect(blocked.add(waiting("a", 1)) == nil)
    #expect(blocked.add(waiting("b", 2)) == nil)
    let older = blocked.add(waiting("a", 3))
    #expect(older?.status == .canceled && older?.createIndex == 1)
    #expect(blocked.wake().map(\.createIndex) == [2, 3] && blocked.isEmpty)
  }

  @Test func `the highest-priority job is unblocked first`() {
    var blocked = BlockedEvaluations()
    for evaluation in [waiting("a", 1), waiting("b", 2, priority: 80)] { _ = blocked.add(evaluation) }
    #expect(blocked.wake().map(\.jobKey.id) == ["b", "a"])
  }

  @Test func `an evaluation that is removed is no longer blocked`() {
    var blocked = BlockedEvaluations()
    for evaluation in [waiting("a", 1), waiting("b", 2)] { _ = blocked.add(evaluation) }
    blocked.remove(waiting("a", 1))
    #expect(blocked.wake().map(\.jobKey.id) == ["b"])
  }
}
