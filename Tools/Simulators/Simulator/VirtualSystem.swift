import Agent
import Base
import Client
import Workload

/// The service manager of one machine. It stands in for `HostReboot` and systemd.
final class VirtualSystem {
  /// From an accepted order until the host has booted. Nothing starts the agent meanwhile.
  private(set) var isRebooting = false
  /// Called when an order is accepted.
  var willReboot: () -> Void = {}
  private unowned let agent: VirtualAgent
  private unowned let simulation: Simulation

  /// systemd's default for `TimeoutStopSec`.
  private static let stopTimeMax = Interval.seconds(90)

  init(_ agent: VirtualAgent, in simulation: Simulation) {
    self.agent = agent
    self.simulation = simulation
  }

  func reboot(_ order: RebootOrder, completion: @escaping NodeHandlers.Completion<RebootReply>) {
    completion(.success(RebootReply()))
    guard order.bootID == agent.bootID, !isRebooting else { return }
    simulation.note("\(agent.plan.name) reboots")
    simulation.statistics.reboots += 1
    willReboot()
    isRebooting = true
    // The shutdown may cut the answer off.
    simulation.after(simulation.random.interval(.zero, .milliseconds(20))) { [self] in
      simulation.turn(agent) { machine, now in
        machine.settings.hasServiceManager = true
        machine.stop(.hostShutdown, at: now)
      }
      awaitAgent(until: simulation.now + Self.stopTimeMax)
    }
  }

  private func awaitAgent(until limit: Instant) {
    guard agent.isRunning else {
      // By then the disks have all that was written.
      return simulation.after(.milliseconds(1100)) { [self] in boot() }
    }
    guard simulation.now < limit else {
      return simulation.checker.violation("\(agent.plan.name) does not stop for its reboot")
    }
    simulation.after(.milliseconds(100)) { [self] in awaitAgent(until: limit) }
  }

  private func boot() {
    agent.lifeEndedByReboot = agent.life
    (agent.isWithoutPower, agent.tasks, agent.reboots) = (true, [], agent.reboots + 1)
    agent.runner?.agentDied(power: true)
    simulation.after(simulation.random.interval(.seconds(1), .seconds(simulation.draw(from: [5, 5, 45])))) { [self] in
      isRebooting = false
      simulation.start(agent)
    }
  }
}
