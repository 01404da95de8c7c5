import Base
import Raft
import Region
import Workload

/// What the promise demands, and where it ends.
extension AccidentScenario {
  var running: [VirtualAgent] { servers.filter(\.isRunning) }

  /// The leader that all running servers of the cluster know.
  var leader: VirtualAgent? {
    let known = Set(running.map { $0.server?.region.raft.leader?.address })
    return running.first { $0.server?.region.raft.role == .leader && known == ["\($0.plan.rpcAddress)"] }
  }

  /// Demands the promise, and then a write. A client that knows no running server is given one by the operator.
  func demandRecovery(_ what: String) -> Bool {
    joinWhatNoChainLinks()
    let start = simulation.now
    guard simulation.demand(what, within: Self.recoveryTime, step: .milliseconds(500), serverDefect) else {
      return false
    }
    for client in clients where !running.contains(where: { knows(client, $0) }) {
      simulation.demandSuccess("PUT", "/v1/agent/servers?address=\(running[0].plan.rpcAddress)", at: client)
    }
    let left = Self.recoveryTime - (simulation.now - start)
    guard simulation.demand(what, within: left, step: .milliseconds(500), { serverDefect() ?? clientDefect() }) else {
      return false
    }
    simulation.statistics.slowestFormation = max(simulation.statistics.slowestFormation, simulation.now - start)
    demandWrite(at: simulation.draw(from: running))
    for agent in [running[0], clients[0]] { demandRefusal(by: agent) }
    voters = Set(servers.map(\.serverID))
    for agent in running + (remote.map { [$0] } ?? []) { remembered[agent.number] = running.map(\.plan.host) }
    formerHolders = Dictionary(uniqueKeysWithValues: running.map { ($0.plan.host, $0) })
    return simulation.checker.violations.isEmpty
  }

  /// The first attempt may go into a connection that is dead, and fails only when its keepalive does.
  private func demandWrite(at server: VirtualAgent) {
    let body = #"{"Name": "written"}"#
    let first = simulation.request(server, "PUT", "/v1/namespace", body)
    _ = simulation.run(for: .seconds(15)) { first.flatMap { server.responses[$0] } != nil }
    simulation.demandSuccess("PUT", "/v1/namespace", Array(body.utf8), at: server)
  }

  private func serverDefect() -> String? {
    if let server = servers.first(where: { $0.fatal != nil }) { return "\(server.plan.name) has exited" }
    guard let leader, let raft = leader.server?.region.raft else { return "no agreed leader" }
    let members = raft.committedConfiguration.servers
    guard members.allSatisfy(\.isVoter), Set(members.map(\.id)) == Set(servers.map(\.serverID)) else {
      return "the configuration is \(members)"
    }
    let pool = running + (remote.map { [$0] } ?? [])
    for server in running where raft.configuration.server(id: server.serverID)?.address != "\(server.plan.rpcAddress)" {
      return "Raft has another address for \(server.plan.name)"
    }
    for agent in pool {
      let directory = agent.server?.region.directory
      for other in pool {
        let entry = directory?["\(other.plan.name).\(other.plan.region)"]
        guard entry?.status != .alive || entry?.gossipAddress != other.plan.gossipAddress else { continue }
        return "\(agent.plan.name) does not see \(other.plan.name) alive at \(other.plan.host)"
      }
    }
    return nil
  }

  private func clientDefect() -> String? {
    for client in clients {
      guard leader?.status(ofNode: client.nodeID) == Node.ready else { return "\(client.plan.name) is not ready" }
      // A new leader keeps the record of a client that has changed its address, and turns the client away for a while.
      guard client.client?.status.isRegistered == true else { return "\(client.plan.name) is not registered" }
      let known = client.client?.status.servers ?? []
      if Set(known) != Set(running.map(\.plan.rpcAddress)) { return "\(client.plan.name) lists \(known)" }
    }
    return nil
  }

  // MARK: Chains of addresses

  /// Whether the agent is configured with the name or the balancer, which follow the servers.
  func followsServers(_ agent: VirtualAgent) -> Bool {
    let configured = (agent.plan.server?.join ?? []) + (agent.plan.client?.servers ?? [])
    return configured.contains { $0.host == Self.balancer } || agent.plan.server?.joinNames.contains(Self.name) == true
      || agent.plan.client?.names[Self.name] != nil
  }

  private func knows(_ agent: VirtualAgent, _ server: VirtualAgent) -> Bool {
    let configured = (agent.plan.server?.join ?? []) + (agent.plan.client?.servers ?? [])
    let hosts = (configured + (agent.disk.client?.servers ?? [])).map(\.host) + remembered[agent.number, default: []]
    return followsServers(agent) || hosts.contains(server.plan.host)
  }

  /// A server that has met another at its new address no longer looks for it at the former one.
  func forgetIfLeftBehind(_ host: IPAddress) {
    guard let holder = formerHolders[host], holder.isRunning else { return }
    for server in running {
      let entry = server.server?.region.directory["\(holder.plan.name).\(holder.plan.region)"]
      guard entry?.status == .alive, entry?.gossipAddress == holder.plan.gossipAddress else { continue }
      remembered[server.number]?.removeAll { $0 == host }
    }
  }

  /// The operator runs `nomad server join` where nothing else can help.
  func joinWhatNoChainLinks() {
    guard let first = running.first else { return }
    var linked = [first]
    while case let others = running.filter({ server in !linked.contains { $0 === server } }), let other = others.first {
      let next = others.first { server in linked.contains { knows($0, server) || knows(server, $0) } }
      if next == nil { join(other, to: first) }
      linked.append(next ?? other)
    }
    // The other region never moves, but a power cut may take the last lines of gossip's snapshot.
    if let remote, !running.contains(where: { knows(remote, $0) }),
      remembered[remote.number] == nil || running.allSatisfy({ $0.reboots > 0 })
    {
      join(remote, to: first)
    }
  }

  private func join(_ server: VirtualAgent, to target: VirtualAgent) {
    let request = simulation.join(server, to: [target.plan.gossipAddress])
    simulation.demand("a join by hand", within: .seconds(15)) {
      server.joinAnswer(request)?.joined == 1 ? nil : "the answer is \(String(describing: server.joinAnswer(request)))"
    }
  }

  // MARK: Safety

  /// Checks every second what must always hold, and starts the servers that have exited, as systemd does.
  func supervise() {
    clusterID = clusterID ?? running.lazy.compactMap { $0.server?.region.raft.cluster }.first
    if let harm { return simulation.checker.violation(harm) }
    for server in servers where server.fatal != nil { simulation.start(server) }
    simulation.after(.seconds(1)) { [weak self] in self?.supervise() }
  }

  private var harm: String? {
    for server in servers {
      guard let fatal = server.fatal else { continue }
      let plan = server.plan.server
      let isListed =
        plan?.joinNames.contains(Self.name) == true || plan?.join.contains(server.plan.gossipAddress) == true
      if server.hasRaftState || isListed { return "\(server.plan.name) has exited: \(fatal)" }
    }
    let views = running.compactMap { $0.server?.region.raft }
    if views.contains(where: { $0.cluster ?? clusterID != clusterID }) { return "there is a second cluster" }
    for raft in views where raft.role == .leader {
      if !voters.allSatisfy({ raft.configuration.server(id: $0)?.isVoter == true }) {
        return "a voter was removed: \(raft.configuration.servers)"
      }
    }
    if let gainOfPassersBy { return gainOfPassersBy }
    guard let stranger, let other = stranger.server else { return nil }
    let isMixed =
      other.region.raft.configuration.servers.count > 1 || other.state.nodeCount > 0
      || views.contains { $0.configuration.server(id: stranger.serverID) != nil }
    return isMixed ? "the stranger's cluster has mixed with ours" : nil
  }
}
