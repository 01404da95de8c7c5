import Base
import Client
import Raft
import State
import Testing
import Wire
import Workload

@testable import Simulator

/// Real clients and real servers: outages, other clusters, wrong ports and shutdowns.
@Suite struct ClientLinkTests {
  private func run(_ name: String, type: String = "service", in story: Story) throws {
    let job = """
      {"Job": {"ID": "\(name)", "Type": "\(type)", "Datacenters": ["dc1"], "TaskGroups": [{"Name": "g",
        "Tasks": [{"Name": "t", "Driver": "raw_exec",
          "Config": {"command": "x"}, "Resources": {"CPU": 10, "MemoryMB": 16}}]}]}}
      """
    #expect(try story.request(story.servers[0], "PUT", "/v1/job/\(name)", job).status == 200)
    story.run(.seconds(15))
  }

  @Test func `a system job stops on a client that has left its datacenter`() throws {
    let story = Story(servers: 1)
    let client = story.addClient()
    try story.form()
    try run("system", type: "system", in: story)
    try #require(client.taskCount == 1)
    story.simulation.crash(client)
    client.plan.datacenter = "dc2"
    story.simulation.start(client)
    story.run(.seconds(15))
    #expect(client.client?.status.isRegistered == true && client.taskCount == 0)
  }

  @Test func `a ready node without work is found`() {
    let isFound = (1...6).contains { seed in
      ScenarioResult.run(ReachScenario(seed: UInt64(seed), plantedBug: .detourForgotten)).violations.contains {
        $0.contains("has not taken up")
      }
    }
    #expect(isFound)
  }

  @Test func `a gossip port is recognised`() throws {
    let story = Story(servers: 1)
    try story.form()
    let plan = AgentPlan.ClientPlan(servers: [story.servers[0].plan.gossipAddress])
    story.simulation.start(story.simulation.add(AgentPlan(name: "c", host: AgentPlan.host(100), client: plan)))
    try story.wait("the advice") {
      story.logs("10.0.0.1:4648: this is a gossip port").contains { $0.contains("usually 10.0.0.1:4647") }
    }
  }

  @Test func `an answer with allocations ends at the size that the client asks for`() throws {
    let story = Story(servers: 1)
    let client = story.addClient()
    try story.form()
    for name in ["one", "two"] { try run(name, in: story) }
    let server = story.servers[0]
    let ids = server.server?.state.allocations(on: try NodeID(client.nodeID)).map { "\($0.id)" } ?? []
    var options = QueryOptions(region: "global")
    options.authToken = client.client?.persisted.secretID ?? ""
    for (limit, count) in [(1, 1), (1 << 20, 2)] as [(Int64, Int)] {
      let call = story.simulation.call(server, .allocationGetAllocations) { out in
        var request = EncodedFields("AllocIDs", ids)
        request.append("MaxBytes", limit)
        request.pack(with: options, into: &out)
      }
      story.run(.seconds(1))
      let reply = try #require(server.answers[call]?.bytes)
      #expect(try reply.bytes.field("Allocs", or: [Allocation]()).count == count)
    }
  }

  // MARK: Writes at the same moment

  @Test func `a heartbeat counts although a change of status is not applied yet`() throws {
    let story = Story()
    let client = story.addClient()
    try story.form()
    story.run(.seconds(1))
    let leader = try #require(story.leader)
    for status in ["down", "ready"] {
      story.simulation.call(leader, .nodeUpdateStatus) {
        NodeStatusUpdate(client.nodeID, status: status).pack(with: WriteRequest(region: "global"), into: &$0)
      }
    }
    story.run(.seconds(1))
    #expect(leader.server?.state.status(ofNode: try NodeID(client.nodeID)) == "ready")
  }

  @Test func `simultaneous registrations keep to max_nodes`() throws {
    let story = Story { $0.adjust = { $0.nodesMax = 2 } }
    try story.form()
    let leader = try #require(story.leader)
    for number in 1...5 {
      let id = "6e6f6d61-642d-4265-8e63-00000000000\(number)"
      var node = NodeDescription(id: id, secretID: id, name: "n", datacenter: "dc1", httpAddress: "10.9.0.1:4646")
      node.attributes = [NodeAttribute("kernel.name", "linux")]
      story.simulation.call(leader, .nodeRegister) { node.encodeRegister(WriteRequest(region: "global"), into: &$0) }
    }
    story.run(.seconds(1))
    #expect(leader.server?.state.nodeCount == 2)
  }

  // MARK: Outages

  @Test func `a server that has applied nothing since its start answers only stale reads about servers`() throws {
    let story = Story()
    _ = story.addClient()
    try story.form()
    story.run(.seconds(5))
    for server in story.servers { story.simulation.crash(server) }
    story.simulation.loseCommitMark(of: story.servers[0])
    story.simulation.start(story.servers[0])
    story.run(.seconds(1))
    let paths = ["nodes", "namespaces", "node/pools", "status/peers", "operator/raft/configuration"]
    #expect(
      try paths.map { try story.request(story.servers[0], "GET", "/v1/\($0)?stale").status } == [
        500, 500, 500, 200, 200,
      ])
  }

  @Test(arguments: [true, false], [true, false])
  func `stale reads are answered without a leader`(atLeader: Bool, isRestarted: Bool) throws {
    let story = Story()
    let client = story.addClient()
    try story.form()
    try run("web", in: story)
    let survivor = try #require(atLeader ? story.leader : story.followers.first)
    for server in story.servers where server !== survivor { story.simulation.crash(server) }
    story.run(.seconds(10))
    if isRestarted {
      story.simulation.crash(survivor)
      story.simulation.start(survivor)
      // Until then the client may still use its connection to the old process.
      story.run(.seconds(1))
    }
    for path in ["jobs", "job/web", "jobs/statuses", "allocations", "evaluations", "deployments"] {
      for agent in [survivor, client] {
        let answer = try story.request(agent, "GET", "/v1/\(path)?stale")
        #expect(answer.status == 200 && answer.text.contains("\"web\""), "\(path): \(answer)")
      }
    }
    for path in ["services", "vars"] { #expect(try story.request(survivor, "GET", "/v1/\(path)?stale").status == 200) }
    #expect(try story.request(survivor, "GET", "/v1/jobs").status == 500)
    #expect(try story.request(survivor, "GET", "/v1/jobs?stale&index=9999").status == 500)

    let poll = story.simulation.call(survivor, .nodeGetClientAllocations) {
      let state = client.client?.persisted
      NodeRequest(state?.nodeID ?? "", secretID: state?.secretID ?? "").pack(
        with: QueryOptions(region: "global", allowStale: true), into: &$0)
    }
    var options = QueryOptions(region: "global", allowStale: true)
    options.authToken = "eyJhbGciOiJSUzI1NiIsImtpZCI6ImsiLCJ0eXAiOiJKV1QifQ.e30.c2ln"
    let template = story.simulation.call(survivor, .serviceRegistrationList) { options.pack(into: &$0) }
    story.run(.seconds(6))
    for call in [poll, template] { #expect(survivor.answers[call]?.errorText?.contains("No cluster leader") == true) }
    #expect(client.taskCount == 1)
  }

  // MARK: Another cluster

  /// Two clusters of one server each, and a client that is given both and runs a task of the first.
  private func twoClusters() throws -> (story: Story, client: VirtualAgent, other: VirtualAgent) {
    let story = Story(servers: 1)
    story.simulation.checker.ignoresViolations = true
    try story.form()
    let other = story.addServer("other", expect: 1)
    story.simulation.start(other)
    let plan = AgentPlan.ClientPlan(servers: story.servers.map(\.plan.rpcAddress))
    let client = story.simulation.add(AgentPlan(name: "c", host: AgentPlan.host(100), client: plan))
    story.simulation.start(client)
    try run("web", in: story)
    try #require(client.taskCount == 1)
    return (story, client, other)
  }

  @Test func `a client stays with its cluster while only another one answers`() throws {
    let (story, client, other) = try twoClusters()
    story.simulation.crash(story.servers[0])
    story.run(.minutes(12))
    story.simulation.crash(client)
    story.simulation.start(client)
    story.run(.minutes(12))
    #expect(client.taskCount == 1 && other.server?.state.nodeCount == 0)
    #expect(!story.logs("\(other.plan.rpcAddress): it is a server of another cluster").isEmpty)
    story.simulation.start(story.servers[0])
    try story.wait("its own cluster") { client.client?.status.isRegistered == true }
  }

  @Test func `of the clients of a wiped server, only one without tasks follows by itself`() throws {
    let (story, busy, other) = try twoClusters()
    let server = story.servers[0]
    story.simulation.crash(other)
    let plan = AgentPlan.ClientPlan(servers: [server.plan.rpcAddress])
    let idle = story.simulation.add(AgentPlan(name: "idle", host: AgentPlan.host(101), client: plan))
    story.simulation.start(idle)
    try story.wait("the second node") { server.server?.state.nodeCount == 2 }
    story.simulation.crash(server)
    story.simulation.wipe(server)
    story.simulation.start(server)
    story.run(.minutes(12))
    #expect(busy.taskCount == 1 && server.server?.state.nodeCount == 1)
    #expect(try story.request(busy, "PUT", "/v1/agent/servers?address=\(server.plan.rpcAddress)").status == 200)
    try story.wait("the operator's move") { server.server?.state.nodeCount == 2 }
  }

  @Test func `an operator moves a client, but not while its cluster has tasks on it`() throws {
    let (story, client, other) = try twoClusters()
    let move = "/v1/agent/servers?address=\(other.plan.rpcAddress)"
    let refusal = try story.request(client, "PUT", move)
    #expect(refusal.status == 500 && refusal.text.contains("it is a server of another cluster"))
    story.run(.minutes(1))
    #expect(client.taskCount == 1 && other.server?.state.nodeCount == 0)
    #expect(try story.request(story.servers[0], "DELETE", "/v1/job/web").status == 200)
    story.run(.seconds(5))
    #expect(try story.request(client, "PUT", move).status == 200)
    try story.wait("the other cluster", within: .seconds(5)) { other.server?.state.nodeCount == 1 }
  }

  @Test func `a client that is sent to a silent server does not join a stranger at its former one's address`() throws {
    let (story, _, other) = try twoClusters()
    let plan = AgentPlan.ClientPlan(servers: [story.servers[0].plan.rpcAddress])
    let idle = story.simulation.add(AgentPlan(name: "idle", host: AgentPlan.host(101), client: plan))
    story.simulation.start(idle)
    try story.wait("the second node") { idle.client?.status.isRegistered == true }
    #expect(try story.request(idle, "PUT", "/v1/agent/servers?address=\(other.plan.rpcAddress)").status == 200)
    story.run(.seconds(30))
    let cluster = try #require(idle.client?.persisted.cluster)
    // Its configured server is now the stranger.
    story.simulation.crash(other)
    #expect(try story.request(idle, "PUT", "/v1/agent/servers?address=10.0.0.77:4647").status == 500)
    #expect(idle.client?.persisted.cluster == cluster)
  }

  // MARK: Draining at shutdown

  private func drainingClient(in story: Story, ignoresSystemJobs: Bool = false) throws -> VirtualAgent {
    try story.form()
    var plan = AgentPlan.ClientPlan(servers: [story.servers[0].plan.rpcAddress])
    plan.shutdownDrain = ShutdownDrain(deadline: .seconds(30), isForced: false, ignoresSystemJobs: ignoresSystemJobs)
    let client = story.simulation.add(AgentPlan(name: "leaver", host: AgentPlan.host(120), client: plan))
    story.simulation.start(client)
    try run("web", in: story)
    try run("system", type: "system", in: story)
    try #require(client.taskCount == 2)
    return client
  }

  @Test(arguments: [true, false]) func `a client drains its node before it exits`(ignoresSystemJobs: Bool) throws {
    let story = Story(servers: 1)
    let client = try drainingClient(in: story, ignoresSystemJobs: ignoresSystemJobs)
    let other = story.addClient()
    story.simulation.start(other)
    story.run(.seconds(1))
    story.simulation.terminate(client)
    try story.wait("the exit", within: .seconds(25)) { !client.isRunning }
    #expect(client.hasLeft == true && client.taskCount == (ignoresSystemJobs ? 1 : 0) && other.taskCount == 2)
    let node = try story.request(story.servers[0], "GET", "/v1/node/\(client.nodeID)").text
    #expect(node.contains("\"message\":\"shutting down\"") && node.contains("\"ineligible\""))
  }

  @Test func `a drain waits neither for absent servers nor after a second signal`() throws {
    let story = Story(servers: 1)
    let client = try drainingClient(in: story)
    story.simulation.checker.mayExit = [client.number]
    story.simulation.crash(story.servers[0])
    story.simulation.terminate(client)
    try story.wait("the exit", within: .seconds(16)) { !client.isRunning }
    #expect(client.fatal?.contains("not drained") == true && client.taskCount == 2)
    story.simulation.start(client)
    story.simulation.terminate(client)
    #expect(client.isRunning)
    story.simulation.terminate(client)
    #expect(client.hasLeft == false)
  }
}
