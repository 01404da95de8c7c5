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

/// A Compose application is released, often with a flaw, and all hosts are rebooted, while agents crash and are cut
/// off. `ReleaseLedger` and `RebootLedger` watch. When the faults end, the release and the reboot must end, another
/// release must succeed, and the cluster must become quiet.
public final class ReleaseScenario: Scenario {
  public let simulation: Simulation
  public let configuration: String
  /// Each runs a client, and the first one or three run a server too.
  private let hosts: [VirtualAgent]
  private let shop: ComposeShop
  private let releases: ReleaseLedger
  private let reboots: RebootLedger
  private let rebootsHosts: Bool
  /// The chance of a fault right after a step of a release or a reboot.
  private let stepFaults: Double
  private var isFaulty = false
  private var healsAt = Instant.start
  /// The last thing that the reboot has said that it does.
  private var rebootText = ""

  private static let duration = Interval.seconds(90)
  private static let rebootPath = "/v1/operator/reboot"

  public convenience init(seed: UInt64) { self.init(seed: seed, plantedBug: nil) }

  package init(seed: UInt64, plantedBug: PlantedBug?) {
    let simulation = Simulation(seed: seed)
    self.simulation = simulation
    let (serverCount, hostCount) = simulation.draw(from: [(1, 1), (1, 3), (3, 3), (3, 3), (3, 3), (3, 4)])
    hosts = (0..<hostCount).map { simulation.add(Self.plan(ofHost: $0, servers: serverCount, plantedBug)) }
    let shop = ComposeShop(&simulation.random)
    shop.awaitsOnlyStart = plantedBug == .stepNotAwaited
    self.shop = shop
    releases = ReleaseLedger(shop, on: hosts, in: simulation)
    reboots = RebootLedger(hosts: hosts, in: simulation)
    let tasks = TaskLedger(simulation)
    for host in hosts {
      host.runner = VirtualRunner(host, tasks, in: simulation)
      host.runner?.observer = releases
      host.images?.exists = { shop.flaws[$0] != .missing }
    }
    rebootsHosts = simulation.random.chance(0.6)
    stepFaults = simulation.draw(from: [0, 0.15, 0.4])
    configuration = """
      releases: \(hostCount) hosts, \(serverCount) servers, \(shop)\(rebootsHosts ? ", a reboot" : ""), \
      faults after \(stepFaults) of the steps
      """
  }

  static func plan(ofHost number: Int, servers: Int, _ plantedBug: PlantedBug?) -> AgentPlan {
    func addresses(_ port: UInt16) -> [SocketAddress] {
      (0..<servers).map { SocketAddress(AgentPlan.host($0), port: port) }
    }
    var server = AgentPlan.ServerPlan(bootstrapExpect: servers, join: addresses(AgentPlan.gossipPort))
    server.adjust = {
      $0.region.testOverrides.plantedBug = plantedBug
      $0.repositoryTool = VirtualRepository()
    }
    var client = AgentPlan.ClientPlan(servers: number < servers ? [] : addresses(AgentPlan.rpcPort))
    (client.driver, client.offersPorts) = ("docker", true)
    client.attributes = [
      GroupOrder.attribute, .fetchesImages, NodeAttribute(RebootAbility.attribute, RebootAbility.able.rawValue),
      // The converted job implies constraints on these, which the daemon reports also without Consul.
      NodeAttribute("os.signals", "SIGINT,SIGTERM"), ConsulMachine.substitute,
    ]
    return AgentPlan(
      name: "host-\(number)", host: AgentPlan.host(number), server: number < servers ? server : nil, client: client)
  }

  public func play() {
    watch()
    for host in hosts { simulation.start(host) }
    guard simulation.demandMembers(hosts), let first = nextRelease(isFlawed: false) else { return }
    for name in shop.volumes {
      let volume = """
        {"Volume": {"Name": "\(name)", "PluginID": "mkdir", "NodeID": "\(simulation.draw(from: hosts).nodeID)",
          "RequestedCapabilities": [{"AccessMode": "single-node-single-writer", "AttachmentMode": "file-system"}]}}
        """
      simulation.demandSuccess("PUT", "/v1/volume/host/create", Array(volume.utf8))
    }
    guard demandSuccess(of: first) else { return }
    suffer()
    guard demandEndOfReboot(), simulation.demandMembers(hosts), demand("the release ends", openRelease),
      let last = nextRelease(isFlawed: false), demandSuccess(of: last)
    else { return }
    simulation.run(until: simulation.now + .seconds(10))
    simulation.demandSilence()
  }

  // MARK: The operator

  private func nextRelease(isFlawed: Bool) -> String? {
    do { return try shop.release(isFlawed: isFlawed, &simulation.random) } catch {
      simulation.checker.violation("release \(shop.number) cannot be converted: \(error)")
      return nil
    }
  }

  /// Asks any server. No answer is awaited, because the ledgers see what comes of the request.
  private func send(_ method: String, _ target: String, _ body: String = "") {
    guard let server = simulation.servers(of: "global").randomElement(using: &simulation.random) else { return }
    simulation.note("\(method) \(target) at \(server.plan.name)")
    _ = simulation.request(server, method, target, body)
  }

  /// Releases one version after the other, and at times before the last has ended, as `deploy -force` does.
  private func keepReleasing() {
    guard isFaulty else { return }
    if simulation.random.chance(0.2) {
      send("PUT", "/v1/system/gc")
    } else if simulation.leaderState.flatMap(openRelease) == nil || simulation.random.chance(0.1) {
      if let body = nextRelease(isFlawed: simulation.random.chance(0.35)) { send("PUT", "/v1/jobs", body) }
    }
    simulation.after(simulation.random.interval(.zero, .seconds(10))) { [unowned self] in keepReleasing() }
  }

  /// The latest run, as the API shows it; nil if there is none or no leader.
  private var rebootRun: JSONValue? {
    guard let leader = simulation.agreedLeader(of: "global"),
      let request = simulation.request(leader, "GET", Self.rebootPath + "?stale"),
      let response = leader.responses.removeValue(forKey: request)
    else { return nil }
    return (try? JSONValue(parsing: response.body))?["Run"]
  }

  /// Asks until the run is accepted, and resumes it whenever it stops.
  private func keepRebooting() {
    let run = rebootRun
    if run?["Status"] == "complete" { return }
    if run?.isNull == true || run?["Status"] == "stopped" {
      send("PUT", Self.rebootPath, #"{"All": true, "Timeout": \#(JobShape.seconds(120))}"#)
    }
    if let text = run?["Text"]?.string, text != rebootText {
      rebootText = text
      simulation.note("the reboot says: \(text)")
      if text.hasPrefix("Rebooting") { strikeSoon(nil) }
    }
    simulation.after(.milliseconds(500)) { [unowned self] in keepRebooting() }
  }

  // MARK: Checks

  private func watch() {
    var seen = LogIndex.none
    simulation.beforeSending = { [unowned self] agent in
      var isNewer = false
      agent.process?.machine.changeServer { server, _, _ in isNewer = server.appliedIndex > seen }
      guard isNewer, let server = agent.server else { return }
      seen = server.appliedIndex
      releases.observe(server.state, in: server.region.raft.term)
    }
  }

  /// The limit leaves room for a `healthy_deadline` to pass.
  private func demand(_ what: String, _ defect: (StateStore) -> String?) -> Bool {
    simulation.demandOfState(what, within: .minutes(10), defect)
  }

  private func demandEndOfReboot() -> Bool {
    guard rebootsHosts else { return true }
    return simulation.demand("the reboot ends", within: .minutes(15), step: .seconds(1)) {
      rebootRun?["Status"] == "complete" ? nil : rebootText
    }
  }

  private func demandSuccess(of release: String) -> Bool {
    simulation.demandSuccess("PUT", "/v1/jobs", Array(release.utf8), isRepeatable: true)
    return demand("release \(shop.number) runs") { state in
      guard let job = state.job(ComposeShop.key), let deployment = state.latestDeployment(of: job.key),
        deployment.isFor(job), job.groups.contains(where: { $0.serviceImage.hasSuffix("web:\(shop.number)") })
      else { return "another version is current" }
      return deployment.status == .successful ? defect(of: job, state) : deployment.statusDescription
    }
  }

  private func openRelease(_ state: StateStore) -> String? {
    guard let job = state.job(ComposeShop.key), let deployment = state.latestDeployment(of: job.key) else { return nil }
    if !deployment.isFor(job) { return "version \(job.version) has no deployment" }
    return deployment.status.isFinal ? nil : "version \(job.version): \(deployment.statusDescription)"
  }

  /// Nil if the machines run exactly the services of this version.
  private func defect(of job: Job, _ state: StateStore) -> String? {
    let services = job.groups.filter { $0.name != ComposeShop.step }
    let wanted = services.flatMap { repeatElement($0.serviceImage, count: $0.count) }.sorted()
    let running = hosts.flatMap(\.tasks).map { state.allocation($0.allocation)?.group?.serviceImage ?? "?" }.sorted()
    return running == wanted ? nil : "the hosts run \(running) instead of \(wanted)"
  }

  // MARK: Faults

  private func suffer() {
    isFaulty = true
    for host in hosts {
      host.images?.pullTimeMax = .seconds(simulation.draw(from: [1, 5, 15]))
      // These are the moments that chance alone would hardly find.
      host.images?.didBeginPull = { [unowned self, unowned host] in strikeSoon(host) }
      host.runner?.exited = { [unowned self, unowned host] in strikeSoon(host) }
      host.runner?.faults = TaskFaults(slowStarts: 0.05)
    }
    planAccident()
    keepReleasing()
    if rebootsHosts {
      simulation.after(simulation.random.interval(.zero, .seconds(20))) { [unowned self] in keepRebooting() }
    }
    simulation.run(until: simulation.now + Self.duration)
    simulation.note("faults are over")
    isFaulty = false
    simulation.heal()
    for host in hosts {
      host.runner?.heal()
      host.images?.pullTimeMax = .seconds(1)
      simulation.start(host)
    }
  }

  private func planAccident() {
    simulation.after(simulation.random.interval(.zero, .seconds(60))) { [unowned self] in
      strike(nil)
      if isFaulty { planAccident() }
    }
  }

  private func strikeSoon(_ host: VirtualAgent?) {
    // A reboot has few steps, so each gets more faults.
    guard simulation.random.chance(host == nil ? 2 * stepFaults : stepFaults / 2) else { return }
    simulation.after(simulation.draw(from: [.zero, .milliseconds(20), .milliseconds(300)])) { [unowned self] in
      strike(host)
    }
  }

  /// Hits the leader, any host or, most often, the one that is `concerned`.
  private func strike(_ concerned: VirtualAgent?) {
    guard isFaulty else { return }
    let victim =
      simulation.draw(from: [concerned, concerned, simulation.agreedLeader(of: "global"), nil])
      ?? simulation.draw(from: hosts)
    // After the longest of these, the servers take a node for lost.
    let time = simulation.random.interval(.zero, .seconds(simulation.draw(from: [2, 10, 10, 50])))
    guard simulation.random.chance(0.6) else {
      simulation.isolate([victim.number], oneWay: simulation.random.chance(0.3))
      healsAt = simulation.now + time
      return simulation.at(healsAt) { [unowned self] in if simulation.now >= healsAt { simulation.heal() } }
    }
    simulation.crash(victim, simulation.draw(from: [.kill, .power]))
    simulation.after(time) { [unowned simulation] in simulation.start(victim) }
  }
}
