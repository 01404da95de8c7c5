import Archive
import Base
import Crypto
import Joining
import Server

/// `nomadd init`, `join` and `rotate-ca` on virtual machines.
///
/// The questions and the decisions are the product's own code. `VirtualHost` stands in for the commands' work on real
/// files, which the system suite `mending` interrupts at every write.
final class SetUpCommands {
  /// Why a command has not ended with 0.
  struct Failure: Error, CustomStringConvertible {
    let description: String
  }

  let simulation: Simulation
  /// By agent: `tls/joining-key.pem`, which makes a repeated command count as the same use of its token.
  var joiningKeys: [Int: PrivateKey] = [:]
  private static let confirmationTime = Interval.seconds(90)

  init(_ simulation: Simulation) { self.simulation = simulation }

  // MARK: init

  /// Makes a CA, and starts the first server of `expect`.
  func initialise(_ server: VirtualAgent, expecting expect: Int) throws {
    try initialise(VirtualHost(agent: server, commands: self, bootstrapExpect: expect), backup: nil)
  }

  /// `init --from-backup` on an empty machine.
  func initialise(_ server: VirtualAgent, from archive: [UInt8], with authority: ClusterAuthority) throws {
    var backup = InitPlan.Backup()
    backup.digest = try SnapshotArchive.digest(of: Spool(archive))
    backup.voters = try SnapshotArchive.read(Spool(archive)) { _ in }.configuration.voterCount
    backup.authority = authority
    backup.clientsAwaitedUntil = time(on: server, plus: ServerConfiguration.clientsAwaitedFor).unixSeconds
    try initialise(VirtualHost(agent: server, commands: self, archive: archive), backup: backup)
  }

  private func initialise(_ host: VirtualHost, backup: InitPlan.Backup?) throws {
    let plan = InitPlan(try host.state(), backup: backup)
    let authority =
      try plan.authority(wantsNew: false, at: host.now) ?? .create(region: host.agent.plan.region, at: host.now)
    let steps = try plan.steps(under: authority, .missing, federation: nil, spareGossipKey: [])
    try host.perform(steps + [.installServer(authority, key: plan.key(under: authority), managementSecret: "")])
    simulation.start(host.agent)
  }

  /// `nomadd join-token` on a server.
  func token(from server: VirtualAgent, for role: PeerIdentity.Role, uses: Int) throws -> JoinToken {
    guard let credentials = server.credentials, let authority = try credentials.authority() else {
      throw Failure(description: "\(server.plan.name) has no CA")
    }
    return try authority.token(
      for: role, uses: UInt8(uses), until: time(on: server, plus: .hours(1)), beforeQuorum: !credentials.hasFormed,
      addresses: ["\(server.plan.rpcAddress)"])
  }

  // MARK: join

  /// Returns when the command would end with 0.
  func join(_ agent: VirtualAgent, with token: JoinToken) throws {
    var host = VirtualHost(agent: agent, commands: self)
    // An agent that the command has paused starts again when the command ends, however it ends.
    let wasRunning = agent.isRunning
    defer { if wasRunning { simulation.start(agent) } }
    let state = try host.state()
    let queries = queries(from: agent, to: token.addresses.compactMap { SocketAddress($0) })
    switch try JoinInquiry(token: token, state: state, queries: queries).run(on: &host) {
    case .unconfirmed(let failure):
      simulation.start(agent)
      throw failure
    case .answered(let answers):
      let steps = try JoinPlan.steps(state, answers)
      // On real files the steps for a host that is present change nothing, and do not restart it.
      guard !answers.isPresent else { return }
      try host.perform(steps)
      simulation.start(agent)
      guard state.server != nil || answers.received.grant.details.hasLeader else { return }
      let end = simulation.now + Self.confirmationTime
      while let reason = try queries.absence(of: host.state(), from: answers.received, at: host.now) {
        guard simulation.now < end else { throw Failure(description: "\(agent.plan.name): \(reason)") }
        simulation.run(until: simulation.now + .milliseconds(500))
      }
    }
  }

  /// Lets all the machines spend the token at the same moment, and returns those that were admitted. None starts.
  func race(_ agents: [VirtualAgent], for token: JoinToken) throws -> [VirtualAgent] {
    let servers = token.addresses.compactMap { SocketAddress($0) }
    let commands = try agents.map { agent in
      let key = try joiningKey(of: agent)
      return VirtualCommand { effects in
        .joining(
          JoinDialer(
            with: .token(token), key: key, name: agent.plan.name, region: nil, servers: servers, at: simulation.now,
            effects: &effects))
      }
    }
    let terminals = zip(commands, agents).map { simulation.launch($0, on: $1) }
    _ = simulation.run(for: .minutes(2)) { !terminals.contains(where: \.isRunning) }
    return zip(commands, agents).compactMap { command, agent in
      if case .joining(let dialer) = command.exchange, case .success = dialer.outcome { agent } else { nil }
    }
  }

  func joiningKey(of agent: VirtualAgent) throws -> PrivateKey {
    let key = try joiningKeys[agent.number] ?? .drawn(from: &simulation.random)
    joiningKeys[agent.number] = key
    return key
  }

  private func queries(from agent: VirtualAgent, to servers: [SocketAddress]) -> JoinQueries {
    JoinQueries(servers: servers, name: agent.plan.name) { [self] start in
      let command = VirtualCommand { .joining(start(simulation.now, &$0)) }
      guard case .joining(let dialer) = try finish(command, on: agent) else { preconditionFailure("it is a dialer") }
      return dialer
    }
  }

  // MARK: A secret

  /// Starts a server, or starts it again, with this secret. `isBlankCopy` stands for the daemon's look at the host.
  func start(server agent: VirtualAgent, with secret: ClusterSecret, isBlankCopy: Bool = false) throws {
    let host = VirtualHost(agent: agent, commands: self)
    var state: HostState = try host.state()
    state.server?.hasCommitted = agent.hasRaftState || agent.disk.hasLog
    state.server?.isBlankCopy = isBlankCopy
    guard let authority = try secret.authority(region: agent.plan.region, at: host.now) else {
      throw Failure(description: "\(agent.plan.name) has a client's secret")
    }
    if SecretPlan.verdict(on: state, pin: authority.authority.certificate.publicKey.fingerprint) == .setUp {
      try host.perform(SecretPlan.steps(for: state, under: authority))
    }
    simulation.start(agent)
  }

  /// Starts a client once the server has admitted it with this secret. Throws if it is refused.
  func start(client agent: VirtualAgent, with secret: ClusterSecret, asking server: VirtualAgent) throws {
    let host = VirtualHost(agent: agent, commands: self)
    let token: JoinToken = try secret.clientToken(at: host.now)
    let received = try host.redeem(token, through: queries(from: agent, to: [server.plan.rpcAddress]), avoiding: nil)
    try host.perform(SecretPlan.steps(for: host.state(), granted: JoinAnswers(admitted: received)))
    simulation.start(agent)
  }

  // MARK: rotate-ca

  /// Returns the list when the command would end with 0. `next` is the CA of `--secret-file`.
  func rotateAuthority(on server: VirtualAgent, without excluded: [String], to next: ClusterAuthority? = nil) throws
    -> RotationList
  {
    guard let credentials = server.credentials, let current = try credentials.authority() else {
      throw Failure(description: "\(server.plan.name) has no CA")
    }
    let earlier = try credentials.rotationPlan.flatMap { try $0.isCurrent(for: current) ? $0 : nil }
    var survey = RotationPreflight(
      current, ownAddress: server.plan.rpcAddress, ownKey: credentials.key.publicKey, excluded: excluded,
      excludedBefore: earlier?.excluded ?? [], at: simulation.now)
    var found: RotationList?
    while found == nil {
      let answers = try give(survey.requests, from: server)
      found = try survey.handle(answers, at: simulation.now)
    }
    guard let list = found else { preconditionFailure("the survey ends with a list") }

    var plan = try earlier ?? RotationPlan(after: current, to: next, at: simulation.moment(server).wall)
    plan.excluded = Set(plan.excluded + excluded + list.leftOut.map(\.identifier)).sorted()
    credentials.rotationPlan = plan
    var progress = RotationProgress(
      list, from: current, to: try plan.successor(), retryTimeout: .minutes(1), at: simulation.now)
    while progress.step != nil {
      let answers = try give(progress.requests, from: server)
      try progress.handle(answers, at: simulation.now)
    }
    credentials.rotationPlan = nil
    return progress.list
  }

  // MARK: Steps

  private func time(on agent: VirtualAgent, plus interval: Interval) -> WallTime {
    WallTime(unixNanoseconds: simulation.moment(agent).wall.unixNanoseconds + interval.nanoseconds)
  }

  private func give(_ requests: [OrderRequest], from server: VirtualAgent) throws -> [OrderAnswer] {
    let round = OrderRound(requests, startingAt: simulation.now + .milliseconds(200))
    guard case .ordering(let ended) = try finish(VirtualCommand { _ in .ordering(round) }, on: server),
      let answers = ended.answers
    else { preconditionFailure("it is a round that is over") }
    return answers
  }

  /// Throws if the command is killed first, or a checker has stopped the run.
  private func finish(_ command: VirtualCommand, on agent: VirtualAgent) throws -> VirtualCommand.Exchange {
    let terminal = simulation.launch(command, on: agent)
    _ = simulation.run(for: .minutes(5), step: .milliseconds(2)) { !terminal.isRunning }
    simulation.crash(terminal)
    guard command.deadline == nil else { throw Failure(description: "the command was killed") }
    return command.exchange
  }
}
