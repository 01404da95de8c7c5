import Agent
import Base
import Client
import JSON

/// A Consul with an agent on every host. Its datacenters are those of the agents that use it.
public final class VirtualConsul {
  /// The chance that a call fails, times out or returns nonsense. Half of those calls take effect all the same.
  public var failureRate = 0.0
  /// Further hosts that the catalog names as servers; it is called for each query.
  public var lies: () -> [IPAddress] = { [] }
  /// How often the catalog was asked for servers.
  public private(set) var queryCount = 0
  private var entries: [(host: IPAddress, datacenter: String, id: String, definition: JSONValue)] = []

  public init() {}

  /// The IDs of the registered services.
  public var serviceIDs: [String] { entries.map(\.id) }

  public func loseData() { entries = [] }

  func answer(
    _ call: ConsulCall, from plan: AgentPlan, random: inout RandomSource
  ) -> (reply: ConsulMachine.Reply, delay: Interval) {
    let delay = random.interval(.milliseconds(1), .milliseconds(10))
    guard random.chance(failureRate) else { return (.success(perform(call, from: plan)), delay) }
    if random.chance(0.5) { _ = perform(call, from: plan) }
    if random.chance(0.2) { return (.failure(status: 0, "context deadline exceeded"), .seconds(5)) }
    let nonsense: JSONValue = [7, "x", "y", ["ServiceAddress": "10.0.0.1", "ServicePort": 70000]]
    return (random.chance(0.3) ? .success(nonsense) : .failure(status: 500, "No cluster leader"), delay)
  }

  private func perform(_ call: ConsulCall, from plan: AgentPlan) -> JSONValue {
    switch call {
    case .listServices:
      let own = entries.filter { $0.host == plan.host }
      return .object(JSONObject(members: own.map { JSONObject.Member(name: $0.id, value: $0.definition) }))
    case .register(let id, _), .deregister(let id):
      entries.removeAll { $0.host == plan.host && $0.id == id }
      if case .register(_, let definition) = call { entries.append((plan.host, plan.datacenter, id, definition)) }
      return .null
    case .listDatacenters:
      let others = Set(entries.map(\.datacenter)).subtracting([plan.datacenter]).sorted()
      return .array(([plan.datacenter] + others).map(JSONValue.string))
    case .listInstances(let service, let tag, let name):
      queryCount += 1
      let listed = entries.filter { $0.datacenter == (name.isEmpty ? plan.datacenter : name) }.map(\.definition)
        .filter { $0["Name"]?.string == service && $0["Tags"]?.array?.first?.string == tag }
      let port = Int64(tag == "serf" ? AgentPlan.gossipPort : AgentPlan.rpcPort)
      let invented: [JSONValue] = lies().map { ["Address": .string("\($0)"), "Port": .integer(port)] }
      let rows: [JSONValue] = (listed + invented).map {
        ["ServiceAddress": $0["Address"] ?? .null, "ServicePort": $0["Port"] ?? .null]
      }
      return .array(rows)
    }
  }
}

extension Simulation {
  func connectConsul(_ agent: VirtualAgent) {
    guard agent.consul != nil, let process = agent.process else { return }
    let services = AgentService.all(of: process.machine.settings) { port in
      let address =
        switch port {
        case .http: SocketAddress(agent.plan.host, port: 4646)
        case .rpc: agent.plan.rpcAddress
        case .serf: agent.plan.gossipAddress
        }
      return (address, address)
    }
    process.machine.consul = AgentConsul(for: process.machine, services: services, isConfigured: false)
  }

  func send(_ call: ConsulCall, from agent: VirtualAgent) {
    guard let (reply, delay) = agent.consul?.answer(call, from: agent.plan, random: &random) else { return }
    after(delay) { [self, life = agent.life] in turn(agent, life: life) { $0.handleConsul(call, reply, at: $1) } }
  }
}
