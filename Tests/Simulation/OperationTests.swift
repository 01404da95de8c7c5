import Base
import Simulator
import Testing

@Suite struct OperationTests {
  /// Both are complete in the buffer when the first is answered; nothing else wakes the agent up.
  @Test func `pipelined requests are answered in one turn`() throws {
    let story = Story(servers: 1)
    try story.form()
    let requests = story.simulation.request(
      story.servers[0], [("GET", "/v1/agent/members", []), ("GET", "/v1/agent/health", []), ("GET", "/v1/regions", [])])
    for request in requests { #expect(story.servers[0].responses[request]?.status == 200) }
  }
}
