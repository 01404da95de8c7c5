import Agent
import Base
import Client
import Raft
import Server
import State
import Wire
import Workload

/// A task writes to two mirrored volumes, while machines reboot or lose their power and their links, and a user
/// switches, drains, replaces and ends the mirror. Whoever acknowledges a write must have the one that was acknowledged
/// before, and so all earlier ones. That rules out both a lost write and a second writer.
public final class MirrorScenario: Scenario {
  public let simulation: Simulation
  public let configuration: String
  private let clients: [VirtualAgent]
  private let story: Story
  private let stepFailures: Double
  /// The latest state that any server has applied.
  private var state: StateStore?
  /// The last write, by the volume's ID.
  private var acknowledged: [String: Int] = [:]
  private var lastWrite: Int = 0
  private var isFaulty: Bool = false

  /// The first accident. It follows from the seed, so that any four consecutive seeds have them all.
  private enum Story: CaseIterable {
    case primaryDies, primaryIsCutOff, mirrorDies, outdatedMirrorRemains
  }

  private static let duration: Interval = .seconds(90)
  private static let job: String = """
    {"Job": {"ID": "db", "TaskGroups": [{"Name": "g", "Update": {"MinHealthyTime": 1}, \(JobShape.rescheduling),
      "Volumes": {"v": {"Name": "v", "Type": "host", "Source": "data"},
        "w": {"Name": "w", "Type": "host", "Source": "files"}},
      "Tasks": [\(JobShape.task(.main))]}]}}
    """

  public convenience init(seed: UInt64) { self.init(seed: seed, plantedBug: nil) }

  package init(seed: UInt64, plantedBug: PlantedBug?) {
    let simulation: Simulation = Simulation(seed: seed)
    self.simulation = simulation
    story = Story.allCases[Int(seed % 4)]
    let servers: [VirtualAgent] = simulation.addServers(3)
    for server in servers { server.plan.server?.adjust = { $0.region.testOverrides.plantedBug = plantedBug } }
    clients = (0..<simulation.draw(from: [2, 3])).map { simulation.addClient($0, of: servers) }
    let tasks: TaskLedger = TaskLedger(simulation)
    for client in clients {
      client.plan.client?.attributes = [VolumeOrder.probeAttribute, NodeAttribute(VolumeMirror.attribute, "ready")]
      client.runner = VirtualRunner(client, tasks, in: simulation)
      client.runner?.faults = TaskFaults(hangs: 0.5)
      client.volumes?.mirrors = [:]
      client.volumes?.resumesEarly = plantedBug == .earlyResume
    }
    stepFailures = simulation.draw(from: [0, 0.02, 0.1])
    configuration = "mirrors: \(clients.count) clients, \(story), \(stepFailures) of the nodes' steps fail"
  }

  public func play() {
    watch()
    guard prepare(), tellStory() else { return }
    isFaulty = true
    planAccident()
    planRequest()
    simulation.run(until: simulation.now + Self.duration)
    isFaulty = false
    mend()
    for client in clients { client.runner?.heal() }
    guard simulation.demandMembers(clients) else { return }
    // A drain that was asked for may still be on its way.
    simulation.run(until: simulation.now + .seconds(30))
    for client in clients { simulation.demandSuccess("PUT", Self.drainPath(client), Array(Self.undrain.utf8)) }
    demandMirror()
    demandWrites("the application writes at the end")
  }

  private func prepare() -> Bool {
    for agent in simulation.agents { simulation.start(agent) }
    guard simulation.demandMembers(clients) else { return false }
    for name in ["data", "files"] {
      let volume: String = """
        {"Volume": {"Name": "\(name)", "PluginID": "mkdir", "NodeID": "\(clients[0].nodeID)",
          "RequestedCapacityMaxBytes": 1000000}}
        """
      simulation.demandSuccess("PUT", "/v1/volume/host/create", Array(volume.utf8))
    }
    simulation.demandSuccess("PUT", "/v1/jobs", Array(Self.job.utf8))
    return demandWrites("the application writes") && demandMirror() && demandWrites("it writes to the mirror")
  }

  // MARK: Checks

  private var volumes: [HostVolume] { state?.hostVolumes ?? [] }
  private var primary: VirtualAgent? { clients.first { $0.nodeID == volumes.first?.config.nodeID } }
  private var second: VirtualAgent? { clients.first { $0.nodeID == volumes.first?.mirror?.nodeID } }

  private func watch() {
    var seen: LogIndex = .none
    simulation.beforeSending = { [unowned self] agent in
      guard let server = agent.process?.machine.server, server.appliedIndex > seen else { return }
      seen = server.appliedIndex
      state = server.state
      require(Set(volumes.map(\.config.nodeID)).count <= 1, "the application's volumes are on two nodes")
    }
    tick()
  }

  private func tick() {
    for volume in volumes {
      let id: String = volume.config.id
      let copies: [(VirtualAgent, VirtualMirror)] = clients.compactMap { client in
        client.volumes?.mirrors?[id].map { (client, $0) }
      }
      for (client, copy) in copies {
        copy.failures = isFaulty ? stepFailures : 0
        copy.acknowledge = { [unowned self, unowned copy, name = client.plan.name] number in
          let former: Int = acknowledged.updateValue(number, forKey: id) ?? number
          require(copy.disk.writes.contains(former), "\(name) acknowledges a write, and lacks an earlier one")
        }
        copy.advance(among: copies.map(\.1).filter { $0 !== copy })
        lastWrite += 1
        if let task: TaskID = client.writers.min() { copy.write(lastWrite, by: task) }
        guard client.nodeID == volume.config.nodeID else { continue }
        let isWhole: Bool = acknowledged[id].map(copy.disk.writes.contains) ?? true
        require(isWhole, "the record names \(client.plan.name), which lacks acknowledged writes")
      }
    }
    simulation.after(.milliseconds(200)) { [unowned self] in tick() }
  }

  private func require(_ condition: Bool, _ violation: @autoclosure () -> String) {
    if !condition { simulation.checker.violation(violation()) }
  }

  @discardableResult
  private func demandWrites(_ what: String, within limit: Interval = .minutes(4)) -> Bool {
    let before: Int = lastWrite
    return simulation.demand(what, within: limit, step: .milliseconds(500)) {
      let written: Int = acknowledged.values.count { $0 > before }
      return written == 2 ? nil : "\(written) volumes take writes"
    }
  }

  @discardableResult
  private func demandMirror() -> Bool {
    simulation.demand("both copies are equal", within: .minutes(4), step: .seconds(3)) {
      guard !volumes.allSatisfy({ $0.mirror?.phase == .equal && $0.mirror?.formerNodeIDs == [] }) else { return nil }
      if volumes.first?.wantedMirror == nil { ask(.mirror, to: nil) }
      return "\(volumes.map(\.mirror))"
    }
  }

  // MARK: Faults

  /// Nobody helps, and the lost machine stays away until the application writes again.
  private func tellStory() -> Bool {
    guard let primary, let second else { return false }
    let leader: VirtualAgent? = simulation.random.chance(0.5) ? simulation.agreedLeader(of: "global") : nil
    switch story {
    case .primaryIsCutOff: simulation.isolate([primary.number], oneWay: simulation.random.chance(0.3))
    case .primaryDies: simulation.crash(primary, .power)
    case .mirrorDies, .outdatedMirrorRemains: simulation.crash(second, .power)
    }
    if let leader { simulation.crash(leader, .power) }
    guard demandWrites("the application goes on without the lost machine", within: .seconds(leader == nil ? 20 : 60))
    else { return false }
    if story == .outdatedMirrorRemains {
      simulation.crash(primary, .power)
      simulation.start(second)
      simulation.run(until: simulation.now + .seconds(40))
    }
    mend()
    return demandMirror()
  }

  private func mend() {
    simulation.heal()
    for agent in simulation.agents { simulation.start(agent) }
  }

  private func planAccident() {
    simulation.after(simulation.random.interval(.zero, .seconds(25))) { [unowned self] in
      guard isFaulty else { return }
      strike()
      planAccident()
    }
  }

  private func strike() {
    let victim: VirtualAgent =
      simulation.draw(from: [simulation.agreedLeader(of: "global"), primary, primary, second, nil])
      ?? simulation.draw(from: simulation.agents)
    let time: Interval = simulation.random.interval(.zero, .seconds(simulation.draw(from: [2, 10, 40])))
    switch simulation.random.below(7) {
    case 0, 1: simulation.isolate([victim.number], oneWay: simulation.random.chance(0.3))
    case 2: simulation.cuts.insert(Cut(from: victim.number, to: simulation.draw(from: clients).number))
    case 3:
      victim.clockSkew = simulation.random.interval(.zero, .minutes(2)) - .minutes(1)
      return simulation.freeze(victim, for: time)
    case 4:
      if victim.isRunning, clients.contains(where: { $0 === victim }) { shutDown(victim) }
      return
    default:
      simulation.crash(victim, simulation.draw(from: [.kill, .power, .power]))
      return simulation.after(time) { [unowned simulation] in simulation.start(victim) }
    }
    simulation.after(time) { [unowned simulation] in simulation.heal() }
  }

  private func shutDown(_ client: VirtualAgent) { client.system?.reboot(RebootOrder(ending: client.bootID)) { _ in } }

  // MARK: The user

  private static let undrain: String = #"{"DrainSpec": null, "MarkEligible": true}"#
  private static func drainPath(_ client: VirtualAgent) -> String { "/v1/node/\(client.nodeID)/drain" }

  private func planRequest() {
    simulation.after(simulation.random.interval(.zero, .seconds(30))) { [unowned self] in
      guard isFaulty else { return }
      switch simulation.random.below(6) {
      case 0, 1: if volumes.first?.mirror?.phase == .equal { ask(.move, to: second) }
      case 2, 3: ask(.mirror, to: simulation.draw(from: clients))
      case 4: ask(.unmirror, to: nil)
      default:
        let server: VirtualAgent = simulation.draw(from: simulation.servers(of: "global"))
        let body: String = simulation.draw(from: [#"{"DrainSpec": {"Deadline": 60000000000}}"#, Self.undrain])
        _ = simulation.request(server, "PUT", Self.drainPath(simulation.draw(from: clients)), body)
      }
      planRequest()
    }
  }

  private func ask(_ action: VolumeChange.Action, to client: VirtualAgent?) {
    guard let first: HostVolume = volumes.first else { return }
    var change: VolumeChange = VolumeChange(action, of: first.config.id)
    change.application = "db"
    change.companions = volumes.dropFirst().map(\.config.id)
    change.nodeID = client?.nodeID ?? ""
    simulation.note("the user asks for a \(action) to \(client?.plan.name ?? "any node")")
    let server: VirtualAgent = simulation.draw(from: simulation.servers(of: "global"))
    simulation.ask(server, .nomaddChangeVolume, change) { (_: VolumeActivity?) in }
  }
}
