import Raft
import Simulator
import Testing

/// `make sim SCENARIO=mirrors` searches more seeds.
@Suite struct MirrorScenarioTests {
  @Test func `a mirror takes over with every write, and a seed repeats its run`() {
    let runs = (0..<2).map { _ in ScenarioResult.run(MirrorScenario.self, seed: 1) }
    #expect(runs[0].violations == [] && runs[0].statistics.events == runs[1].statistics.events)
  }

  @Test func `the promotion of an outdated mirror is caught`() {
    let violations = ScenarioResult.run(MirrorScenario(seed: 3, plantedBug: .outdatedMirrorPromoted)).violations
    #expect(violations.first?.contains("lacks acknowledged writes") == true)
  }

  @Test func `a deposed primary that resumes before it has killed its tasks is caught`() {
    let violations = ScenarioResult.run(MirrorScenario(seed: 1, plantedBug: .earlyResume)).violations
    #expect(violations.first?.contains("lacks acknowledged writes") == true)
  }
}
