import Base
import Raft
import Region

/// An autoscaling group, which knows only the health check. Its new servers have new names and addresses, and find the
/// others by a DNS name. Under a secret, some come from the image of a member, and the secret may be replaced.
extension AccidentScenario {
  private static let check: String = "/v1/agent/health"
  /// How long the group lets a server fail its check. A successor waits ten seconds for its vote.
  private static let checkPatience: Interval = .seconds(45)

  func runGroup() {
    let sparesData: Bool = plantedBug == nil && simulation.random.chance(0.5)
    let url: String = Self.check + (sparesData ? "?autoscaling" : "")
    configuration += ", a group that polls \(url)"
    if plantedBug != .metClusterIsForgotten {
      guard refresh(polling: url), demandRecovery("all servers are new") else { return }
      if let secret, happens("a new secret", 0.7) {
        do { self.secret = try SetUpCommands(simulation).replace(secret, of: servers) } catch {
          return simulation.checker.violation("the secret cannot be replaced: \(error)")
        }
        guard refresh(polling: url), demandRecovery("all servers have the new secret") else { return }
      }
      simulation.crash(simulation.draw(from: servers), .power)
      let replaced: Int = supervise(polling: url, for: .minutes(2))
      if replaced != 1 { simulation.checker.violation("the group has replaced \(replaced) servers after one was lost") }
      guard demandRecovery("the lost server is replaced") else { return }
    }
    if plantedBug == .metClusterIsForgotten || happens("a lost majority", 0.4) { loseMajority(polling: url) }
  }

  /// Replaces every server, and goes on as soon as the new one passes.
  private func refresh(polling url: String) -> Bool {
    let launchesFirst: Bool = happens("launching first", 0.4)
    let step: Interval = simulation.draw(from: [.milliseconds(100), .seconds(1), .seconds(5)])
    for former in servers.shuffled(using: &simulation.random) {
      if !launchesFirst { terminate(former) }
      let successor: VirtualAgent = launch()
      let end: Instant = simulation.now + .minutes(2)
      while !passes(successor, url) {
        guard simulation.now < end, simulation.checker.violations.isEmpty else {
          if simulation.checker.violations.isEmpty { simulation.checker.violation("a new server never passes") }
          return false
        }
        simulation.run(until: simulation.now + step)
      }
      if launchesFirst { terminate(former) }
    }
    return true
  }

  /// Replaces the servers that have failed their check for too long, one in each round. Returns how many.
  private func supervise(polling url: String, for time: Interval) -> Int {
    var passedAt: [Int: Instant] = [:]
    var replaced = 0
    let end: Instant = simulation.now + time
    while simulation.now < end, simulation.checker.violations.isEmpty {
      for server in servers where passes(server, url) || passedAt[server.number] == nil {
        passedAt[server.number] = simulation.now
      }
      if let failing = servers.first(where: { simulation.now - passedAt[$0.number, default: end] > Self.checkPatience })
      {
        terminate(failing)
        _ = launch()
        replaced += 1
      }
      simulation.run(until: simulation.now + .seconds(10))
    }
    return replaced
  }

  /// The new servers must not form a cluster, even when the group has replaced the survivors too.
  private func loseMajority(polling url: String) {
    let shuffled: [VirtualAgent] = servers.shuffled(using: &simulation.random)
    for server in shuffled.prefix(servers.count / 2 + 1) { terminate(server) }
    while servers.count < shuffled.count { _ = launch() }
    _ = supervise(polling: url, for: .minutes(4))
    let survivors: Int = running.count(where: \.hasRaftState)
    if survivors != (url == Self.check ? 0 : shuffled.count / 2) {
      simulation.checker.violation("\(survivors) servers with the cluster's data are left")
    }
  }

  private func passes(_ server: VirtualAgent, _ url: String) -> Bool {
    guard let request = simulation.request(server, "GET", url) else { return false }
    _ = simulation.run(for: .seconds(2)) { server.responses[request] != nil }
    return server.responses[request]?.status == 200
  }

  private func terminate(_ server: VirtualAgent) {
    simulation.crash(server, simulation.random.chance(0.5) ? .power : .kill)
    voters.remove(server.serverID)
    servers.removeAll { $0 === server }
    publish(servers)
  }

  private func launch() -> VirtualAgent {
    var plan = AgentPlan.ServerPlan(bootstrapExpect: servers[0].plan.server?.bootstrapExpect ?? 0, join: [])
    plan.joinNames = [Self.name]
    plan.adjust = adjustment
    let name: String = "server-\(simulation.agents.count)-of-the-group"
    let server = simulation.add(
      AgentPlan(name: name, host: AgentPlan.host(200 + simulation.agents.count), server: plan))
    simulation.checker.mayExit.insert(server.number)
    servers.append(server)
    publish(servers)
    simulation.wait(upTo: simulation.draw(from: [.zero, .seconds(3), .seconds(20)]))
    guard let secret else {
      simulation.start(server)
      return server
    }
    let commands = SetUpCommands(simulation)
    let image = simulation.random.chance(0.3) ? running.first(where: \.hasRaftState) : nil
    do {
      if let image { try commands.copyImage(of: image, to: server, with: secret) }
      try commands.start(server: server, with: secret, isBlankCopy: image != nil)
    } catch {
      simulation.checker.violation("\(name) cannot start with the secret: \(error)")
    }
    return server
  }
}
