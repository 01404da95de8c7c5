import Agent
import Base
import Client
import HTTP
import JSON
import Raft
import Server
import State
import Wire
import Workload

/// A Compose application is released, rolled back, restarted, scaled, stopped and restored in a drawn order. Nobody
/// follows a restore, and its leader may die. After each operation, the hosts must run what a list of the releases
/// says, and the migration must have run exactly when it had to.
public final class RollbackScenario: Scenario, TaskObserver {
  private enum Operation { case release, rollback, restart, scaling, pauses, restore }

  public let simulation: Simulation
  public let configuration: String
  private let servers: [VirtualAgent]
  private let host: VirtualAgent
  private let shop: ComposeShop
  /// The numbers of the releases in the order in which they have run.
  private var ran: [Int] = []
  private var stepRuns: Int = 0
  private var volumeID: String = ""

  private static let jobPath: String = "/v1/job/" + ComposeShop.key.id

  public convenience init(seed: UInt64) { self.init(seed: seed, plantedBug: nil) }

  package init(seed: UInt64, plantedBug: PlantedBug?) {
    let simulation: Simulation = Simulation(seed: seed)
    self.simulation = simulation
    // The tasks have a host of their own, so that a dead leader takes none along.
    servers = (0..<3).map { number in
      var plan: AgentPlan = ReleaseScenario.plan(ofHost: number, servers: 3, plantedBug)
      plan.client?.driver = "raw_exec"
      return simulation.add(plan)
    }
    var plan: AgentPlan = ReleaseScenario.plan(ofHost: 3, servers: 3, plantedBug)
    plan.client?.attributes += [.nomaddMarker]
    host = simulation.add(plan)
    shop = ComposeShop(&simulation.random)
    configuration = "rollbacks: \(shop)"
    host.runner = VirtualRunner(host, TaskLedger(simulation), in: simulation)
    host.runner?.observer = self
  }

  func role(of task: TaskSpecification) -> TaskRole { shop.role(of: task) }
  func spawned(_ task: TaskSpecification, on agent: VirtualAgent) {
    if task.id.task == ComposeShop.step { stepRuns += 1 }
  }
  func exited(_ id: TaskID, with code: Int) {}
  func interrupted(_ id: TaskID) {}

  public func play() {
    for agent in servers + [host] { simulation.start(agent) }
    guard simulation.demandMembers(servers + [host]), release() else { return }
    simulation.demandSuccess(
      "PUT", "/v1/volumes/backups", Array(#"{"Location": "/repository", "Password": "secret"}"#.utf8))
    for _ in 0..<8 {
      let operation: Operation = simulation.draw(from: [
        .release, .rollback, .rollback, .restart, .scaling, .pauses, .restore,
      ])
      simulation.note("the operator begins: \(operation)")
      guard perform(operation) else { return }
    }
  }

  private func perform(_ operation: Operation) -> Bool {
    let runsBefore: Int = stepRuns
    switch operation {
    case .release: return release()
    case .rollback: return rollBack()
    case .restore: return restore()
    case .restart:
      let before: Set<TaskID> = Set(host.tasks)
      guard change("/rolling-restart", "{}") else { return false }
      if !before.isDisjoint(with: host.tasks) {
        simulation.checker.violation("a restart has left an instance as it was")
      }
    case .scaling:
      let count: Int = 1 + (job?.specification.group("web")?.count ?? 0) % 3
      guard change("/scale", #"{"Count": \#(count), "Target": {"Group": "web"}}"#) else { return false }
    case .pauses:
      for _ in 0..<simulation.draw(from: [1, 3]) {
        guard var stopped: JobDefinition = job?.definition else { return false }
        stopped.isStopped = false
        simulation.demandSuccess("DELETE", Self.jobPath, [])
        let hasStopped: Bool = simulation.demand("the application stops", within: .minutes(2), step: .seconds(1)) {
          host.tasks.isEmpty ? nil : "tasks still run"
        }
        guard hasStopped, change("", JSONValue.object(["Job": .object(stopped.tree)]).text()) else { return false }
      }
      return true
    }
    if stepRuns != runsBefore { simulation.checker.violation("a \(operation) has run the migration") }
    return true
  }

  private var job: Job? { simulation.leaderState?.job(ComposeShop.key) }

  private func release() -> Bool {
    let body: String
    do { body = try shop.release(isFlawed: false, &simulation.random) } catch {
      simulation.checker.violation("release \(shop.number) cannot be converted: \(error)")
      return false
    }
    if ran.isEmpty, let name: String = shop.volumes.first {
      let volume: String = """
        {"Volume": {"Name": "\(name)", "PluginID": "mkdir", "NodeID": "\(host.nodeID)",
          "RequestedCapabilities": [{"AccessMode": "single-node-single-writer", "AttachmentMode": "file-system"}]}}
        """
      simulation.demandSuccess("PUT", "/v1/volume/host/create", Array(volume.utf8))
      volumeID = simulation.leaderState?.hostVolumes.first?.config.id ?? ""
    }
    ran.append(shop.number)
    return change("", body)
  }

  /// Asks the history for the version, as the command does.
  private func rollBack() -> Bool {
    guard let wanted: Int = ran.last(where: { $0 != ran.last }) else { return release() }
    let versions: [Job] = simulation.leaderState?.versions(of: ComposeShop.key) ?? []
    guard let former: ReleaseHistory.Entry = ReleaseHistory(versions.map(\.definition)).former else {
      simulation.checker.violation("release \(wanted) is no longer in the history")
      return false
    }
    ran.append(wanted)
    return change("/revert", #"{"JobID": "\#(ComposeShop.key.id)", "JobVersion": \#(former.release.version)}"#)
  }

  /// Goes back to a snapshot from before a release, and asks for its migration to run again.
  private func restore() -> Bool {
    func order(_ fields: String) {
      simulation.demandSuccess("PUT", "/v1/volumes/changes", Array(#"{"VolumeID": "\#(volumeID)", \#(fields)}"#.utf8))
    }
    order(#""Action": "backup""#)
    simulation.run(until: simulation.now + .seconds(10))
    guard release() else { return false }
    let (content, runsBefore) = (host.volumes?.homes[volumeID], stepRuns)
    var strikes: Bool = simulation.random.chance(0.7)
    host.volumes?.didPerform = { [unowned self] work in
      guard strikes, work.verb == .adopt || (work.verb == .restore && simulation.random.chance(0.6)),
        let leader: VirtualAgent = simulation.agreedLeader(of: "global")
      else { return }
      strikes = false
      simulation.after(simulation.draw(from: [.zero, .milliseconds(20), .milliseconds(100)])) { [unowned self] in
        simulation.crash(leader, .kill)
        simulation.after(.seconds(5)) { [unowned self] in simulation.start(leader) }
      }
    }
    order(#""Action": "restore", "Afterwards": "steps""#)
    let isRestored: Bool = simulation.demand(
      "the restore ends with its migration", within: .minutes(5), step: .seconds(1)
    ) {
      host.volumes?.homes[volumeID] == content
        ? "the data is as it was" : stepRuns == runsBefore ? "no step has run" : nil
    }
    simulation.statistics.restores += 1
    simulation.run(until: simulation.now + .seconds(6))
    return isRestored && simulation.demandMembers(servers + [host]) && demandLatestRelease()
  }

  private func change(_ suffix: String, _ body: String) -> Bool {
    // These servers cannot save their own state, so the backup before a migration ends with a failure.
    let consenting = body == "{}" ? body : #"{"Lose": ["snapshot"], "# + body.dropFirst()
    simulation.demandSuccess("PUT", Self.jobPath + suffix, Array(consenting.utf8))
    simulation.run(until: simulation.now + .seconds(1))
    return demandLatestRelease()
  }

  private func demandLatestRelease() -> Bool {
    let image: String = "shop/web:\(ran.last ?? 0)"
    return simulation.demandOfState("\(image) runs", within: .minutes(10)) { [host] state in
      guard let job: Job = state.job(ComposeShop.key), let deployment = state.latestDeployment(of: job.key),
        deployment.isFor(job), deployment.status == .successful
      else { return "the release is not over" }
      let groups: [JobGroup] = job.groups.filter { $0.name != ComposeShop.step }
      let wanted: [String] = groups.flatMap { repeatElement($0.serviceImage, count: $0.count) }.sorted()
      let running: [String] = host.tasks.map { state.allocation($0.allocation)?.group?.serviceImage ?? "?" }.sorted()
      return running == wanted && running.contains(image) ? nil : "the host runs \(running)"
    }
  }
}
