import Base
import HTTP
import State

/// What the scenarios about an operator's remedies have in common.
extension Simulation {
  /// Adds servers that expect each other and know each other's addresses.
  func addServers(_ count: Int) -> [VirtualAgent] {
    let addresses = (0..<count).map { SocketAddress(AgentPlan.host($0), port: AgentPlan.gossipPort) }
    let plan = AgentPlan.ServerPlan(bootstrapExpect: count, join: addresses)
    return (0..<count).map { add(AgentPlan(name: "server-\($0)", host: AgentPlan.host($0), server: plan)) }
  }

  /// Adds a client that knows these servers.
  func addClient(_ number: Int, of servers: [VirtualAgent]) -> VirtualAgent {
    let plan = AgentPlan.ClientPlan(servers: servers.map(\.plan.rpcAddress))
    return add(AgentPlan(name: "client-\(number)", host: AgentPlan.host(100 + number), client: plan))
  }

  /// Lets a random time pass, at most `limit`.
  func wait(upTo limit: Interval) { run(until: now + random.interval(.zero, limit)) }

  /// One of the values, each as likely as the others. Precondition: there is one.
  func draw<Value>(from values: [Value]) -> Value { values[random.below(values.count)] }

  /// Kills the agent, and starts it again within `limit`.
  func restart(_ agent: VirtualAgent, within limit: Interval) {
    crash(agent)
    wait(upTo: limit)
    start(agent)
  }

  /// Demands that all running servers vote, and that all these clients are ready.
  @discardableResult
  func demandMembers(_ clients: [VirtualAgent], within limit: Interval = .seconds(150)) -> Bool {
    demand("every machine is a member", within: limit, step: .milliseconds(250)) {
      defect(of: "global") ?? registrationDefect(of: clients, region: "global")
    }
  }

  /// Demands that the leader's state comes to have no `defect`.
  @discardableResult
  func demandOfState(_ what: String, within limit: Interval, _ defect: (StateStore) -> String?) -> Bool {
    demand(what, within: limit, step: .milliseconds(250)) { leaderState.map(defect) ?? "no leader" }
  }

  /// Sends a request to `agent`, or else to any server, and demands status 200. Returns the body of the response.
  ///
  /// A server never sends a write twice, so one fails if it goes into a connection that an outage has broken. With
  /// `isRepeatable`, the operator repeats it once after that error.
  @discardableResult
  func demandSuccess(
    _ method: String, _ target: String, _ body: [UInt8] = [], at agent: VirtualAgent? = nil, isRepeatable: Bool = false
  ) -> [UInt8] {
    let agent = agent ?? draw(from: servers(of: "global"))
    note("\(method) \(target) at \(agent.plan.name)")
    guard let request = request(agent, [(method, target, body)]).first else { return [] }
    var isLost = false
    demand("\(method) \(target) succeeds", within: .seconds(30)) {
      guard let response = agent.responses[request] else { return "no answer" }
      let text = String(decoding: response.body, as: UTF8.self)
      isLost = isRepeatable && text == "rpc error: EOF"
      return response.status == 200 || isLost ? nil : "\(response.status) \(text)"
    }
    return isLost ? demandSuccess(method, target, body, at: agent) : agent.responses[request]?.body ?? []
  }

  /// Registers a job with one group. `job` and `group` are further members of their JSON objects, each with a comma
  /// at its end.
  func runJob(
    _ id: String, type: String, tasks: [TaskRole], job: String = "", group: String = "", at agent: VirtualAgent? = nil
  ) {
    let list = tasks.map { role in
      role == .poststop ? JobShape.task(role, #""Lifecycle": {"Hook": "poststop"}"#) : JobShape.task(role)
    }
    let text = """
      {"Job": {"ID": "\(id)", "Type": "\(type)", \(job)
        "TaskGroups": [{"Name": "g", \(group) "Tasks": [\(list.joined(separator: ", "))]}]}}
      """
    demandSuccess("PUT", "/v1/jobs", Array(text.utf8), at: agent, isRepeatable: true)
  }
}
