import Base
import HTTP
import Server
import Simulator
import Testing
import Wire
import Workload

/// What a host that reaches the ports can and cannot do to a region.
@Suite struct AbuseTests {
  @Test func `a client cannot remove Raft peers unless its network is trusted`() throws {
    for isTrusted in [false, true] {
      let networks = isTrusted ? [try #require(IPNetwork("10.0.0.0/24"))] : []
      let story = Story { $0.adjust = { $0.trustedNetworks = networks } }
      let client = story.addClient()
      try story.form()
      let victim = try #require(story.followers.last)
      let answer = try story.ask(client, .operatorRaftRemovePeerByID, ("ID", victim.serverID))
      #expect(answer.errorText?.contains("trusted_networks") == (isTrusted ? nil : true))
      #expect(try story.ask(client, .jobDeregister, ("JobID", "web")).errorText == nil)
    }
  }

  @Test(arguments: ["GET", "PUT"]) func `a client can neither save nor restore a snapshot`(method: String) throws {
    let story = Story(servers: 1)
    let client = story.addClient()
    try story.form()
    let request = try #require(story.simulation.request(client, method, "/v1/operator/snapshot", "x"))
    try story.wait("an answer") { client.responses[request] != nil }
    let body = try #require(client.responses[request]).body
    #expect(String(decoding: body, as: UTF8.self).contains("trusted_networks"))
  }

  @Test func `a host that is refused as a node cannot stop jobs`() throws {
    let story = Story(servers: 1) { $0.adjust = { $0.nodesMax = 1 } }
    story.addClient()
    try story.form()
    let stranger = story.addClient("stranger")
    story.simulation.start(stranger)
    try story.wait("the region is full") { !story.logs("max_nodes").isEmpty }
    #expect(story.leader?.server?.state.nodeCount == 1)
    #expect(try story.ask(stranger, .jobDeregister, ("JobID", "web")).errorText?.contains("403,") == true)
  }

  @Test(arguments: ["/v1/agent/self", "/v1/jobs"])
  func `pipelined requests are spread over turns`(path: String) throws {
    let story = Story(servers: 1)
    story.simulation.requestsPerTurn = 4
    try story.form()
    let server = story.servers[0]
    let requests = story.simulation.request(server, Array(repeating: ("GET", path, []), count: 40))
    #expect(requests.count { server.responses[$0] != nil } == 4)
    try story.wait("all answers", within: .milliseconds(20)) {
      requests.allSatisfy { server.responses[$0]?.status == 200 }
    }
  }

  @Test func `pipelined requests for metrics are answered off the loop`() throws {
    let story = Story(servers: 1)
    try story.form()
    let server = story.servers[0]
    let requests = story.simulation.request(server, Array(repeating: ("GET", "/v1/metrics", []), count: 40))
    #expect(requests.allSatisfy { server.responses[$0] == nil })
    try story.wait("all answers") { requests.allSatisfy { server.responses[$0]?.status == 200 } }
  }

  @Test func `a flood of scrapes shares few measurements`() throws {
    let story = Story(servers: 1)
    try story.form()
    let server = story.servers[0]
    // Each request has a connection of its own, and their number is a metric, so no two measurements are equal.
    let requests = (0..<40).flatMap { _ in story.simulation.request(server, [("GET", "/v1/metrics", [])]) }
    try story.wait("all answers") { requests.allSatisfy { server.responses[$0]?.status == 200 } }
    #expect(Set(requests.map { server.responses[$0]?.body }).count == 2)
  }

  @Test func `a huge registration is refused`() throws {
    let story = Story(servers: 1)
    try story.form()
    let id = story.simulation.random.uuid()
    var node = NodeDescription(id: id, secretID: id, name: "big", datacenter: "dc1", httpAddress: "10.9.0.1:4646")
    node.attributes = [NodeAttribute("kernel.name", String(repeating: "x", count: 256 << 10))]
    let server = story.servers[0]
    let call = story.simulation.call(server, .nodeRegister) {
      node.encodeRegister(WriteRequest(region: "global"), into: &$0)
    }
    #expect(server.answers[call]?.errorText?.contains("262144") == true)
  }

  @Test func `a follower holds a bounded amount of forwarded requests`() throws {
    let story = Story()
    try story.form()
    let follower = try #require(story.followers.first)
    let padding = String(repeating: "x", count: 10 << 20)
    var errors: [String] = []
    func send() {
      story.simulation.call(follower, .nodeRegister) {
        $0.packMapHeader(2)
        for text in ["Region", "global", "Padding"] { $0.pack(text) }
        $0.packArrayHeader(1)
        $0.pack(padding)
      } then: {
        errors.append($0.errorText ?? "")
      }
    }
    for _ in 0..<7 { send() }
    try story.wait("all answers") { errors.count == 7 }
    #expect(errors.contains { $0.contains("too many large") })
    send()
    try story.wait("one more answer") { errors.count == 8 }
    #expect(errors[7].contains("missing node"))
  }

  @Test func `one address can have only so many log streams`() throws {
    let story = Story(servers: 1)
    try story.form()
    let server = story.servers[0]
    let requests = (0..<1026).compactMap { _ in story.simulation.request(server, "GET", "/v1/agent/monitor") }
    story.run(.seconds(1))
    #expect(requests.compactMap { server.responses[$0]?.status } == [429, 429])
  }

  @Test func `a flood of blocking queries is answered over several turns`() throws {
    let story = Story(servers: 1)
    try story.form()
    try story.register(1)
    let (server, simulation) = (story.servers[0], story.simulation)
    var options = QueryOptions(region: "global")
    options.minQueryIndex = try #require(server.server?.state.nodesIndex)
    var answers: [Instant: Int] = [:]
    for _ in 0..<1000 {
      simulation.call(server, .nodeList) {
        options.pack(into: &$0)
      } then: { _ in
        answers[simulation.now, default: 0] += 1
      }
    }
    try story.register(1)
    try story.wait("all answers", within: .milliseconds(50)) { answers.values.reduce(0, +) == 1000 }
    #expect(answers.values.max() == 128)
  }

  @Test(arguments: [RPCMethod.nodeList, .jobDeregister])
  func `a leader that was suspended answers nothing from its old lease`(method: RPCMethod) throws {
    let story = Story()
    try story.form()
    let leader = try #require(story.leader)
    story.simulation.isolate([leader.number])
    story.run(.milliseconds(50))
    story.simulation.sleep(.seconds(5))
    #expect(try story.ask(leader, method, ("JobID", "web")).errorText != nil)
  }
}
