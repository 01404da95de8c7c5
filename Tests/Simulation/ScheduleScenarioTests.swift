import Raft
import Simulator
import Testing

/// `make sim SCENARIO=schedules` searches more seeds.
@Suite struct ScheduleScenarioTests {
  /// The host of a run loses its power in the run's first second.
  @Test func `each time runs once or is reported`() {
    #expect(ScenarioResult.run(ScheduleScenario.self, seed: 9).violations == [])
  }

  @Test func `a leader that forgets the launches is caught`() {
    let violations = ScenarioResult.run(ScheduleScenario(seed: 1, plantedBug: .runsForgotten)).violations
    #expect(violations.first?.contains("has had a run before") == true)
  }
}
