import Simulator
import Testing

/// Seeds that once failed, and checks of the simulator itself. `make sim` searches new seeds, optimised.
@Suite struct SimulationTests {
  /// The agent dies with a record that a full disk has kept out of date.
  @Test(arguments: [120, 122] as [UInt64]) func `a task that has ended does not start again`(seed: UInt64) {
    #expect(ScenarioResult.run(TaskScenario.self, seed: seed).violations == [])
  }

  @Test func `an end that is relied on before it is on the disk is found`() {
    let isFound = (1...40).contains { (seed: UInt64) in
      let scenario = TaskScenario(seed: seed, plantedBug: nil, skipsSynchronising: true)
      guard scenario.configuration.contains("outages") else { return false }
      scenario.play()
      return !scenario.simulation.checker.violations.isEmpty
    }
    #expect(isFound)
  }

  @Test func `the same seed produces the same run`() {
    let runs = (0..<2).map { _ in ScenarioResult.run(ChaosScenario.self, seed: 4711) }
    #expect(runs[0].statistics.events == runs[1].statistics.events)
    #expect(runs[0].statistics.faults == runs[1].statistics.faults)
    #expect(runs[0].standing == runs[1].standing)
  }
}
