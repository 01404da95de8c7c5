import Base
import Raft
import Simulator
import Testing

/// Each accident of `OutageScenario` by itself, and the size of the log.
@Suite struct OutageScenarioTests {
  @Test(arguments: OutageScenario.Accident.allCases)
  func `what servers report stays true through an accident`(_ accident: OutageScenario.Accident) {
    // Only some moments of interruption leave a server alone with the restored state.
    for seed in UInt64(1)...(accident == .restoreInterrupted ? 8 : 1) {
      let result = ScenarioResult.run(OutageScenario(seed: seed, accidents: [accident]))
      #expect(result.violations == [], "seed \(seed), \(result.configuration)\n\(result.standing)")
    }
  }

  @Test func `few large entries are compacted like many small ones`() throws {
    let story = Story { plan in
      plan.limits.snapshotThresholdBytes = 512 << 10
      plan.limits.trailingBytes = 256 << 10
    }
    try story.form()
    let leader = try #require(story.leader)
    for version in 0..<40 {
      let padding = String(repeating: "x", count: 100_000)
      let body = #"{"Name": "large", "Meta": {"\#(version)": "\#(padding)"}}"#
      #expect(try story.request(leader, "PUT", "/v1/namespace", body).status == 200)
    }
    story.run(.seconds(1))
    for server in story.servers {
      let raft = try #require(server.server).region.raft
      #expect((2...12).contains(raft.lastLogIndex.value - raft.firstLogIndex.value))
    }
  }
}
