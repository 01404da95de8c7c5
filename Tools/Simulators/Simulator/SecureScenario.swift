import Base
import Crypto
import Joining
import Server
import Workload

/// A cluster is made by `nomadd init` and `nomadd join`, with real certificates, and then meets what happens to one
/// over the years. Commands and agents are killed in the middle, and the operator only ever repeats the command that
/// the guide names. After that every machine must be a member again, also when all have been restarted.
public final class SecureScenario: Scenario {
  public let simulation: Simulation
  public let configuration: String
  private let commands: SetUpCommands
  private let accidents: [Accident]
  private var servers: [VirtualAgent] = []
  private var clients: [VirtualAgent] = []
  private var machineCount = 0

  /// What a seed can draw.
  public enum Accident: CaseIterable, Sendable {
    case serverReplaced, serverDamaged, tokenRace, rotation, rotationWithoutMachine, allServersLost
    case weeksPass, wrongClock
    /// Played only when it is asked for, because it takes hundreds of handshakes.
    case groupToken
  }

  /// A command that was killed or that met an election must succeed when it is repeated this often.
  private static let attemptsMax = 4
  /// A failed renewal is repeated after five minutes at most, and gossip may need two more.
  private static let recoveryTime = Interval.minutes(8)

  public convenience init(seed: UInt64) { self.init(seed: seed, accidents: nil) }

  /// Plays the given accidents in order, or three that the seed draws.
  public init(seed: UInt64, accidents given: [Accident]?) {
    let simulation = Simulation(seed: seed)
    self.simulation = simulation
    commands = SetUpCommands(simulation)
    accidents = given ?? (0..<3).map { _ in simulation.draw(from: Accident.allCases.filter { $0 != .groupToken }) }
    configuration = "secure: 3 servers, 2 clients, \(accidents)"
    simulation.checker.allowsSeveralClusters = true
    simulation.deathsBetweenFiles = simulation.random.chance(0.5) ? 0.1 : 0
  }

  public func play() {
    // The simulation begins with the first second that a CA may have, and a new CA is dated back by an hour.
    simulation.sleep(.hours(48))
    do {
      try form()
      for accident in accidents where simulation.checker.violations.isEmpty {
        simulation.note("accident: \(accident)")
        try meet(accident)
        try demandMembers()
      }
      // Open connections outlive the certificates with which they were made, and could hide that no new one works.
      for agent in servers + clients { simulation.crash(agent) }
      for agent in servers + clients { simulation.start(agent) }
      try demandMembers()
    } catch {
      if simulation.checker.violations.isEmpty { simulation.checker.violation("\(error)") }
    }
  }

  private func form() throws {
    servers = (0..<3).map { _ in addServer() }
    clients = (0..<2).map { _ in addClient() }
    try commands.initialise(servers[0], expecting: 3)
    let serverToken = try commands.token(from: servers[0], for: .server, uses: 2)
    let clientToken = try commands.token(from: servers[0], for: .client, uses: 2)
    for agent in drawJoiners() { try join(agent, with: agent.plan.server == nil ? clientToken : serverToken) }
    try demandMembers()
    simulation.runJob("service", type: "service", tasks: [.main], group: #""Count": 2,"#)
    try demandMembers()
  }

  private func meet(_ accident: Accident) throws {
    switch accident {
    case .serverReplaced: try keepingTasks(replaceServer)
    case .serverDamaged: try keepingTasks(damageServer)
    case .tokenRace: try raceForToken()
    case .groupToken: try admitGroup()
    case .rotation: try keepingTasks { try rotate(without: nil) }
    case .rotationWithoutMachine: try rotate(without: simulation.draw(from: servers + clients))
    case .allServersLost: try keepingTasks(loseAllServers)
    case .weeksPass: letWeeksPass()
    case .wrongClock: setClockWrong()
    }
  }

  // MARK: Accidents

  /// A server is lost, perhaps removed, and comes back with or without its data, perhaps moved or renamed.
  private func replaceServer() throws {
    let victim = simulation.draw(from: servers)
    simulation.crash(victim, simulation.random.chance(0.5) ? .kill : .power)
    simulation.demand("a leader", within: .seconds(60)) { simulation.leaderState == nil ? "none" : nil }
    simulation.wait(upTo: .seconds(60))
    if simulation.random.chance(0.5) {
      simulation.demandSuccess("PUT", "/v1/agent/force-leave?node=\(victim.plan.name).global&prune=1")
      simulation.wait(upTo: .seconds(30))
    }
    if simulation.random.chance(0.5) {
      simulation.wipe(victim)
      if simulation.random.chance(0.5) { victim.credentials = nil }
    }
    machineCount += 1
    if simulation.random.chance(0.3) { simulation.rename(victim, to: "renamed-\(machineCount)") }
    if simulation.random.chance(0.3) { simulation.move(victim, to: AgentPlan.host(machineCount)) }
    simulation.restorePower(victim)
    try join(victim, with: token(for: victim))
  }

  /// The start finds the store damaged, and the server must return without an operator.
  private func damageServer() throws {
    let victim = simulation.draw(from: servers)
    simulation.crash(victim)
    simulation.damageStore(of: victim)
    simulation.start(victim)
    simulation.wait(upTo: .seconds(10))
    if simulation.random.chance(0.5) { simulation.restart(victim, within: .seconds(2)) }
  }

  /// More machines than the token has uses try it at once and again, at any server and across a change of leader.
  private func raceForToken() throws {
    let uses = 1 + simulation.random.below(2)
    var token = try commands.token(from: servers[0], for: .client, uses: uses)
    let racers = (0..<uses + 2).map { _ in addClient() }
    var admitted: Set<Int> = []
    for _ in 0..<2 {
      token.addresses = ["\(simulation.draw(from: servers).plan.rpcAddress)"]
      if admitted.isEmpty { restartServer(within: .milliseconds(100)) }
      admitted.formUnion(try commands.race(racers, for: token).map(\.number))
      try demandMembers()
    }
    guard admitted.count == uses else { throw failure("a token of \(uses) uses admitted \(admitted.count) machines") }
  }

  /// More machines than any other token could admit use a group's, whose addresses begin with wrong ones.
  private func admitGroup() throws {
    var token = try commands.token(from: servers[0], for: .client, uses: 0)
    let machines = (0..<10).map { _ in addClient() }
    token.addresses = ([clients[0]] + servers).map { "\($0.plan.rpcAddress)" }
    for _ in 0..<26 {
      guard try commands.race(machines, for: token).count == machines.count else {
        throw failure("a group's token has not admitted every machine")
      }
      for machine in machines { commands.joiningKeys[machine.number] = nil }
    }
    let path = JoinService.revocationPath(ofToken: token.terms.name)
    simulation.demandSuccess("PUT", "/v1/var/" + path, Array(#"{"Items":{"revoked":"true"}}"#.utf8))
    restartServer(within: .milliseconds(100))
    for server in servers {
      token.addresses = ["\(server.plan.rpcAddress)"]
      guard try commands.race(machines, for: token).isEmpty else { throw failure("a revoked token admits machines") }
    }
  }

  private func rotate(without absent: VirtualAgent?) throws {
    let present = (servers + clients).filter { $0 !== absent }
    let own = simulation.draw(from: servers.filter { $0 !== absent })
    let formerToken = try commands.token(from: own, for: .client, uses: 1)
    if let absent { simulation.crash(absent) }
    let excluded = absent.map { [$0.plan.name] } ?? []
    var list: RotationList?
    try repeating("rotate-ca", on: own) { list = try commands.rotateAuthority(on: own, without: excluded) }

    let pin = try commands.token(from: own, for: .client, uses: 1).pin
    var excludedHosts = absent.map { [$0] } ?? []
    for agent in present {
      // A machine that a disturbance has kept away is named by the command, and returns like the absent one.
      guard list?.included.contains(where: { $0.name == agent.plan.name }) == true else {
        guard list?.leftOut.contains(where: { $0.name == agent.plan.name }) == true else {
          throw failure("rotate-ca has neither included nor named \(agent.plan.name)")
        }
        excludedHosts.append(agent)
        continue
      }
      let trusted = try Certificate.all(inPEM: agent.credentials?.files[.trusted] ?? "")
      guard trusted.map(\.publicKey.fingerprint) == [pin], pin != formerToken.pin else {
        throw failure("after rotate-ca \(agent.plan.name) does not trust the new CA alone")
      }
    }
    guard try commands.race([addClient()], for: formerToken).isEmpty else {
      throw failure("a token from before rotate-ca admitted a machine")
    }
    if let absent, simulation.random.chance(0.5) {
      simulation.start(absent)
      simulation.run(until: simulation.now + .seconds(15))
      if absent.client?.status.isRegistered == true || absent.server?.region.raft.leader != nil {
        throw failure("\(absent.plan.name) was left out of rotate-ca, and is in the cluster")
      }
    }
    for agent in excludedHosts { try join(agent, with: token(for: agent, from: own)) }
  }

  /// The cluster comes back from a backup on other machines, and the clients follow.
  private func loseAllServers() throws {
    let source = simulation.draw(from: servers)
    let archive = simulation.demandSuccess("GET", "/v1/operator/snapshot", at: source)
    guard let authority = try source.credentials?.authority() else { throw failure("a server has no CA") }
    for server in servers { simulation.crash(server, .power) }
    simulation.wait(upTo: .seconds(60))
    servers = (0..<3).map { _ in addServer() }
    try commands.initialise(servers[0], from: archive, with: authority)
    if simulation.random.chance(0.5) {
      simulation.wait(upTo: .seconds(2))
      simulation.restart(servers[0], within: .seconds(2))
    }
    for agent in drawJoiners() { try join(agent, with: token(for: agent, from: servers[0])) }
  }

  /// Certificates become due or expire, while the machines sleep or are off.
  private func letWeeksPass() {
    let isOff = simulation.random.chance(0.5)
    if isOff {
      for agent in servers + clients { simulation.crash(agent, .power) }
    }
    simulation.sleep(.hours(24) * (8 + simulation.random.below(70)))
    for agent in servers + clients {
      simulation.start(agent)
      simulation.wait(upTo: .seconds(5))
    }
  }

  /// A machine renews by a clock that is wrong by days or by more than the life of the CA, and is then set right.
  private func setClockWrong() {
    let victim = simulation.draw(from: servers + clients)
    let days = simulation.draw(from: [-20_000, -400, -1, 8, 30, 400, 4000])
    simulation.jumpClock(of: victim, by: .hours(24) * days)
    simulation.wait(upTo: .seconds(90))
    if simulation.random.chance(0.5) { simulation.restart(victim, within: .seconds(2)) }
    simulation.wait(upTo: .seconds(90))
    simulation.jumpClock(of: victim, by: .hours(24) * -days)
    if simulation.random.chance(0.5) { simulation.restart(victim, within: .seconds(2)) }
    // Its open connections make it a member, but a command that dials it needs a certificate for the right time.
    simulation.demand("a current certificate", within: Self.recoveryTime, step: .seconds(1)) {
      let certificate = try? Certificate.all(inPEM: victim.credentials?.files[.certificate] ?? "").first
      return certificate?.isCurrent(at: simulation.moment(victim).wall) == true ? nil : "\(victim.plan.name) has none"
    }
  }

  // MARK: The operator

  private func addServer() -> VirtualAgent {
    machineCount += 1
    let plan = AgentPlan.ServerPlan(bootstrapExpect: 0, join: [])
    return simulation.add(AgentPlan(name: "server-\(machineCount)", host: AgentPlan.host(machineCount), server: plan))
  }

  private func addClient() -> VirtualAgent {
    machineCount += 1
    return simulation.addClient(machineCount, of: [])
  }

  /// All machines but the first server. The clients come before there is a quorum, or after.
  private func drawJoiners() -> [VirtualAgent] {
    let others = Array(servers[1...])
    return simulation.random.chance(0.5) ? others + clients : clients + others
  }

  private func token(for agent: VirtualAgent, from given: VirtualAgent? = nil) throws -> JoinToken {
    let server = given ?? simulation.draw(from: servers.filter { $0 !== agent })
    return try commands.token(from: server, for: agent.plan.server == nil ? .client : .server, uses: 1)
  }

  private func join(_ agent: VirtualAgent, with token: JoinToken) throws {
    try repeating("join", on: agent) { try commands.join(agent, with: token) }
  }

  /// Runs the command until it ends with 0. The first attempt may be killed, or lose a server.
  private func repeating(_ name: String, on agent: VirtualAgent, _ command: () throws -> Void) throws {
    let window = simulation.draw(from: [Interval.milliseconds(20), .milliseconds(300), .seconds(3)])
    if simulation.random.chance(0.3) { restartServer(within: window) }
    var isFirstAttempt = true
    if simulation.random.chance(0.4) {
      simulation.after(simulation.random.interval(.zero, window)) { [simulation] in
        if isFirstAttempt, let terminal = agent.terminal { simulation.crash(terminal) }
      }
    }
    for attempt in 1...Self.attemptsMax {
      defer { isFirstAttempt = false }
      simulation.note("\(agent.plan.name): nomadd \(name)")
      do { return try command() } catch {
        simulation.note("\(name) has failed: \(error)")
        if attempt == Self.attemptsMax { throw failure("\(name) on \(agent.plan.name) keeps failing: \(error)") }
      }
      simulation.wait(upTo: .seconds(10))
    }
  }

  /// Kills one of the servers that run now at a random moment, and starts it again a little later.
  private func restartServer(within window: Interval) {
    let running = servers.filter(\.isRunning)
    guard !running.isEmpty else { return }
    let victim = simulation.draw(from: running)
    let life = victim.life
    simulation.after(simulation.random.interval(.zero, window)) { [simulation] in
      guard victim.isRunning, victim.life == life else { return }
      simulation.crash(victim)
      simulation.after(simulation.random.interval(.zero, .seconds(2))) { simulation.start(victim) }
    }
  }

  // MARK: Checks

  private func failure(_ text: String) -> SetUpCommands.Failure { SetUpCommands.Failure(description: text) }

  /// Demands that every machine runs and is a member, and that the cluster takes a write.
  private func demandMembers() throws {
    // Disturbances that are still scheduled take place first.
    simulation.run(until: simulation.now + .seconds(6))
    simulation.demand("every machine is a member", within: Self.recoveryTime, step: .milliseconds(250)) {
      if let agent = (servers + clients).first(where: { !$0.isRunning }) { return "\(agent.plan.name) does not run" }
      return simulation.defect(of: "global") ?? simulation.registrationDefect(of: clients, region: "global")
    }
    guard simulation.checker.violations.isEmpty else { throw failure("a checker has stopped the run") }
    simulation.demandSuccess("PUT", "/v1/namespace", Array(#"{"Name": "written"}"#.utf8))
  }

  /// Demands that the accident and its remedy neither stop nor replace a task.
  private func keepingTasks(_ accident: () throws -> Void) throws {
    simulation.demand("the service runs", within: .seconds(90), step: .milliseconds(250)) {
      clients.map(\.taskCount).reduce(0, +) == 2 ? nil : "it has \(clients.map(\.taskCount)) tasks"
    }
    let before = clients.map(\.tasks)
    try accident()
    try demandMembers()
    guard clients.map(\.tasks) == before else { throw failure("tasks were stopped or replaced") }
  }
}
