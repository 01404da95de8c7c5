import Base
import HTTP

/// The servers are rolled back while their clients run jobs: an operator restores a backup, or all servers lose their
/// disks and start from a backup or from nothing. Afterwards the clients must run exactly what the servers now specify.
public final class RecoveryScenario: Scenario {
  public let simulation: Simulation
  public let configuration: String
  private let jobs: JobLoad
  private let disaster: Disaster
  private var servers: [VirtualAgent] = []
  private var clients: [VirtualAgent] = []

  enum Disaster: CaseIterable {
    case restore, wipeAndRestore, wipe
  }

  /// A client gives servers without data ten minutes to get it back, and checks again when its blocking query returns.
  static let jobTime = Interval.minutes(18)

  public init(seed: UInt64) {
    simulation = Simulation(seed: seed)
    jobs = JobLoad(simulation)
    disaster = Disaster.allCases[simulation.random.below(Disaster.allCases.count)]
    let count = simulation.random.chance(0.5) ? 1 : 3
    let addresses = (0..<count).map { SocketAddress(AgentPlan.host($0), port: AgentPlan.gossipPort) }
    for number in 0..<count {
      let plan = AgentPlan.ServerPlan(bootstrapExpect: count, join: addresses)
      servers.append(simulation.add(AgentPlan(name: "server-\(number)", host: AgentPlan.host(number), server: plan)))
    }
    let given = servers.map(\.plan.rpcAddress)
    for number in 0...simulation.random.below(3) {
      let plan = AgentPlan(name: "client-\(number)", host: AgentPlan.host(100 + number), client: .init(servers: given))
      clients.append(simulation.add(plan))
    }
    configuration = "recovery: \(count) servers, \(clients.count) clients, \(disaster)"
  }

  public func play() {
    for agent in servers + clients { simulation.start(agent) }
    demandHealthy()
    changeJobs()
    guard let backup = snapshotRequest("GET") else { return }
    changeJobs()
    if disaster != .restore { wipeServers() }
    if disaster == .wipe { moveClients() } else { restore(backup, disturbsNoTask: disaster == .wipeAndRestore) }
    jobs.forgetChanges()
    for client in clients where simulation.random.chance(0.3) {
      simulation.crash(client, simulation.random.chance(0.5) ? .kill : .power)
      simulation.start(client)
    }
    demandHealthy()
    if simulation.random.chance(0.5) { changeJobs() }
    simulation.demand("every job runs as it should", within: Self.jobTime, step: .seconds(1)) {
      jobs.defect(clients: clients)
    }
  }

  private func changeJobs() {
    jobs.begin()
    simulation.run(until: simulation.now + simulation.random.interval(.zero, .seconds(30)))
    jobs.end()
    simulation.run(until: simulation.now + .seconds(4))
  }

  private func wipeServers() {
    for server in servers {
      simulation.crash(server, simulation.random.chance(0.5) ? .kill : .power)
      simulation.wipe(server)
    }
    simulation.checker.forgetHistory()
    for server in servers { simulation.start(server) }
    simulation.demand("a new region", within: .seconds(30)) { simulation.defect(of: "global") }
  }

  /// A client with tasks waits for the operator, however long that takes.
  private func moveClients() {
    let tasks = clients.map(\.tasks)
    simulation.run(until: simulation.now + simulation.random.interval(.zero, Self.jobTime))
    if !zip(tasks, clients).allSatisfy({ $0.isSubset(of: $1.tasks) }) {
      simulation.checker.violation("a client has left its cluster by itself, and stopped a task")
    }
    for client in clients {
      simulation.demandSuccess("PUT", "/v1/agent/servers?address=\(servers[0].plan.rpcAddress)", at: client)
    }
  }

  private func restore(_ backup: [UInt8], disturbsNoTask: Bool) {
    let tasks = clients.map(\.tasks)
    // The operator looks for the file.
    simulation.run(until: simulation.now + simulation.random.interval(.zero, .minutes(3)))
    if disturbsNoTask, !zip(tasks, clients).allSatisfy({ $0.isSubset(of: $1.tasks) }) {
      simulation.checker.violation("servers without data have stopped a task before the backup could be restored")
    }
    simulation.checker.ignoresViolations = true
    let isRestored = snapshotRequest("PUT", backup) != nil
    simulation.run(until: simulation.now + .seconds(2))
    simulation.checker.ignoresViolations = false
    simulation.checker.forgetHistory()
    if !isRestored { simulation.checker.violation("the backup was not restored") }
  }

  private func snapshotRequest(_ method: String, _ body: [UInt8] = []) -> [UInt8]? {
    let server = servers[simulation.random.below(servers.count)]
    guard let request = simulation.request(server, [(method, "/v1/operator/snapshot", body)]).first else { return nil }
    let isAnswered = simulation.demand("\(method) of a snapshot", within: .seconds(30)) {
      server.responses[request]?.status == 200 ? nil : "status \(server.responses[request]?.status ?? 0)"
    }
    return isAnswered ? server.responses[request]?.body : nil
  }

  private func demandHealthy() {
    simulation.demand("one healthy region", within: .seconds(150), step: .milliseconds(100)) {
      simulation.defect(of: "global") ?? simulation.registrationDefect(of: clients, region: "global")
    }
  }
}
