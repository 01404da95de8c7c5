import Base
import Client
import State
import Workload

/// A client's disk is copied while it runs tasks, and the copy boots on another machine: beside the original, or while
/// that is off. No allocation may stay on both, and the documented remedy must make the second one a node of its own.
public final class CopyScenario: Scenario {
  public let simulation: Simulation
  public let configuration: String
  private let original: VirtualAgent
  private let copy: VirtualAgent
  private let bootsFirst: Bool
  private let isCutOff: Bool
  /// The allocations on the disk that is copied.
  private var copied: Set<AllocationID> = []

  public init(seed: UInt64) {
    simulation = Simulation(seed: seed)
    let servers = simulation.addServers(simulation.random.chance(0.5) ? 1 : 3)
    original = simulation.addClient(0, of: servers)
    copy = simulation.addClient(1, of: servers)
    original.plan.machineID = "first"
    copy.plan.machineID = simulation.random.chance(0.3) ? "second" : "first"
    if simulation.random.chance(0.5) { copy.plan.name = original.plan.name }
    bootsFirst = simulation.random.chance(0.3)
    isCutOff = !bootsFirst && simulation.random.chance(0.5)
    configuration =
      "copies: \(servers.count) servers, machine ID \(copy.plan.machineID), boots first \(bootsFirst), "
      + "cut off \(isCutOff)"
  }

  public func play() {
    for agent in simulation.agents where agent !== copy { simulation.start(agent) }
    guard simulation.demandMembers([original]) else { return }
    simulation.runJob("service", type: "service", tasks: [.main, .poststop])
    simulation.runJob("system", type: "system", tasks: [.main])
    simulation.run(until: simulation.now + .seconds(15))
    copied = Set(original.tasks.map(\.allocation))
    if copied.count != 2 { return simulation.checker.violation("the original runs \(copied.count) allocations") }
    copy.disk.client = original.disk.client
    copy.disk.allocations = original.disk.allocations
    if bootsFirst { bootCopyFirst() } else { bootCopyBeside() }
    simulation.demandSuccess("DELETE", "/v1/job/service")
    simulation.demandSuccess("DELETE", "/v1/job/system")
    simulation.run(until: simulation.now + .seconds(10))
    // Its `poststop` task would never end by itself here.
    if (original.tasks.union(copy.tasks)).contains(where: { $0.task == TaskRole.main.rawValue }) {
      simulation.checker.violation("a task runs after its job was stopped")
    }
    applyRemedy(to: bootsFirst ? original : copy)
  }

  private func bootCopyBeside() {
    watchCopy()
    if isCutOff { simulation.isolate([copy.number]) }
    simulation.start(copy)
    simulation.wait(upTo: .seconds(30))
    if simulation.random.chance(0.5) { simulation.restart(copy, within: .seconds(2)) }
    simulation.heal()
    simulation.run(until: simulation.now + .seconds(45))
    // A copy that has been told must not take the node over while the original is upgraded.
    if simulation.random.chance(0.5) { simulation.restart(copy, within: .seconds(2)) }
    // That takes less than `heartbeat_grace`, or the servers would rightly give up its tasks.
    simulation.restart(original, within: .seconds(8))
    simulation.run(until: simulation.now + .seconds(20))
    if Set(original.tasks.map(\.allocation)) != copied { simulation.checker.violation("the original has lost a task") }
  }

  /// The servers cannot tell this from a disk that has moved, so the copy becomes the node and the original gives way.
  private func bootCopyFirst() {
    let isFrozen = simulation.random.chance(0.4)
    if isFrozen {
      simulation.freeze(original, for: .seconds(20))
    } else {
      simulation.crash(original, simulation.random.chance(0.5) ? .kill : .power)
    }
    simulation.start(copy)
    simulation.run(until: simulation.now + .seconds(20))
    simulation.start(original)
    if simulation.random.chance(0.5) {
      simulation.wait(upTo: .seconds(1))
      simulation.restart(original, within: .seconds(2))
    }
    simulation.run(until: simulation.now + .seconds(45))
    if let id = original.tasks.intersection(copy.tasks).min() {
      simulation.checker.violation("\(id) runs on both machines")
    }
  }

  private func watchCopy() {
    simulation.after(.milliseconds(10)) { [self] in
      guard let id = copy.tasks.filter({ copied.contains($0.allocation) }).min() else { return watchCopy() }
      simulation.checker.violation("the copy runs \(id)")
    }
  }

  /// Removes `client/client-state`, as the agent's log advises.
  private func applyRemedy(to agent: VirtualAgent) {
    simulation.crash(agent)
    agent.disk.client = ClientPersistedState(nodeID: simulation.random.uuid(), secretID: simulation.random.uuid())
    simulation.start(agent)
    guard simulation.demandMembers([original, copy]) else { return }
    simulation.demand("the other node's allocations are gone", within: .seconds(30), step: .seconds(1)) {
      agent.disk.allocations.keys.filter(copied.contains).min().map { "\($0) is left" }
    }
  }
}
