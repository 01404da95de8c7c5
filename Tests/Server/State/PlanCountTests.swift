import Base
import State
import Testing
import Wire
import Workload

@Suite struct PlanCountTests {
  private var state = StateStore()

  private mutating func apply(_ type: MessageType, _ message: some Record) {
    state.apply(state.lastIndex + 1, [type.rawValue] + message.packed)
  }

  @Test mutating func `a plan that alternates between jobs counts each allocation for its own job`() throws {
    for id in ["api", "web"] {
      var definition = JobDefinition()
      definition.id = id
      apply(.jobRegister, EncodedFields("Job", try Job(definition)))
    }
    var plan = PlanResult()
    for (number, id) in ["web", "web", "api", "web"].enumerated() {
      var allocation = Allocation()
      allocation.id = AllocationID(high: 1, low: UInt64(number))
      allocation.jobKey = JobKey(id: id)
      allocation.groupName = "front"
      allocation.job = state.job(allocation.jobKey)
      plan.updated.append(allocation)
    }
    apply(.plan, plan)
    #expect(state.summary(of: JobKey(id: "web"))?.groups["front"]?.starting == 3)
    #expect(state.summary(of: JobKey(id: "api"))?.groups["front"]?.starting == 1)
  }
}
