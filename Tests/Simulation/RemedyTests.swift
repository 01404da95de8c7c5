import Base
import Region
import Simulator
import Testing

/// What an operator meets over the years, with a crash in the middle. `make sim` searches more seeds.
@Suite struct RemedyTests {
  /// The leader restarts while the server is pruned, and never hears of it again.
  @Test func `a server that gossip has forgotten does not keep its vote`() {
    #expect(ScenarioResult.run(MembershipScenario.self, seed: 11).violations == [])
  }

  @Test func `a replacement with the name of a lost server is admitted as soon as that one has failed`() {
    let simulation = Simulation(seed: 1)
    let join = (0..<3).map { SocketAddress(AgentPlan.host($0), port: AgentPlan.gossipPort) }
    let servers = (0..<3).map { number in
      let plan = AgentPlan.ServerPlan(bootstrapExpect: 3, join: join)
      return simulation.add(AgentPlan(name: "server-\(number)", host: AgentPlan.host(number), server: plan))
    }
    for server in servers { simulation.start(server) }
    #expect(simulation.run(for: .seconds(30)) { simulation.defect(of: "global") == nil })
    let lost = servers[2]
    let formerID = lost.serverID
    func isAlive(_ id: String) -> Bool {
      servers[0].server?.region.directory.localAlive.contains { $0.id == id } == true
    }
    simulation.crash(lost, .power)
    simulation.wipe(lost)
    simulation.move(lost, to: AgentPlan.host(9))
    simulation.start(lost)
    #expect(simulation.run(for: .seconds(60), step: .milliseconds(200)) { !isAlive(formerID) })
    #expect(simulation.run(for: .seconds(5)) { isAlive(lost.serverID) })
  }

  @Test func `a seed repeats its run although keys and signatures are real`() {
    let runs = (0..<2).map { _ in ScenarioResult.run(SecureScenario(seed: 1, accidents: [.rotation])) }
    #expect(runs[0].violations == [] && runs[0].statistics.events == runs[1].statistics.events)
  }
}
