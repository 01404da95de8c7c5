import Base
import Joining

/// A cluster lives on its secret alone. Its servers may come from an image in which the agent has run. Then the secret
/// is replaced, a group replaces servers and clients, and months pass while the hosts are off. Nobody runs `nomadd
/// join`. There must be one cluster throughout, a former secret must admit nobody, and no rotation may stop a task.
public final class SecretScenario: Scenario {
  public let simulation: Simulation
  public private(set) var configuration: String = "secret: 3 servers, 2 clients"
  private let commands: SetUpCommands
  private var secret: ClusterSecret = .server([])
  private var servers: [VirtualAgent] = []
  private var clients: [VirtualAgent] = []

  /// A failed renewal is repeated after five minutes at most, and gossip may need two more.
  private static let recoveryTime: Interval = .minutes(8)

  public init(seed: UInt64) {
    simulation = Simulation(seed: seed)
    commands = SetUpCommands(simulation)
  }

  public func play() {
    // A new CA is dated back by an hour.
    simulation.sleep(.hours(48))
    do {
      try form()
      for _ in 0..<2 {
        try simulation.random.chance(0.7) ? replaceSecret() : letMonthsPass()
        try replaceHosts()
      }
    } catch {
      if simulation.checker.violations.isEmpty { simulation.checker.violation("\(error)") }
    }
  }

  private func form() throws {
    secret = commands.drawSecret()
    servers = simulation.addServers(3)
    let usesImage: Bool = simulation.random.chance(0.5)
    if usesImage {
      configuration += ", from an image"
      try commands.start(server: servers[0], with: secret)
      simulation.wait(upTo: .seconds(5))
      simulation.crash(servers[0])
      for copy in servers.dropFirst() { try commands.copyImage(of: servers[0], to: copy, with: secret) }
    }
    for server in servers.shuffled(using: &simulation.random) {
      try commands.start(server: server, with: secret, isBlankCopy: usesImage && server !== servers[0])
      simulation.wait(upTo: .seconds(3))
    }
    try demandMembers()
    guard Set(servers.map { $0.credentials?.key }).count == 3 else { throw failure("servers share a key") }
    for _ in 0..<2 { try addClient() }
    try demandMembers()
    simulation.runJob("service", type: "service", tasks: [.main], group: #""Count": 2,"#)
    simulation.demand("the service runs", within: .seconds(90)) {
      clients.map(\.taskCount).reduce(0, +) == 2 ? nil : "it has \(clients.map(\.taskCount)) tasks"
    }
  }

  // MARK: Accidents

  /// `nomadd rotate-ca --secret-file`
  private func replaceSecret() throws {
    configuration += ", a new secret"
    let (former, tasks) = (secret, clients.map(\.tasks))
    secret = try commands.replace(former, of: servers)

    let late: VirtualAgent = simulation.addClient(simulation.agents.count, of: servers)
    if (try? commands.start(client: late, with: former, asking: simulation.draw(from: servers))) != nil {
      throw failure("the former secret has admitted a client")
    }
    // A server that restarts with the former secret in its user data keeps the new CA.
    try commands.start(server: restarted(), with: former)
    try demandMembers()
    guard clients.map(\.tasks) == tasks else { throw failure("tasks were stopped or replaced") }
  }

  /// The clients' certificates become too old to be renewed.
  private func letMonthsPass() throws {
    configuration += ", months pass"
    for agent in servers + clients { simulation.crash(agent, .power) }
    simulation.sleep(.hours(24) * (110 + simulation.random.below(300)))
    for agent in (servers + clients).shuffled(using: &simulation.random) {
      simulation.start(agent)
      let now: Moment = simulation.moment(agent)
      agent.process?.machine.secretCompared(token: try secret.clientToken(at: now.wall), needsRestart: false, at: now)
      simulation.wait(upTo: .seconds(5))
    }
    try demandMembers()
  }

  /// A group replaces one server after the other by an empty one, and adds a client.
  private func replaceHosts() throws {
    for server in servers.shuffled(using: &simulation.random).prefix(1 + simulation.random.below(3)) {
      simulation.crash(server, .power)
      simulation.wipe(server)
      server.credentials = nil
      simulation.wait(upTo: .seconds(30))
      try commands.start(server: server, with: secret)
      try demandMembers()
    }
    try addClient()
    try demandMembers()
  }

  // MARK: Steps

  private func restarted() -> VirtualAgent {
    let server: VirtualAgent = simulation.draw(from: servers)
    simulation.crash(server)
    return server
  }

  private func addClient() throws {
    let client: VirtualAgent = simulation.addClient(simulation.agents.count, of: servers)
    let derived: ClusterSecret = try secret.forClients(at: simulation.moment(client).wall)
    try commands.start(client: client, with: derived, asking: simulation.draw(from: servers))
    clients.append(client)
  }

  private func failure(_ text: String) -> SetUpCommands.Failure { SetUpCommands.Failure(description: text) }

  private func demandMembers() throws {
    simulation.demand("every machine is a member", within: Self.recoveryTime, step: .milliseconds(250)) {
      simulation.defect(of: "global") ?? simulation.registrationDefect(of: clients, region: "global")
    }
    guard simulation.checker.violations.isEmpty else { throw failure("a checker has stopped the run") }
  }
}
