import Agent
import Base
import Client
import Discovery
import Raft
import Server
import State
import Wire
import Workload

/// Clients follow the catalog's feed while services and members change, under partitions, restarts, restores and
/// changes of leader. Whenever the faults have ended, each client's copy must come to equal the state. Without faults,
/// changes must arrive unasked, and with ACLs none may arrive for a revoked token.
public final class CatalogScenario: Scenario {
  public let simulation: Simulation
  public let configuration: String
  private let servers: [VirtualAgent]
  private let clients: [VirtualAgent]
  private let followers: [VirtualDiscovery]
  private let keepsHistory: Bool
  private var archive: [UInt8] = []

  private enum Fault: CaseIterable {
    case none, partition, leaderDies, clientRestarts, clientFreezes, clientIsSlow, restore
  }

  public convenience init(seed: UInt64) { self.init(seed: seed, plantedBug: nil) }

  package init(seed: UInt64, plantedBug: PlantedBug?) {
    let simulation = Simulation(seed: seed)
    let servers = simulation.addServers(3)
    let historyBytes = simulation.draw(from: [0, 2000, 1 << 20])
    let token: String? = seed.isMultiple(of: 2) ? simulation.random.uuid() : nil
    simulation.operatorToken = token
    for server in servers {
      server.plan.server?.adjust = { configuration in
        configuration.acl.isEnabled = token != nil
        configuration.initialManagementSecret = token
        configuration.privateNetwork = PrivateNetwork(PrivateNetwork.standardRange)
        configuration.catalogHistoryBytes = historyBytes
        configuration.region.testOverrides.plantedBug = plantedBug
      }
    }
    self.simulation = simulation
    self.servers = servers
    keepsHistory = historyBytes == 1 << 20
    clients = (0..<2 + simulation.random.below(3)).map { simulation.addClient($0, of: servers) }
    for client in clients { client.plan.client?.offersPorts = true }
    followers = clients.map { VirtualDiscovery($0, in: simulation) }
    configuration = "catalog: \(clients.count) clients, \(historyBytes) bytes of history, ACLs \(token != nil)"
  }

  public func play() {
    for agent in simulation.agents { simulation.start(agent) }
    for follower in followers { follower.run() }
    guard simulation.demandMembers(clients) else { return }
    for round in 0..<4 {
      change()
      if round == 0 { archive = simulation.demandSuccess("GET", "/v1/operator/snapshot") }
      change()
      inject(simulation.draw(from: Fault.allCases))
      guard simulation.demandMembers(clients) else { return }
      // Before the clients have acted, the state would still be the one that all copies have.
      simulation.run(until: simulation.now + .seconds(5))
      guard simulation.demandOfState("each copy equals the state", within: .seconds(60), defect) else { return }
    }
    if keepsHistory { demandUnaskedChanges() }
    if simulation.operatorToken != nil { demandRevocation() }
  }

  private func demandUnaskedChanges() {
    let before: [Int] = followers.map(\.callCount)
    for _ in 0..<4 { change() }
    simulation.run(until: simulation.now + .seconds(5))
    guard simulation.demandOfState("each copy equals the state", within: .seconds(60), defect) else { return }
    // A subscription may have come to its end meanwhile.
    for (follower, count) in zip(followers, before) where follower.callCount > count + 1 {
      simulation.checker.violation("a client has asked \(follower.callCount - count) times for changes")
    }
  }

  /// A purge revokes the node's secret, until the node registers again.
  private func demandRevocation() {
    let follower: VirtualDiscovery = followers[0]
    simulation.demandSuccess("PUT", "/v1/node/\(clients[0].nodeID)/purge")
    simulation.run(until: simulation.now + .seconds(2))
    let revision: UInt64 = follower.machine.revision
    change()
    let end: Instant = simulation.now + .seconds(10)
    while simulation.now < end, simulation.leaderState?.nodeCount != clients.count {
      guard follower.machine.revision == revision else {
        return simulation.checker.violation("a revoked token still receives changes")
      }
      simulation.run(until: simulation.now + .milliseconds(50))
    }
  }

  private func change(paddingBytes: Int = 1) {
    let id = simulation.draw(from: ["web", "db", "cache"])
    let number = simulation.random.below(1000)
    let tag = "\(JobAccess.tagPrefix)\(number)"
    let tags: String = #"["\#(tag)", "\#(String(repeating: "x", count: paddingBytes))"]"#
    let services = [id, "shared"].map { #"{"Name": "\#($0)", "Provider": "nomad", "Tags": \#(tags)}"# }
    simulation.runJob(
      id, type: "service", tasks: [.main],
      group: """
        "Count": \(1 + simulation.random.below(4)), "Services": [\(services.joined(separator: ","))],
        "Networks": [{"DynamicPorts": [{"Label": "http"}]}],
        "Update": {"MinHealthyTime": \(JobShape.seconds(1))},
        """)
    let attributes = [
      NodeAttribute(PrivateNetwork.Attribute.range, PrivateNetwork.standardRange),
      NodeAttribute(PrivateNetwork.Attribute.endpoints, "192.0.2.1:\(1 + number)"),
    ]
    simulation.turn(simulation.draw(from: clients)) { $0.setAttributes(attributes, of: .network, at: $1) }
    simulation.wait(upTo: .milliseconds(500))
  }

  private func inject(_ fault: Fault) {
    simulation.note("fault: \(fault)")
    switch fault {
    case .none: break
    case .partition:
      simulation.isolate([simulation.draw(from: servers).number, simulation.draw(from: clients).number])
      simulation.wait(upTo: .seconds(40))
      simulation.heal()
    case .leaderDies: simulation.restart(simulation.agreedLeader(of: "global") ?? servers[0], within: .seconds(10))
    case .clientRestarts: simulation.restart(simulation.draw(from: clients), within: .seconds(10))
    case .clientFreezes: simulation.freeze(simulation.draw(from: clients), for: .seconds(4))
    case .clientIsSlow:
      // These changes are more than the window of its subscription holds.
      simulation.freeze(simulation.draw(from: clients), for: .seconds(15))
      for _ in 0..<8 { change(paddingBytes: 16_000) }
      simulation.run(until: simulation.lastThaw)
    case .restore:
      // The checker's history ends here.
      simulation.checker.ignoresViolations = true
      simulation.demandSuccess("PUT", "/v1/operator/snapshot", archive)
      simulation.run(until: simulation.now + .seconds(2))
      simulation.checker.ignoresViolations = false
      simulation.checker.forgetHistory()
    }
  }

  /// Reads the state itself, so that it shares no mistake with the servers' projection.
  private func defect(_ state: StateStore) -> String? {
    var expected: [String] = []
    state.forEachNode { node in
      let isReachable = !node.isUnreachable && node.status != Node.down
      expected.append("\(node.id) \(isReachable)")
      expected += state.services.filter { $0.nodeID == "\(node.id)" }.map { Self.text($0, isReachable) }
      if let subnet = node.attribute(PrivateNetwork.Attribute.subnet) {
        expected.append("\(node.id) \(subnet) \(node.attribute(PrivateNetwork.Attribute.endpoints) ?? "")")
        for allocation in state.allocations(on: node.id) where !allocation.clientStatus.hasEnded {
          // The port is on the host's own address, so it is listed only while the task runs.
          let isRunning = allocation.taskStates().values.contains { $0.state == .running }
          let ports = isRunning ? allocation.resources()?.ports ?? [] : []
          expected.append("\(allocation.id) \(allocation.jobKey.id) \(ports.map(\.value))")
        }
      }
    }
    state.forEachJob { job in
      for service in job.groups.flatMap({ $0.services }) {
        expected.append("\(job.key.id) \(service.name) \(service.tags[0])")
      }
    }
    if state.services.isEmpty { return "no service is registered" }
    for (client, follower) in zip(clients, followers) {
      let shards = follower.machine.shards ?? []
      var found = shards.flatMap(\.hosts).map { "\($0.id) \($0.isReachable)" }
      found += shards.flatMap(\.instances).map { Self.text($0.registration, $0.host.isReachable) }
      found += follower.machine.members.map { "\($0.nodeID) \($0.subnet) \($0.endpoints.joined())" }
      found += shards.flatMap(\.allocations).map { "\($0.id) \($0.job.id) \(Set($0.ports.map(\.value)).sorted())" }
      for job in shards.flatMap(\.jobs) {
        found += job.services.map { "\(job.key.id) \($0.name) \(JobAccess.tagPrefix)\($0.callers.map(\.id).joined())" }
      }
      guard found.sorted() != expected.sorted() else { continue }
      return "the copy of \(client.plan.name) differs in \(Set(found).symmetricDifference(expected).sorted())"
    }
    return nil
  }

  private static func text(_ registration: ServiceRegistration, _ isReachable: Bool) -> String {
    "\(registration.key.name) \(registration.tags) \(registration.indexes.modify) \(isReachable)"
  }
}
