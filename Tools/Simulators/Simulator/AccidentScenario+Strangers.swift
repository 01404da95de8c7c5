import Base
import Joining
import Region

/// Forming with a secret, and those who must stay outside: a host with a wrong secret, and a stranger with a public
/// address.
extension AccidentScenario {
  /// 203.0.113.7 and 203.0.113.8.
  private static let publicHosts: [IPAddress] = [.v4(0xCB00_7107), .v4(0xCB00_7108)]

  /// Starts the servers in any order with one secret. One of them may have a wrong one at first.
  func formWithSecret() throws -> Bool {
    let commands = SetUpCommands(simulation)
    let (secret, wrong): (ClusterSecret, ClusterSecret) = (commands.drawSecret(), commands.drawSecret())
    self.secret = secret
    let mistaken: VirtualAgent? =
      servers.count > 1 && happens("a wrong secret", 0.4) ? simulation.draw(from: servers) : nil
    let spread: Interval = simulation.draw(from: [.zero, .seconds(4), .seconds(20)])
    for server in servers.shuffled(using: &simulation.random) {
      simulation.wait(upTo: spread / servers.count)
      try commands.start(server: server, with: server === mistaken ? wrong : secret)
    }
    if let mistaken {
      simulation.wait(upTo: .seconds(15))
      if servers.contains(where: \.hasRaftState) || mistaken.server?.region.directory.all.count ?? 1 > 1 {
        simulation.checker.violation("a server with a wrong secret has met the others")
      }
      try commands.start(server: mistaken, with: secret)
    }
    joinWhatNoChainLinks()
    guard simulation.demand("a first leader", within: Self.formingTime, { leader == nil ? "there is none" : nil })
    else { return false }
    for client in clients {
      let server: VirtualAgent = simulation.draw(from: servers)
      if (try? commands.start(client: client, with: wrong, asking: server)) != nil {
        simulation.checker.violation("a client with a wrong secret was admitted")
      }
      try commands.start(client: client, with: secret.forClients(at: simulation.moment(client).wall), asking: server)
    }
    return true
  }

  /// Starts a server and a client that keep asking to join, from before the first server starts.
  func addPassersBy() {
    let server = AgentPlan.ServerPlan(bootstrapExpect: max(3, servers.count), join: servers.map(\.plan.gossipAddress))
    let client = AgentPlan.ClientPlan(servers: servers.map(\.plan.rpcAddress))
    passersBy = [
      simulation.add(AgentPlan(name: "passer-by", host: Self.publicHosts[0], server: server)),
      simulation.add(AgentPlan(name: "passer-by-client", host: Self.publicHosts[1], client: client)),
    ]
    for agent in passersBy { simulation.start(agent) }
  }

  /// What the passers-by have that they must not; nil if nothing.
  var gainOfPassersBy: String? {
    for agent in passersBy {
      if agent.hasRaftState || agent.server?.region.directory.all.count ?? 1 > 1 { return "a stranger holds state" }
      if agent.client?.status.isRegistered == true { return "a stranger's client is registered" }
    }
    let isMember: Bool = servers.contains { $0.server?.region.directory.hasServer(at: Self.publicHosts[0]) == true }
    return isMember ? "a stranger is a member" : nil
  }

  /// Demands that the agent refuses a passer-by's read over HTTP.
  func demandRefusal(by agent: VirtualAgent) {
    guard !passersBy.isEmpty,
      let request = simulation.request(agent, [("GET", "/v1/nodes", [])], from: Self.publicHosts[1]).first
    else { return }
    simulation.demand("a stranger's read is refused", within: .seconds(5)) {
      agent.responses[request]?.status == 403 ? nil : "the status is \(agent.responses[request]?.status ?? 0)"
    }
  }
}
