import Agent
import Base
import Client
import Raft
import Server
import Wire

/// The shell of a virtual agent: it performs the machine's directives, with simulated time, disk and network.
extension Simulation {
  func wake(_ agent: VirtualAgent, _ life: Int) {
    guard let process = agent.process, agent.life == life, agent.wakeAt.map({ $0 <= now }) ?? false else { return }
    agent.wakeAt = nil
    agent.wakesAtOnce = agent.lastWake == now ? agent.wakesAtOnce + 1 : 0
    agent.lastWake = now
    if agent.wakesAtOnce > Self.wakesInARowMax {
      return checker.violation("\(agent.plan.name) keeps requesting a past deadline")
    }
    process.machine.handleTimeout(at: moment(agent))
    endTurn(agent)
  }

  /// Passes an input to an agent's machine, unless the agent has stopped or restarted since, and performs the resulting
  /// directives.
  func turn(_ agent: VirtualAgent, life: Int? = nil, _ body: (inout AgentMachine, Moment) -> Void) {
    guard let process = agent.process, life == nil || agent.life == life else { return }
    body(&process.machine, moment(agent))
    endTurn(agent)
  }

  func endTurn(_ agent: VirtualAgent) {
    guard let process = agent.process else { return }
    var count = 0
    while true {
      process.machine.endTurn(at: moment(agent))
      let events = process.machine.takeEvents()
      if events.isEmpty { break }
      count += events.count(where: \.isAboutTasks)
      if count > Self.eventsPerTurnMax { return checker.violation("a turn of \(agent.plan.name) does not end") }
      for event in events {
        if event.isAboutTasks, diesBeforeEffect?(agent) == true { return }
        carryOut(event, agent, process)
        guard agent.process === process else { return }
      }
    }
    beforeSending?(agent)
    startDiskWork(agent, process)
    perform(&process.machine.effects.outbox, of: agent)
    printLog(agent, process)
    checker.observe(agent, process)
    if agent.hasEnded { return stop(agent) }
    arm(agent, process)
    process.machine.beginTurn()
  }

  private func arm(_ agent: VirtualAgent, _ process: VirtualProcess) {
    guard let deadline = process.machine.deadline else { return }
    let due = max(deadline, now) + random.interval(.zero, Self.timerSlack)
    if let planned = agent.wakeAt, planned <= due { return }
    agent.wakeAt = due
    queue.push(.wake(agent, life: agent.life), at: due)
  }

  private func printLog(_ agent: VirtualAgent, _ process: VirtualProcess) {
    process.machine.effects.log.drain { line in
      checker.logged(line, agent)
      guard let trace else { return }
      let fields = line.fields.map { " \($0.key)=\($0.value)" }.joined()
      trace("\(Self.text(now)) \(agent.plan.name) [\(line.level)] \(line.module): \(line.message)\(fields)")
    }
  }

  /// The thread pool takes a while, and the agent continues meanwhile.
  private func startPoolWork(_ agent: VirtualAgent) {
    guard let process = agent.process, let work = process.pool.startNext() else { return }
    var hang = Interval.zero
    if case .server(let piece) = work, piece.name == "backup" { hang = max(.zero, agent.backupsHangUntil - now) }
    after(hang + random.interval(.zero, .milliseconds(50))) { [self, weak process, life = agent.life] in
      process?.pool.finish(in: work.lane)
      startPoolWork(agent)
      turn(agent, life: life) { $0.finished(work.carryOut(), at: $1) }
    }
  }

  // MARK: Directives

  private func carryOut(_ event: AgentEvent, _ agent: VirtualAgent, _ process: VirtualProcess) {
    let life = agent.life
    switch event {
    case .persistBootstrap(let record):
      agent.disk.write(record)
      if agent.disk.bootstrapInFlight.count == 1 { planBootstrapWrite(agent) }
    case .appendGossip(let lines):
      if agent.disk.appendGossip(lines) { agent.disk.compactGossip(process.machine.gossipSnapshot) }
    case .storeKeyring: process.machine.keyringStored(failure: nil, at: moment(agent))
    case .storeCommitMark(let mark): agent.disk.commitMark = mark
    case .storeClient(let state): agent.disk.client = state
    case .storeAllocation(let id, let record):
      if let runner = agent.runner { runner.store(id, record) } else { agent.disk.allocations[id] = record }
    case .files(let directive): agent.files?(directive)
    case .order(let order): carryOut(order, agent)
    case .csi(let directive): agent.plugin?(directive)
    case .volume(let directive):
      guard let outcome = agent.volumes?.perform(directive) else { return }
      process.machine.handleVolume(directive.volume.id, outcome, at: moment(agent))
    case .storeCertificate(let update): store(update, on: agent)
    case .storeTokenUses(let uses, let id):
      agent.credentials?.founderUses = uses
      process.machine.tokenUsesStored(for: id, failure: nil, at: moment(agent))
    case .task(let directive): if agent.runner?.perform(directive) != true { carryOut(directive, agent, life) }
    case .work(let work):
      process.pool.append(work, to: work.lane)
      startPoolWork(agent)
    case .resolve(let query): resolve(query, for: agent)
    // There is no reset file, and no web.
    case .lookUp(let lookup): process.machine.lookedUp(lookup, .success([]), at: moment(agent))
    case .callConsul(let call): send(call, from: agent)
    case .metricsWanted(let query): process.machine.answerMetrics(query, at: moment(agent))
    case .statisticsWanted(let query):
      var reply: [UInt8] = []
      reply.packMapHeader(1)
      reply.pack("HostStats" as StaticString)
      reply.pack(agent.plan.name)
      process.machine.answerStatistics(query, reply, at: moment(agent))
    case .newIdentityNeeded:
      process.machine.adopt(nodeID: random.uuid(), secretID: random.uuid(), at: moment(agent))
    case .reload(let call): process.machine.reloaded(call, failure: nil, at: moment(agent))
    case .answered(let call, let result):
      if let handler = agent.answerHandlers.removeValue(forKey: call) {
        // Not within the turn: it may start another.
        after(.zero) { handler(result) }
      } else {
        agent.answers[call] = result
      }
    case .uploaded: preconditionFailure("a virtual node gives no tickets")
    case .answeredInPart(let call, let reply): after(.zero) { agent.partHandler(call, reply) }
    case .status(let text): note("\(agent.plan.name) status: \(text)")
    // No scenario reads the recovery file.
    case .configurationCommitted: agent.credentials?.hasFormed = true
    case .stopping: break
    case .storeDeparture: process.machine.departureStored(failure: nil, at: moment(agent))
    case .end(let status, let words):
      agent.fatal = words
      if words == nil { agent.hasLeft = status == 0 }
      note("\(agent.plan.name) ends with status \(status)\(words.map { ": " + $0 } ?? "")")
    }
  }

  // MARK: Disk

  private func startDiskWork(_ agent: VirtualAgent, _ process: VirtualProcess) {
    guard agent.disk.raftInFlight.isEmpty else { return }
    let directives = process.machine.takeStorage()
    guard !directives.isEmpty else { return }
    agent.disk.start(directives)
    queue.push(.raftWritten(agent, life: agent.life), at: now + writeTime(agent))
  }

  func raftWritten(_ agent: VirtualAgent, _ life: Int) {
    guard agent.isRunning, agent.life == life else { return }
    guard now >= agent.diskHangsUntil else {
      return queue.push(.raftWritten(agent, life: life), at: agent.diskHangsUntil)
    }
    let directives = agent.disk.completeRaft()
    if let misuse = agent.disk.misuse { return checker.violation("\(agent.plan.name) \(misuse)") }
    turn(agent) { $0.storageCompleted(directives, directives.map { _ in .done }, at: $1) }
  }

  private func planBootstrapWrite(_ agent: VirtualAgent) {
    queue.push(.bootstrapWritten(agent, life: agent.life), at: now + writeTime(agent))
  }

  func bootstrapWritten(_ agent: VirtualAgent, _ life: Int) {
    guard agent.isRunning, agent.life == life else { return }
    agent.disk.completeBootstrap()
    if !agent.disk.bootstrapInFlight.isEmpty { planBootstrapWrite(agent) }
    turn(agent) { $0.bootstrapPersisted(at: $1) }
  }

  private func writeTime(_ agent: VirtualAgent) -> Interval {
    let time = random.interval(agent.diskLatency.0, agent.diskLatency.1)
    recordWrite(agent, time)
    return time
  }
}

extension AgentEvent {
  fileprivate var isAboutTasks: Bool {
    switch self {
    case .storeAllocation, .task: true
    default: false
    }
  }
}
