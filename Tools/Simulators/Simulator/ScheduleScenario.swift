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

/// A Compose application with a service that runs every minute is released, while hosts lose their power or their links
/// and leaders change. No minute may have two runs, and for one without a run, the overview must have shown a problem.
/// At last, the host of an endless run is cut off. No two runs may ever overlap.
public final class ScheduleScenario: Scenario, TaskObserver {
  public let simulation: Simulation
  public let configuration: String
  private let hosts: [VirtualAgent]
  private let shop: ComposeShop
  /// For each minute since 1970 whose run has begun, the minute in which it did. An outage can come between them.
  private var begun: [Int64: Int64] = [:]
  /// The minutes in which the overview had a problem of the schedule.
  private var reported: Set<Int64> = []
  /// The runs that have begun and not ended, with their hosts.
  private var live: [TaskID: VirtualAgent] = [:]
  private var areRunsEndless: Bool = false
  private var overviews: [(server: VirtualAgent, request: VirtualRequest)] = []

  private enum Fault: CaseIterable { case release, flawedRelease, leaderDies, partition, powerCut, outage, collection }

  private static let group: String = "tick"
  private static let faultCount: Int = 7

  public convenience init(seed: UInt64) { self.init(seed: seed, plantedBug: nil) }

  package init(seed: UInt64, plantedBug: PlantedBug?) {
    let simulation: Simulation = Simulation(seed: seed)
    self.simulation = simulation
    hosts = (0..<3).map { simulation.add(ReleaseScenario.plan(ofHost: $0, servers: 3, plantedBug)) }
    let shop: ComposeShop = ComposeShop(&simulation.random)
    shop.schedule = "* * * * *"
    self.shop = shop
    configuration = "schedules: \(shop)"
    let tasks: TaskLedger = TaskLedger(simulation)
    for host in hosts {
      host.runner = VirtualRunner(host, tasks, in: simulation)
      host.runner?.observer = self
      host.images?.exists = { shop.flaws[$0] != .missing }
    }
  }

  private var minute: Int64 { clock.unixSeconds / 60 }
  private var clock: WallTime { simulation.moment(simulation.agreedLeader(of: "global") ?? hosts[0]).wall }

  public func play() {
    for host in hosts { simulation.start(host) }
    guard simulation.demandMembers(hosts), let first: String = release(isFlawed: false) else { return }
    for name in shop.volumes {
      let volume: String = """
        {"Volume": {"Name": "\(name)", "PluginID": "mkdir", "NodeID": "\(hosts[0].nodeID)",
          "RequestedCapabilities": [{"AccessMode": "single-node-single-writer", "AttachmentMode": "file-system"}]}}
        """
      simulation.demandSuccess("PUT", "/v1/volume/host/create", Array(volume.utf8))
    }
    simulation.demandSuccess("PUT", "/v1/jobs", Array(first.utf8))
    guard demandRun(), let start: Int64 = begun.keys.min() else { return }
    readOverviews()
    for _ in 0..<Self.faultCount {
      // Half of the faults come within a few seconds of a launch.
      let second: Int64 = clock.unixSeconds % 60
      if simulation.random.chance(0.5) { simulation.run(until: simulation.now + .seconds(59 - second)) }
      simulation.wait(upTo: .seconds(3))
      inject(simulation.draw(from: Fault.allCases))
      guard simulation.demandMembers(hosts) else { return }
    }
    guard let last: String = release(isFlawed: false) else { return }
    simulation.demandSuccess("PUT", "/v1/jobs", Array(last.utf8), isRepeatable: true)
    let end: Int64 = minute
    guard demandRun() else { return }
    simulation.run(until: simulation.now + .seconds(10))
    for missed in start...end where begun[missed] == nil {
      // The first run after it shows the gap at the latest.
      let next: Int64 = begun.filter { $0.key > missed }.map { max($0.key, $0.value) }.min() ?? missed
      guard reported.isDisjoint(with: missed...next + 1) else { continue }
      simulation.checker.violation("minute \(missed - start) has had no run, and nobody was told")
    }
    cutOffRun()
  }

  private func cutOffRun() {
    areRunsEndless = true
    // A run that was starting meanwhile still ends by itself.
    let since: Int64 = minute + 1
    let hasBegun: Bool = simulation.demand("an endless run begins", within: .minutes(10), step: .seconds(1)) {
      live.isEmpty || minute <= since ? "none has" : nil
    }
    guard hasBegun, let host: VirtualAgent = live.values.first else { return }
    simulation.isolate([host.number])
    _ = demandRun()
    simulation.heal()
  }

  private func demandRun() -> Bool {
    let after: Int64 = minute
    return simulation.demand("a run begins", within: .minutes(10), step: .seconds(1)) {
      begun.contains { $0.key > after } ? nil : "none has"
    }
  }

  private func release(isFlawed: Bool) -> String? {
    do { return try shop.release(isFlawed: isFlawed, &simulation.random) } catch {
      simulation.checker.violation("release \(shop.number) cannot be converted: \(error)")
      return nil
    }
  }

  private func inject(_ fault: Fault) {
    simulation.note("fault: \(fault)")
    let leader: VirtualAgent = simulation.agreedLeader(of: "global") ?? hosts[0]
    switch fault {
    case .release, .flawedRelease:
      if let body: String = release(isFlawed: fault == .flawedRelease) {
        _ = simulation.request(leader, "PUT", "/v1/jobs", body)
      }
    case .collection: _ = simulation.request(leader, "PUT", "/v1/system/gc")
    case .leaderDies: simulation.restart(leader, within: .seconds(10))
    case .partition:
      simulation.isolate([leader.number])
      simulation.wait(upTo: .seconds(70))
      simulation.heal()
    case .powerCut, .outage:
      let victims: [VirtualAgent] = fault == .outage ? hosts : [simulation.draw(from: hosts)]
      for host in victims { simulation.crash(host, .power) }
      simulation.wait(upTo: .seconds(fault == .outage ? 200 : 40))
      for host in victims { simulation.start(host) }
    }
  }

  private func readOverviews() {
    for (server, request) in exchange(&overviews, with: []) {
      let body: [UInt8] = server.responses.removeValue(forKey: request)?.body ?? []
      let diagnostics: [JSONValue] = (try? JSONValue(parsing: body))?["Verdicts"]?.array ?? []
      if diagnostics.contains(where: { $0["Group"]?.string == Self.group }) { reported.insert(minute) }
    }
    if let leader: VirtualAgent = simulation.agreedLeader(of: "global"),
      let request: VirtualRequest = simulation.request(leader, "GET", "/v1/overview")
    {
      overviews.append((leader, request))
    }
    simulation.after(.seconds(3)) { [unowned self] in readOverviews() }
  }

  // MARK: Tasks

  func role(of task: TaskSpecification) -> TaskRole {
    areRunsEndless && task.id.task == Self.group ? .bystander : shop.role(of: task)
  }

  func spawned(_ task: TaskSpecification, on agent: VirtualAgent) {
    guard task.id.task == Self.group else { return }
    let id: String = task.labels["job_id"] ?? ""
    guard let time = Int64(id.trimmingPrefix(GroupSchedule.runPrefix(job: ComposeShop.key.id, group: Self.group)))
    else {
      return simulation.checker.violation("\(Self.group) has started in \(id), which is no run")
    }
    if begun.updateValue(minute, forKey: time / 60) != nil {
      simulation.checker.violation("the minute of \(id) has had a run before")
    }
    if !live.isEmpty { simulation.checker.violation("\(id) overlaps the run before it") }
    live[task.id] = agent
  }

  func exited(_ id: TaskID, with code: Int) { live[id] = nil }
  func interrupted(_ id: TaskID) { live[id] = nil }
}
