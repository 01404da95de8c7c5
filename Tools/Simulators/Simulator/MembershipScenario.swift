import Base

/// Servers are lost, removed by the operator in one of several ways, and come back as they were, renamed, moved or with
/// an empty disk. A server may crash during the return. Each time, three servers must be three voters again.
public final class MembershipScenario: Scenario {
  public let simulation: Simulation
  public let configuration = "members: 3 servers, 1 client"
  private let servers: [VirtualAgent]
  private let client: VirtualAgent

  private enum Removal: CaseIterable {
    case none, forceLeave, prune, removePeer
  }

  /// Gossip exchanges whole states once a minute, and a return may need two of those.
  private static let returnTime = Interval.minutes(3)

  public init(seed: UInt64) {
    simulation = Simulation(seed: seed)
    servers = simulation.addServers(3)
    client = simulation.addClient(0, of: servers)
  }

  public func play() {
    for agent in simulation.agents { simulation.start(agent) }
    for round in 0..<2 {
      guard simulation.demandMembers([client], within: Self.returnTime) else { return }
      let victim = simulation.draw(from: servers)
      simulation.crash(victim, simulation.random.chance(0.5) ? .kill : .power)
      simulation.demand("a leader", within: .seconds(60)) { simulation.leaderState == nil ? "none" : nil }
      pause()
      remove(victim)
      pause()
      bringBack(victim, round: round)
      if simulation.random.chance(0.5) {
        simulation.wait(upTo: .seconds(12))
        simulation.restart(simulation.draw(from: servers), within: .seconds(5))
      }
    }
    guard simulation.demandMembers([client], within: Self.returnTime) else { return }
    // A removal that was still under way must not undo the return.
    simulation.run(until: simulation.now + .seconds(20))
    simulation.demandMembers([client], within: Self.returnTime)
  }

  /// Either shorter or longer than gossip needs to notice a failure.
  private func pause() { simulation.wait(upTo: .seconds(simulation.random.chance(0.5) ? 10 : 90)) }

  private func remove(_ victim: VirtualAgent) {
    let forceLeave = "/v1/agent/force-leave?node=\(victim.plan.name).global"
    switch simulation.draw(from: Removal.allCases) {
    case .none: break
    case .forceLeave: simulation.demandSuccess("PUT", forceLeave)
    case .prune: simulation.demandSuccess("PUT", forceLeave + "&prune=1")
    case .removePeer:
      simulation.demandSuccess("DELETE", "/v1/operator/raft/peer?id=\(victim.serverID)")
      simulation.demandSuccess("PUT", forceLeave + "&prune=1")
    }
  }

  private func bringBack(_ victim: VirtualAgent, round: Int) {
    if simulation.random.chance(0.4) { simulation.wipe(victim) }
    if simulation.random.chance(0.3) { simulation.rename(victim, to: "renamed-\(round)") }
    let host = simulation.random.chance(0.3) ? AgentPlan.host(50 + round) : victim.plan.host
    simulation.move(victim, to: host, joining: servers.filter { $0 !== victim }.map(\.plan.gossipAddress))
    simulation.start(victim)
  }
}
