import Raft
import Simulator
import Testing

/// `make sim SCENARIO=releases` searches more seeds, and `.ci/gates/flaws` plants its bugs.
@Suite struct ReleaseScenarioTests {
  @Test func `releases and reboots keep their promises, and a seed repeats its run`() {
    let runs = (0..<2).map { _ in ScenarioResult.run(ReleaseScenario.self, seed: 12) }
    #expect(runs[0].violations == [] && runs[0].statistics.events == runs[1].statistics.events)
    #expect(runs[0].statistics.releases > 2 && runs[0].statistics.reboots > 0)
  }

  @Test(arguments: [15, 20] as [UInt64]) func `three servers keep them under many faults`(seed: UInt64) {
    #expect(ScenarioResult.run(ReleaseScenario.self, seed: seed).violations == [])
  }
}
