import Base
import Server
import Simulator
import Testing
import Wire
import Workload

/// A small cluster on the virtual network, and what happens to it in one test. Only the latencies are random, and the
/// seed is fixed.
final class Story {
  let simulation: Simulation
  private(set) var servers: [VirtualAgent] = []
  private(set) var clients: [VirtualAgent] = []
  private(set) var lines: [String] = []

  /// Servers `s0`... that all join the first two, not started.
  init(
    servers count: Int = 3, expect: Int? = nil, seed: UInt64 = 1,
    configure: (inout AgentPlan.ServerPlan) -> Void = { _ in }
  ) {
    simulation = Simulation(seed: seed)
    simulation.trace = { [unowned self] in lines.append($0) }
    let known = (0..<min(2, count)).map { SocketAddress(AgentPlan.host($0), port: AgentPlan.gossipPort) }
    for number in 0..<count {
      var plan = AgentPlan.ServerPlan(bootstrapExpect: expect ?? count, join: known)
      configure(&plan)
      servers.append(simulation.add(AgentPlan(name: "s\(number)", host: AgentPlan.host(number), server: plan)))
    }
  }

  /// One more server, not started.
  @discardableResult
  func addServer(
    _ name: String, region: String = "global", expect: Int = 0, join: [VirtualAgent] = [],
    adjust: (@Sendable (inout ServerConfiguration) -> Void)? = nil
  ) -> VirtualAgent {
    var plan = AgentPlan.ServerPlan(bootstrapExpect: expect, join: join.map(\.plan.gossipAddress))
    plan.adjust = adjust
    let server = simulation.add(
      AgentPlan(
        name: name, region: region, host: AgentPlan.host(10 + servers.count),
        server: plan))
    servers.append(server)
    return server
  }

  @discardableResult
  func addClient(_ name: String = "c0", of server: Int = 0) -> VirtualAgent {
    let client = simulation.add(
      AgentPlan(
        name: name, host: AgentPlan.host(100 + clients.count),
        client: .init(servers: [servers[server].plan.rpcAddress])))
    clients.append(client)
    return client
  }

  func run(_ time: Interval) { simulation.run(until: simulation.now + time) }

  /// Runs until the condition holds.
  func wait(
    _ what: Comment, within limit: Interval = .seconds(30), at place: SourceLocation = #_sourceLocation,
    _ condition: () -> Bool
  ) throws {
    let isMet = simulation.run(for: limit, step: .milliseconds(10), until: condition)
    #expect(simulation.checker.violations == [], sourceLocation: place)
    try #require(isMet, what, sourceLocation: place)
  }

  /// Starts all agents and waits for a leader and the clients.
  func form() throws {
    for agent in servers + clients { simulation.start(agent) }
    try wait("a formed cluster") {
      leader != nil && servers.allSatisfy { $0.server?.region.directory.localAlive.count == servers.count }
        && servers.allSatisfy { $0.server?.state.cluster != nil }
        && clients.allSatisfy { $0.client?.status.isRegistered ?? false }
    }
  }

  /// The leader that all running servers know.
  var leader: VirtualAgent? {
    let leaders = servers.filter { $0.server?.region.raft.role == .leader }
    guard leaders.count == 1, let leader = leaders.first else { return nil }
    let follows = servers.allSatisfy {
      !$0.isRunning || $0.server?.region.raft.leader?.address == "\(leader.plan.rpcAddress)"
    }
    return follows ? leader : nil
  }

  var followers: [VirtualAgent] { servers.filter { $0.isRunning && $0.server?.region.raft.role != .leader } }

  /// One server's response to an operator request.
  func ask(
    _ agent: VirtualAgent, _ method: RPCMethod, within limit: Interval = .seconds(15),
    at place: SourceLocation = #_sourceLocation, _ fields: (String, String)...
  ) throws -> Result<[UInt8], RPCErrorMessage> {
    let options = QueryOptions(region: agent.plan.region)
    let pairs = Pairs(fields).packed
    let request = try EncodedFields(decoding: pairs.bytes)
    let id = simulation.call(agent, method) { request.pack(with: options, into: &$0) }
    try wait("an answer to \(method)", within: limit, at: place) { agent.answers[id] != nil }
    return try #require(agent.answers[id], sourceLocation: place)
  }

  /// The answer of an agent's HTTP API.
  func request(
    _ agent: VirtualAgent, _ method: String, _ target: String, _ body: String = "",
    at place: SourceLocation = #_sourceLocation
  ) throws -> (status: Int, text: String) {
    let id = try #require(simulation.request(agent, method, target, body), sourceLocation: place)
    try wait("an answer to \(target)", at: place) { agent.responses[id] != nil }
    let response = try #require(agent.responses[id], sourceLocation: place)
    return (response.status, String(decoding: response.body, as: UTF8.self))
  }

  private var registered = 0

  /// Registers this many fake nodes at once, and waits until the leader has acknowledged them all.
  func register(_ count: Int, through server: VirtualAgent? = nil, at place: SourceLocation = #_sourceLocation) throws {
    let leader = try #require(server ?? leader, sourceLocation: place)
    let calls = (0..<count).map { _ in
      registered += 1
      let digits = String(registered)
      let id = "6e6f6d61-642d-4265-8e63-" + String(repeating: "0", count: 12 - digits.count) + digits
      var node = NodeDescription(
        id: id, secretID: id, name: "n\(registered)", datacenter: "dc1", httpAddress: "10.9.0.1:4646")
      node.attributes = [NodeAttribute("kernel.name", "linux"), NodeAttribute("nomad.version", "1.6.0")]
      node.status = "ready"
      return simulation.call(leader, .nodeRegister) { node.encodeRegister(WriteRequest(region: "global"), into: &$0) }
    }
    try wait("acknowledged registrations", at: place) { calls.allSatisfy { leader.answers[$0] != nil } }
    #expect(calls.allSatisfy { leader.answers[$0]?.errorText == nil }, sourceLocation: place)
  }

  func logs(_ text: String) -> [String] { lines.filter { $0.contains(text) } }
}

extension Result<[UInt8], RPCErrorMessage> {
  var errorText: String? {
    if case .failure(let error) = self { error.text } else { nil }
  }

  var bytes: [UInt8]? {
    if case .success(let bytes) = self { bytes } else { nil }
  }
}
