import Agent
import Base
import Client
import Discovery
import Region
import Wire

/// Drives a `DiscoveryMachine` beside a virtual client, as the daemon does beside a real one.
final class VirtualDiscovery {
  private(set) var machine = DiscoveryMachine(DiscoverySettings(), at: WallTime(unixNanoseconds: 0))
  private let agent: VirtualAgent
  private unowned let simulation: Simulation
  private var effects: Effects
  private var life = 0
  private var call: LocalCallID?
  private(set) var callCount: Int = 0

  init(_ agent: VirtualAgent, in simulation: Simulation) {
    self.agent = agent
    self.simulation = simulation
    effects = Effects(seed: simulation.random.next())
    agent.partHandler = { [unowned self] id, reply in
      guard id == call else { return }
      machine.handleReply(reply, isPart: true, at: self.simulation.now, effects: &effects)
    }
  }

  /// Follows the catalog whenever the agent runs. A restarted agent begins with the copy of its last run.
  func run() {
    simulation.after(.milliseconds(50)) { [self] in run() }
    guard agent.isRunning, agent.frozenUntil ?? .start <= simulation.now else { return }
    if exchange(&life, with: agent.life) != agent.life {
      let saved = machine.shards
      machine = DiscoveryMachine(DiscoverySettings(), at: simulation.moment(agent).wall)
      call = nil
      if let saved { machine.restore(saved, at: simulation.now) }
    }
    machine.follow(at: simulation.now)
    machine.endTurn(at: simulation.now, effects: &effects)
    effects.log.drain { line in simulation.note("\(agent.plan.name) \(line.message)") }
    for case .call(let request) in machine.takeDirectives() { send(request) }
  }

  private func send(_ request: CatalogCall) {
    if let former = call.take() { simulation.turn(agent) { $0.cancelOwnCall(former, at: $1) } }
    let body = request.body(region: agent.plan.region, token: agent.client?.ownToken ?? "")
    callCount += 1
    var sent: LocalCallID?
    sent = simulation.call(agent, request.method) { bytes in
      bytes = body
    } then: { [self] result in
      guard call == sent else { return }
      call = nil
      switch result {
      case .success(let reply): machine.handleReply(reply, at: simulation.now, effects: &effects)
      case .failure(let error): machine.handleCallFailure(error.text, at: simulation.now, effects: &effects)
      }
    }
    call = sent
  }
}
