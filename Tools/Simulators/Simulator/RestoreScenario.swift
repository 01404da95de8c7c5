import Base
import Client
import State
import Workload

/// Work ends between a backup and its restore, and its traces may be collected on the clients and on the servers.
/// Afterwards the servers must learn of every end, nothing may run again, and a periodic job must go on.
public final class RestoreScenario: Scenario {
  public let simulation: Simulation
  public let configuration: String
  private let servers: [VirtualAgent]
  private let clients: [VirtualAgent]
  private let ledger: TaskLedger
  private let rollback: Rollback
  private var archive: [UInt8] = []
  private var diskCopies: [VirtualDisk] = []

  private enum Rollback: CaseIterable {
    case restore, restoreTwice, restoreOnEmptyServers
    /// The data directories are put back from copies. As after a recovery with `peers.json`, writes are lost without
    /// any restore that a server could know of.
    case oldDisks
  }

  private static let batch = JobKey(id: "batch")
  private static let periodic = JobKey(id: "periodic")
  private static let service = JobKey(id: "service")
  /// Far less than the five minutes after which a client's blocking query returns anyway.
  private static let followTime = Interval.seconds(60)

  public init(seed: UInt64) {
    let simulation = Simulation(seed: seed)
    let servers = simulation.addServers(simulation.random.chance(0.5) ? 1 : 3)
    self.simulation = simulation
    self.servers = servers
    clients = (0...simulation.random.below(2)).map { simulation.addClient($0, of: servers) }
    ledger = TaskLedger(simulation)
    rollback = simulation.draw(from: Rollback.allCases)
    configuration = "restores: \(servers.count) servers, \(clients.count) clients, \(rollback)"
    for client in clients { client.runner = VirtualRunner(client, ledger, in: simulation) }
  }

  public func play() {
    for agent in simulation.agents { simulation.start(agent) }
    guard simulation.demandMembers(clients), beginWork() else { return }
    let work = simulation.leaderState?.allocations(of: Self.batch).map(\.id) ?? []
    backUp()
    for client in clients { client.runner?.heal() }
    guard demandEnd() else { return }
    removeTraces()
    for _ in 0..<(rollback == .restoreTwice ? 2 : 1) {
      rollBack()
      guard simulation.demandMembers(clients) else { return }
      // New work raises the indexes that a client sees, which must not hide the restore from it.
      if simulation.random.chance(0.5) { simulation.runJob("other", type: "system", tasks: [.main]) }
      guard demandEnd(), demandProgress() else { return }
    }
    for client in clients { simulation.restart(client, within: .seconds(2)) }
    simulation.run(until: simulation.now + .seconds(20))
    for id in work where ledger.startCounts[TaskID(allocation: id, task: TaskRole.batch.rawValue)] != 1 {
      simulation.checker.violation("the finished allocation \(id) did not run exactly once")
    }
  }

  /// Batch tasks hang until their runner is healed, so that the backup has them as running.
  private func beginWork() -> Bool {
    for client in clients { client.runner?.faults.hangs = 1 }
    simulation.runJob(
      Self.periodic.id, type: "batch", tasks: [.batch],
      job: #""Periodic": {"Spec": "*/15 * * * * * *", "SpecType": "cron", "ProhibitOverlap": true},"#)
    simulation.run(until: simulation.now + .seconds(17))
    simulation.runJob(Self.batch.id, type: "batch", tasks: [.batch], group: #""Count": 3,"#)
    simulation.runJob(
      Self.service.id, type: "service", tasks: [.main],
      group: """
        "Services": [{"Name": "web", "Provider": "nomad"}], "Update": {"MinHealthyTime": \(JobShape.seconds(5))},
        """)
    return simulation.demandOfState("the batch job runs", within: .seconds(30)) { state in
      state.allocations(of: Self.batch).count { $0.clientStatus == .running } == 3 ? nil : "not yet"
    }
  }

  private func backUp() {
    guard rollback == .oldDisks else {
      archive = simulation.demandSuccess("GET", "/v1/operator/snapshot")
      return
    }
    for server in servers { simulation.crash(server) }
    diskCopies = servers.map { server in
      let copy = VirtualDisk()
      copy.copy(server.disk)
      return copy
    }
    for server in servers { simulation.start(server) }
    simulation.demandMembers(clients)
  }

  private func removeTraces() {
    simulation.wait(upTo: .seconds(20))
    for job in [Self.batch, Self.service] where simulation.random.chance(0.4) {
      simulation.demandSuccess("DELETE", "/v1/job/\(job.id)?purge=\(simulation.random.chance(0.5))")
    }
    simulation.wait(upTo: .seconds(10))
    for client in clients {
      if simulation.random.chance(0.5) { simulation.demandSuccess("PUT", "/v1/client/gc", at: client) }
      if simulation.random.chance(0.3) { simulation.restart(client, within: .seconds(2)) }
    }
    simulation.wait(upTo: .seconds(5))
  }

  private func rollBack() {
    let absent = clients.filter { _ in simulation.random.chance(0.3) }
    for client in absent { simulation.crash(client) }
    // The checker's history ends here, and the cluster's ID may change.
    simulation.checker.ignoresViolations = true
    if rollback == .oldDisks || rollback == .restoreOnEmptyServers { replaceDisks() }
    if rollback != .oldDisks { simulation.demandSuccess("PUT", "/v1/operator/snapshot", archive) }
    if simulation.random.chance(0.4) {
      simulation.restart(simulation.draw(from: simulation.agents), within: .seconds(2))
    }
    simulation.run(until: simulation.now + .seconds(2))
    simulation.checker.ignoresViolations = false
    simulation.checker.forgetHistory()
    for client in absent { simulation.start(client) }
  }

  private func replaceDisks() {
    for (number, server) in servers.enumerated() {
      simulation.crash(server)
      guard rollback == .oldDisks else {
        simulation.wipe(server)
        continue
      }
      server.disk.wipe()
      server.disk.copy(diskCopies[number])
    }
    for server in servers { simulation.start(server) }
    simulation.demandMembers([])
  }

  private func demandEnd() -> Bool {
    simulation.demandOfState("the batch job is complete", within: Self.followTime) { state in
      let statuses = state.allocations(of: Self.batch).map(\.clientStatus)
      return statuses == [.complete, .complete, .complete] ? nil : "its allocations are \(statuses)"
    }
  }

  private func demandProgress() -> Bool {
    let known = Set(simulation.leaderState?.children(of: Self.periodic).map(\.key) ?? [])
    return simulation.demandOfState("the other jobs go on", within: Self.followTime) { state in
      if state.children(of: Self.periodic).allSatisfy({ known.contains($0.key) }) { return "nothing is launched" }
      let live = state.allocations(of: Self.service).filter { !$0.isTerminal }
      let running = clients.flatMap { $0.tasks.map(\.allocation) }
      guard live.count == 1, running.contains(live[0].id) else { return "the service does not run once" }
      if state.services.map(\.allocationID) != ["\(live[0].id)"] { return "the catalogue is wrong" }
      return state.latestDeployment(of: Self.service)?.status == .successful ? nil : "the deployment has not succeeded"
    }
  }
}
