import Base
import Raft
import Server
import Simulator
import State
import Testing
import Workload

/// A cluster outlives silences and replaced servers without an operator.
@Suite struct UnattendedTests {
  private static let job = """
    {"Job": {"ID": "j", "TaskGroups": [{"Name": "g", "Count": 3, "Services": [{"Name": "web", "Provider": "nomad"}],
      "Tasks": [{"Name": "t", "Driver": "raw_exec", "Config": {"command": "x"}}]}]}}
    """

  private func running(on count: Int) throws -> Story {
    let story = Story()
    for number in 0..<count { story.addClient("c\(number)", of: number % 3) }
    try story.form()
    #expect(try story.request(story.servers[0], "PUT", "/v1/jobs", Self.job).status == 200)
    try story.wait("three instances") { instances(story).count == 3 }
    return story
  }

  private func instances(_ story: Story) -> Set<AllocationID> {
    let all = story.leader?.server?.state.allocations(of: JobKey(id: "j")) ?? []
    return Set(all.filter { $0.clientStatus == .running && $0.desiredStatus == .run }.map(\.id))
  }

  private func downCount(_ story: Story) -> Int {
    var count = 0
    story.leader?.server?.state.forEachNode { if $0.status == Node.down { count += 1 } }
    return count
  }

  @Test func `clients that fall silent together are down only after five minutes, and the status says why`() throws {
    let story = try running(on: 3)
    let before = instances(story)
    story.simulation.isolate(Set(story.clients.map(\.number)))
    story.run(.seconds(290))
    #expect(downCount(story) == 0)
    #expect(try story.request(story.followers[0], "GET", "/v1/overview").text.contains("at the same time"))
    try story.wait("all are down", within: .seconds(90)) { downCount(story) == 3 }
    try story.wait("their instances are lost") { instances(story).isEmpty }
    story.simulation.heal()
    try story.wait("the same instances run", within: .seconds(60)) { instances(story) == before }
    try story.wait("their services are back") { story.leader?.server?.state.services.count == 3 }
    #expect(try !story.request(story.followers[0], "GET", "/v1/overview").text.contains("at the same time"))
  }

  @Test(arguments: [2, 3, 5])
  func `a single dead host is down when its heartbeat expires`(clients: Int) throws {
    let story = try running(on: clients)
    story.run(.seconds(30))
    let client = story.clients[0]
    let status = try #require(client.client?.status)
    let expiry = try #require(status.lastHeartbeat) + status.heartbeatPeriod + .seconds(10)
    story.simulation.crash(client)
    try story.wait("it is down", within: .seconds(40)) { downCount(story) == 1 }
    #expect(story.simulation.now - expiry < .milliseconds(500))
  }

  @Test(arguments: [Simulation.Death.kill, .power])
  func `the only host keeps its instances after a silence, but not those of a stopped job`(death: Simulation.Death)
    throws
  {
    let story = try running(on: 1)
    let (before, client) = (instances(story), story.clients[0])
    story.simulation.crash(client)
    try story.wait("its instances are lost", within: .seconds(60)) { instances(story).isEmpty }
    story.simulation.start(client)
    try story.wait("the same instances run") { instances(story) == before }
    story.simulation.crash(client, death)
    try story.wait("they are lost again", within: .seconds(90)) { instances(story).isEmpty }
    #expect(try story.request(story.servers[0], "DELETE", "/v1/job/j").status == 200)
    story.simulation.start(client)
    story.run(.seconds(30))
    #expect(client.taskCount == 0 && instances(story).isEmpty)
  }

  @Test func `a leader that nobody can reach gives way`() throws {
    let story = try running(on: 3)
    let (before, deaf, other) = (instances(story), try #require(story.leader), story.followers[0])
    deaf.dropsIncoming = true
    story.run(.seconds(20))
    #expect(try story.request(other, "PUT", "/v1/namespace", #"{"Name": "written"}"#).status == 200)
    story.run(.seconds(100))
    deaf.dropsIncoming = false
    try story.wait("one leader", within: .seconds(60)) { story.leader != nil }
    #expect(instances(story) == before && story.logs("node TTL expired").isEmpty)
  }

  @Test func `a new server is healthy only when the vote of the lost one is gone`() throws {
    let story = Story()
    try story.form()
    let (lost, kept) = (story.followers[0], story.followers[1])
    story.simulation.crash(lost, .power)
    let new = story.addServer("new", expect: 3, join: [kept])
    story.simulation.start(new)
    story.run(.seconds(5))
    #expect(try story.request(new, "GET", "/v1/agent/health").text.contains("no vote yet"))
    #expect(try story.request(kept, "GET", "/v1/agent/health").status == 200)
    for _ in 0..<300 where try story.request(new, "GET", "/v1/agent/health").status != 200 {
      story.run(.milliseconds(50))
    }
    let voters = try #require(kept.server).region.raft.configuration.servers.filter(\.isVoter).map(\.id)
    #expect(voters.count == 3 && voters.contains(new.serverID) && !voters.contains(lost.serverID))
  }

  @Test func `servers that have heard of a cluster form an empty one only on an order`() throws {
    let story = Story()
    try story.form()
    let (former, survivor) = (story.servers, story.servers[2])
    for server in former.prefix(2) { story.simulation.crash(server) }
    let witness = story.addServer("witness", expect: 3, join: [survivor])
    story.simulation.start(witness)
    story.run(.seconds(10))
    #expect(try story.request(survivor, "GET", "/v1/agent/health").status == 500)
    #expect(try story.request(survivor, "GET", "/v1/agent/health?autoscaling").status == 200)
    #expect(try story.request(witness, "GET", "/v1/agent/health?autoscaling").status == 500)
    #expect(try story.request(witness, "PUT", "/v1/agent/bootstrap").status == 409)

    // Only the witness's disk knows of the cluster now, and the others learn of it from the witness.
    story.simulation.crash(survivor)
    story.simulation.crash(witness, .power)
    story.simulation.start(witness)
    let others = ["a", "b", "c"].map { story.addServer($0, expect: 3, join: [witness]) }
    for server in others { story.simulation.start(server) }
    story.run(.seconds(30))
    story.simulation.crash(witness)
    story.run(.minutes(2))
    #expect(others.allSatisfy { !$0.hasRaftState })
    let report = try #require(others[0].server?.region.quorumReport)
    #expect(report.remedy.contains("nomadd rebuild") && report.remedy.contains("nomad server bootstrap"))

    story.simulation.checker.ignoresViolations = true
    #expect(try story.request(others[1], "PUT", "/v1/agent/bootstrap").status == 200)
    try story.wait("an empty cluster") { others.allSatisfy { $0.server?.region.raft.leader != nil } }
  }
}
