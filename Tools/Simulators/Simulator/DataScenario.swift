import Agent
import Base
import Client
import Raft
import Server
import State
import Wire
import Workload

/// Two volumes are moved and restored under a task that writes, its job is released with a migration, and images are
/// pushed and deleted, while agents crash and are cut off. `DataLedger` demands one writer at most, every acknowledged
/// write unless a user is told of its loss, and every blob that is needed.
public final class DataScenario: Scenario {
  public let simulation: Simulation
  public let configuration: String
  private let clients: [VirtualAgent]
  private let ledger: DataLedger
  private let users: DataUsers
  /// The chance of a fault right after a node has begun a step.
  private let stepFaults: Double
  /// The chance that a server is cut off as it sends an order to remove data, which then arrives late.
  private let lateRemovals: Double
  /// Whether the volume's host falls silent before any other fault. It follows from the seed, so that any four
  /// consecutive seeds have that story.
  private let beginsWithSilence: Bool
  private var isFaulty = false
  private var healsAt = Instant.start

  static let architecture = "amd64"
  private static let duration = Interval.seconds(60)

  public convenience init(seed: UInt64) { self.init(seed: seed, plantedBug: nil) }

  package init(seed: UInt64, plantedBug: PlantedBug?) {
    let simulation = Simulation(seed: seed)
    self.simulation = simulation
    beginsWithSilence = seed.isMultiple(of: 4)
    let servers = simulation.addServers(simulation.draw(from: [1, 3, 3]))
    for server in servers {
      server.plan.server?.adjust = {
        $0.region.testOverrides.plantedBug = plantedBug
        $0.repositoryTool = VirtualRepository()
      }
    }
    clients = (0..<simulation.draw(from: [2, 3])).map { simulation.addClient($0, of: servers) }
    let tasks = TaskLedger(simulation)
    for client in clients {
      client.plan.client?.attributes = [
        NodeAttribute(PushedImage.attribute, Self.architecture),
        VolumeOrder.probeAttribute, GroupOrder.attribute,
      ]
      client.runner = VirtualRunner(client, tasks, in: simulation)
      client.runner?.faults = TaskFaults(crashes: 0.1, hangs: 0.3)
    }
    ledger = DataLedger(clients, in: simulation)
    users = DataUsers(clients, ledger, in: simulation)
    stepFaults = simulation.draw(from: [0, 0.03, 0.1])
    lateRemovals = simulation.draw(from: [0, 0.5])
    ledger.hasPublicWay = simulation.random.chance(0.5)
    users.releases = simulation.random.chance(0.5)
    users.forces = simulation.random.chance(0.3)
    configuration = """
      data: \(servers.count) servers, \(clients.count) clients, faults after \(stepFaults) of the steps, \
      \(lateRemovals) of the removals late, public way \(ledger.hasPublicWay), releases \(users.releases), \
      force \(users.forces)
      """
  }

  public func play() {
    watch()
    guard prepare() else { return }
    aimFaults()
    if beginsWithSilence { restoreBesideSilentHost() }
    suffer()
    let before = simulation.statistics
    demand("a move and a push succeed") {
      if simulation.statistics.moves == before.moves { return "no move" }
      return simulation.statistics.pushes == before.pushes ? "no push" : nil
    }
    users.mood = .done
    guard simulation.demandMembers(clients) else { return }
    simulation.demandSuccess("PUT", "/v1/jobs", Array(users.job(count: 1).utf8))
    demand("the job runs, and only its node offers the volume", defect)
  }

  private func prepare() -> Bool {
    for agent in simulation.agents { simulation.start(agent) }
    guard simulation.demandMembers(clients) else { return false }
    let home = clients[0].nodeID
    let requests = [
      ("volume/host/create", #"{"Volume": {"Name": "files", "PluginID": "mkdir", "NodeID": "\#(home)"}}"#),
      ("volume/host/create", #"{"Volume": {"Name": "data", "PluginID": "mkdir", "NodeID": "\#(home)"}}"#),
      ("volumes/backups", #"{"Location": "/repository", "Password": "secret", "IsScheduled": false}"#),
      ("jobs", users.job(count: 1)),
    ]
    for (path, body) in requests { simulation.demandSuccess("PUT", "/v1/" + path, Array(body.utf8)) }
    return demand("the job runs", defect)
  }

  // MARK: Checks

  private func watch() {
    var seen = LogIndex.none
    simulation.beforeSending = { [unowned self] agent in
      guard let server = agent.process?.machine.server, server.appliedIndex > seen else { return }
      seen = server.appliedIndex
      ledger.observe(server.state)
    }
    tick()
  }

  private func tick() {
    ledger.check()
    simulation.after(.milliseconds(100)) { [unowned self] in tick() }
  }

  @discardableResult private func demand(_ what: String, _ defect: () -> String?) -> Bool {
    simulation.demand(what, within: .minutes(4), step: .milliseconds(500), defect)
  }

  private func defect() -> String? {
    for client in clients {
      let wanted = client.nodeID == ledger.volume?.nodeID ? 1 : 0
      let offered = client.client?.writableVolumes.count ?? 0
      if client.writers.count != wanted { return "\(client.plan.name) runs \(client.writers.count) writers" }
      if offered != 2 * wanted { return "\(client.plan.name) offers \(offered) volumes" }
    }
    return nil
  }

  // MARK: Faults

  /// Among other faults, a cut seldom lasts until a restore has ended, and the user is mostly waiting for a move.
  private func restoreBesideSilentHost() {
    users.askOnce(.backup, to: clients[0].nodeID)
    simulation.run(until: simulation.now + .seconds(5))
    simulation.isolate([clients[0].number], oneWay: false)
    demand("the silent node is taken for lost") { ledger.isHomeDown ? nil : "it is not down" }
    users.askOnce(.restore, to: clients[1].nodeID)
    simulation.run(until: simulation.now + .seconds(30))
    simulation.heal()
    demand("the job has one writer after the silent node's return", defect)
  }

  private func suffer() {
    isFaulty = true
    planAccident()
    if simulation.random.chance(0.4) { planSilence() }
    users.begin()
    simulation.run(until: simulation.now + Self.duration)
    simulation.note("faults are over")
    isFaulty = false
    users.mood = .brisk
    simulation.heal()
    for client in clients { client.runner?.heal() }
    for agent in simulation.agents { simulation.start(agent) }
  }

  /// Arranges faults for the moments that chance alone would hardly find.
  private func aimFaults() {
    for client in clients {
      // A cut is one of the private link. A machine with power answers at its public address all the same.
      client.volumes?.answers = { [unowned self, unowned client] address in
        guard let other = clients.first(where: { $0.plan.host == address.host }), !other.isWithoutPower else {
          return false
        }
        return ledger.hasPublicWay
          || !(simulation.isCut(from: client.number, to: other.number)
            || simulation.isCut(from: other.number, to: client.number))
      }
      client.volumes?.didPerform = { [unowned self] order in
        guard order.verb != .poll, order.verb != .write,
          simulation.random.chance(order.verb == .adopt ? 4 * stepFaults : stepFaults)
        else { return }
        simulation.after(simulation.draw(from: [.zero, .milliseconds(2), .milliseconds(20)])) { [unowned self] in
          strike()
        }
      }
    }
    guard lateRemovals > 0 else { return }
    let word = Array(NodeCallHeader.Effect.removes.rawValue.utf8)
    simulation.willSend = { [unowned self] agent, bytes in
      // Such an order has several hundred bytes, and most messages have fewer.
      guard isFaulty, bytes.count > 300, simulation.cuts.isEmpty, bytes.contains(word),
        simulation.random.chance(lateRemovals)
      else { return }
      cutOff(agent, for: simulation.random.interval(.seconds(13), .seconds(25)))
      users.regretMove(for: .seconds(27))
    }
  }

  private func planAccident() {
    simulation.after(simulation.random.interval(.zero, .seconds(50))) { [unowned self] in
      strike()
      if isFaulty { planAccident() }
    }
  }

  /// The volume's host goes on serving, while the servers take it for lost.
  private func planSilence() {
    simulation.after(simulation.random.interval(.seconds(3), .seconds(15))) { [unowned self] in
      if let home = clients.first(where: { $0.nodeID == ledger.volume?.nodeID }) { cutOff(home, for: .seconds(45)) }
    }
  }

  private func strike() {
    guard isFaulty else { return }
    let home = clients.first { $0.nodeID == ledger.volume?.nodeID }
    let victim =
      simulation.draw(from: [simulation.agreedLeader(of: "global"), home, nil])
      ?? simulation.draw(from: simulation.agents)
    // After the longest of these, the servers take a node for lost.
    let time = simulation.random.interval(.zero, .seconds(simulation.draw(from: [2, 10, 60])))
    guard simulation.random.chance(0.6) else { return cutOff(victim, for: time, oneWay: simulation.random.chance(0.3)) }
    simulation.crash(victim, simulation.draw(from: [.kill, .power]))
    simulation.after(time) { [unowned simulation] in simulation.start(victim) }
  }

  private func cutOff(_ agent: VirtualAgent, for time: Interval, oneWay: Bool = false) {
    simulation.isolate([agent.number], oneWay: oneWay)
    healsAt = simulation.now + time
    simulation.at(healsAt) { [unowned self] in if simulation.now >= healsAt { simulation.heal() } }
  }
}

/// The leader's restic. It keeps nothing, because a restore is only checked for where and when it takes effect.
struct VirtualRepository: RepositoryTool {
  func open(_ repository: BackupRepository, for origin: StateOrigin) -> BackupRepository {
    var opened = repository
    (opened.id, opened.stateID) = ("volumes", "state")
    return opened
  }

  private static let refusal = NodeFailure.refused("the servers of this scenario keep no backups")

  func states(of origin: StateOrigin, in repository: BackupRepository) -> [ListedSnapshot] { [] }
  func volumeSnapshots(in repository: BackupRepository) throws -> [ListedSnapshot] { throw Self.refusal }
  func state(_ id: String, in repository: BackupRepository) throws -> StateStore { throw Self.refusal }

  func upload(_ path: String, host: String, tags: [String], to repository: BackupRepository) throws -> VolumeSnapshot {
    throw Self.refusal
  }

  func forget(_ snapshots: [String], in repository: BackupRepository) {}
}
