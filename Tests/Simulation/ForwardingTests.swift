import Base
import Testing
import Wire
import Workload

@testable import Server
@testable import Simulator

/// Requests that a follower forwards to its leader.
@Suite struct ForwardingTests {
  private let story = Story()

  @Test func `a deployment that a follower lacks is read from the leader`() throws {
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

  @Test func `blocking queries leave room for writes and end with their caller`() throws {
    try story.form()
    let follower = story.followers[0]
    var options = QueryOptions(region: "global")
    options.minQueryIndex = 1_000_000
    let calls = (0..<4200).map { _ in story.simulation.call(follower, .nodeList) { options.pack(into: &$0) } }
    #expect(try story.ask(follower, .jobDeregister, within: .seconds(1), ("JobID", "web")).errorText == nil)
    #expect(try story.ask(follower, .nodeList).errorText?.contains("too many reads") == true)
    for call in calls { story.simulation.cancel(call, at: follower) }
    #expect(try story.ask(follower, .nodeList).errorText == nil)
  }

  @Test func `a voter is trusted before gossip knows it`() throws {
    try story.form()
    let (restarted, other) = (story.followers[0], story.followers[1])
    story.simulation.crash(restarted)
    story.simulation.start(restarted)
    try #require(restarted.server?.region.directory.hasServer(at: other.plan.host) == false)
    let trusted = [other.plan.host, AgentPlan.host(77)].map { host in
      restarted.process?.machine.server?.core.isTrusted(host)
    }
    #expect(trusted == [true, false])
  }

  /// One follower becomes the leader and answers its own read. The other forwards its read again.
  @Test func `a read moves from a silent leader to the next, and a write is not repeated`() throws {
    try story.form()
    let leader = try #require(story.leader)
    let followers = story.followers
    for follower in followers { #expect(try story.request(follower, "GET", "/v1/nodes").status == 200) }
    story.simulation.isolate([leader.number])
    let reads = followers.compactMap { story.simulation.request($0, "GET", "/v1/nodes") }
    let write = try #require(story.simulation.request(followers[0], "DELETE", "/v1/job/web"))
    story.run(.seconds(10))
    let statuses = zip(followers, reads).compactMap { follower, read in follower.responses[read]?.status }
    #expect(statuses == [200, 200])
    #expect(followers[0].responses[write]?.status == 500)
  }

  @Test func `a blocking query moves from a frozen leader to the next`() throws {
    try story.form()
    let leader = try #require(story.leader)
    let followers = story.followers
    let reads = followers.compactMap { story.simulation.request($0, "GET", "/v1/namespaces?index=1") }
    story.run(.seconds(1))
    story.simulation.freeze(leader, for: .minutes(1))
    story.run(.seconds(10))
    #expect(try story.request(followers[0], "PUT", "/v1/namespace/a", #"{"Name": "a"}"#).status == 200)
    story.run(.seconds(1))
    #expect(zip(followers, reads).compactMap { follower, read in follower.responses[read]?.status } == [200, 200])
  }

  /// The connection to the leader times out at some point after the cut, perhaps with the read on it.
  @Test(arguments: [34, 36, 38, 40]) func `a read outlives its connection`(seconds: Int) throws {
    try story.form()
    let follower = story.followers[0]
    #expect(try story.request(follower, "GET", "/v1/nodes").status == 200)
    story.simulation.isolate([follower.number])
    story.run(.seconds(1) * seconds)
    story.simulation.heal()
    #expect(try story.request(follower, "GET", "/v1/nodes").status == 200)
  }
}
