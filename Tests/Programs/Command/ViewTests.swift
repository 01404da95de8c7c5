import HTTP
import Testing

@testable import nomad

@Suite struct APIViewTests {
  @Test func `missing fields read as empty`() {
    let allocation = AllocationView(json: ["ID": "a"])
    #expect(allocation.id == "a")
    #expect(allocation.job.isNull)
    #expect(allocation.job.taskGroups.isEmpty)
    #expect(allocation.deploymentStatus.healthy == nil)
  }

  @Test func `a map is sorted by name`() {
    let states = AllocationView(json: ["TaskStates": ["web": ["Restarts": 2], "db": ["Restarts": 1]]]).taskStates
    let names = states.map { $0.name }
    #expect(names == ["db", "web"])
    #expect(states["web"]?.restarts == 2)
    #expect(states["cache"]?.restarts == nil)
  }
}
