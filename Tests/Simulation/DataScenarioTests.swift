import Raft
import Simulator
import Testing

/// `make sim SCENARIO=data` searches more seeds.
@Suite struct DataScenarioTests {
  @Test func `moves, restores and pushes lose nothing, and a seed repeats its run`() {
    let runs = (0..<2).map { _ in ScenarioResult.run(DataScenario.self, seed: 1) }
    #expect(runs[0].violations == [] && runs[0].statistics.events == runs[1].statistics.events)
  }

  @Test func `a move that commits before its target has adopted the copy is caught`() {
    let violations = ScenarioResult.run(DataScenario(seed: 1, plantedBug: .commitBeforeAdopt)).violations
    #expect(violations.first?.contains("does not have its data") == true)
  }
}
