import Base
import Client
import Raft
import Server
import State

/// Cluster health checks, with a description of each failure.
extension Simulation {
  public func servers(of region: String) -> [VirtualAgent] {
    agents.filter { $0.isServing && $0.plan.region == region }
  }

  /// The leader that every running server of the region agrees on.
  public func agreedLeader(of region: String) -> VirtualAgent? {
    let servers = servers(of: region)
    let leaders = servers.filter { $0.server?.region.raft.role == .leader }
    guard leaders.count == 1, let leader = leaders.first else { return nil }
    let address = "\(leader.plan.rpcAddress)"
    return servers.allSatisfy { $0.server?.region.raft.leader?.address == address } ? leader : nil
  }

  /// Why the region is not healthy; nil when it is: one leader that all know, exactly the running servers as voters of
  /// the same committed configuration, all of them alive in every directory, the leader's settings applied everywhere.
  public func defect(of region: String) -> String? {
    let servers = servers(of: region)
    guard let leader = agreedLeader(of: region), let raft = leader.server?.region.raft else {
      return "no agreed leader"
    }
    guard raft.configuration == raft.committedConfiguration else { return "a configuration change is under way" }
    let members = raft.configuration.servers
    guard Set(members.map(\.id)) == Set(servers.map(\.serverID)) else {
      return "the configuration lists \(members.map(\.address)), running are \(servers.map { "\($0.plan.rpcAddress)" })"
    }
    if let other = members.first(where: { !$0.isVoter }) { return "\(other.address) is not a voter" }
    let names = servers.map { $0.plan.name + "." + region }.sorted()
    for agent in servers {
      guard let server = agent.server else { continue }
      if server.region.raft.committedConfiguration != raft.committedConfiguration {
        return "\(agent.plan.name) has a different committed configuration"
      }
      if server.region.directory.localAlive.map(\.gossipName) != names {
        return "\(agent.plan.name) sees alive \(server.region.directory.localAlive.map(\.gossipName)), not \(names)"
      }
      if server.state.cluster == nil { return "\(agent.plan.name) knows no cluster id" }
    }
    return nil
  }

  /// One line for each agent.
  public var description: String {
    agents.filter { $0.plan.server != nil || $0.plan.client != nil }.map { agent in
      var text = "  \(agent.plan.name) \(agent.plan.host) "
      guard agent.isRunning else { return text + (agent.isWithoutPower ? "has no power" : "is not running") }
      if let server = agent.server {
        let raft = server.region.raft
        let configuration = raft.configuration.servers.map { "\($0.address)\($0.isVoter ? "" : "(nonvoter)")" }
        let members = server.region.directory.all.map { "\($0.gossipName)=\($0.status.rawValue)" }
        text +=
          "\(raft.role.rawValue) term \(raft.term) last \(raft.lastLogIndex) commit \(raft.commitIndex) "
          + "leader \(raft.leader?.address ?? "-")\n    configuration \(configuration)\n    members \(members)\n"
          + "    status: \(server.region.statusText)"
      }
      if let client = agent.client {
        text += " client registered \(client.status.isRegistered), servers \(client.status.servers)"
      }
      return text
    }.joined(separator: "\n")
  }
}
