import Base
import RaftSimulator
import Testing

@testable import Raft

/// One of the seeds that `make sim SCENARIO=raft` runs by the thousand in an optimised build.
@Suite struct SimulationTests {
  @Test func `a seed survives its faults, and repeats its run`() {
    let runs = (0..<2).map { _ in
      let scenario = ConsensusScenario(seed: 4711)
      scenario.run()
      return scenario
    }
    #expect(runs[0].cluster.checker.violations.isEmpty, "\(runs[0].failureText)")
    #expect(runs[0].cluster.eventCount == runs[1].cluster.eventCount)
    #expect(runs[0].cluster.checker.committedEntries == runs[1].cluster.checker.committedEntries)
    #expect(!runs[0].cluster.checker.committedEntries.isEmpty)
  }
}
