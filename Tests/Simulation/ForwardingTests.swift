import Base
import Simulator
import Testing
import Workload

/// A follower that a partition has left behind.
@Suite struct ForwardingTests {
  private let story = Story()

  @Test func aDeploymentThatItLacksIsReadFromTheLeader() throws {
    story.addClient()
    try story.form()
    story.run(.seconds(1))
    let (leader, follower) = (try #require(story.leader), story.followers[0])
    story.simulation.isolate([follower.number])
    let job = """
      {"Job": {"ID": "web", "TaskGroups": [{"Name": "g",
        "Tasks": [{"Name": "t", "Driver": "raw_exec", "Config": {"command": "x"}}]}]}}
      """
    #expect(try story.request(leader, "PUT", "/v1/job/web", job).status == 200)
    func deployment(at server: VirtualAgent) -> Deployment? {
      server.server?.state.latestDeployment(of: JobKey(id: "web"))
    }
    try story.wait("a deployment") { deployment(at: leader) != nil }
    let id = try #require(deployment(at: leader)).id
    story.simulation.heal()
    try #require(deployment(at: follower) == nil)
    #expect(try story.request(follower, "GET", "/v1/deployment/\(id)?stale").status == 200)
  }

  /// The connection to the leader times out at some point after the cut, perhaps with the read on it.
  @Test(arguments: [34, 36, 38, 40]) func aReadOutlivesItsConnection(seconds: Int) throws {
    try story.form()
    let follower = story.followers[0]
    #expect(try story.request(follower, "GET", "/v1/nodes").status == 200)
    story.simulation.isolate([follower.number])
    story.run(.seconds(1) * seconds)
    story.simulation.heal()
    #expect(try story.request(follower, "GET", "/v1/nodes").status == 200)
  }
}
