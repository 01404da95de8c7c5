import Base
import Simulator
import Testing

@Suite struct OperationTests {
  @Test func nothingIsLostWhileMachinesFailUnderLoad() {
    Seeds.play(OperationScenario.self, runs: 3, test: "nothingIsLostWhileMachinesFailUnderLoad")
  }

  /// 784: a deposed leader acknowledges that a job is stopped. 1690: a read is forwarded over a connection that a
  /// partition has left dead. 3506: requests from before a partition arrive after a snapshot.
  /// 11146: a replaced server is looked for under its old name.
  /// A seed tells another story once the scenario draws more numbers.
  @Test(arguments: [UInt64(784), 1690, 3506, 11146]) func seedsThatFoundBugsStayClean(seed: UInt64) {
    #expect(ScenarioResult.run(OperationScenario.self, seed: seed).violations == [])
  }

  /// Both are complete in the buffer when the first is answered; nothing else wakes the agent up.
  @Test func pipelinedRequestsAreAnsweredInOneTurn() throws {
    let story = Story(servers: 1)
    try story.form()
    let requests = story.simulation.request(
      story.servers[0], [("GET", "/v1/agent/members", ""), ("GET", "/v1/agent/health", ""), ("GET", "/v1/regions", "")])
    for request in requests { #expect(story.servers[0].responses[request]?.status == 200) }
  }
}
