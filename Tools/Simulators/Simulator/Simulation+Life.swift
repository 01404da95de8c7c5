import Agent
import Base
import Client
import Raft
import Region
import Server
import State
import Wire
import Workload

/// Agent lifecycle and fault injection.
extension Simulation {
  /// How a process terminates.
  public enum Death: Sendable {
    /// The kernel survives and notifies peers.
    case kill
    /// Peers are not notified.
    case power
  }

  public func start(_ agent: VirtualAgent) {
    guard !agent.isRunning, agent.system?.isRebooting != true else { return }
    agent.life += 1
    agent.isWithoutPower = false
    agent.fatal = nil
    agent.hasLeft = nil
    agent.wakeAt = nil
    agent.answers = [:]
    agent.answerHandlers = [:]
    agent.responses = [:]
    note("\(agent.plan.name) starts at \(agent.plan.host), id \(agent.serverID)")
    var effects = Effects(seed: random.next(), logLevelMin: trace == nil ? checker.logLevel : .debug)
    var server: ServerMachine?
    if let plan = agent.plan.server {
      server = makeServer(agent, plan, &effects)
      if server == nil { return }
    }
    var client: ClientMachine?
    if let plan = agent.plan.client, let state = agent.disk.client {
      var configuration = agent.plan.clientConfiguration(plan, state)
      if agent.runner != nil || agent.plugin != nil {
        configuration.node.attributes.append(NodeAttribute(NodeIDTaken.bootAttribute, agent.bootID))
      }
      client = ClientMachine(configuration: configuration, restoring: state, at: now, effects: &effects)
      let records = agent.disk.allocations.sorted { $0.key < $1.key }.map(\.value)
      client?.restore(allocations: records, traces: agent.runner?.traces ?? [], at: moment(agent), effects: &effects)
      client?.setDrivers([NodeDriver(plan.driver)], at: now, effects: &effects)
    }
    var settings = agent.plan.settings
    settings.api.hasACLs = server?.configuration.acl.isEnabled ?? false
    agent.process = VirtualProcess(
      AgentMachine(
        settings: settings, server: server, client: client, effects: effects,
        budget: .requests(requestsPerTurn), at: moment(agent)))
    if let credentials = agent.credentials {
      do { agent.process?.machine.enrollment = try loadMembership(of: agent, credentials) } catch {
        checker.violation("\(agent.plan.name) cannot start from its certificate files: \(error)")
      }
      watchExpiry(agent, credentials)
    }
    connectConsul(agent)
    checker.started(agent)
    endTurn(agent)
  }

  private func makeServer(
    _ agent: VirtualAgent, _ plan: AgentPlan.ServerPlan, _ effects: inout Effects
  ) -> ServerMachine? {
    let restored: ServerRestoredState
    do throws(VirtualDisk.Damage) { restored = try agent.disk.restored() } catch {
      checker.violation("\(agent.plan.name) cannot read its own disk: \(error)")
      return nil
    }
    var configuration = agent.plan.serverConfiguration(plan, id: agent.serverID)
    if let credentials = agent.credentials {
      configuration.rpc.tls?.acceptsJoiners = true
      configuration.region.hasFormed = credentials.hasFormed
      configuration.clientsAwaitedUntil = credentials.clientsAwaitedUntil
    }
    if agent.disk.hasSetStoreAside { configuration.region.hasFormed = true }
    do throws(RaftError) {
      return try ServerMachine(
        configuration: configuration, restoring: restored, reader: agent.disk, at: moment(agent), effects: &effects)
    } catch {
      checker.violation("\(agent.plan.name) cannot restart from its own disk: \(error.text)")
      return nil
    }
  }

  /// The process dies: unfinished disk writes may or may not be lost.
  public func crash(_ agent: VirtualAgent, _ death: Death = .kill) {
    guard agent.isRunning else { return }
    note("\(agent.plan.name) \(death == .kill ? "is killed" : "loses power")")
    if death == .kill { statistics.kills += 1 } else { statistics.powerCuts += 1 }
    statistics.writesLost += agent.disk.crash(power: death == .power, random: &random)
    agent.isWithoutPower = death == .power
    if death == .power { (agent.tasks, agent.reboots) = ([], agent.reboots + 1) }
    agent.runner?.agentDied(power: death == .power)
    end(agent, endOf: death == .kill ? (random.chance(0.5) ? .finished : .reset) : nil)
  }

  /// Removes the file that tells a stopped server how far it had applied its log.
  public func loseCommitMark(of agent: VirtualAgent) { agent.disk.commitMark = nil }

  /// Freezes the process for a while.
  public func freeze(_ agent: VirtualAgent, for time: Interval) {
    guard agent.isRunning else { return }
    note("\(agent.plan.name) is frozen for \(time.milliseconds) ms")
    agent.frozenUntil = now + time
  }

  /// When all frozen agents have resumed.
  public var lastThaw: Instant { agents.compactMap(\.frozenUntil).max() ?? now }

  /// Every machine sleeps, and wakes up this much later: weeks pass instantly.
  public func sleep(_ time: Interval) {
    note("all sleep for \(time.seconds) s")
    now += time
  }

  /// The power is back, but the agent is not started: peers are refused.
  public func restorePower(_ agent: VirtualAgent) { agent.isWithoutPower = false }

  /// The process exits by itself, after finishing its disk writes.
  func stop(_ agent: VirtualAgent) {
    note("\(agent.plan.name) stops")
    _ = agent.disk.completeRaft()
    while !agent.disk.bootstrapInFlight.isEmpty { agent.disk.completeBootstrap() }
    end(agent, endOf: .finished)
  }

  /// `endOf`: what the peers of its streams see, if anything.
  private func end(_ agent: VirtualAgent, endOf streams: StreamEnd?) {
    if let cluster = agent.process?.machine.server?.region.raft.cluster { agent.disk.raftCluster = cluster }
    agent.process = nil
    agent.command = nil
    agent.frozenUntil = nil
    agent.callers = [:]
    agent.wakeAt = nil
    for (_, handle) in agent.streams.sorted(by: { $0.key < $1.key }) {
      handle.stream[handle.side].state = .reset
      if let end = streams, handle.stream.acceptor != nil { enqueue(.end(end), handle.stream, to: handle.side.other) }
    }
    agent.streams = [:]
  }

  /// Asks the agent to leave the cluster and exit.
  public func leave(_ agent: VirtualAgent) {
    note("\(agent.plan.name) is told to leave")
    turn(agent) { $0.leave(at: $1) }
  }

  /// SIGTERM to an agent with `leave_on_terminate`.
  public func terminate(_ agent: VirtualAgent) {
    note("\(agent.plan.name) gets SIGTERM")
    turn(agent) { machine, now in
      machine.settings.leavesOnTerminate = true
      machine.stop(.terminate, at: now)
    }
  }

  // MARK: Operator actions on machines

  /// The agent starts next time at another address. Precondition: it is not running, and the address is free.
  public func move(_ agent: VirtualAgent, to host: IPAddress, joining addresses: [SocketAddress]? = nil) {
    precondition(!agent.isRunning && agentsByHost[host]?.isRunning != true)
    note("\(agent.plan.name) moves from \(agent.plan.host) to \(host)")
    if agentsByHost[agent.plan.host] === agent { agentsByHost[agent.plan.host] = nil }
    agent.plan.host = host
    if let addresses { agent.plan.server?.join = addresses }
    agentsByHost[host] = agent
  }

  /// The machine has another host name at its next start.
  public func rename(_ agent: VirtualAgent, to name: String) {
    note("\(agent.plan.name) is renamed to \(name)")
    agent.plan.name = name
  }

  /// Replaces its disk with an empty one. Precondition: it is not running.
  public func wipe(_ agent: VirtualAgent) {
    precondition(!agent.isRunning)
    note("\(agent.plan.name) loses its disk")
    agent.serverID = random.uuid()
    agent.disk.wipe()
  }

  /// The server's next start finds its store damaged, and makes it return under a new ID. Precondition: it is not
  /// running.
  public func damageStore(of agent: VirtualAgent) {
    precondition(!agent.isRunning)
    note("the store of \(agent.plan.name) is damaged")
    agent.serverID = random.uuid()
    agent.disk.setStoreAside()
  }

  /// The agent gets the identity of another, as when its data directory was copied.
  public func copyIdentity(of original: VirtualAgent, to copy: VirtualAgent) {
    copy.serverID = original.serverID
    copy.disk.client = original.disk.client
  }

  /// Copies the data directory of a running agent.
  public func copyDisk(of original: VirtualAgent, to copy: VirtualAgent) {
    note("the disk of \(original.plan.name) is copied for \(copy.plan.host)")
    copyIdentity(of: original, to: copy)
    copy.disk.copy(original.disk)
  }

  /// Reinstalls a machine's operating system, which sets the identity on its disk. Precondition: it is not running.
  public func setMachineID(of agent: VirtualAgent, _ id: String) { agent.plan.machineID = id }

  /// The wall clock of the machine jumps by this amount immediately.
  public func jumpClock(of agent: VirtualAgent, by jump: Interval) {
    note("the clock of \(agent.plan.name) jumps by \(jump.seconds) s")
    agent.clockSkew = agent.clockSkew + jump
  }

  /// Which regions the server shares a pool with, from its next start on.
  public func federate(_ agent: VirtualAgent, with regions: [String]) { agent.plan.server?.federation = regions }

  /// Precondition: it was never started.
  public func makeWitness(_ agent: VirtualAgent) { agent.plan.server?.isWitness = true }

  /// Makes the server act as a Nomad server. Precondition: it was never started.
  public func makeNomadServer(_ agent: VirtualAgent, build: String) { agent.plan.server?.nomadBuild = build }

  /// Puts a server into a redundancy zone. Precondition: it was never started.
  public func place(_ agent: VirtualAgent, inZone zone: String) { agent.plan.server?.zone = zone }

  // MARK: Operator commands

  /// `nomad server join`; `VirtualAgent.joinAnswer` returns the answer.
  public func join(_ agent: VirtualAgent, to addresses: [SocketAddress]) -> VirtualRequest {
    note("\(agent.plan.name) is told to join \(addresses)")
    let query = addresses.map { "address=\($0)" }.joined(separator: "&")
    return request(agent, "PUT", "/v1/agent/join?\(query)") ?? VirtualRequest(number: 0)
  }

  /// `nomad server detach`; false: refused.
  public func detach(_ agent: VirtualAgent, from region: String, undo: Bool = false) -> Bool {
    note("\(agent.plan.name) is \(undo ? "attached to" : "detached from") \(region)")
    let id = request(agent, "PUT", "/v1/agent/detach?from=\(region)\(undo ? "&undo=true" : "")")
    return id.flatMap { agent.responses[$0] }?.status == 200
  }

  /// A request from the agent to its own server or client; the answer appears in `answers` and is passed to `then`.
  /// There is no answer if the agent exits first.
  @discardableResult
  public func call(
    _ agent: VirtualAgent, _ method: RPCMethod, _ body: (inout [UInt8]) -> Void,
    then: ((Result<[UInt8], RPCErrorMessage>) -> Void)? = nil
  ) -> LocalCallID {
    var bytes: [UInt8] = []
    body(&bytes)
    guard let process = agent.process else { return LocalCallID(number: 0) }
    let id = process.machine.call(method, bytes, at: moment(agent))
    agent.answerHandlers[id] = then
    endTurn(agent)
    return id
  }

  /// The caller of `call` hangs up.
  public func cancel(_ call: LocalCallID, at agent: VirtualAgent) {
    turn(agent) { machine, _ in machine.changeServer { $0.cancel(call, effects: &$2) } }
  }

  /// Writes a log entry of any type, as a Nomad leader may. Precondition: the agent leads.
  public func write(_ entry: [UInt8], at agent: VirtualAgent) {
    turn(agent) { machine, _ in machine.changeServer { $0.proposeRawEntry(entry, at: $1, effects: &$2) } }
  }

  // MARK: Network faults

  /// Nothing passes between the two sides. `oneWay`: only what `inside` sends is lost.
  public func isolate(_ inside: Set<Int>, oneWay: Bool = false) {
    note("cut \(inside.sorted())\(oneWay ? ", one way" : "") from the others")
    statistics.partitions += 1
    for agent in agents where !inside.contains(agent.number) {
      for other in inside {
        cuts.insert(Cut(from: other, to: agent.number))
        if !oneWay { cuts.insert(Cut(from: agent.number, to: other)) }
      }
    }
  }

  public func heal() {
    guard !cuts.isEmpty else { return }
    note("all cuts healed")
    cuts = []
  }
}
