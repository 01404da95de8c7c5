import Base
import Client
import State
import Wire
import Workload

/// Some clocks are wrong by hours or years while work begins that waits for a time, and are then set right. The leader
/// may crash in between. Each wait must end about when it would have under right clocks.
public final class ClockScenario: Scenario {
  public let simulation: Simulation
  public let configuration: String
  private let servers: [VirtualAgent]
  private let clients: [VirtualAgent]
  private let wrong: [VirtualAgent]
  private let error: Interval

  /// The length of every wait, in seconds.
  private static let waitSeconds = 60
  private static let periodic = JobKey(id: "periodic")
  private static let failing = JobKey(id: "failing")
  private static let stalled = JobKey(id: "stalled")

  public init(seed: UInt64) {
    let simulation = Simulation(seed: seed)
    let servers = simulation.addServers(simulation.random.chance(0.5) ? 1 : 3)
    self.simulation = simulation
    self.servers = servers
    clients = (0..<2).map { simulation.addClient($0, of: servers) }
    wrong = simulation.draw(from: [servers, servers, clients, servers + clients])
    error = simulation.draw(from: [.hours(2), .hours(24), .hours(24 * 400), .hours(-24), .hours(-24 * 400)])
    configuration = "clocks: \(wrong.map(\.plan.name)) are wrong by \(error.seconds) s"
    let ledger = TaskLedger(simulation)
    for client in clients {
      client.runner = VirtualRunner(client, ledger, in: simulation)
      // Batch tasks do not finish, so a drain has to wait for its deadline.
      client.runner?.faults.hangs = 1
    }
  }

  public func play() {
    for agent in simulation.agents { simulation.start(agent) }
    guard simulation.demandMembers(clients) else { return }
    for agent in wrong { simulation.jumpClock(of: agent, by: error) }
    beginWaits()
    simulation.run(until: simulation.now + .seconds(16))
    let crashesFirst = simulation.random.chance(0.3)
    if crashesFirst { restartLeader() }
    for agent in wrong { simulation.jumpClock(of: agent, by: .zero - error) }
    if !crashesFirst, simulation.random.chance(0.4) { restartLeader() }
    simulation.run(until: simulation.now + .seconds(5))
    let launched = Set(simulation.leaderState?.children(of: Self.periodic).map(\.key) ?? [])
    let limit = Interval.seconds(Int64(2 * Self.waitSeconds))
    simulation.demandOfState("every wait ends", within: limit) { state in
      if state.children(of: Self.periodic).count(where: { !launched.contains($0.key) }) < 2 {
        return "the periodic job is not launched"
      }
      if state.allocations(of: Self.failing).count < 2 { return "the failed allocation is not replaced" }
      if state.latestDeployment(of: Self.stalled)?.status != .failed { return "the stalled deployment does not fail" }
      return (try? NodeID(clients[1].nodeID)).flatMap(state.node)?.isDraining == false ? nil : "the drain does not end"
    }
  }

  private func beginWaits() {
    let wait = JobShape.seconds(Self.waitSeconds)
    simulation.runJob("hanging", type: "batch", tasks: [.batch], job: constraint(to: clients[1]))
    simulation.run(until: simulation.now + .seconds(2))
    let drain = #"{"DrainSpec": {"Deadline": \#(wait)}}"#
    simulation.demandSuccess("PUT", "/v1/node/\(clients[1].nodeID)/drain", Array(drain.utf8))
    simulation.runJob(
      Self.periodic.id, type: "batch", tasks: [.batch],
      job: #""Periodic": {"Spec": "*/15 * * * * * *", "SpecType": "cron"},"#)
    simulation.runJob(
      Self.failing.id, type: "batch", tasks: [.broken],
      group: """
        "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
        "ReschedulePolicy": {"Unlimited": true, "Attempts": 0, "Delay": \(wait), "DelayFunction": "constant"},
        """)
    simulation.runJob(
      Self.stalled.id, type: "service", tasks: [.main],
      group: """
        "Update": {"HealthCheck": "manual", "HealthyDeadline": \(wait / 2), "ProgressDeadline": \(wait)},
        """)
  }

  private func constraint(to client: VirtualAgent) -> String {
    #""Constraints": [{"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": "\#(client.plan.name)"}],"#
  }

  private func restartLeader() {
    guard let leader = simulation.agreedLeader(of: "global") else { return }
    simulation.restart(leader, within: .seconds(3))
    simulation.demandMembers(clients)
  }
}
