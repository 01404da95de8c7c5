import Archive
import Base
import HTTP
import Raft
import State

/// Servers meet faults that leave their heartbeats intact, outages, and restores that are interrupted. Everything that
/// they report is then compared with what happens: a backup holds every acknowledged write, a cluster that calls itself
/// healthy takes a write, and in the end every server is a member with the same state, without an operator's help.
///
/// A write is a namespace with a new name.
public final class OutageScenario: Scenario {
  public let simulation: Simulation
  public let configuration: String
  private let accidents: [Accident]
  private var servers: [VirtualAgent] = []
  private var acknowledged: Set<String> = []
  private var writeCount = 0

  /// What a seed can draw.
  public enum Accident: CaseIterable, Sendable {
    case leaderDiskHangs, followerDiskHangs, largePacketsDropped, largePacketsMissed, oldEntryUnreadable
    case restartWithoutQuorum, deposedLeaderBacksUp, restoreInterrupted
  }

  /// A stall is noticed within two `stallTimeout`s, and a leader gives way after a third. An election follows.
  private static let noticeTime = Interval.seconds(13)
  private static let reactionTime = Interval.seconds(25)
  private static let faultTime = Interval.seconds(70)

  public convenience init(seed: UInt64) { self.init(seed: seed, accidents: nil) }

  /// Plays the given accidents in order, or three that the seed draws.
  public init(seed: UInt64, accidents given: [Accident]?) {
    let simulation = Simulation(seed: seed)
    self.simulation = simulation
    accidents = given ?? (0..<3).map { _ in Accident.allCases[simulation.random.below(Accident.allCases.count)] }
    let count = simulation.random.chance(0.7) ? 3 : 5
    let addresses = (0..<count).map { SocketAddress(AgentPlan.host($0), port: AgentPlan.gossipPort) }
    var plan = AgentPlan.ServerPlan(bootstrapExpect: count, join: addresses)
    plan.limits.snapshotThreshold = 4 + simulation.random.below(12)
    plan.limits.cachedEntries = 1
    for number in 0..<count {
      servers.append(simulation.add(AgentPlan(name: "server-\(number)", host: AgentPlan.host(number), server: plan)))
    }
    configuration = "outage: \(count) servers, \(accidents)"
  }

  public func play() {
    for server in servers { simulation.start(server) }
    for accident in accidents {
      guard let leader = demandHealthy(), demandWrites(1 + simulation.random.below(20), through: leader) else { return }
      simulation.note("accident: \(accident)")
      let followers = servers.filter { $0 !== leader }
      switch accident {
      case .leaderDiskHangs: hangDisk(of: leader)
      case .followerDiskHangs: hangDisk(of: pick(followers))
      case .largePacketsDropped: dropLargePackets(of: leader)
      case .largePacketsMissed: dropLargePackets(to: leader)
      case .oldEntryUnreadable: damageOldEntry(of: leader, missedBy: pick(followers))
      case .restartWithoutQuorum: restartAlone(pick(servers))
      case .deposedLeaderBacksUp: backUp(onDeposed: leader, successorAmong: followers)
      case .restoreInterrupted: interruptRestore(on: leader)
      }
    }
    guard let leader = demandHealthy() else { return }
    demandAcknowledged(in: backup(from: leader), "the last backup")
    simulation.demand("equal states", within: .seconds(30)) {
      servers.first { $0.server?.state != leader.server?.state }.map { "\($0.plan.name) differs from the leader" }
    }
  }

  // MARK: Accidents

  private func hangDisk(of victim: VirtualAgent) {
    let end = simulation.now + Self.faultTime
    victim.diskHangsUntil = end
    simulation.run(until: simulation.now + Self.noticeTime)
    // This covers the first moments of a new leader, which knows nothing of its peers yet.
    let cheerful = simulation.run(for: Self.reactionTime - Self.noticeTime) {
      servers.contains { $0.server.map { $0.region.isEstablished && $0.region.autopilotSummary.isHealthy } == true }
    }
    if cheerful { fail("a leader calls a server with a hung disk healthy") }
    let witness = pick(servers.filter { $0 !== victim })
    if ask(victim, "GET", "/v1/agent/health")?.status == 200 { fail("a server with a hung disk is healthy") }
    if isHealthy(accordingTo: witness) { fail("autopilot sees no hung disk") }
    if !text(ask(witness, "GET", "/v1/operator/quorum")).contains("stores no writes") {
      fail("the quorum report of \(witness.plan.name) names no hung disk")
    }
    if victim.server?.region.raft.role == .leader { fail("a server with a hung disk still leads") }
    demandWrites(1, through: witness)
    crashPerhaps(victim)
    simulation.run(until: end)
  }

  private func dropLargePackets(of leader: VirtualAgent) {
    let end = simulation.now + Self.faultTime
    let witness = pick(servers.filter { $0 !== leader })
    leader.dropsLargePacketsUntil = end
    // An idle cluster has to notice it too. Its links are tried every two seconds at the latest.
    if simulation.random.chance(0.5) {
      _ = simulation.request(leader, "PUT", "/v1/namespace", namespace(named: "stuck", padding: 5000))
    }
    simulation.run(until: simulation.now + .seconds(8))
    if isHealthy(accordingTo: leader) || ask(leader, "GET", "/v1/agent/health")?.status == 200 {
      fail("a leader whose entries reach nobody is healthy")
    }
    simulation.run(until: simulation.now + Self.reactionTime)
    demandWrites(1, through: witness, padding: 5000)
    crashPerhaps(leader)
    simulation.run(until: end)
  }

  /// The leader can replicate, but gets no large request that others forward. Small writes keep its links busy.
  private func dropLargePackets(to leader: VirtualAgent) {
    let end = simulation.now + Self.faultTime
    let witness = pick(servers.filter { $0 !== leader })
    leader.missesLargePacketsUntil = end
    for _ in 0..<16 {
      _ = simulation.request(leader, "PUT", "/v1/namespace", namespace(named: "small", padding: 0))
      simulation.run(until: simulation.now + .milliseconds(500))
    }
    if isHealthy(accordingTo: leader) || ask(leader, "GET", "/v1/agent/health")?.status == 200 {
      fail("a leader that gets no large packet is healthy")
    }
    simulation.run(until: simulation.now + Self.reactionTime)
    demandWrites(1, through: witness, padding: 5000)
    crashPerhaps(leader)
    simulation.run(until: end)
  }

  private func damageOldEntry(of leader: VirtualAgent, missedBy follower: VirtualAgent) {
    simulation.crash(follower)
    let missed = leader.server?.appliedIndex.next
    guard demandWrites(20, through: leader) else { return }
    simulation.run(until: simulation.now + .seconds(1))
    leader.disk.unreadableEntry = missed
    simulation.start(follower)
    simulation.demand("a follower gets past an unreadable entry", within: .seconds(30)) {
      names(on: follower).isSuperset(of: acknowledged) ? nil : "it is behind"
    }
    leader.disk.unreadableEntry = nil
  }

  private func restartAlone(_ survivor: VirtualAgent) {
    // Followers learn of the last commit a moment after its caller.
    simulation.run(until: simulation.now + .milliseconds(200))
    for server in servers { simulation.crash(server) }
    for _ in 0...simulation.random.below(2) {
      simulation.crash(survivor)
      simulation.start(survivor)
      let listed = text(ask(survivor, "GET", "/v1/namespaces?stale"))
      if let lost = acknowledged.sorted().first(where: { !listed.contains("\"\($0)\"") }) {
        fail("a stale read after a restart lacks \(lost)")
      }
      demandAcknowledged(in: backup(from: survivor, query: "?stale"), "a backup without a leader")
    }
    for server in servers { simulation.start(server) }
  }

  /// The leader is asked before its timers have told it that the others went on without it.
  private func backUp(onDeposed leader: VirtualAgent, successorAmong followers: [VirtualAgent]) {
    simulation.isolate([leader.number])
    simulation.freeze(leader, for: .seconds(20))
    simulation.run(until: simulation.now + .seconds(8))
    demandWrites(1, through: pick(followers))
    let request = simulation.request(leader, "GET", "/v1/operator/snapshot")
    simulation.run(until: simulation.now + .seconds(20))
    if let response = request.flatMap({ leader.responses[$0] }), response.status == 200 {
      demandAcknowledged(in: response.body, "the backup of a deposed leader")
    }
    simulation.heal()
  }

  private func interruptRestore(on leader: VirtualAgent) {
    let saved = acknowledged
    guard let archive = backup(from: leader), demandWrites(3, through: leader) else { return }
    // The checker follows one log without gaps, which a restore ends.
    simulation.checker.forgetHistory()
    let request = simulation.request(leader, [("PUT", "/v1/operator/snapshot", archive)]).first
    _ = simulation.run(for: .seconds(5), step: .microseconds(200)) { names(on: leader) == saved }
    simulation.run(until: simulation.now + simulation.random.interval(.zero, .milliseconds(60)))
    let isConfirmed = request.flatMap { leader.responses[$0] }?.status == 200
    if simulation.random.chance(0.3) {
      simulation.isolate([leader.number])
    } else {
      for server in servers where server === leader || simulation.random.chance(0.2) { simulation.crash(server) }
    }
    simulation.run(until: simulation.now + simulation.random.interval(.zero, .seconds(6)))
    simulation.heal()
    for server in servers { simulation.start(server) }
    simulation.run(until: simulation.now + simulation.random.interval(.zero, .seconds(1)))
    crashPerhaps(pick(servers))
    guard let successor = demandHealthy() else { return }
    let outcome = names(on: successor)
    if outcome != saved, isConfirmed || outcome != acknowledged { fail("a restore took effect in part, or was undone") }
    acknowledged = outcome
    simulation.demand("a restore everywhere or nowhere", within: .seconds(30)) {
      servers.first { names(on: $0) != outcome }.map { "\($0.plan.name) differs from the leader" }
    }
  }

  private func crashPerhaps(_ server: VirtualAgent) {
    guard simulation.random.chance(0.4) else { return }
    simulation.crash(server)
    simulation.start(server)
  }

  // MARK: The operator

  private func pick(_ agents: [VirtualAgent]) -> VirtualAgent { agents[simulation.random.below(agents.count)] }

  private func fail(_ text: String) { simulation.checker.violation(text) }

  private func text(_ response: HTTPResponse?) -> String { String(decoding: response?.body ?? [], as: UTF8.self) }

  private func ask(_ server: VirtualAgent, _ method: String, _ target: String, _ body: String = "") -> HTTPResponse? {
    guard let request = simulation.request(server, method, target, body) else { return nil }
    _ = simulation.run(for: .seconds(15), step: .milliseconds(5)) { server.responses[request] != nil }
    return server.responses[request]
  }

  private func isHealthy(accordingTo server: VirtualAgent) -> Bool {
    ask(server, "GET", "/v1/operator/autopilot/health")?.status == 200
  }

  /// Returns the leader once every server is a healthy voter.
  private func demandHealthy() -> VirtualAgent? {
    let isMet = simulation.demand("one healthy region", within: .seconds(150), step: .milliseconds(500)) {
      simulation.defect(of: "global") ?? (isHealthy(accordingTo: servers[0]) ? nil : "autopilot is not content")
    }
    return isMet ? simulation.agreedLeader(of: "global") : nil
  }

  private func namespace(named name: String, padding: Int) -> String {
    #"{"Name": "\#(name)", "Meta": {"padding": "\#(String(repeating: "x", count: padding))"}}"#
  }

  @discardableResult
  private func demandWrites(_ count: Int, through server: VirtualAgent, padding: Int = 0) -> Bool {
    for _ in 0..<count {
      writeCount += 1
      let name = "write-\(writeCount)"
      let response = ask(server, "PUT", "/v1/namespace", namespace(named: name, padding: padding))
      guard response?.status == 200 else {
        fail("\(server.plan.name) takes no write: \(text(response))")
        return false
      }
      acknowledged.insert(name)
    }
    return true
  }

  private func names(in state: StateStore?) -> Set<String> {
    Set((state?.namespaces.map(\.name) ?? []).filter { $0.hasPrefix("write-") })
  }

  private func names(on server: VirtualAgent) -> Set<String> { names(in: server.server?.state) }

  private func backup(from server: VirtualAgent, query: String = "") -> [UInt8]? {
    let response = ask(server, "GET", "/v1/operator/snapshot" + query)
    if response?.status == 200 { return response?.body }
    fail("\(server.plan.name) makes no backup: \(text(response))")
    return nil
  }

  private func demandAcknowledged(in archive: [UInt8]?, _ what: String) {
    guard let archive else { return }
    do {
      var bytes = Spool()
      let metadata = try SnapshotArchive.read(Spool(archive)) { bytes.append($0) }
      let held = names(in: try StateStore(snapshot: bytes, index: metadata.index.value))
      if let lost = acknowledged.subtracting(held).min() { fail("\(what) lacks \(lost)") }
    } catch {
      fail("\(what) cannot be read: \(error)")
    }
  }
}
